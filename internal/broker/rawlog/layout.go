// Package rawlog reads and writes the log of a queue that no queue has opened. Packages logs, quarantine and transfer
// use it for quarantined logs, saved copies and the records of backups. Package node counts the messages of a stopped
// node with it.
//
// The log of a mirrored queue has records that only its replica can interpret: marks, and entries that were truncated.
// This package distinguishes these records from messages. If damage leaves a record in doubt, the record counts as a
// message, because a duplicate is better than a loss. The package does not decode messages, and does not know who owns
// a log.
package rawlog

import (
	"cmp"
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Layout returns the layout of a log from before the start. Layout.Skip lists, in order, the records that only a
// mirrored queue can interpret: marks, and truncated entries. Call Layout once, for a log that no queue has opened.
func Layout(log *store.Queue) queue.Layout {
	marks, _ := log.Marks()
	return layoutWith(log, marks, log.FoundTimed())
}

// layoutWith is Layout for a log whose marks and timed records are given.
func layoutWith(log *store.Queue, found []store.Span, timed []store.Timed) queue.Layout {
	var list []store.Range
	var marks []mirror.Mark
	for _, m := range found {
		run := mirror.Run{Epoch: mirror.Epoch(m.ID.Epoch), First: mirror.Index(m.ID.Index)}
		marks = append(marks, mirror.Mark{Number: m.To, Run: run})
		list = append(list, store.Range{From: m.To, To: m.To})
	}
	j := mirror.OpenIndexMap(marks, 1, log.Last())
	doubtful := doubtfulIn(log, found)
	for _, v := range j.Stored(math.MaxUint64, 0) {
		outside(doubtful, v.From, v.To, func(from, to uint64) { list = append(list, store.Range{From: from, To: to}) })
	}
	slices.SortFunc(list, func(a, b store.Range) int { return cmp.Compare(a.From, b.From) })
	numbers := func(from, to uint64, yield func(from, to uint64)) {
		entries := mirror.Range{From: mirror.Index(from), To: mirror.Index(to)}
		j.Numbers(entries, func(from, to uint64) { outside(doubtful, from, to, yield) })
	}
	return queue.Layout{Timed: timed, Skip: list, Numbers: numbers}
}

// doubtfulIn returns the numbers of the records whose indexes are unknown, in order. Any missing record may have been a
// mark, so all records from a missing record up to the next mark are doubtful. A doubtful record must not be treated as
// truncated or acknowledged: a duplicate is better than a loss.
func doubtfulIn(log *store.Queue, marks []store.Span) (list []store.Range) {
	for _, r := range log.Missing() {
		if len(list) > 0 && r.To <= list[len(list)-1].To {
			continue
		}
		end := log.Last()
		if i := slices.IndexFunc(marks, func(m store.Span) bool { return m.To > r.To }); i >= 0 {
			end = marks[i].To - 1
		}
		list = append(list, store.Range{From: r.From, To: end})
	}
	return list
}

// outside calls yield for the parts of [from, to] that are in none of the ranges, which are sorted and disjoint.
func outside(ranges []store.Range, from, to uint64, yield func(from, to uint64)) {
	for _, r := range ranges {
		if from < r.From && r.From <= to {
			yield(from, r.From-1)
		}
		if r.From <= to {
			from = max(from, r.To+1)
		}
	}
	if from <= to {
		yield(from, to)
	}
}

// CountMessages returns the number of messages in a log that no queue has opened, and that no queue will open before
// the store is closed. It waits for the disk.
func CountMessages(log *store.Queue) int { return queue.Inspect(log, Layout(log)).Len() }

// covered reports whether all numbers of r are in the ranges of by, which are sorted by their beginnings.
func covered(r store.Range, by []store.Range) bool {
	for _, o := range by {
		if o.From <= r.From {
			r.From = max(r.From, o.To+1)
		}
	}
	return r.From > r.To
}

// Unmirror settles the records that Layout skips, so that a queue of a single node can open the log.
func Unmirror(log *store.Queue, records []store.Range) {
	for _, r := range records {
		log.Settle(r.From, r.To)
	}
	log.Submit()
}

// IsEmpty reports whether the log has no live records except the records that its layout skips.
func IsEmpty(log *store.Queue, layout queue.Layout) bool {
	return !slices.ContainsFunc(log.Live(), func(r store.Range) bool { return !covered(r, layout.Skip) })
}
