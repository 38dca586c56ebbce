package store

// complete adds the written messages to the index, and notifies the queues.
func (s *committer) complete() {
	c := &s.commit
	c.group()
	c.inParallel(len(c.groups), (*commit).completeGroup)
	if c.caughtUp {
		s.endPressure()
	}
	for i := range c.groups {
		g := &c.groups[i]
		if f := s.active; f != nil {
			f.queues += g.added.queues
			f.noCacheBytes += g.added.noCacheBytes
		}
		s.requeue(g.reads)
		*g = batchGroup{}
	}
}

// A fileUse is an addition to the fields of a file that have the same names.
type fileUse struct {
	queues       int
	noCacheBytes int64
}

// completeGroup is complete for the batches of c.groups[i].
func (c *commit) completeGroup(i int, _ *commitWorker) {
	s, g := c.s, &c.groups[i]
	var bytes int64
	var elided uint64
	for i := range g.batches {
		size, n := s.completeBatch(&g.batches[i], g)
		bytes, elided = bytes+size, elided+n
	}
	if elided > 0 {
		s.counters.elided.Add(elided)
	}
	if bytes > 0 {
		s.subtractPending(bytes)
	}
	for i := range g.batches {
		t := &g.batches[i]
		s.notify(t)
		*t = batch{settles: t.settles, countUpdates: t.countUpdates}
	}
}

// completeBatch applies the outcome of t to its queue, and releases t's messages. It returns the sum of their
// pendingBytes, and how many were settled before their write. g is the group of t.
func (s *committer) completeBatch(t *batch, g *batchGroup) (bytes int64, elided uint64) {
	q, f := t.q, s.active
	q.mu.Lock()
	bytes, elided = t.index(f, s.commit.sync, &g.added)
	q.inFlight = nil
	q.currentTenant().pending.Add(-bytes)
	if t.err != nil && t.last != 0 {
		q.startFailing(t.err)
	}
	g.reads = append(g.reads, q.parked...)
	q.parked = nil
	q.account()
	if q.needsSpill() {
		q.spilling = true
		g.reads = append(g.reads, &readRequest{q: q})
	}
	track := !q.tracked && f != nil && q.lastSynced.file == f.id && q.flush == FlushSync
	q.tracked = q.tracked || track
	q.mu.Unlock()
	if track {
		s.track(q)
	}
	for k := range t.ops {
		t.ops[k].m.Release()
	}
	if t.ops != nil {
		s.ops.put(t.ops)
	}
	return bytes, elided
}

// index adds the messages of t that were written to f, and are still live, to their queue's index. The results are as
// for completeBatch. t.q.mu is held.
func (t *batch) index(f *file, synced bool, added *fileUse) (bytes int64, elided uint64) {
	q := t.q
	count, live := q.index.count, q.index.bytes
	for k := range t.ops {
		o := &t.ops[k]
		bytes += o.pendingBytes()
		if o.state == opSettled {
			elided++
		}
		if o.skip || t.err != nil || q.dropped {
			continue
		}
		q.closeGap(f)
		if synced {
			q.lastSynced = syncedRecord{o.m.Seq, f.id}
		}
		if o.state != opWaiting {
			continue
		}
		q.index.appendSlot(o.m.Seq, f, o.off, o.size, o.layout)
		if o.m.Flags&FlagNoCache != 0 {
			added.noCacheBytes += int64(o.size) + o.layout.shared()
		}
		if n, noted := q.counts[o.m.Seq]; noted {
			q.setCount(o.m.Seq, n)
		} else if o.m.hasDeliveryCount() {
			q.setCount(o.m.Seq, o.m.Deliveries)
		}
		if q.inFile != f.id {
			q.inFile = f.id
			added.queues++
		}
	}
	if q.index.count > count { // once for the batch, because other goroutines add to f too
		f.count.Add(int64(q.index.count - count))
		f.live.Add(q.index.bytes - live)
	}
	return bytes, elided
}

// notify reports the outcome of t to the callers of Sync and to the queue's handler.
func (s *committer) notify(t *batch) {
	for _, done := range t.syncs {
		go done(s.commit.settleErr)
	}
	switch {
	case t.handler == nil || t.last == 0:
	case t.err != nil:
		t.handler.Failed(t.last, t.err)
	default:
		s.reportDurable(t)
	}
}

// Limits on a commit whose handler may use the committer's goroutine. Under more load the committer is the bottleneck.
const (
	eagerMax   = 16       // records
	eagerBytes = 64 << 10 // a record of a stream holds many messages
)

// reportDurable reports that the messages of t are durable.
func (s *committer) reportDurable(t *batch) {
	h, eager := t.handler.(EagerHandler)
	c := &s.commit
	if eager && len(c.batches) == 1 && c.records <= eagerMax && c.bytes <= eagerBytes && !s.schedule().urgent {
		h.DurableIdle(t.last)
	} else {
		t.handler.Durable(t.last)
	}
}
