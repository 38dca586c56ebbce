package store

import (
	"slices"
	"time"
)

// A commit is the data of all queues that is written and synced together. While one commit is in progress the next
// commit accumulates. So the busier the disk is, the more messages share a sync.
//
// Confirms rely on the order of the steps. gather collects messages, settlements and delivery counts from the queues.
// write appends them to the active segment, and ends with one sync if any message requires a sync. Only then does
// complete add the messages to the index and notify the queues. A settlement is never in an earlier commit than its
// message. Within write and complete, several goroutines share the work of a large commit: see parallel.go.
//
// A file is abandoned as soon as a write or sync fails, because it is unknown which data the kernel kept. The whole
// commit is then written to a new file. If the second write fails too, the messages fail and their publishers are
// notified. Settlements and delivery counts go back to their queues for a retry: settlements are needed to free a full
// disk, and neither was promised to be durable.
type commit struct {
	s         *committer // immutable
	batches   []batch
	drops     []uint64
	bytes     int   // upper bound of the records' size in the active segment
	reused    int   // size of the body records that the active segment has already, and a new segment would need
	shares    bool  // a message has a BodyID
	short     bool  // see tenant.go
	overhead  int   // bytes that count against the limit of a short commit, for its work in memory
	records   int   // messages to be written
	before    int   // the part of records from before the current call of fill
	full      bool  // the current call of fill has no room for more messages
	sync      bool  // a message waits for the sync
	syncSoon  bool  // a sync is due within FlushInterval
	awaited   bool  // Queue.Sync was called
	settleErr error // error that kept the settlements from being written

	// caughtUp is set if a short commit has all messages of the heavy tenants. Their backpressure then ends, even if
	// the light tenants keep Store.pending high.
	caughtUp bool

	pollAt time.Time // when to poll the queues next; zero: only at their request

	parallel
}

// A batch is one queue's part of a commit.
type batch struct {
	q            *Queue
	ops          []op // same as q.inFlight
	settles      []Range
	countUpdates []Range
	syncs        []func(error)
	last         uint64 // number of the last message, 0 if there is none
	handler      Handler
	err          error // error that keeps the messages from being written
}

// run is the committer's goroutine. It ends when the store closes, after writing everything that was
// submitted.
func (s *committer) run() {
	defer close(s.done)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var settleAt time.Time
	for {
		s.sealFaulty()
		now := time.Now()
		plan := s.schedule()
		if plan.work && settleAt.IsZero() {
			settleAt = now.Add(s.opt.SettleDelay)
		}
		plan.settleAt = settleAt
		what, until := plan.next(now)
		switch what {
		case taskWrite:
			settleAt = time.Time{}
			s.gather(now, plan.closing)
			s.write(now)
			if c := &s.commit; c.sync && s.failure == nil {
				s.short.learn(c.size(), time.Since(now), s.opt.CommitMax)
			}
			s.writeLarge()
		case taskSync:
			s.lateSync()
		case taskReleaseIdle:
			s.releaseIdle(now)
		case taskProbe:
			s.probe(now)
		case taskFinish:
			s.finish()
			return
		case taskWait:
			timer.Reset(max(until.Sub(now), 1)) // not 0: see docs/design/testing.md
			select {
			case <-s.wake:
			case <-timer.C:
			}
		}
	}
}

// schedule returns the committer's pending work, except for the deadline that run keeps itself.
func (s *committer) schedule() (plan schedule) {
	s.mu.Lock()
	plan.work, plan.urgent, plan.closing = len(s.dirty) > 0 || len(s.drops) > 0, s.urgent, s.closing
	plan.pollAt = s.pollAt
	s.mu.Unlock()
	plan.urgent = plan.urgent || s.large.body != nil
	if s.unsynced {
		plan.syncAt = s.syncAt
	}
	if len(s.writing) > 0 {
		plan.releaseAt = s.releaseAt
	}
	if s.failure != nil {
		plan.probeAt = s.probeAt
	}
	return plan
}

