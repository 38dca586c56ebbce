package queue

import (
	"math"
	"slices"
)

// A mirrored queue claims messages before it delivers them, so that the next leader can mark them as redelivered.
// New messages that clients are waiting for are claimed in the batch that appends them to the log, and can be delivered
// as soon as they are committed. With a backlog, a consumer waits for the mirrors only once, at the beginning; after
// that the claims run ahead of the deliveries.

// watermarkAhead is how many messages are claimed in advance. After a failover at most that many are marked as
// redelivered although no client had them.
const watermarkAhead = 4096

// mayDeliver reports whether an item may be delivered now. If not, the queue tries again when more is granted. A
// message that is not in the log needs no claim, because no other node has it.
func (s *state) mayDeliver(it *item) bool {
	if !s.disk.committed || it.seq <= s.disk.committedWatermark || !it.logged {
		return true
	}
	s.disk.awaitsWatermark = true
	return false
}

// refreshWatermark updates the highest number that may be delivered.
func (s *state) refreshWatermark() {
	d := &s.disk
	if !d.committed {
		return
	}
	committed := uint64(math.MaxUint64)
	if s.storage.raiseWatermark != nil {
		committed = s.storage.raiseWatermark(0)
	}
	if committed != d.committedWatermark && d.awaitsWatermark {
		d.awaitsWatermark = false
		s.wake()
	}
	d.committedWatermark = committed
}

// raiseWatermark claims messages that may be delivered soon.
func (s *state) raiseWatermark() {
	d := &s.disk
	if !d.committed || s.storage.raiseWatermark == nil || s.logState == nil || len(s.consumers.all) == 0 && !d.gets {
		return
	}
	next := s.seq
	if top := s.ready.top(); top >= 0 {
		l := &s.ready.levels[top]
		if it := l.peek(); it != nil {
			next = it.seq
		} else {
			next = l.cold.first
		}
		next = max(next, s.logState.delivered, s.selections.furthest())
		if s.order != nil {
			next = max(next, slices.Max(s.order.cursors))
		}
	}
	if upTo := nextWatermark(next, s.seq, d.watermark); upTo > d.watermark {
		d.watermark = upTo
		s.storage.raiseWatermark(upTo)
		s.logState.appended = true // the claim takes effect with the next Submit
	}
}

// nextWatermark returns the highest number to claim, given the next message to deliver, the last message, and the
// highest number claimed so far. In a backlog the result rises in large steps, not with each message.
func nextWatermark(next, last, watermark uint64) uint64 {
	if watermark >= min(next+watermarkAhead/2, last) {
		return watermark
	}
	return min(next+watermarkAhead, last)
}
