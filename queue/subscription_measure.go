package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A stream does not know the sizes of its messages, so a subscription estimates the size of its backlog. That is not
// good enough for a limit on bytes: an estimate that is too high would drop the whole backlog. With such a limit the
// subscription reads each message once to measure it.

// remeasure replaces the estimate for the cold part, if there is a limit on bytes. Its messages count as empty until
// they are measured, so the limit may be late but is never too strict.
func (sub *subscription) remeasure() {
	s, v := &sub.q.state, sub.log
	if c := s.ready.levels[0].cold; c != nil && s.set.MaxBytes >= 0 {
		v.unmeasuredFrom, v.unmeasuredTo, c.bytes = c.first, c.last, 0
		s.updateTotals(0)
		sub.measure(s.seq)
	}
}

// measure reads the next messages whose sizes are unknown. The messages that remeasure has left come first. Then follow
// the messages up to the number last, which join the cold part only when they are measured.
func (sub *subscription) measure(last uint64) {
	q, s, v := sub.q, &sub.q.state, sub.log
	c, from := s.ready.levels[0].cold, s.seq+1
	unmeasured := c != nil && max(v.unmeasuredFrom, c.first) <= v.unmeasuredTo
	if unmeasured {
		v.unmeasuredFrom = max(v.unmeasuredFrom, c.first)
		from, last = v.unmeasuredFrom, v.unmeasuredTo
	}
	if v.measuring || last < from {
		return
	}
	v.measuring = true
	rewinds := v.rewinds
	s.logState.read(0, nil, from, last, loadBytes, func(list []store.Message, next uint64, err error) {
		q.post(inTurn, func(now int64) {
			defer store.Recycle(list)
			defer store.ReleaseAll(list)
			v.measuring = false
			if err != nil || sub.log != v {
				return
			}
			switch {
			case v.rewinds != rewinds:
			case unmeasured && v.unmeasuredFrom == from:
				sub.measured(list)
				v.unmeasuredFrom = next
			case !unmeasured && s.seq+1 == from:
				sub.grow(now, next-1, bodyBytes(list))
			}
			sub.catchUp(now)
		}, func() { store.ReleaseAll(list) })
	})
}

// measured adds the sizes of the messages in list that are still in the cold part. A message that has left the cold
// part has subtracted its size all the same. So the bytes of the cold part may stay too low until the part is empty.
func (sub *subscription) measured(list []store.Message) {
	s := &sub.q.state
	c := s.ready.levels[0].cold
	if c == nil {
		return
	}
	s.logState.flushSettled()
	for i := range list {
		if s.isCold(list[i].Seq) {
			c.bytes += bodyBytes(list[i : i+1])
		}
	}
	c.bytes, s.dirty = max(c.bytes, 0), true
	s.updateTotals(0)
}

// bodyBytes returns the size of the bodies that a subscriptionLog has read.
func bodyBytes(list []store.Message) (n int64) {
	for i := range list {
		if m, ok := list[i].Memory.(*amqp.Message); ok {
			n += int64(m.Size)
		}
	}
	return n
}
