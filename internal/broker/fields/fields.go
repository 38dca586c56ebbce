// Package fields encodes and decodes the fields of the broker's changes and snapshots. The encoding is stored and sent
// to other nodes, and must not change. The package knows no kind of change.
package fields

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A Codec encodes or decodes fields. Each type lists its fields once, for both directions, so that encoding and
// decoding cannot differ. Strings and lists are prefixed with their length; numbers are varints. The zero Codec
// encodes.
type Codec struct {
	Out []byte // output

	Reading     bool
	amqp.Cursor // input; after a fault later fields decode to zero

	last string // latest string decoded by Repeated
}

// Decoder returns a Codec that decodes b.
func Decoder(b []byte) Codec { return Codec{Reading: true, Rest: b} }

// Complete reports whether all of the input was decoded without a fault.
func (c *Codec) Complete() bool { return !c.Bad && len(c.Rest) == 0 }

// Number codes an unsigned number.
func (c *Codec) Number(n *uint64) {
	if c.Reading {
		*n = c.Uvarint()
	} else {
		c.Out = binary.AppendUvarint(c.Out, *n)
	}
}

// Integer codes a signed number.
func (c *Codec) Integer(n *int64) {
	u := uint64(*n)<<1 ^ uint64(*n>>63)
	c.Number(&u)
	*n = int64(u>>1) ^ -int64(u&1)
}

// String codes a string.
func (c *Codec) String(s *string) {
	n := uint64(len(*s))
	c.Number(&n)
	if c.Reading {
		*s = string(c.Take(n))
	} else {
		c.Out = append(c.Out, *s...)
	}
}

// Repeated codes a string that most items of a list share. Repetitions share their memory.
func (c *Codec) Repeated(s *string) {
	if !c.Reading {
		c.String(s)
		return
	}
	var n uint64
	c.Number(&n)
	if b := c.Take(n); string(b) != c.last {
		c.last = string(b)
	}
	*s = c.last
}

// Strings codes several strings, without their count.
func (c *Codec) Strings(list ...*string) {
	for _, s := range list {
		c.String(s)
	}
}

// Flags codes up to eight booleans.
func (c *Codec) Flags(list ...*bool) {
	var x uint64
	for i, f := range list {
		if *f {
			x |= 1 << i
		}
	}
	c.Number(&x)
	for i, f := range list {
		*f = x&(1<<i) != 0
	}
	c.Bad = c.Bad || x>>len(list) != 0
}

// Table codes a field table.
func (c *Codec) Table(t *amqp.Table) {
	if !c.Reading {
		c.Out = amqp.AppendTable(c.Out, *t)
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

// A Coder is a *Codec, or a pointer to a struct that embeds a Codec and adds methods for further types.
type Coder interface{ codec() *Codec }

func (c *Codec) codec() *Codec { return c }

// List codes a list. one codes an item, which must take at least one byte.
func List[C Coder, T any](coder C, list *[]T, one func(C, *T)) {
	c := coder.codec()
	n := uint64(len(*list))
	c.Number(&n)
	if c.Reading {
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
			one(coder, &v)
			*list = append(*list, v)
		}
		return
	}
	for i := range *list {
		one(coder, &(*list)[i])
	}
}

// Integers codes a map of integers, in the order of their names.
func (c *Codec) Integers(m *map[string]int64) {
	type entry struct {
		name string
		n    int64
	}
	var list []entry
	for _, name := range slices.Sorted(maps.Keys(*m)) {
		list = append(list, entry{name, (*m)[name]})
	}
	List(c, &list, func(c *Codec, e *entry) { c.String(&e.name); c.Integer(&e.n) })
	if c.Reading {
		*m = nil
		for _, e := range list {
			if *m == nil {
				*m = make(map[string]int64, len(list))
			}
			(*m)[e.name] = e.n
		}
	}
}
