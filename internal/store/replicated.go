package store

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// This file has the additions for replicated queues. Such a queue tells other nodes up to which number its log is
// complete. So no message may be missing between two messages that the log has.

// A Span is records with the numbers From to To, whose entries are of one epoch and have consecutive indexes. ID is
// that of the number From. A mark's Span has the number after the mark as From, and the mark's own number as To.
type Span struct {
	Range
	ID EntryID
}

// note records a replicated record that recovery has found.
func (at *recovered) note(e *entry) {
	if e.flags&flagMark != 0 {
		at.marks = append(at.marks, e.mark())
		return
	}
	n := len(at.spans) - 1
	if n >= 0 && at.spans[n].To < e.seq &&
		at.spans[n].ID == (EntryID{e.id.Epoch, e.id.Index - (e.seq - at.spans[n].From)}) {
		at.spans[n].To = e.seq
	} else {
		at.spans = append(at.spans, Span{Range{From: e.seq, To: e.seq}, e.id})
	}
}

func (e *entry) mark() Span { return Span{Range{From: e.seq + 1, To: e.seq}, e.decoded().ID} }

// markSize is the size of a mark's record, in bytes.
const markSize = recordHeader + 16

// onlyMarks reports whether f has a few live records that are no larger than marks on average. A mark lives as long as
// its queue's leader stays. If a mark kept its segment, the log would grow to its limit in new files. Writing to new
// files takes much more CPU than writing to a few reused files.
func (f *file) onlyMarks() bool {
	live := f.live.Load()
	return live > 0 && live <= min(f.count.Load()*markSize, f.size/32)
}

// Marks returns the live marks that recovery found, and the spans of the live records that have an ID. Both lists are
// in order. Marks must be called only once, before anything is appended.
func (q *Queue) Marks() (marks, spans []Span) {
	q.mu.Lock()
	if f := q.recovered; f != nil {
		marks, spans, f.marks, f.spans = f.marks, f.spans, nil, nil
		q.trimRecovered()
	}
	q.mu.Unlock()
	marks = slices.DeleteFunc(marks, func(m Span) bool { return !q.has(m.To) })
	for i := range spans {
		if first, live := q.First(spans[i].From); live {
			spans[i].ID.Index += first - spans[i].From
			spans[i].From = first
		} else {
			spans[i].To = 0
		}
	}
	spans = slices.DeleteFunc(spans, func(s Span) bool { return s.From > s.To })
	inOrder := func(a, b Span) int { return cmp.Compare(a.From, b.From) } // recovery reads the extents in any order
	slices.SortFunc(marks, inOrder)
	slices.SortFunc(spans, inOrder)
	return slices.Compact(marks), spans
}

// IntactUpTo returns the sequence number up to which recovery found every unsettled message. The number can be lower
// than Last, because a crash may keep a later part of the last commit and lose an earlier part. IntactUpTo is about
// torn writes only; for faults of the disk see Missing.
func (q *Queue) IntactUpTo() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.hasGap() {
		return q.recovered.gap.before
	}
	return q.last
}

// A gap is a torn write in which messages of a queue may be missing. It stays open until the queue's next message
// record, which in a replicated log is the mark that truncates it. Until then the manifest lists the gap, because the
// cleaner may free the segment that shows it.
type gap struct {
	known  bool
	before uint64 // last sequence number before the gap
	file   uint64 // records in the files up to this id are from before the recovery that has found the gap
	off    int64
}

// tornWindow returns the distance in bytes from the end of a file within which a write can be torn: two commits. The
// distance matters for the files of earlier builds, which do not say how far they were synced.
func (s *Store) tornWindow() int64 { return 2 * int64(s.opt.CommitMax) }

// closeGap is called for a message record in f. q.mu is held, except in a recovery.
func (q *Queue) closeGap(f *file) {
	if at := q.recovered; at != nil && at.gap.known && f.id > at.gap.file {
		at.gap = gap{}
	}
}

// hasGap reports whether q has an open gap. q.mu is held, except in a recovery.
func (q *Queue) hasGap() bool { return q.recovered != nil && q.recovered.gap.known }

// SetStickyFailure makes a failed write sticky: all later messages fail too, until ClearFailure is called. From now on
// the store also remembers the queue's highest number across restarts, even when all its messages are settled and their
// files are freed: other nodes compare their copies by that number.
func (q *Queue) SetStickyFailure() {
	q.mu.Lock()
	track := !q.tracked
	q.stickyFailure, q.keepsLast, q.tracked = true, true, true
	q.mu.Unlock()
	if track {
		q.s.track(q)
	}
}

// ClearFailure ends a sticky failure: messages appended from now on are written again. Earlier messages that are not
// written yet still fail. Without SetStickyFailure the call does nothing.
func (q *Queue) ClearFailure() {
	q.mu.Lock()
	if q.stickyFailure {
		q.failUpTo = q.last
	}
	q.mu.Unlock()
}

// errEarlierFailure is the error of messages that fail because an earlier one did.
var errEarlierFailure = errors.New("store: a message before this one could not be written")

// startFailing begins a sticky failure, if SetStickyFailure was called, after messages have failed with err. q.mu is
// held.
func (q *Queue) startFailing(err error) {
	if q.stickyFailure && err != errEarlierFailure {
		q.failUpTo = math.MaxUint64
	}
}

// WritesFail reports whether AlarmFailed is on: the disk cannot be written at the moment.
func (s *Store) WritesFail() bool {
	s.alarms.mu.Lock()
	defer s.alarms.mu.Unlock()
	return s.alarms.on[AlarmFailed]
}

// Live returns the sequence numbers of the live messages, written or not, in order.
func (q *Queue) Live() (out []Range) {
	q.each(1, func(r Range) bool {
		out = r.AppendTo(out)
		return true
	})
	return out
}

// First returns the first live message with a number of at least from.
func (q *Queue) First(from uint64) (seq uint64, ok bool) {
	q.each(from, func(r Range) bool {
		seq, ok = r.From, true
		return false
	})
	return seq, ok
}

// each calls yield for the live numbers starting at from, in order, as ranges. Adjacent ranges are not always merged.
func (q *Queue) each(from uint64, yield func(Range) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := q.index.at(from); i < len(q.index.chunks); i++ {
		if c := q.index.chunks[i]; c != nil && !c.each(from, yield) {
			return
		}
	}
	for o := range q.unwritten(from, math.MaxUint64) {
		if !yield(Range{From: o.m.Seq, To: o.m.Seq}) {
			return
		}
	}
}

func (c *chunk) each(from uint64, yield func(Range) bool) bool {
	if c.slots == nil {
		for r := range c.page.live.runs() {
			r.From = max(r.From, from)
			if r.From <= r.To && !yield(r) {
				return false
			}
		}
		return true
	}
	for m := c.live & c.mask(from, math.MaxUint64); m != 0; m &= m - 1 {
		seq := c.base + uint64(c.slots[bits.TrailingZeros64(m)].delta)
		if !yield(Range{From: seq, To: seq}) {
			return false
		}
	}
	return true
}
