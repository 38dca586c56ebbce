package store

import (
	"encoding/binary"
	"iter"
)

// numbers is a run-length encoded set of ascending numbers. Each run has two varints: the distance from the end of the
// previous run to its start, and its length minus one. A million consecutive numbers take a few bytes.
type numbers []byte

// appendRun appends r. last is the end of the previous run, or 0 if there is none.
func (ns numbers) appendRun(last uint64, r Range) numbers {
	return binary.AppendUvarint(binary.AppendUvarint(ns, r.From-last), r.To-r.From)
}

func (ns numbers) runs() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		last := uint64(0)
		for b := ns; len(b) > 0; {
			gap, n := binary.Uvarint(b)
			length, k := binary.Uvarint(b[n:])
			r := Range{last + gap, last + gap + length}
			if !yield(r) {
				return
			}
			b, last = b[n+k:], r.To
		}
	}
}

// sound reports whether ns is well formed. It is for data read from disk.
func (ns numbers) sound() bool {
	for len(ns) > 0 {
		_, n := binary.Uvarint(ns)
		if n <= 0 {
			return false
		}
		_, k := binary.Uvarint(ns[n:])
		if k <= 0 {
			return false
		}
		ns = ns[n+k:]
	}
	return true
}

func (ns numbers) holds(seq uint64) bool {
	for r := range ns.runs() {
		if seq <= r.To {
			return seq >= r.From
		}
	}
	return false
}

// without returns ns minus the numbers in [from, to], and calls gone for each removed run.
func (ns numbers) without(from, to uint64, gone func(Range)) numbers {
	var left numbers
	last := uint64(0)
	keep := func(r Range) {
		left = left.appendRun(last, r)
		last = r.To
	}
	for r := range ns.runs() {
		out := Range{max(r.From, from), min(r.To, to)}
		if out.From > out.To {
			keep(r)
			continue
		}
		if r.From < out.From {
			keep(Range{r.From, out.From - 1})
		}
		if out.To < r.To {
			keep(Range{out.To + 1, r.To})
		}
		gone(out)
	}
	return left
}
