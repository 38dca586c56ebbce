package broker

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/meta"
)

// DeleteUser deletes a user with all permissions, and closes its connections. It reports whether the user existed.
func (b *Broker) DeleteUser(name string) (found bool, err error) {
	if found, err = b.Users().DeleteUser(name); found && err == nil {
		b.closeUser(name)
	}
	return found, err
}

// closeUser closes the connections of a deleted user.
func (b *Broker) closeUser(name string) {
	b.CloseClients(fmt.Sprintf("user '%s' is deleted", name), func(c Client) bool { return c.User() == name })
}

// shareUsers implements auth.Agree.
func (b *Broker) shareUsers(was, put, gone []auth.Entry) error {
	_, err := agree(b, &setUsers{was, put, gone}, nil)
	return err
}

// setUsers is the change that changes users and permissions. It fails if the entries that it replaces have changed.
type setUsers struct{ was, put, gone []auth.Entry }

func (o *setUsers) code(c *codec) {
	items(c, &o.was, (*codec).entry)
	items(c, &o.put, (*codec).entry)
	items(c, &o.gone, (*codec).entry)
}

func (o *setUsers) do(b *Broker, _ changeEnv) error {
	err := b.Users().Together(func(d *auth.Draft) error {
		was := make(map[string]bool, len(o.was))
		for _, e := range o.was {
			was[entryText(e)] = true
		}
		for _, e := range slices.Concat(o.put, o.gone) {
			if now := d.Now(e); now != nil && !was[entryText(now)] {
				return auth.ErrChanged
			} else if now != nil {
				delete(was, entryText(now))
			}
		}
		if len(was) > 0 {
			return auth.ErrChanged
		}
		for _, e := range o.gone {
			d.Delete(e)
		}
		for _, e := range o.put {
			if p, ok := e.(auth.PermissionEntry); ok {
				if _, err := b.VHost(p.Vhost); err != nil {
					return errNoVHost(p.Vhost)
				}
			}
			if err := d.Set(e); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, e := range o.gone {
		if u, ok := e.(auth.User); ok {
			b.closeUser(u.Name)
		}
	}
	return nil
}

// A journal implements auth.Journal.
type journal struct{ b *Broker }

// Keep implements auth.Journal. A permission requires an existing vhost. The vhost cannot be deleted meanwhile, because
// that needs the lock that the caller holds.
func (j journal) Keep(put, gone []auth.Entry) error {
	for _, e := range put {
		if p, ok := e.(auth.PermissionEntry); ok {
			if _, err := j.b.VHost(p.Vhost); err != nil {
				return errNoVHost(p.Vhost)
			}
		}
	}
	at, err := j.b.opt.Definitions.Submit(userChanges(put, gone)...)
	if err == nil {
		err = j.b.opt.Definitions.Wait(at)
	}
	return refusal(err)
}

// userChanges returns the changes for storing and deleting entries of users and permissions.
func userChanges(put, gone []auth.Entry) (out []meta.Change) {
	for _, e := range gone {
		out = append(out, meta.Delete(entryRecord(e)))
	}
	for _, e := range put {
		out = append(out, meta.Put(entryRecord(e)))
	}
	return out
}

func entryRecord(e auth.Entry) meta.Record {
	switch e := e.(type) {
	case auth.User:
		return meta.User{Name: e.Name, PasswordHash: e.PasswordHash, Hashing: uint8(e.Hashing), Tags: e.Tags, Limits: e.Limits}
	case auth.PermissionEntry:
		return meta.Permission{VHost: e.Vhost, User: e.User, Configure: e.Configure, Write: e.Write, Read: e.Read}
	case auth.TopicPermissionEntry:
		return meta.TopicPermission{VHost: e.Vhost, User: e.User, Exchange: e.Exchange, Write: e.Write, Read: e.Read}
	}
	panic(fmt.Sprintf("broker: no record for an entry of type %T", e))
}

// userEntries returns the users and permissions in st, for auth.Store.Restore.
func userEntries(st *meta.State) (out []auth.Entry) {
	for _, r := range st.Users {
		out = append(out, auth.User{Name: r.Name, PasswordHash: r.PasswordHash, Hashing: auth.Hashing(r.Hashing), Tags: r.Tags, Limits: r.Limits})
	}
	for _, r := range st.Permissions {
		out = append(out, auth.PermissionEntry{User: r.User, Vhost: r.VHost,
			Permission: auth.Permission{Configure: r.Configure, Write: r.Write, Read: r.Read}})
	}
	for _, r := range st.TopicPermissions {
		out = append(out, auth.TopicPermissionEntry{User: r.User, Vhost: r.VHost, Exchange: r.Exchange,
			TopicPermission: auth.TopicPermission{Write: r.Write, Read: r.Read}})
	}
	return out
}