// gather fills the commit from the queues, up to the size limit, and plans the next poll of the queues. If end is set,
// no messages linger.
func (s *committer) gather(now time.Time, end bool) {
	c := &s.commit
	s.mu.Lock()
	list := s.dirty
	s.dirty = nil
	c.drops = append(c.drops[:0], s.drops...)
	s.drops = s.drops[:0]
	s.urgent, s.pollAt = false, time.Time{}
	if s.light != nil {
		s.shortFor, s.shortUntil, s.light = s.light, now.Add(tenantWindow), nil
	}
	s.mu.Unlock()
	limit := s.opt.CommitMax
	if f := s.active; f != nil {
		// Fill the segment, unless that would make a tiny commit.
		if room := int(f.room()) - s.settlementReserve(); room > limit/8 {
			limit = min(limit, room)
		}
	}
	c.batches = c.batches[:0]
	c.bytes, c.records = recordHeader*len(c.drops), 0
	c.overhead, c.reused, c.shares, c.sliceBytes = 0, 0, false, s.opt.CommitMax/slicesMax
	s.commitNumber++
	if s.bodyDamaged.Load() && s.bodyDamaged.Swap(false) {
		s.bodies = nil
	}
	c.sync, c.syncSoon = false, len(c.drops) > 0
	c.awaited, c.settleErr, c.pollAt = false, nil, time.Time{}
	kept, rest := list[:0], list
	pendingMax, lightLeft := s.opt.PendingMax, false
	c.short = now.Before(s.shortUntil) && s.isLight(s.shortFor, now)
	if c.short {
		pendingMax = min(pendingMax, s.short.pendingMax())
		n := s.lightFirst(list)
		kept, lightLeft = c.fill(kept, list[:n], limit, now, end)
		rest, limit = list[n:], c.size()+min(s.short.next(), limit)
	}
	s.pendingMax.Store(pendingMax)
	kept, left := c.fill(kept, rest, limit, now, end)
	c.caughtUp = c.short && !left
	if c.records > 0 && s.opt.CommitDelay > 0 && !end {
		c.pollAt = earlier(c.pollAt, now.Add(s.opt.CommitDelay))
	}
	s.mu.Lock()
	// Queues with leftover work go after the queues that were added meanwhile, so that no queue starves the others.
	if len(s.dirty) > 0 {
		s.dirty = append(s.dirty, kept...)
	} else {
		clear(list[len(kept):])
		s.dirty = kept
	}
	s.urgent, s.pollAt = s.urgent || lightLeft || left, earlier(s.pollAt, c.pollAt)
	s.mu.Unlock()
}

// fill takes from the queues in list until the commit has limit bytes. It takes at least one message if there is any,
// so no list starves. The queues that still have work are appended to kept, which may end where list begins. The queues
// that had no turn go first, so no queue starves. left reports that some messages did not fit.
func (c *commit) fill(kept, list []*Queue, limit int, now time.Time, end bool) (_ []*Queue, left bool) {
	c.full, c.before = false, c.records
	start := len(kept)
	for i, q := range list {
		if c.full || c.size() >= limit {
			kept = append(kept, list[i:]...)
			rotate(kept[start:], len(list)-i)
			return kept, true
		}
		held, more := c.take(q, limit, now, end)
		left = left || more
		if held || more {
			kept = append(kept, q)
		}
	}
	return kept, left
}

// rotate moves the last n queues of list to its front.
func rotate(list []*Queue, n int) {
	slices.Reverse(list)
	slices.Reverse(list[:n])
	slices.Reverse(list[n:])
}

// earlier returns the earlier of two deadlines. Zero means none.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// room returns how many more bytes of records fit into f, leaving space for its footer.
func (f *file) room() int64 { return f.size - f.off - int64(len(f.footer.b)) - footerSlack }

const footerSlack = 4 << 10

// markWriting marks q as active, and registers it with Store.releaseIdle. The caller is the committer; q.mu is held.
func (s *committer) markWriting(q *Queue, now time.Time) {
	q.allocWriteState()
	if !q.registered {
		if len(s.writing) == 0 {
			s.releaseAt = now.Add(releaseEvery)
		}
		s.writing = append(s.writing, q)
	}
	q.registered, q.used = true, true
}

// take moves the messages and settlements of q into c. held reports that the messages linger. more reports that some
// messages did not fit.
func (c *commit) take(q *Queue, limit int, now time.Time, last bool) (held, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped {
		return false, false
	}
	c.s.markWriting(q, now)
	held = !last && q.lingers(now)
	if held {
		c.pollAt = earlier(c.pollAt, q.linger.since.Add(q.s.opt.Linger))
	} else if q.elided > 0 && !q.stickyFailure && !q.unawaited() {
		// More messages will probably linger. If a poll is planned already, they need not wake the committer.
		c.pollAt = earlier(c.pollAt, now.Add(q.s.opt.Linger))
	}
	if held && q.elided == 0 && len(q.settles) == 0 && len(q.countUpdates) == 0 && len(q.syncs) == 0 {
		return true, false
	}
	n := len(c.batches)
	if n < cap(c.batches) { // reuse the slices of the old element
		c.batches = c.batches[:n+1]
	} else {
		c.batches = append(c.batches, batch{})
	}
	t := &c.batches[n]
	*t = batch{q: q, settles: t.settles[:0], countUpdates: t.countUpdates[:0], handler: q.handler}
	t.last, q.elided = q.elided, 0
	if len(q.syncs) > 0 {
		t.syncs, q.syncs = q.syncs, nil
		c.sync, c.awaited = true, true
	}
	if !held {
		c.takeMessages(t, limit)
	}
	c.takeSettles(t)
	if c.short {
		c.overhead += batchOverhead
	}
	q.dirty = len(q.queued.waiting()) > 0
	if !q.dirty {
		q.light.Store(false)
	}
	return held, q.dirty && !held
}

