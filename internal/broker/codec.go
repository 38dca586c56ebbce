package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A codec encodes or decodes a change. Each type lists its fields once, for both directions, so that encoding and
// decoding cannot differ. Strings and lists are prefixed with their length; numbers are varints.
//
// All nodes apply the decoded form, the proposing node too, so an empty list is nil everywhere.
type codec struct {
	b []byte // output

	reading     bool
	amqp.Cursor // input; after a fault later fields decode to zero

	vhosts func(name string) *VHost // for reading
	lost   error                    // the change refers to a vhost that does not exist
	last   string                   // latest string decoded by repeated
}

var errDamaged = fmt.Errorf("malformed change, or one of a newer version: %w", errors.ErrUnsupported)

func decoder(b []byte) *codec { return &codec{reading: true, Cursor: amqp.Cursor{Rest: b}} }

// complete reports whether all of the input was decoded without a fault.
func (c *codec) complete() bool { return !c.Bad && len(c.Rest) == 0 }

func (c *codec) number(n *uint64) {
	if c.reading {
		*n = c.Uvarint()
	} else {
		c.b = binary.AppendUvarint(c.b, *n)
	}
}

func (c *codec) integer(n *int64) {
	u := uint64(*n)<<1 ^ uint64(*n>>63)
	c.number(&u)
	*n = int64(u>>1) ^ -int64(u&1)
}

func (c *codec) string(s *string) {
	n := uint64(len(*s))
	c.number(&n)
	if c.reading {
		*s = string(c.Take(n))
	} else {
		c.b = append(c.b, *s...)
	}
}

// repeated codes a string that most items of a list share. Repetitions share their memory.
func (c *codec) repeated(s *string) {
	if !c.reading {
		c.string(s)
		return
	}
	var n uint64
	c.number(&n)
	if b := c.Take(n); string(b) != c.last {
		c.last = string(b)
	}
	*s = c.last
}

func (c *codec) strings(list ...*string) {
	for _, s := range list {
		c.string(s)
	}
}

// flags codes up to eight booleans.
func (c *codec) flags(list ...*bool) {
	var x uint64
	for i, f := range list {
		if *f {
			x |= 1 << i
		}
	}
	c.number(&x)
	for i, f := range list {
		*f = x&(1<<i) != 0
	}
	c.Bad = c.Bad || x>>len(list) != 0
}

func (c *codec) table(t *amqp.Table) {
	if !c.reading {
		c.b = amqp.AppendTable(c.b, *t)
		return
	}
	*t = nil
	var n uint32
	if b := c.Take(4); b != nil {
		n = binary.BigEndian.Uint32(b)
	}
	if b := c.Take(uint64(n)); len(b) > 0 {
		var err error
		*t, err = amqp.ParseTable(b)
		if err != nil {
			c.Bad = true
		}
	}
}

// items codes a list. one codes an item, which must take at least one byte.
func items[T any](c *codec, list *[]T, one func(*codec, *T)) {
	n := uint64(len(*list))
	c.number(&n)
	if c.reading {
		*list = nil
		if n > uint64(len(c.Rest)) {
			c.Bad = true
		}
		if c.Bad || n == 0 {
			return
		}
		*list = make([]T, 0, min(n, 1<<16))
		for ; n > 0 && !c.Bad; n-- {
			var v T
			one(c, &v)
			*list = append(*list, v)
		}
		return
	}
	for i := range *list {
		one(c, &(*list)[i])
	}
}

func (c *codec) limits(m *map[string]int64) {
	type limit struct {
		name string
		n    int64
	}
	var list []limit
	for _, name := range slices.Sorted(maps.Keys(*m)) {
		list = append(list, limit{name, (*m)[name]})
	}
	items(c, &list, func(c *codec, l *limit) { c.string(&l.name); c.integer(&l.n) })
	if c.reading {
		*m = nil
		for _, l := range list {
			if *m == nil {
				*m = make(map[string]int64, len(list))
			}
			(*m)[l.name] = l.n
		}
	}
}

// vhost codes a reference to a vhost.
func (c *codec) vhost(v **VHost) {
	name := ""
	if !c.reading {
		name = (*v).Name
	}
	c.string(&name)
	if c.reading && !c.Bad {
		*v = c.vhosts(name)
		if *v == nil {
			c.lost = errVHostDeleted(name)
		}
	}
}
