package queue

import "maps"

// At a limit a queue keeps the ids that it has, and does not record new ones: otherwise one publisher's flood would
// make it forget those of the others. Their messages are delivered all the same. A refusal would lose the message of a
// publisher without confirms, and producers never expire, so it would last until an operator acts.

// producerBytesMax is the size in bytes of a queue's producers at which it takes no new ones. Those that it has may
// grow to twice as much.
const producerBytesMax = 16 << 20

// admitIDs removes those ids of the current message for which there is no room, and reports them.
func (s *state) admitIDs(now int64) {
	id := &s.id
	if id.has&^byStamp == 0 || id.stamp.kind == check {
		return
	}
	d := s.openDedup()
	refuse := func(which identifiers, effect, limit string) {
		if limit != "" {
			id.has &^= which
			d.account.Report(s.cfg, Shortage{Effect: effect, Limit: limit})
		}
	}
	if id.has&bySequence != 0 {
		refuse(bySequence, "sequence number is not recorded, so a repeat would pass", d.limitForSequence(id))
	}
	const unrecorded = "deduplication id is not recorded, so a repeat would pass"
	if id.has&byQueued != 0 {
		refuse(byQueued, unrecorded, d.limitForID(&d.queued, WindowMax))
	}
	if rule, w := &s.set.Dedup, d.window(ownScope); id.has&byWindow != 0 && rule.Keeps && w != nil {
		w.trim(now)
		refuse(byWindow, unrecorded, d.limitForID(w, rule.Size))
	}
}

// limitForSequence returns the Shortage.Limit that keeps a sequence number out; "" if there is room.
func (d *dedup) limitForSequence(id *identity) string {
	p, most := d.producer(id.producer), producerBytesMax
	more := p.growth(id.sequence)
	if p != nil {
		most *= 2
	}
	switch {
	case more == 0:
	case d.weight+more > most:
		return LimitOfQueue
	case !d.mayGrow(int64(more)):
		return LimitOfNode
	}
	return ""
}

// limitForID is limitForSequence for another id in w, which has at most size.
func (d *dedup) limitForID(w *window, size int) string {
	switch {
	case w.ids >= size:
		return LimitOfQueue
	case !d.mayGrow(w.growth()):
		return LimitOfNode
	}
	return ""
}

// affordable returns the size of the window of a scope for its next id: the wanted one, or less if the node has no room
// for a larger ring. Such a window forgets its oldest id for each new one. Keeping the old ones would be for ever.
func (s *state) affordable(scope uint64, size int) int {
	d := s.dedup
	w := d.window(scope)
	if w == nil || w.ids >= size || scope == ownScope && s.set.Dedup.Keeps || d.mayGrow(w.growth()) {
		return size
	}
	d.account.Report(s.cfg, Shortage{Effect: "deduplication window stays below its size", Limit: LimitOfNode})
	return max(w.ids, 1)
}

// mayGrow reports whether the node has room for more bytes of ids.
func (d *dedup) mayGrow(more int64) bool {
	if more == 0 {
		return true
	}
	d.charge(d.footprint())
	return d.account.MayTrack(d.charged, more)
}

// footprint returns the approximate memory of all ids, in bytes.
func (d *dedup) footprint() int64 {
	slots := len(d.queued.ring)
	for _, w := range d.windows {
		slots += len(w.ring)
	}
	return int64(slots)*slotBytes + int64(d.weight)
}

// charge sets the bytes that d counts in its account. d may be nil.
func (d *dedup) charge(bytes int64) {
	if d != nil {
		d.account.Track(bytes - d.charged)
		d.charged = bytes
	}
}

// ForgetProducers deletes the sequence numbers of all producers but the keep that were heard last, and returns their
// number. The queue must be served by this node, and must not be a stream. ForgetProducers does not wait for the log,
// so a crash may undo it. The error is for the client.
func (q *Queue) ForgetProducers(keep int) (n int, err error) {
	err = q.here(func(int64) {
		s := &q.state
		d := s.dedup
		if d == nil || len(d.producers) <= keep {
			return
		}
		n = len(d.producers) - keep
		for _, id := range d.producersByAge()[:n] {
			d.weight -= d.producers[id].weight()
			delete(d.producers, id)
		}
		d.producers, d.latest = maps.Collect(maps.All(d.producers)), nil // a map never shrinks
		d.ledger.wrong = d.ledger.wrong || s.keepsLedger()
	})
	return n, err
}
