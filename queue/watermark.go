package queue

import (
	"math"
	"slices"
)

// A mirrored queue delivers only messages up to its committed delivery watermark. The mirrors have stored that
// watermark, so the next leader marks all messages up to the watermark as redelivered. If clients wait for new
// messages, the watermark is raised in the batch that appends the messages to the log. Such messages can be delivered
// as soon as they are committed. With a backlog, a consumer waits for the mirrors only once, at the beginning. After
// that the watermark runs ahead of the deliveries.

// watermarkAhead is how many messages the watermark runs ahead of the deliveries. After a failover about that many
// messages may be marked as redelivered although no client had them.
const watermarkAhead = 4096

// mayDeliver reports whether an item may be delivered now. If not, the queue tries again when a higher watermark is
// committed. A message that is not in the log needs no watermark, because no other node has the message.
func (s *state) mayDeliver(it *item) bool {
	if s.suspended {
		return false
	}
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

// raiseWatermark raises the watermark over the messages that may be delivered soon.
func (s *state) raiseWatermark() {
	d := &s.disk
	if !d.committed || s.storage.raiseWatermark == nil || s.logState == nil || s.consumers.n == 0 && !d.gets {
		return
	}
	next := s.seq
	if top := s.ready.top(); top >= 0 {
		l := &s.ready.levels[top]
		if it := l.first(); it != nil {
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
		s.logState.appended = true // the watermark takes effect with the next Submit
	}
}

// nextWatermark returns the new watermark, given the next message to deliver, the last message, and the present
// watermark. In a backlog the result rises in large steps, not with each message.
func nextWatermark(next, last, watermark uint64) uint64 {
	if watermark >= min(next+watermarkAhead/2, last) {
		return watermark
	}
	return min(next+watermarkAhead, last)
}
