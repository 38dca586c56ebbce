package stats

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// sparse is a compact form of Values of which most are 0.
type sparse struct {
	mask   uint64  // bit set of the fields that are present
	values []int64 // their values, in order
}

const _ = uint64(1) << (Fields - 1) // compile-time check: mask has a bit for each field

// add adds the values of v that are not 0.
func (s *sparse) add(v *Values) {
	for f, n := range v {
		if n == 0 {
			continue
		}
		bit := uint64(1) << f
		i := bits.OnesCount64(s.mask & (bit - 1))
		if s.mask&bit == 0 {
			s.mask |= bit
			s.values = slices.Insert(s.values, i, 0)
		}
		s.values[i] += n
	}
}

// addTo adds s, multiplied by sign, to v.
func (s *sparse) addTo(v *Values, sign int64) {
	i := 0
	for m := s.mask; m != 0; m &= m - 1 {
		v[bits.TrailingZeros64(m)] += sign * s.values[i]
		i++
	}
}

func (s *sparse) clear() { s.mask, s.values = 0, s.values[:0] }

// A record contains the changes in one tick, or in several of which at is the first.
type record struct {
	at Tick
	sparse
}

// append encodes r: the number of ticks since the previous record (0 for the first), the fields, and the change of
// each.
func (r *record) append(b []byte, before Tick) []byte {
	b = binary.AppendUvarint(b, uint64(r.at-before))
	b = binary.AppendUvarint(b, r.mask)
	for _, v := range r.values {
		b = binary.AppendVarint(b, v)
	}
	return b
}

// next decodes the first record in b into r, and returns the rest.
func (r *record) next(b []byte, before Tick) []byte {
	c := amqp.Cursor{Rest: b}
	r.at = before + Tick(c.Uvarint())
	r.mask = c.Uvarint()
	r.values = r.values[:0]
	for range bits.OnesCount64(r.mask) {
		r.values = append(r.values, c.Varint())
	}
	return c.Rest
}
