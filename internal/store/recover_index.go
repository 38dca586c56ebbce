package store

import (
	"cmp"
	"math"
	"slices"
)

// extent indexes the messages of an extent that the manifest lists as live.
func (r *recovery) extent(f *file) error {
	all := r.report.ManifestLost || f.state.all
	live, out := newCursor(f.state.live), newCursor(f.state.delivered)
	counts := f.state.counts
	err := r.read(f, func(e *entry, d *damage) {
		if r.isNewFault(f, e, d) {
			r.faults++
		}
		at := uint64(e.off) / recordAlign
		if e.typ != typeMessage || !all && !live.contains(at) {
			return
		}
		for len(counts) > 0 && counts[0].From < at {
			counts = counts[1:]
		}
		if len(counts) > 0 && counts[0].From == at {
			e.deliveries = uint32(counts[0].To)
		}
		q := r.s.queueLocked(e.queue)
		q.last = max(q.last, e.seq)
		if out.contains(at) {
			q.delivered = max(q.delivered, e.seq)
		}
		r.insert(q, f, e)
	})
	f.described = f.count.Load()
	return err
}

// insert adds a message to the index, unless it is transient.
func (r *recovery) insert(q *Queue, f *file, e *entry) {
	if e.flags&FlagTransient != 0 {
		return
	}
	x := &q.index
	if n := len(x.chunks); n > x.head && e.seq <= x.chunks[n-1].last() {
		x.forceNewChunk, x.unordered = true, true // arrange restores the order
	}
	x.insert(e.seq, f, e.off, e.size, e.layout)
	if q.inFile != f.id {
		q.inFile = f.id
		f.queues++
	}
	if e.id.Epoch != 0 || e.flags&flagMark != 0 {
		q.ensureRecovered().note(e)
	}
	if e.flags&flagMark == 0 {
		if e.deliveries != 0 {
			q.setCount(e.seq, e.deliveries)
		}
		q.expires = q.expires || e.timed().Expires != 0
	}
	if e.flags&FlagTimed != 0 {
		at := q.ensureRecovered()
		at.timed = append(at.timed, e.timed())
	}
	q.account()
	if q.needsSpill() {
		r.s.spill(q, false)
	}
}

// settle replays a settlement. It first loads pages that are settled only in part, so that the sizes stay exact.
func (r *recovery) settle(q *Queue, p Range) {
	x := &q.index
	for _, end := range [...]uint64{p.From, p.To} {
		if i := x.seek(end); i < len(x.chunks) {
			if c := x.chunks[i]; c.slots == nil && c.base <= p.To && (p.From > c.base || p.To < c.page.last) {
				r.pageErr = cmp.Or(r.pageErr, r.s.loadPage(q, c))
			}
		}
	}
	x.settle(p.From, p.To)
	q.account()
	if q.recovered != nil {
		q.settleMissing(p.From, p.To)
	}
}

// sortIndex sorts the chunks that were inserted file by file. If the chunks overlap, because extents were merged, all
// messages are inserted again. A message can be in two files if the source of a copy could not be freed. The first file
// is then used.
func (r *recovery) sortIndex(q *Queue) {
	x := &q.index
	if at := q.recovered; at != nil {
		slices.SortFunc(at.timed, func(a, b Timed) int { return cmp.Compare(a.Seq, b.Seq) })
		at.timed = slices.Compact(at.timed)
	}
	x.chunks, x.head, x.holes = slices.DeleteFunc(x.chunks[x.head:], func(c *chunk) bool { return c == nil }), 0, 0
	slices.SortFunc(x.chunks, func(a, b *chunk) int { return cmp.Compare(a.base, b.base) })
	x.unordered = false
	overlap := false
	for i := 1; i < len(x.chunks); i++ {
		overlap = overlap || x.chunks[i].base <= x.chunks[i-1].last()
	}
	if !overlap {
		r.s.spill(q, true)
		return
	}
	type found struct {
		pageEntry
		f *file
	}
	var all []found
	old := x.chunks
	for _, c := range old {
		if c.slots == nil {
			entries, err := r.s.pageEntries(q, c)
			r.pageErr = cmp.Or(r.pageErr, err)
			for _, e := range entries {
				all = append(all, found{e, c.page.part(e.seq).file})
			}
		}
		for _, s := range c.slots {
			all = append(all, found{pageEntry{c.base + uint64(s.delta), s.off, s.size, s.layout}, c.file})
		}
	}
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Compare(a.seq, b.seq) })
	*x = index{}
	for i, m := range all {
		if i == 0 || m.seq != all[i-1].seq {
			x.insert(m.seq, m.f, m.off, m.size, m.layout)
		}
	}
	gone := index{chunks: old}
	gone.settle(0, math.MaxUint64)
	r.s.releasePages(gone.freed...)
	q.account()
	r.s.spill(q, true)
}
