package store

import "time"

// A commit is what is written and synced at once, for all queues together: while one is under way, the next one
// gathers, so the busier the disk, the more messages share a sync.
//
// The order of steps is what makes confirms true. gather takes messages, settlements and notes from the queues;
// write puts them into the current segment with one write and, if a message waits for it, one sync; only then
// complete enters the messages into the index and tells the queues. A settlement is in the same commit as its
// message or in a later one, never before.
//
// A file whose write or sync failed is given up at once, as nobody can know what the kernel kept of it, and the
// whole commit is written to a new one. If that fails too, the messages fail and their publishers hear of it.
// Settlements and notes go back to their queues for another try: they are what frees a full disk, and nobody
// was promised anything of them.
type commit struct {
	batches []batch
	drops   []uint64
	bytes   int   // upper bound of the records' size
	records int   // messages to be written
	full    bool  // there is no room for more messages
	sync    bool  // a message waits for the sync
	soon    bool  // a sync may follow after FlushInterval
	awaited bool  // Queue.Sync was called
	lost    error // why settlements were not written

	buf    []byte
	pieces []piece
	size   int // bytes of all pieces
}

// A batch is the part of a commit that is of one queue.
type batch struct {
	q        *Queue
	ops      []op // the queue's inFlight
	settles  []Range
	recounts []Range
	syncs    []func(error)
	last     uint64 // number of the last message, 0 if there is none
	handler  Handler
	err      error // why its messages are not written
}

// run is the committer. It ends when the store closes, once all that was submitted is written.
func (s *Store) run() {
	defer close(s.done)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var settleAt, lookAt time.Time
	for {
		now := time.Now()
		plan := s.schedule()
		if plan.work && settleAt.IsZero() {
			settleAt = now.Add(s.opt.SettleDelay)
		}
		plan.settleAt, plan.lookAt = settleAt, lookAt
		what, until := plan.next(now)
		switch what {
		case taskWrite:
			settleAt, lookAt = time.Time{}, time.Time{}
			if s.gather(now, plan.closing) {
				lookAt = now.Add(s.opt.Patience / looks)
			}
			s.write(now)
		case taskSync:
			s.lateSync()
		case taskCool:
			s.cool(now)
		case taskProbe:
			s.probe(now)
		case taskFinish:
			s.finish()
			return
		case taskWait:
			timer.Reset(max(until.Sub(now), 1)) // not 0: see CONTRIBUTING.md
			select {
			case <-s.wake:
			case <-timer.C:
			}
		}
	}
}

// schedule returns what the committer has to do, but for what only run knows.
func (s *Store) schedule() (plan schedule) {
	s.mu.Lock()
	plan.work, plan.urgent, plan.closing = len(s.list) > 0 || len(s.drops) > 0, s.urgent, s.closing
	s.mu.Unlock()
	if s.unsynced {
		plan.syncAt = s.syncAt
	}
	if len(s.warm) > 0 {
		plan.coolAt = s.coolAt
	}
	if s.failure != nil {
		plan.probeAt = s.probeAt
	}
	return plan
}

// gather fills the commit from the queues, up to its limit. It reports whether there are messages that it
// leaves alone; at the end there are none.
func (s *Store) gather(now time.Time, end bool) (held bool) {
	c := &s.commit
	s.mu.Lock()
	list := s.list
	s.list = nil
	c.drops = append(c.drops[:0], s.drops...)
	s.drops = s.drops[:0]
	s.urgent = false
	s.mu.Unlock()
	limit := s.opt.CommitMax
	if f := s.active; f != nil {
		// Use the segment up, unless that would make a tiny commit.
		if room := int(f.room()) - s.reserve(); room > limit/8 {
			limit = min(limit, room)
		}
	}
	c.batches = c.batches[:0]
	c.bytes, c.records = recordHeader*len(c.drops), 0
	c.full, c.sync, c.soon = false, false, len(c.drops) > 0
	c.awaited, c.lost = false, nil
	kept := list[:0]
	urgent := false
	for i, q := range list {
		if c.full || c.bytes >= limit {
			kept = append(kept, list[i:]...)
			urgent = true
			break
		}
		hold, more := c.take(q, limit, now, end)
		held, urgent = held || hold, urgent || more
		if hold || more {
			kept = append(kept, q)
		}
	}
	s.mu.Lock()
	// Those left over wait behind those that came meanwhile, so that one queue does not keep others out.
	if len(s.list) > 0 {
		s.list = append(s.list, kept...)
	} else {
		clear(list[len(kept):])
		s.list = kept
	}
	s.urgent = s.urgent || urgent
	s.mu.Unlock()
	return held
}

// room returns how many bytes of records f has room for, with its footer.
func (f *file) room() int64 { return f.size - f.off - int64(len(f.footer.b)) - footerSlack }

const footerSlack = 4 << 10

// warm has Store.cool look at q later. The caller is the committer; q.mu is held.
func (q *Queue) warm(now time.Time) {
	q.stir()
	if s := q.s; !q.listed {
		if len(s.warm) == 0 {
			s.coolAt = now.Add(coolEvery)
		}
		s.warm = append(s.warm, q)
	}
	q.listed, q.used = true, true
}

