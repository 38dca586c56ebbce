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

	late []uint64 // the numbers that were added out of order, ascending
}

func (v *numbers) len() int { return v.n + len(v.late) }

// add adds a number. One that is added twice is taken out twice.
func (v *numbers) add(seq uint64) {
	switch {
	case v.n == 0:
		v.first = seq
	case seq <= v.last:
		i, _ := slices.BinarySearch(v.late, seq)
		v.late = slices.Insert(v.late, i, seq)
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

// skip removes the lowest number without writing to shared memory, so it can be used on a copy of v.
func (v *numbers) skip() {
	if v.lateFirst() {
		if v.late = v.late[1:]; len(v.late) == 0 {
			v.late = nil
		}
		return
	}
	step := uint64(1)
	switch v.n--; {
	case v.n == 0:
	case v.leading > 0:
		v.leading--
	case v.at == len(v.gaps):
		v.trailing--
	default:
		if step = v.next(); step == 0 {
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
