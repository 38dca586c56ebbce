package meta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// State holds all definitions. Each list is in key order: by vhost and name, or by vhost and hash for bindings.
type State struct {
	VHosts           []VHost
	Users            []User
	Permissions      []Permission
	TopicPermissions []TopicPermission
	Exchanges        []Exchange
	Queues           []Queue
	Bindings         []Binding
	Parameters       []Parameter
	GlobalParameters []GlobalParameter
}

// add decodes one record.
func (s *State) add(key, value []byte) error {
	fields, ok := unseal(key, value)
	if !ok {
		return errors.New("its checksum does not fit")
	}
	v := read(fields)
	n := v.Octet()
	if !v.Bad && (n == 0 || n > version) {
		return fmt.Errorf("it is of version %d, and this Warren reads %d", n, version)
	}
	k := read(key)
	r, err := decode(&k, &v, n)
	if err == nil {
		err = errors.Join(k.err(), v.err())
	}
	switch {
	case err != nil:
		return err
	case len(v.Rest) > 0:
		return fmt.Errorf("%d bytes follow its last field", len(v.Rest))
	case !bytes.Equal(r.key(nil), key):
		return errors.New("its key and its contents disagree")
	}
	switch r := r.(type) {
	case VHost:
		s.VHosts = append(s.VHosts, r)
	case User:
		s.Users = append(s.Users, r)
	case Permission:
		s.Permissions = append(s.Permissions, r)
	case TopicPermission:
		s.TopicPermissions = append(s.TopicPermissions, r)
	case Exchange:
		s.Exchanges = append(s.Exchanges, r)
	case Queue:
		s.Queues = append(s.Queues, r)
	case Binding:
		s.Bindings = append(s.Bindings, r)
	case Parameter:
		s.Parameters = append(s.Parameters, r)
	case GlobalParameter:
		s.GlobalParameters = append(s.GlobalParameters, r)
	}
	return nil
}

// decode decodes a record from its key and its fields in the given version. The caller checks k and v for errors.
func decode(k, v *reader, version byte) (Record, error) {
	switch scope := k.Octet(); scope {
	case scopeUser:
		r := User{Name: k.name(), PasswordHash: v.string(), Hashing: v.Octet(), Tags: v.strings()}
		if version > 1 {
			r.Limits = v.limits()
		}
		return r, nil
	case scopeGlobal:
		return GlobalParameter{k.name(), v.string()}, nil
	case scopeVHost:
	default:
		return nil, fmt.Errorf("its scope is %d, which this Warren does not know", scope)
	}
	vhost := k.name()
	switch kind := k.Octet(); kind {
	case kindVHost:
		r := VHost{Name: vhost}
		if version > 1 {
			flags := v.Octet()
			r.Tracing, r.Protected = flags&1 != 0, flags&2 != 0
			r.Description, r.DefaultQueueType, r.Tags = v.string(), v.string(), v.strings()
		}
		return r, nil
	case kindExchange:
		flags := v.Octet()
		r := Exchange{VHost: vhost, Name: k.name(), AutoDelete: flags&1 != 0, Internal: flags&2 != 0, Type: v.string(), Args: v.table()}
		if flags&4 != 0 {
			r.Number = v.Uvarint()
		}
		return r, nil
	case kindQueue:
		return Queue{VHost: vhost, Name: k.name(), AutoDelete: v.Octet()&1 != 0, Number: v.Uvarint(), Args: v.table()}, nil
	case kindBinding:
		return Binding{VHost: vhost, ToExchange: v.Octet()&1 != 0, Source: v.string(), Destination: v.string(), Key: v.string(),
			Args: v.table()}, nil
	case kindPermission:
		return Permission{VHost: vhost, User: k.name(), Configure: v.string(), Write: v.string(), Read: v.string()}, nil
	case kindTopicPermission:
		return TopicPermission{VHost: vhost, User: k.name(), Exchange: k.name(), Write: v.string(), Read: v.string()}, nil
	case kindParameter:
		return Parameter{vhost, k.name(), k.name(), v.string()}, nil
	default:
		return nil, fmt.Errorf("its kind is %d, which this Warren does not know", kind)
	}
}

// A reader decodes a key or a value.
type reader struct {
	amqp.Cursor
	why error // reason for Bad; nil if the data is truncated
}

var errShort = errors.New("it ends early")

func read(b []byte) reader { return reader{Cursor: amqp.Cursor{Rest: b}} }

func (r *reader) err() error {
	if r.Bad && r.why == nil {
		return errShort
	}
	return r.why
}

func (r *reader) fail(why error) { r.Bad, r.why = true, why }

func (r *reader) varint() int64 {
	n := r.Uvarint()
	return int64(n>>1) ^ -int64(n&1) // as binary.AppendVarint writes it
}

func (r *reader) string() string { return string(r.Take(r.Uvarint())) }

func (r *reader) strings() (list []string) {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		list = append(list, r.string())
	}
	return list
}

func (r *reader) limits() map[string]int64 {
	var m map[string]int64
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		if m == nil {
			m = make(map[string]int64)
		}
		name := r.string()
		m[name] = r.varint()
	}
	return m
}

// name decodes a name written by appendName.
func (r *reader) name() string {
	var s []byte
	for !r.Bad {
		c := r.Octet()
		if c != 0 {
			s = append(s, c)
			continue
		}
		switch r.Octet() {
		case 0xff:
			s = append(s, 0)
		case 1:
			return string(s)
		default:
			if !r.Bad {
				r.fail(errors.New("a name in its key is not well formed"))
			}
		}
	}
	return ""
}

func (r *reader) table() amqp.Table {
	var n uint32
	if b := r.Take(4); b != nil {
		n = binary.BigEndian.Uint32(b)
	}
	b := r.Take(uint64(n))
	if r.Bad {
		return nil
	}
	t, err := amqp.ParseTable(b)
	if err != nil {
		r.fail(fmt.Errorf("its arguments: %w", err))
	}
	return t
}
