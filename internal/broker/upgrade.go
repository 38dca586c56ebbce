package broker

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
)

// Earlier versions kept the definitions of a single node as one record each. A key consists of a scope and names; a
// name ends with 00 01, and has 00 FF for 00.
//
//	01 user                     02 vhost 02 queue             02 vhost 05 user exchange    topic permission
//	02 vhost 00                 02 vhost 03 hash    binding   02 vhost 06 component name   parameter
//	02 vhost 01 exchange        02 vhost 04 user permission   03 name                      global parameter
//
// A value begins with its version, 1 or 2. Its fields are in the format of a codec.

// Upgrade writes the records of a single node of an earlier version in the format of Snapshot. No queue number from
// next on was ever used.
func (Agreed) Upgrade(records map[string][]byte, next uint64, to io.Writer) error {
	x := snapshot{next: next}
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if err := x.addRecord(key, records[key]); err != nil {
			return fmt.Errorf("the record %q: %w", key, err)
		}
	}
	// The earlier version can still use its records if this one refuses them now, but not after the conversion.
	if err := New(Options{Cluster: new(forgetful)}).load(&x); err != nil {
		return err
	}
	if err := x.writeTo(to); err != nil {
		return err
	}
	_, err := to.Write([]byte{0})
	return err
}

var errRecord = errors.New("it cannot be read")

func (x *snapshot) addRecord(key string, value []byte) error {
	c := decoder(value)
	var version uint64
	c.number(&version)
	if version != 1 && version != 2 || key == "" {
		return errRecord
	}
	scope, rest := key[0], key[1:]
	name := func() string {
		s, after, ok := strings.Cut(rest, "\x00\x01")
		rest, c.Bad = after, c.Bad || !ok
		return strings.ReplaceAll(s, "\x00\xff", "\x00")
	}
	switch first := name(); {
	case scope == 1:
		u, hashing := auth.User{Name: first}, uint64(0)
		c.string(&u.PasswordHash)
		c.number(&hashing)
		items(c, &u.Tags, (*codec).string)
		u.Hashing = auth.Hashing(hashing)
		if version > 1 {
			c.limits(&u.Limits)
		}
		x.users = append(x.users, u)
	case scope == 2 && rest != "":
		kind := rest[0]
		rest = rest[1:]
		x.addOfVHost(c, first, kind, version, name)
	case scope == 3:
		r := globalRecord{Name: first}
		c.string(&r.Value)
		x.globals = append(x.globals, r)
	default:
		return errRecord
	}
	if !c.complete() {
		return errRecord
	}
	return nil
}

// addOfVHost decodes a record of a vhost. name returns the next name of its key.
func (x *snapshot) addOfVHost(c *codec, vhost string, kind byte, version uint64, name func() string) {
	switch kind {
	case 0:
		r := vhostRecord{Name: vhost}
		if version > 1 {
			c.flags(&r.Tracing, &r.Protected)
			c.strings(&r.Description, &r.DefaultQueueType)
			items(c, &r.Tags, (*codec).string)
		}
		x.vhosts = append(x.vhosts, r)
	case 1:
		r, numbered := exchangeItem{vhost: vhost, spec: exchange.Spec{Name: name(), Durable: true}}, false
		c.flags(&r.spec.AutoDelete, &r.spec.Internal, &numbered)
		c.string(&r.spec.Type)
		c.table(&r.spec.Args)
		if numbered {
			c.number(&r.at.number)
		}
		x.exchanges = append(x.exchanges, r)
	case 2:
		r := queueItem{vhost: vhost, spec: QueueSpec{Name: name(), Durable: true}}
		c.flags(&r.spec.AutoDelete)
		c.number(&r.number)
		c.table(&r.spec.Args)
		x.queues = append(x.queues, r)
	case 3:
		var b exchange.Binding
		c.flags(&b.ToExchange)
		c.strings(&b.Source, &b.Destination, &b.Key)
		c.table(&b.Args)
		x.bindings = append(x.bindings, bindingItem{vhost, b})
	case 4:
		p := auth.PermissionEntry{Vhost: vhost, User: name()}
		c.strings(&p.Configure, &p.Write, &p.Read)
		x.users = append(x.users, p)
	case 5:
		p := auth.TopicPermissionEntry{Vhost: vhost, User: name(), Exchange: name()}
		c.strings(&p.Write, &p.Read)
		x.users = append(x.users, p)
	case 6:
		r := parameterRecord{VHost: vhost, Component: name(), Name: name()}
		c.string(&r.Value)
		x.parameters = append(x.parameters, r)
	default:
		c.Bad = true
	}
}
