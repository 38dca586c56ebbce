package queue

import (
	"encoding/binary"
	"slices"
)

// numbers is a set of message numbers that are taken out in ascending order. Most are added in that order too. These
// take a byte or two each, and nothing if they are consecutive.
type numbers struct {
	n           int // of the numbers that were added in order
	first, last uint64
	// After first come leading consecutive numbers, then those in gaps[at:], then trailing consecutive ones. gaps has
	// uvarints: the distance to the previous number, or 0 and a count of consecutive numbers.
	leading, trailing uint64
	gaps              []byte
	at                int

	late lateHeap // the numbers that were added out of order
}

func (v *numbers) len() int { return v.n + len(v.late) }

// add adds a number. One that is added twice is taken out twice.
func (v *numbers) add(seq uint64) {
	switch {
	case v.n == 0:
		v.first = seq
	case seq <= v.last:
		v.late.push(seq)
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
func (v *numbers) lateFirst() bool { return len(v.late) > 0 && (v.n == 0 || v.late[0] < v.first) }

// peek returns the lowest number. There must be one.
func (v *numbers) peek() uint64 {
	if v.lateFirst() {
		return v.late[0]
	}
	return v.first
}

// pop removes the lowest number, and frees the memory that is no longer needed.
func (v *numbers) pop() {
	if v.lateFirst() {
		v.late.pop()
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

// soon calls f with numbers that will be taken out soon, in no order: up to n late ones, and up to n others.
func (v *numbers) soon(n int, f func(seq uint64)) {
	for _, seq := range v.late[:min(len(v.late), n)] {
		f(seq)
	}
	rest := *v
	for range min(v.n, n) {
		f(rest.first)
		rest.skip()
	}
}

// skip removes first. It does not write to gaps, so it can be used on a copy of v.
func (v *numbers) skip() {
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

func (v *numbers) next() uint64 {
	x, size := binary.Uvarint(v.gaps[v.at:])
	v.at += size
	return x
}

// A lateHeap is a min-heap of numbers. A sorted slice would take quadratic time when several consumers return long runs
// of messages, and container/heap would allocate for each number.
type lateHeap []uint64

func (h *lateHeap) push(seq uint64) {
	v := append(*h, seq)
	for i := len(v) - 1; i > 0 && v[i] < v[(i-1)/2]; i = (i - 1) / 2 {
		v[i], v[(i-1)/2] = v[(i-1)/2], v[i]
	}
	*h = v
}

// pop removes the lowest number.
func (h *lateHeap) pop() {
	v, last := *h, len(*h)-1
	v[0] = v[last]
	v = v[:last]
	for i, child := 0, 1; child < last; i, child = child, 2*child+1 {
		if child+1 < last && v[child+1] < v[child] {
			child++
		}
		if v[i] <= v[child] {
			break
		}
		v[i], v[child] = v[child], v[i]
	}
	*h = v
	if last == 0 {
		*h = nil
	}
}
