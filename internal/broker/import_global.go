package broker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// This file imports users, permissions, vhosts and global parameters.

func (m *importer) all(doc *definitions.Document) error {
	for i := range doc.Users {
		if err := m.skip(entryError(m.user(doc, &doc.Users[i]), "user '%s'", doc.Users[i].Name)); err != nil {
			return err
		}
	}
	for i := range doc.VHosts {
		if err := m.metadata(&doc.VHosts[i]); err != nil {
			return err
		}
	}
	for i := range doc.Users {
		for vhost, p := range doc.Users[i].Permissions {
			p.User, p.VHost = doc.Users[i].Name, vhost
			if err := m.skip(m.permission(&p)); err != nil {
				return err
			}
		}
	}
	for i := range doc.Permissions {
		if err := m.skip(m.permission(&doc.Permissions[i])); err != nil {
			return err
		}
	}
	for _, p := range doc.TopicPermissions {
		_, err := m.vhost(p.VHost)
		if err == nil {
			err = m.put(auth.TopicPermissionEntry{User: p.User, Vhost: p.VHost, Exchange: p.Exchange,
				TopicPermission: auth.TopicPermission{Write: p.Write, Read: p.Read}})
		}
		err = entryError(err, "topic permission of user '%s' for exchange '%s' in vhost '%s'",
			p.User, p.Exchange, p.VHost)
		if err := m.skip(err); err != nil {
			return err
		}
	}
	for _, p := range doc.GlobalParameters {
		if internal(p.Name) {
			continue
		}
		err := m.setGlobal(globalRecord{Name: p.Name, Value: term.JSON(p.Value.Any)})
		if err := m.skip(entryError(err, "global parameter '%s'", p.Name)); err != nil {
			return err
		}
	}
	return m.contents(doc)
}

func (m *importer) setGlobal(r globalRecord) error {
	if m.plan != nil {
		if err := fits(r.code); err != nil {
			return err
		}
	}
	value, err := term.Parse([]byte(r.Value))
	if err != nil {
		return err
	}
	if m.global == nil {
		m.global = maps.Clone(*m.b.global.Load())
	}
	m.global[r.Name] = value
	m.plan.add(func(x *snapshot) { x.globals = append(x.globals, r) })
	return nil
}

func (m *importer) user(doc *definitions.Document, u *definitions.User) error {
	out := auth.User{Name: u.Name, PasswordHash: u.PasswordHash, Tags: u.Tags}
	if u.Tags == nil {
		return errors.New("it has no tags, not even an empty list")
	}
	if u.Password != "" {
		if u.PasswordHash != "" {
			return errors.New("it has both a password and a password_hash")
		}
		if err := m.b.Users().CheckPassword(u.Password); err != nil {
			return err
		}
		out.PasswordHash = auth.HashPassword(u.Password)
	} else {
		// RabbitMQ's default is password_hashing_module, which has no effect here. The hash's length gives the same.
		algorithm := cmp.Or(doc.Hashing(u), auth.HashingOf(u.PasswordHash).String())
		var err error
		out.Hashing, err = auth.ParseHashing(algorithm)
		if err != nil {
			return err
		}
	}
	if u.Limits != nil {
		if err := parameter.CheckUserLimits(u.Limits); err != nil {
			return err
		}
		out.Limits, _ = limitsFrom(map[string]any(u.Limits))
	}
	return m.put(out)
}

// put adds a user or a permission, if it can be stored.
func (m *importer) put(e auth.Entry) error {
	if err := entryFits(e); err != nil {
		return err
	}
	return m.users.Put(e)
}

func (m *importer) permission(p *definitions.Permission) error {
	_, err := m.vhost(p.VHost)
	if err == nil {
		err = m.put(auth.PermissionEntry{User: p.User, Vhost: p.VHost,
			Permission: auth.Permission{Configure: p.Configure, Write: p.Write, Read: p.Read}})
	}
	return entryError(err, "permission of user '%s' in vhost '%s'", p.User, p.VHost)
}

// open returns the staged version of a vhost, which it creates if it does not exist.
func (m *importer) open(name string) (d *stagedVHost, fresh bool, err error) {
	if name == "" {
		return nil, false, errors.New("a vhost needs a name")
	}
	d, err = m.vhost(name)
	var missing errNoVHost
	if !errors.As(err, &missing) {
		return d, false, err
	}
	if err := m.b.roomForVHost(name, m.newVHosts); err != nil {
		return nil, false, err
	}
	if err := fits((&vhostRecord{Name: name}).code); err != nil {
		return nil, false, err
	}
	m.newVHosts++
	d = m.stage(newVHost(m.b, vhostRecord{Name: name}))
	d.isNew = true
	d.setMetadata(d.config.metadata)
	for _, s := range m.b.builtinExchanges(name) {
		if err := d.exchange(s, 0); err != nil {
			return nil, false, err
		}
	}
	if _, ok := m.users.User(m.by); ok {
		all := &definitions.Permission{User: m.by, VHost: name, Configure: ".*", Write: ".*", Read: ".*"}
		if err := m.permission(all); err != nil {
			return nil, false, err
		}
	}
	if m.b.opt.Defaults == nil {
		return d, true, nil
	}
	defaults := m.b.opt.Defaults(name)
	defaults.Users = slices.DeleteFunc(defaults.Users, func(u definitions.User) bool {
		_, ok := m.users.User(u.Name)
		return ok
	})
	err = m.all(defaults)
	d.limits = d.config
	return d, true, err
}

// metadata creates a vhost, or changes its metadata as specified in the entry.
func (m *importer) metadata(in *definitions.VHost) error {
	d, _, err := m.open(in.Name)
	if err != nil {
		return m.skip(entryError(err, "vhost '%s'", in.Name))
	}
	r := d.config.metadata
	in.Fill(&r.Description, &r.Tags, &r.DefaultQueueType, &r.Tracing, &r.Protected)
	// The old type is accepted even if it is unknown, because older versions did not check it.
	typ, old := r.DefaultQueueType, d.config.metadata.DefaultQueueType
	if _, known := queue.TypeNamed(typ); typ != "" && typ != old && !known {
		r.DefaultQueueType = old
		unknown := fmt.Errorf("there is no queue type '%s'", typ)
		if err := m.skip(entryError(unknown, "default queue type of vhost '%s'", in.Name)); err != nil {
			return err
		}
	}
	if err := fits(r.code); err != nil {
		return m.skip(entryError(err, "vhost '%s'", in.Name))
	}
	if !sameVHost(&r, &d.config.metadata) {
		d.setMetadata(r)
	}
	if len(in.Limits) == 0 {
		return nil
	}
	limit, err := checkedParameter(in.Name, componentLimits, limitsName, map[string]any(in.Limits), parameter.Author{})
	if err == nil {
		err = d.parameter(limit)
	}
	return m.skip(entryError(err, "limits of vhost '%s'", in.Name))
}

func sameVHost(a, b *vhostRecord) bool {
	return a.Description == b.Description && slices.Equal(a.Tags, b.Tags) &&
		a.DefaultQueueType == b.DefaultQueueType && a.Tracing == b.Tracing && a.Protected == b.Protected
}
