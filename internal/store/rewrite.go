package store

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// A repair writes its records to a new extent. So it changes no record that may be intact, and avoids the blocks that
// have failed. Recovery needs all extents to be older than the log. So the segments up to that of the damaged record
// first become extents, which needs no copy.

// Rewrite replaces the records of live messages, and fills in missing numbers. It skips the other messages. The list
// must be ascending, and is borrowed. Rewrite waits until the records are durable, and returns how many it has written.
// Any goroutine but the queue's runner may call it. The cleaner removes the files of the old records later.
func (q *Queue) Rewrite(list []Message) (n int, err error) {
	s := q.s
	var ops []op
	for _, m := range list {
		if f, wanted := q.placeOf(m.Seq); wanted {
			m.Origin, m.Memory, m.format11 = Origin{}, nil, !s.StoresEntryIDs()
			ops = append(ops, op{m: m, size: uint32(recordSize(&m))})
			if f != nil {
				f.faulty.Store(true)
			}
		}
	}
	if len(ops) == 0 {
		return 0, nil
	}
	ctx := context.Background()
	if err := s.sealIfFaulty(ctx); err != nil {
		return 0, err
	}
	if err := s.onCleaner(ctx, func(s *cleaner) { n, err = q.rewrite(s, ops) }); err != nil {
		return 0, err
	}
	return n, err
}

// placeOf returns the file of a live message, or nil for a missing number. wanted is false for other numbers.
func (q *Queue) placeOf(seq uint64) (f *file, wanted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.fileOf(seq), q.needsRecord(seq)
}

// needsRecord reports whether a number is live or missing. q.mu is held.
func (q *Queue) needsRecord(seq uint64) bool {
	return !q.dropped && (q.index.fileOf(seq) != nil || q.recovered != nil && q.recovered.missing.contains(seq))
}

// rewrite is the cleaner's part of Rewrite.
func (q *Queue) rewrite(s *cleaner, ops []op) (n int, err error) {
	var size int64
	for i := range ops {
		size += int64(padded(int(ops[i].size)))
		if m := &ops[i].m; m.BodyID != 0 {
			size += int64(padded(recordHeader + m.ContentSize()))
		}
	}
	p, err := s.newPlan()
	if err != nil {
		return 0, err
	}
	to, err := s.newExtent(size, func(to *file) error {
		w := encoder{f: to, at: to.end, off: to.end, footer: &to.footer, bodies: new(bodyTable)}
		w.messages(q.id, ops, true)
		w.flush(len(w.buf))
		to.end, to.off, to.queues = w.off, w.off, 1
		return w.err
	})
	if err != nil {
		return 0, err
	}
	for i := range ops {
		last := s.checked // a missing number may belong in any segment that the start has found
		if f, _ := q.placeOf(ops[i].m.Seq); f != nil {
			last = 0
			if slices.Contains(p.log, f) {
				last = f.id
			}
		}
		for len(p.log) > 0 && p.log[0].id <= last {
			p.extents, p.log = append(p.extents, p.log[0]), p.log[1:]
		}
	}
	for len(ops) > 0 && err == nil {
		var paged *chunk
		var k int
		ops, k, paged = q.put(to, ops)
		n += k
		if paged != nil {
			err = s.loadPage(q, paged)
		}
	}
	p.extents = append(p.extents, to)
	return n, errors.Join(err, s.applyPlan(&p))
}

// put points the index to the first of the records in the extent to, and returns the other records. n counts those that
// were still needed. If the first record belongs in a page, paged is its placeholder.
func (q *Queue) put(to *file, ops []op) (rest []op, n int, paged *chunk) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ops = slices.DeleteFunc(ops, func(o op) bool { return !q.needsRecord(o.m.Seq) })
	if len(ops) == 0 {
		return nil, 0, nil
	}
	x, end := &q.index, uint64(math.MaxUint64)
	var all []location // of the numbers up to end, which get new chunks
	i := x.seek(ops[0].m.Seq)
	switch {
	case i == len(x.chunks):
	case x.chunks[i].base > ops[0].m.Seq:
		end = x.chunks[i].base - 1
		if x.chunks[i].slots != nil {
			x.chunks[i].invalidateSpill()
		}
	case x.chunks[i].slots == nil:
		return ops, 0, x.chunks[i]
	default:
		c := x.chunks[i]
		for m := c.live; m != 0; m &= m - 1 {
			s := c.slots[bits.TrailingZeros64(m)]
			seq := c.base + uint64(s.delta)
			all = append(all, location{seq: seq, file: c.file, off: s.off, size: s.size, layout: s.layout})
		}
		end = c.last()
		x.removeSlots(i, c.live)
	}
	for ; n < len(ops) && ops[n].m.Seq <= end; n++ {
		o := &ops[n]
		all = slices.DeleteFunc(all, func(p location) bool { return p.seq == o.m.Seq })
		if q.recovered != nil && q.settleMissing(o.m.Seq, o.m.Seq) && o.m.hasDeliveryCount() {
			q.setCount(o.m.Seq, o.m.Deliveries)
		}
	}
	for _, o := range ops[:n] {
		all = append(all, location{seq: o.m.Seq, file: to, off: o.off, size: o.size, layout: o.layout})
	}
	slices.SortFunc(all, func(a, b location) int { return cmp.Compare(a.seq, b.seq) })
	later := slices.Clone(x.chunks[i:])
	x.chunks, x.forceNewChunk = x.chunks[:i], true
	for _, p := range all {
		x.insert(p.seq, p.file, p.off, p.size, p.layout)
	}
	x.chunks = append(x.chunks, later...)
	x.compact()
	q.account()
	return ops[n:], n, nil
}

// RepairsDurable reports whether a restart would find all records that Rewrite has written, even those for which
// Rewrite has returned an error. It waits for a running Rewrite.
func (s *Store) RepairsDurable() (durable bool) {
	err := s.onCleaner(context.Background(), func(s *cleaner) {
		s.mu.Lock()
		defer s.mu.Unlock()
		durable = !s.manifestStale
	})
	return durable && err == nil
}
