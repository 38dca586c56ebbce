package store

import (
	"cmp"
	"math"
	"slices"
)

// Times returns the expiry times of the live messages that have one, in message order. It reads the files that hold
// them, so it should be called rarely, and not by the queue's runner.
func (q *Queue) Times() []Timed { return q.times(func(uint8) bool { return true }) }

// times is Times for the messages whose flags satisfy wanted.
func (q *Queue) times(wanted func(flags uint8) bool) (out []Timed) {
	q.look(func(e *entry) {
		if e.expires != 0 && wanted(e.flags) {
			out = append(out, Timed{e.seq, e.expires})
		}
	})
	slices.SortFunc(out, func(a, b Timed) int { return cmp.Compare(a.Seq, b.Seq) })
	return slices.Compact(out)
}

// Priorities calls yield for each live message, with the bytes of its content. The order is unspecified, and a message
// may be reported twice. It is as slow as Times.
func (q *Queue) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	q.look(func(e *entry) {
		if e.flags&FlagMark == 0 {
			yield(e.seq, e.priority, int64(e.size)-recordHeader-int64(e.head))
		}
	})
}

// look calls yield with the entry of each live message, written or not.
func (q *Queue) look(yield func(e *entry)) {
	files := map[*file]bool{}
	var waiting []entry
	q.mu.Lock()
	for o := range q.coming(0, math.MaxUint64) {
		m := &o.m
		var h header
		h.describe(q.id, m)
		waiting = append(waiting, entry{
			typ: typeMessage, queue: q.id, seq: m.Seq, size: uint32(h.size()), expires: m.Expires, priority: m.Priority,
			head: uint32(h.prefix() + len(m.Address) + len(m.Props)), flags: m.Flags,
		})
	}
	for _, c := range q.index.chunks[q.index.head:] {
		switch {
		case c == nil:
		case c.slots != nil:
			files[c.file] = true
		default:
			for _, t := range c.page.parts {
				if t.n > 0 {
					files[t.file] = true
				}
			}
		}
	}
	for f := range files {
		f.pins.Add(1)
	}
	q.mu.Unlock()
	for i := range waiting {
		yield(&waiting[i])
	}
	for f := range files {
		// The janitor may have moved a message meanwhile: its record here is as good as the copy. After a read error
		// the caller finds fewer messages than Recovered has counted.
		_ = f.entries(func(e *entry) {
			if e.typ == typeMessage && e.queue == q.id && q.has(e.seq) {
				yield(e)
			}
		})
		q.s.unpin(f)
	}
}

// has reports whether the index has seq live, in whichever file.
func (q *Queue) has(seq uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, ok := q.index.find(seq)
	return ok
}