// takeMessages moves as many of the queue's messages into t as fit. t.q.mu is held.
func (c *commit) takeMessages(t *batch, limit int) {
	q, n := t.q, 0
	waiting := q.queued.waiting()
	if len(waiting) > 0 && waiting[0].m.Seq <= q.failUpTo {
		t.err = errEarlierFailure
		for ; n < len(waiting) && waiting[n].m.Seq <= q.failUpTo; n++ {
			waiting[n].skip = true
		}
	} else {
		for n < len(waiting) && c.tryAdd(q, &waiting[n], limit) {
			n++
		}
	}
	if n > 0 {
		t.last = waiting[n-1].m.Seq
	}
	t.ops = q.queued.take(n, &q.s.ops)
	q.inFlight = t.ops
}

// tryAdd reports whether a message of q can join the commit, and counts the message if it has to be written.
func (c *commit) tryAdd(q *Queue, o *op, limit int) bool {
	o.skip = o.state != opWaiting
	if o.skip {
		return true
	}
	size := padded(int(o.size))
	if o.m.BodyID != 0 {
		if !c.tryAddBody(o, limit-size) {
			return false
		}
	} else if !c.fits(size, limit) {
		return false
	}
	c.bytes += size
	c.records++
	if c.short {
		c.overhead += opOverhead
	}
	c.sync = c.sync || q.flush == FlushSync || q.hasGap() // a power cut must not undo the record that closes a gap
	c.syncSoon = c.syncSoon || q.flush == FlushInterval
	return true
}

// size returns the bytes that count against the limit of the commit.
func (c *commit) size() int { return c.bytes + c.overhead }

// fits reports whether the commit has room for size more bytes. The first message always fits.
func (c *commit) fits(size, limit int) bool {
	c.full = c.full || c.records > c.before && c.size()+size > limit
	return !c.full
}

// tryAddBody is the part of tryAdd for a shared body. A commit counts each body once.
func (c *commit) tryAddBody(o *op, limit int) bool {
	s := c.s
	if s.awaitsBody(o) {
		return false
	}
	key := o.m.bodyKey()
	e := s.bodies[key]
	var fresh, reused int
	switch size := padded(recordHeader + int(key.size)); {
	case e.countedIn == s.commitNumber:
	case e.written():
		reused = size
	default:
		fresh = size
	}
	if !c.fits(fresh, limit) {
		return false
	}
	c.bytes += fresh
	c.reused += reused
	c.shares = true
	s.bodies.set(key, bodyEntry{e.ref, s.commitNumber})
	return true
}

// takeSettles moves the queue's settlements and delivery counts into t. They always refer to messages in this commit or
// an earlier commit, because changes to waiting messages are made in their ops. t.q.mu is held.
func (c *commit) takeSettles(t *batch) {
	q := t.q
	// The delivery position must be written after the messages that it covers.
	if q.delivered > 0 && !q.deliveredWritten && len(q.queued.waiting()) == 0 {
		if q.index.count > 0 || len(t.ops) > 0 || len(q.settles) > 0 {
			q.settles = append(q.settles, Range{From: 0, To: q.delivered})
		}
		q.deliveredWritten = true
	}
	if len(q.settles) == 0 && len(q.countUpdates) == 0 {
		return
	}
	t.settles, q.settles = q.settles, t.settles
	t.countUpdates, q.countUpdates = q.countUpdates, t.countUpdates
	if cap(q.settles) > 64 {
		q.settles = nil
	}
	if cap(q.countUpdates) > 64 {
		q.countUpdates = nil
	}
	c.bytes += pairsBytes(len(t.settles)) + pairsBytes(len(t.countUpdates))
	c.syncSoon = c.syncSoon || q.flush != FlushNone
}

// pairsBytes returns the size of the records for n pairs.
func pairsBytes(n int) int { return (n+pairsMax-1)/pairsMax*recordHeader + 16*n }
