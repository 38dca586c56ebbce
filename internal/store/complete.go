package store

// complete adds the written messages to the index, and notifies the queues.
func (s *Store) complete() {
	c := &s.commit
	var bytes int64
	var elided uint64
	var reads []*readRequest
	for i := range c.batches {
		size, n := s.completeBatch(&c.batches[i], &reads)
		bytes, elided = bytes+size, elided+n
	}
	if elided > 0 {
		s.counters.elided.Add(elided)
	}
	if bytes > 0 {
		s.subtractPending(bytes)
	}
	if c.caughtUp {
		s.endPressure()
	}
	for i := range c.batches {
		t := &c.batches[i]
		s.notify(t)
		*t = batch{settles: t.settles, countUpdates: t.countUpdates}
	}
	s.requeue(reads)
}

// completeBatch applies the outcome of t to its queue, and releases t's messages. It returns the sum of their
// pendingBytes, and how many were settled before their write. It appends to reads the queue's requests that waited for
// the commit, and a request for a spill if the index needs one.
func (s *Store) completeBatch(t *batch, reads *[]*readRequest) (bytes int64, elided uint64) {
	q, f := t.q, s.active
	q.mu.Lock()
	bytes, elided = t.index(f, s.commit.sync)
	q.inFlight = nil
	q.currentTenant().pending.Add(-bytes)
	if t.err != nil && t.last != 0 {
		q.startFailing(t.err)
	}
	*reads = append(*reads, q.parked...)
	q.parked = nil
	q.account()
	if q.needsSpill() {
		q.spilling = true
		*reads = append(*reads, &readRequest{q: q})
	}
	track := !q.tracked && f != nil && q.lastSynced.file == f.id && q.flush == FlushSync
	q.tracked = q.tracked || track
	q.mu.Unlock()
	if track {
		s.track(q)
	}
	for k := range t.ops {
		t.ops[k].m.release()
	}
	if t.ops != nil {
		s.ops.put(t.ops)
	}
	return bytes, elided
}

// index adds the messages of t that were written to f, and are still live, to their queue's index. The results are as
// for completeBatch. t.q.mu is held.
func (t *batch) index(f *file, synced bool) (bytes int64, elided uint64) {
	q := t.q
	for k := range t.ops {
		o := &t.ops[k]
		bytes += o.pendingBytes()
		if o.state == opSettled {
			elided++
		}
		if o.skip || t.err != nil || q.dropped {
			continue
		}
		if synced {
			q.lastSynced = syncedRecord{o.m.Seq, f.id}
		}
		if o.state != opWaiting {
			continue
		}
		q.index.insert(o.m.Seq, f, o.off, o.size, o.layout)
		if o.m.Flags&FlagNoCache != 0 {
			f.noCacheBytes += int64(o.size) + o.layout.shared()
		}
		if n, noted := q.counts[o.m.Seq]; noted {
			q.setCount(o.m.Seq, n)
		} else if o.m.hasDeliveryCount() {
			q.setCount(o.m.Seq, o.m.Deliveries)
		}
		if q.inFile != f.id {
			q.inFile = f.id
			f.queues++
		}
	}
	return bytes, elided
}

// notify reports the outcome of t to the callers of Sync and to the queue's handler.
func (s *Store) notify(t *batch) {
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
func (s *Store) reportDurable(t *batch) {
	h, eager := t.handler.(EagerHandler)
	c := &s.commit
	if eager && len(c.batches) == 1 && c.records <= eagerMax && c.bytes <= eagerBytes && !s.schedule().urgent {
		h.DurableIdle(t.last)
	} else {
		t.handler.Durable(t.last)
	}
}
