package seqset

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// A MinQueue is a set of numbers that are taken out in ascending order. Most are added in that order too. These
// take a byte or two each, and nothing if they are consecutive.
type MinQueue struct {
	n           int // of the numbers that were added in order
	first, last uint64
	// After first come leading consecutive numbers, then those in gaps[at:], then trailing consecutive ones. gaps has
	// uvarints: the distance to the previous number, or 0 and a count of consecutive numbers.
	leading, trailing uint64
	gaps              []byte
	at                int

	// The numbers that were added out of order. A sorted slice would take quadratic time when several consumers return
	// long runs of messages.
	late container.Heap[number]
}

type number uint64

// Before implements container.Ordered.
func (n number) Before(other number) bool { return n < other }

// Reset removes all numbers, and keeps the memory for those that are added in order.
func (v *MinQueue) Reset() { *v = MinQueue{gaps: v.gaps[:0]} }

// Len returns how many numbers v has.
func (v *MinQueue) Len() int { return v.n + len(v.late) }

// Add adds a number. One that is added twice is taken out twice.
func (v *MinQueue) Add(seq uint64) {
	switch {
	case v.n == 0:
		v.first = seq
	case seq <= v.last:
		v.late.Push(number(seq))
		return
	case seq == v.last+1:
		v.trailing++
	default:
		if v.trailing > 0 {
			v.gaps = binary.AppendUvarint(append(v.gaps, 0), v.trailing)
			v.trailing = 0
		}
		v.gaps = binary.AppendUvarint(v.gaps, seq-v.last)
	}
	v.last = seq
	v.n++
}

// lateFirst reports whether the lowest number is in late.
func (v *MinQueue) lateFirst() bool {
	return len(v.late) > 0 && (v.n == 0 || v.late[0] < number(v.first))
}

// Peek returns the lowest number. There must be one.
func (v *MinQueue) Peek() uint64 {
	if v.lateFirst() {
		return uint64(v.late[0])
	}
	return v.first
}

// Pop removes the lowest number, and frees the memory that is no longer needed.
func (v *MinQueue) Pop() {
	if v.lateFirst() {
		v.late.Pop()
		if len(v.late) == 0 {
			v.late = nil
		}
		return
	}
	v.skip()
	if v.at <= len(v.gaps)/2 {
		return
	}
	if rest := v.gaps[v.at:]; cap(v.gaps) > 256 && len(rest) < cap(v.gaps)/8 {
		v.gaps = slices.Clone(rest)
	} else {
		v.gaps = v.gaps[:copy(v.gaps, rest)]
	}
	v.at = 0
}

// Upcoming calls f with numbers that will be taken out soon, in no order: up to n late ones, and up to n others.
func (v *MinQueue) Upcoming(n int, f func(seq uint64)) {
	for _, seq := range v.late[:min(len(v.late), n)] {
		f(uint64(seq))
	}
	rest := *v
	for range min(v.n, n) {
		f(rest.first)
		rest.skip()
	}
}

// skip removes first. It does not write to gaps, so it can be used on a copy of v.
func (v *MinQueue) skip() {
	step := uint64(1)
	v.n--
	switch {
	case v.n == 0:
	case v.leading > 0:
		v.leading--
	case v.at == len(v.gaps):
		v.trailing--
	default:
		step = v.next()
		if step == 0 {
			step, v.leading = 1, v.next()-1
		}
	}
	v.first += step
}

func (v *MinQueue) next() uint64 {
	x, size := binary.Uvarint(v.gaps[v.at:])
	v.at += size
	return x
}

// Footprint returns the bytes of memory that v has allocated.
func (v *MinQueue) Footprint() int { return cap(v.gaps) + 8*cap(v.late) }
