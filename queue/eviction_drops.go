package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// deferredDrops holds the evicted messages that have to be read before they are dropped. Meanwhile each counts as an
// unacknowledged delivery to dropHolder. So a crash or a change of the leader makes the message ready again.
type deferredDrops struct {
	list    container.Deque[deferredDrop] // in the order of their dead letters
	reading bool
	most    int // drops that the next read covers
}

type deferredDrop struct {
	handle Handle
	why    uint8         // as Reason.Index
	done   chan struct{} // closed after the drop; nil if no call waits for that
}

// dropHolder is the Session that holds the deferred drops.
type dropHolder struct{ reservationHolder }

// dropInTurn is drop for a message that may be evicted. Dead letters keep the order of these calls. A deferred
// drop holds key, so that no later message of the key has been delivered if the message becomes ready again.
func (s *state) dropInTurn(it item, key keyID, why Reason, out *Effects) {
	needed := s.set.DeadLetter || why == Expired && s.order != nil // a ready message may have parked its key
	if !needed || s.halted || it.msg != nil && s.drops == nil {
		s.drop(it, why, out)
		return
	}
	if s.drops == nil {
		s.drops = &deferredDrops{most: fetchMax}
	}
	h := s.unacked.add(&it, s.member(dropHolder{}), nil)
	s.holdKey(s.unacked.at(h), key, nil)
	s.drops.list.PushBack(deferredDrop{handle: h, why: uint8(why.Index())})
}

// readDrops starts reading the first messages of the deferred drops. It is called after each batch.
func (s *state) readDrops(q *Queue) {
	drops := s.drops
	if drops.reading {
		return
	}
	var seqs []uint64
	for i, bytes := 0, 0; i < min(drops.list.Len(), drops.most) && bytes < loadBytes; i++ {
		d := s.unacked.at(drops.list.At(i).handle)
		if d.evicted() {
			seqs = append(seqs, d.seq)
		}
		bytes += int(d.size) + MessageOverhead
	}
	drops.reading = true
	s.readEvicted(seqs, 2*loadBytes, q, func(read ReadResult) { // the limit leaves room for the headers
		drops.reading, drops.most = false, min(2*drops.most, fetchMax)
		if !read.covers(seqs[len(seqs)-1]) { // the first drop may have the highest number
			drops.most = max(len(seqs)/2, 1)
		}
		s.applyDrops(seqs, read, q)
	})
}

// applyDrops applies the result of readDrops, and drops the first messages as far as they are in memory.
func (s *state) applyDrops(seqs []uint64, read ReadResult, q *Queue) {
	list := &s.drops.list
	for list.Len() > 0 {
		d := s.unacked.at(list.Front().handle)
		if _, asked := slices.BinarySearch(seqs, d.seq); d.evicted() && !(asked && read.covers(d.seq)) {
			break
		}
		if it, why := s.takeDrop(); it.msg != nil || s.load(&it, read) {
			s.drop(it, why, &q.work.out)
		} else {
			s.done(&it)
			s.unreported++
		}
	}
}

// takeDrop removes the first of the deferred drops.
func (s *state) takeDrop() (item, Reason) {
	first := s.drops.list.PopFront()
	if s.drops.list.Len() == 0 {
		s.drops = nil
	}
	if first.done != nil {
		close(first.done)
	}
	d, _ := s.unacked.take(first.handle)
	s.order.releaseKey(d.key, false)
	s.forget(d.member)
	return d.item, reasons[first.why]
}

// cancelDrops forgets the deferred drops. Their messages stay in the log.
func (s *state) cancelDrops() {
	for s.drops != nil {
		it, _ := s.takeDrop()
		it.release()
	}
}

// barrier returns a channel that is closed when the present drops are complete.
func (drops *deferredDrops) barrier() <-chan struct{} {
	last := drops.list.Back()
	if last.done == nil {
		last.done = make(chan struct{})
	}
	return last.done
}
