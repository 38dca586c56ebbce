package store

import (
	"encoding/binary"
	"iter"

	"github.com/warrenmq/warren/amqp"
)

// rangeSet is a run-length encoded set of ascending numbers. Each run has two varints: the distance from the end of the
// previous run to its start, and its length minus one. A million consecutive numbers take a few bytes.
type rangeSet []byte

// appendRun appends r. last is the end of the previous run, or 0 if there is none.
func (ns rangeSet) appendRun(last uint64, r Range) rangeSet {
	return binary.AppendUvarint(binary.AppendUvarint(ns, r.From-last), r.To-r.From)
}

func (ns rangeSet) runs() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		var r Range
		c := amqp.Cursor{Rest: ns}
		for len(c.Rest) > 0 {
			r.From = r.To + c.Uvarint()
			r.To = r.From + c.Uvarint()
			if c.Bad || !yield(r) {
				return
			}
		}
	}
}

// valid reports whether ns is well formed. It is for data read from disk.
func (ns rangeSet) valid() bool {
	c := amqp.Cursor{Rest: ns}
	for len(c.Rest) > 0 && !c.Bad {
		c.Uvarint()
		c.Uvarint()
	}
	return !c.Bad
}

func (ns rangeSet) contains(seq uint64) bool {
	for r := range ns.runs() {
		if seq <= r.To {
			return seq >= r.From
		}
	}
	return false
}

// without returns ns minus the numbers in [from, to], and calls gone for each removed run.
func (ns rangeSet) without(from, to uint64, gone func(Range)) rangeSet {
	var left rangeSet
	last := uint64(0)
	keep := func(r Range) {
		left = left.appendRun(last, r)
		last = r.To
	}
	for r := range ns.runs() {
		out := Range{From: max(r.From, from), To: min(r.To, to)}
		if out.From > out.To {
			keep(r)
			continue
		}
		if r.From < out.From {
			keep(Range{From: r.From, To: out.From - 1})
		}
		if out.To < r.To {
			keep(Range{From: out.To + 1, To: r.To})
		}
		gone(out)
	}
	return left
}

// with returns ns plus the numbers in r.
func (ns rangeSet) with(r Range) rangeSet {
	var all rangeSet
	last, placed := uint64(0), false
	add := func(r Range) {
		all = all.appendRun(last, r)
		last = r.To
	}
	for old := range ns.without(r.From, r.To, func(Range) {}).runs() {
		if !placed && old.From > r.To {
			add(r)
			placed = true
		}
		add(old)
	}
	if !placed {
		add(r)
	}
	return all
}
