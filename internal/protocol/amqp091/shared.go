package amqp091

import (
	"math/rand/v2"

	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// shared is the prefetch that a channel's consumers share: basic.qos with global set. While it is used up, no-ack
// consumers get nothing either, although they use no slots in it.
type shared struct {
	limit int                // 0: none
	used  int                // unacknowledged deliveries; also counted without a limit, which may be set later
	line  transport.WaitList // queues that wait for slots
	freed bool               // the channel is in conn.freed
}

// admits reports whether q may deliver a message now; if not, q is called when its turn comes. conn.Out is locked, as
// for next and freed.
func (s *shared) admits(q *queue.Queue) bool {
	if s.limit == 0 || s.used < s.limit && (s.line.Take(q) || s.free() > 0 && s.line.Len() == 0) {
		return true
	}
	s.line.Wait(q)
	return false
}

// free returns the number of slots that are neither used nor reserved.
func (s *shared) free() int { return s.limit - s.used - s.line.Reserved }

// next calls the first queue in the line and reserves its share of the free slots, if there are any.
func (s *shared) next() (t transport.Grant, ok bool) {
	n := s.line.Len()
	free := s.free()
	switch {
	case n == 0 || s.limit > 0 && free <= 0:
		return transport.Grant{}, false
	case s.limit == 0:
		return s.line.GrantNext(0), true
	}
	return s.line.GrantNext(max(1, (free+rand.IntN(n))/n)), true // round at random if the slots do not divide evenly
}

// release frees a delivery's slot in the shared prefetch, and the charge for its copy. The caller is the reader, and
// conn.Out is locked.
func (ch *channel) release(d *unackedDelivery) {
	if ch.copies != nil {
		ch.releaseCopy(d.tag)
	}
	if !d.exempt {
		ch.shared.used--
		ch.freed()
	}
}

// freed schedules the free slots to be distributed at the next flush, if queues wait for them. The caller is the
// reader.
func (ch *channel) freed() {
	if s := &ch.shared; s.line.Len() > 0 && !s.freed {
		s.freed = true
		ch.conn.freed = append(ch.conn.freed, ch)
	}
}

// sharePlaces calls the queues that wait for slots which have become free.
func (c *conn) sharePlaces() {
	if len(c.freed) == 0 {
		return
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	for i, ch := range c.freed {
		for t, ok := ch.shared.next(); ok; t, ok = ch.shared.next() {
			c.add(t.Queue, queue.Resumed((*placeTurns)(ch), t.Number))
		}
		ch.shared.freed = false
		c.freed[i] = nil
	}
	c.freed = c.freed[:0]
}

// placeTurns receives the answers of the queues that were called because the channel's prefetch has free slots.
type placeTurns channel

// Confirmed implements queue.Publisher: it ends the given turns. Unused reserved slots go to the next queues.
func (p *placeTurns) Confirmed(turns []uint64, _ bool) {
	ch := (*channel)(p)
	ch.conn.Out.Lock()
	ch.shared.line.Complete(turns)
	next := ch.callNext()
	ch.conn.Out.Unlock()
	ch.post(next)
}

// Acquire implements queue.Session.
func (ch *channel) Acquire(qc *queue.Consumer) bool {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	if ch.conn.leaving || ch.ended || !ch.shared.admits(qc.Queue()) {
		return false
	}
	ch.shared.used++
	return true
}

// Release implements queue.Session.
func (ch *channel) Release(_ *queue.Consumer, places int) {
	ch.conn.Out.Lock()
	ch.shared.used -= places
	next := ch.callNext()
	ch.conn.Out.Unlock()
	ch.post(next)
}

// callNext calls all queues for which there are slots. conn.Out is locked; post the turns after unlocking it.
func (ch *channel) callNext() (turns []transport.Grant) {
	for t, ok := ch.shared.next(); ok; t, ok = ch.shared.next() {
		turns = append(turns, t)
	}
	return turns
}

// post notifies queues of their turns. The caller may be a queue's runner.
func (ch *channel) post(turns []transport.Grant) {
	for _, t := range turns {
		t.Queue.Post(queue.Resumed((*placeTurns)(ch), t.Number))
	}
}