// take moves the messages and settlements of q into c. held: some messages are left alone, see patience. more:
// there was no room for others.
func (c *commit) take(q *Queue, limit int, now time.Time, last bool) (held, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped {
		return false, false
	}
	q.warm(now)
	held = !last && q.holds(now)
	if held && q.elided == 0 && len(q.settles) == 0 && len(q.recounts) == 0 && len(q.syncs) == 0 {
		return true, false
	}
	n := len(c.batches)
	if n < cap(c.batches) { // the element has slices to use again
		c.batches = c.batches[:n+1]
	} else {
		c.batches = append(c.batches, batch{})
	}
	t := &c.batches[n]
	*t = batch{q: q, settles: t.settles[:0], recounts: t.recounts[:0], handler: q.handler}
	t.last, q.elided = q.elided, 0
	if len(q.syncs) > 0 {
		t.syncs, q.syncs = q.syncs, nil
		c.sync, c.awaited = true, true
	}
	if !held {
		c.takeMessages(t, limit)
	}
	c.takeSettles(t)
	q.dirty = len(q.line.waiting()) > 0
	return held, q.dirty && !held
}

// takeMessages takes the queue's messages as far as there is room. t.q.mu is held.
func (c *commit) takeMessages(t *batch, limit int) {
	q, n := t.q, 0
	waiting := q.line.waiting()
	if len(waiting) > 0 && waiting[0].m.Seq <= q.doomed {
		t.err = errChained
		for ; n < len(waiting) && waiting[n].m.Seq <= q.doomed; n++ {
			waiting[n].skip = true
		}
	} else {
		for n < len(waiting) && c.takes(&waiting[n], q.flush, limit) {
			n++
		}
	}
	if n > 0 {
		t.last = waiting[n-1].m.Seq
	}
	t.ops = q.line.take(n, &q.s.ops)
	q.inFlight = t.ops
}

// takes reports whether there is room for one more message, and counts it if it is to be written.
func (c *commit) takes(o *op, f Flush, limit int) bool {
	if o.skip = o.state != opWaiting; o.skip {
		return true
	}
	size := padded(int(o.size))
	if c.records > 0 && c.bytes+size > limit {
		c.full = true
		return false
	}
	c.bytes += size
	c.records++
	c.sync = c.sync || f == FlushSync
	c.soon = c.soon || f == FlushInterval
	return true
}

// takeSettles takes what the queue has settled and noted. That is about messages in this commit or an earlier
// one, or it would not be there. t.q.mu is held.
func (c *commit) takeSettles(t *batch) {
	q := t.q
	if q.out > 0 && !q.outSaid && len(q.line.waiting()) == 0 { // behind the messages that it speaks of
		if q.index.count > 0 || len(t.ops) > 0 || len(q.settles) > 0 {
			q.settles = append(q.settles, Range{0, q.out})
		}
		q.outSaid = true
	}
	if len(q.settles) == 0 && len(q.recounts) == 0 {
		return
	}
	t.settles, q.settles = q.settles, t.settles
	t.recounts, q.recounts = q.recounts, t.recounts
	if cap(q.settles) > 64 {
		q.settles = nil
	}
	if cap(q.recounts) > 64 {
		q.recounts = nil
	}
	c.bytes += pairsBytes(len(t.settles)) + pairsBytes(len(t.recounts))
	c.soon = c.soon || q.flush != FlushNone
}

// pairsBytes returns what n pairs take in records.
func pairsBytes(n int) int { return (n+pairsMax-1)/pairsMax*recordHeader + 16*n }

// complete enters written messages into the index, and answers the queues.
func (s *Store) complete() {
	c := &s.commit
	f := s.active
	var bytes int64
	var elided uint64
	var parked []*readRequest // and requests to spill
	for i := range c.batches {
		t := &c.batches[i]
		q := t.q
		q.mu.Lock()
		for k := range t.ops {
			o := &t.ops[k]
			bytes += int64(o.size)
			if o.state == opSettled {
				elided++
			}
			if o.skip || t.err != nil || o.state != opWaiting || q.dropped {
				continue
			}
			q.index.insert(o.m.Seq, f, o.off, o.size, o.head)
			if _, noted := q.counts[o.m.Seq]; !noted && o.m.cameBack() {
				q.count(o.m.Seq, o.m.Deliveries)
			}
			if q.inFile != f.id {
				q.inFile = f.id
				f.queues++
			}
		}
		q.inFlight = nil
		if t.err != nil && t.last != 0 {
			q.broke(t.err)
		}
		parked = append(parked, q.parked...)
		q.parked = nil
		q.account()
		if q.toSpill() {
			q.spilling = true
			parked = append(parked, &readRequest{q: q})
		}
		q.mu.Unlock()
		for k := range t.ops {
			t.ops[k].m.release()
		}
		if t.ops != nil {
			s.ops.put(t.ops)
		}
	}
	if elided > 0 {
		s.counters.elided.Add(elided)
	}
	if bytes > 0 {
		s.unpend(bytes)
	}
	for i := range c.batches {
		for _, done := range c.batches[i].syncs {
			go done(c.lost)
		}
		switch t := &c.batches[i]; {
		case t.handler == nil || t.last == 0:
		case t.err != nil:
			t.handler.Failed(t.last, t.err)
		default:
			t.handler.Durable(t.last)
		}
		c.batches[i] = batch{settles: c.batches[i].settles, recounts: c.batches[i].recounts}
	}
	s.requeue(parked)
}
