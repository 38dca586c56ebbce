package broker

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// closeUser closes the connections of a deleted user.
func (b *Broker) closeUser(name string) {
	b.Clients.Close(fmt.Sprintf("user '%s' is deleted", name), func(c connection.Client) bool {
		return c.User() == name
	})
}

// proposeUsers proposes a change of users: see auth.Store.SetProposer.
func (b *Broker) proposeUsers(was, put, gone []auth.Entry) error {
	for _, e := range put {
		if err := b.checkEntry(e); err != nil {
			return err
		}
	}
	_, err := propose(b, &setUsers{was, put, gone}, nil)
	return err
}

// setUsers is the change that changes users and permissions, and closes the connections of deleted users. It fails if
// the entries that it replaces have changed.
type setUsers struct{ was, put, gone []auth.Entry }

func (o *setUsers) code(c *codec) {
	fields.List(c, &o.was, (*codec).entry)
	fields.List(c, &o.put, (*codec).entry)
	fields.List(c, &o.gone, (*codec).entry)
}

func (o *setUsers) do(b *Broker, _ changeEnv) error {
	for _, e := range o.put {
		if vhost, ok := auth.RequiredVhost(e); ok && b.find(vhost) == nil {
			return errNoVHost(vhost)
		}
	}
	if err := b.Users().Apply(o.was, o.put, o.gone); err != nil {
		return err
	}
	for _, e := range o.gone {
		if u, ok := e.(auth.User); ok {
			b.closeUser(u.Name)
		}
	}
	b.quotas.LimitsChanged()
	b.rightsChanged(slices.Concat(o.put, o.gone))
	return nil
}

// checkEntry returns the client's error if e must not be proposed.
func (b *Broker) checkEntry(e auth.Entry) error {
	if _, ok := e.(auth.AccessKey); ok && !b.gate.Allows(versions.AccessKeys) {
		return b.gate.Require(versions.AccessKeys)
	}
	return fits(func(c *codec) { c.entry(&e) })
}
