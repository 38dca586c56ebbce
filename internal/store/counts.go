package store

import (
	"math"

	"github.com/warrenmq/warren/internal/container"
)

// SetDeliveries sets the delivery count of a live message. The count may decrease.
func (q *Queue) SetDeliveries(seq uint64, deliveries uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped {
		return
	}
	waiting := q.queued.waiting()
	if i := opFrom(waiting, seq); i < len(waiting) && waiting[i].m.Seq == seq {
		if o := &waiting[i]; o.state == opWaiting {
			o.m.Deliveries = deliveries
			size := uint32(recordSize(&o.m))
			growth := int64(size) - int64(o.size)
			o.size = size
			q.s.pending.Add(growth)
			q.currentTenant().pending.Add(growth)
		}
		return
	}
	i := opFrom(q.inFlight, seq)
	if i < len(q.inFlight) && q.inFlight[i].m.Seq == seq && q.inFlight[i].state == opWaiting {
		q.storeCount(seq, deliveries) // even 0, or the commit would note the count that the record has
	} else if !q.recount(seq, deliveries) {
		return
	}
	q.allocWriteState()
	q.countUpdates = append(q.countUpdates, Range{From: seq, To: uint64(deliveries)})
}

// recount changes the delivery count of a message in the index, and reports whether the index has the message.
func (q *Queue) recount(seq uint64, deliveries uint32) bool {
	_, ok := q.index.find(seq)
	if ok {
		q.index.touch(seq, seq)
		q.setCount(seq, deliveries)
	}
	return ok
}

// setCount sets the delivery count of a written message. A count of 0 takes no memory: a queue may keep millions of
// acknowledged messages.
func (q *Queue) setCount(seq uint64, deliveries uint32) {
	if deliveries == 0 {
		delete(q.counts, seq)
	} else {
		q.storeCount(seq, deliveries)
	}
}

func (q *Queue) storeCount(seq uint64, deliveries uint32) {
	container.Put(&q.counts, seq, deliveries)
}

// Deliveries calls yield for each live message that has a delivery count, in any order.
func (q *Queue) Deliveries(yield func(seq uint64, deliveries uint32)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for seq, n := range q.counts {
		yield(seq, n)
	}
	for o := range q.unwritten(0, math.MaxUint64) {
		if _, noted := q.counts[o.m.Seq]; !noted && o.m.hasDeliveryCount() {
			yield(o.m.Seq, o.m.Deliveries)
		}
	}
}

// hasDeliveryCount reports whether m was appended with a delivery count. Marks use the field for something else.
func (m *Message) hasDeliveryCount() bool { return m.Deliveries != 0 && m.Flags&flagMark == 0 }
