package stats

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// sparse is a compact form of Values of which most are 0.
type sparse struct {
	mask   [2]uint64 // bit set of the fields that are present
	values []int64   // their values, in order
}

const _ = uint(128 - Fields) // compile-time check: mask has a bit for each field

// add adds the values of v that are not 0.
func (s *sparse) add(v *Values) {
	for f, n := range v {
		if n == 0 {
			continue
		}
		word, bit := &s.mask[f/64], uint64(1)<<(f%64)
		i := bits.OnesCount64(*word & (bit - 1))
		if f >= 64 {
			i += bits.OnesCount64(s.mask[0])
		}
		if *word&bit == 0 {
			*word |= bit
			s.values = slices.Insert(s.values, i, 0)
		}
		s.values[i] += n
	}
}

// addTo adds s, multiplied by sign, to v.
func (s *sparse) addTo(v *Values, sign int64) {
	i := 0
	for word, m := range s.mask {
		for ; m != 0; m &= m - 1 {
			v[64*word+bits.TrailingZeros64(m)] += sign * s.values[i]
			i++
		}
	}
}

func (s *sparse) clear() { s.mask, s.values = [2]uint64{}, s.values[:0] }

// A record contains the changes in one tick, or in several of which at is the first.
type record struct {
	at Tick
	sparse
}

// append encodes r: the number of ticks since the previous record (0 for the first), the fields, and the change of
// each. Few records need the mask's second word, so the lowest bit of the ticks tells whether it is there.
func (r *record) append(b []byte, before Tick) []byte {
	b = binary.AppendUvarint(b, uint64(r.at-before)<<1|min(r.mask[1], 1))
	b = binary.AppendUvarint(b, r.mask[0])
	if r.mask[1] != 0 {
		b = binary.AppendUvarint(b, r.mask[1])
	}
	for _, v := range r.values {
		b = binary.AppendVarint(b, v)
	}
	return b
}

// next decodes the first record in b into r, and returns the rest.
func (r *record) next(b []byte, before Tick) []byte {
	c := amqp.Cursor{Rest: b}
	ticks := c.Uvarint()
	r.at, r.mask, r.values = before+Tick(ticks>>1), [2]uint64{c.Uvarint()}, r.values[:0]
	if ticks&1 != 0 {
		r.mask[1] = c.Uvarint()
	}
	for range bits.OnesCount64(r.mask[0]) + bits.OnesCount64(r.mask[1]) {
		r.values = append(r.values, c.Varint())
	}
	return c.Rest
}
