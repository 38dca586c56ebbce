package queue

import (
	"unsafe"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// The Cache bounds waiting messages, except for a head in each queue. The Cache bounds neither the deliveries of
// messages that are not in the log, nor the items of evicted messages. So a queue also charges its messages to its
// vhost, and needs less memory as the vhost's room shrinks. No message is refused or dropped for that. In the order of
// severity:
//
//  1. The vhost uses half of its share. New messages go to the disk, without a head in memory.
//     With order by key, the queue looks no further for messages that may overtake others.
//  2. The queue's deliveries are budget.Alpha times the vhost's room. A consumer gets one message at a time. So the
//     queue with the hoarding consumer is limited first, and the other queues keep some room.
//  3. The vhost has no room. The queue delivers one message at a time, to all consumers together.
//  4. The vhost's account is overdrawn. Nothing is read back until messages in memory are settled.

// pressure is the result of the last comparison of a queue with its budget. The zero value means no restriction.
type pressure struct {
	spills    bool // step 1 above
	throttled bool // step 2
	exhausted bool // step 3
	overdrawn bool // step 4

	retryAt int64 // when to try the consumers that wait for the budget again; 0: none waits
}

const (
	budgetRetry    = 250      // milliseconds; nothing notifies a queue when other queues release memory
	exhaustedLoad  = 4 << 10  // bytes per read while the vhost has no room
	timerOverhead  = 8        // approximate bytes of an entry in a timing wheel
	numberOverhead = 2        // likewise, of an entry in a list of numbers
	keyOverhead    = 256      // likewise, of a key
	headerOverhead = 80       // likewise, of a small record in the log besides the body
	lookAheadMin   = 16 << 10 // bytes, see mayLookFurther
)

// delivered returns the approximate memory of the messages that consumers have taken and not acknowledged, in bytes.
func (s *state) delivered() int64 {
	bytes := s.unacked.memory + int64(s.unacked.evicted)*evictedOverhead
	if s.retries != nil {
		bytes += s.retries.memory
	}
	return bytes
}

// memoryOf returns the approximate memory of a message in a queue, in bytes.
func memoryOf(m *amqp.Message) int64 { return int64(m.Footprint()+m.Slack()) + MessageOverhead }

// spareSlots returns the memory of the unused slots for ready and delivered messages, in bytes. The first slots are
// part of the queue's own charge.
func (s *state) spareSlots() int64 {
	items := 0
	for l := range s.ready.levels {
		f := &s.ready.levels[l]
		items += max(len(f.ring)-max(f.n, fifoFirst), 0)
	}
	deliveries := max(s.unacked.slots-max(s.unacked.n, slotsFirst), 0)
	return int64(items)*int64(unsafe.Sizeof(item{})) + int64(deliveries)*int64(unsafe.Sizeof(delivery{}))
}

// dropSpareSlots frees as much of spareSlots as is cheap.
func (s *state) dropSpareSlots() {
	for l := range s.ready.levels {
		s.ready.levels[l].fit()
	}
	if s.unacked.n == 0 {
		s.unacked.shrink()
	}
}

// lookAhead returns the approximate memory by which messages can overtake others, in bytes: keys, and the numbers of
// the messages that cursors have passed.
func (s *state) lookAhead() int64 {
	bytes := int64(s.selections.matches) * numberOverhead
	if o := s.order; o != nil {
		bytes += int64(len(o.keys))*keyOverhead + int64(o.waiting)*numberOverhead
	}
	return bytes
}

// readAheadBytes returns the approximate memory of the messages that were read for cold parts and returnedItems, in
// bytes. A read of a cold part counts from its start. Otherwise a thousand queues could begin to read before any is
// charged.
func (r *ready) readAheadBytes() (bytes int64) {
	for l := r.top(); l >= 0; l = r.below(l) {
		if returned := r.levels[l].returned; returned != nil {
			bytes += returned.memory
		}
		c := r.levels[l].cold
		if c == nil {
			continue
		}
		bytes += c.readAhead.bytes
		if c.reading != nil {
			bytes += c.reading.memory
		}
	}
	return bytes
}

// averageSize returns the size of an average body, in bytes. c.bytes may be negative, because some sizes are estimates.
func (c *cold) averageSize() int64 { return max(c.bytes, 0) / int64(max(c.n, 1)) }

// memoryOfRead estimates the memory that the result of r will need, in bytes. A read returns at least one message.
func (c *cold) memoryOfRead(r *read, maxBytes int) int64 {
	record := c.averageSize() + headerOverhead
	n := min(int64(c.n), max(int64(maxBytes)/record, 1))
	if r.seqs != nil {
		n = min(n, int64(len(r.seqs)))
	}
	return n * (record + MessageOverhead)
}

// loadFor returns the size of a read whose result needs about the given bytes of memory. A small message takes several
// times the size of its record, and stays in memory until all messages of its read have left.
func (c *cold) loadFor(memory int64) int64 {
	record := c.averageSize() + headerOverhead
	return memory * record / (record + MessageOverhead)
}

// mayRead reports whether the budget allows reading the head of a cold part. consumed is true if a consumer waits for
// the head. A head that is read only for its expiry may stay in memory for long, so such reads stop first.
func (s *state) mayRead(c *cold, consumed bool) bool {
	p := &s.disk.pressure
	forExpiry := !consumed && !s.over()
	waits := p.overdrawn || forExpiry && (p.exhausted || p.spills && c.averageSize() > hotMin)
	if !waits || s.disk.loaded != nil { // mayGet has allowed the get
		return true
	}
	s.waitForBudget()
	return false
}

// mayLookFurther reports whether the budget allows a queue with order by key to move its cursor. A short look is always
// allowed, so that a queue whose consumers keep up is not affected.
func (o *order) mayLookFurther() bool {
	if !o.s.disk.pressure.spills || o.parked*keyOverhead+o.waiting*numberOverhead < lookAheadMin {
		return true
	}
	o.s.waitForBudget()
	return false
}

// chargeMessages brings the queue's charge for messages up to date.
func (s *state) chargeMessages() {
	bytes := s.hot() + s.ready.slack + s.delivered() + int64(s.arena.Footprint()) + s.spareSlots()
	if s.mayNeedRead() {
		bytes += s.ready.readAheadBytes() + int64(s.ready.returned.n)*evictedOverhead
	}
	if s.overtaking() {
		bytes += s.lookAhead()
	}
	s.storage.memory.Messages.Add(bytes - s.disk.messagesCharged)
	s.disk.messagesCharged = bytes
}

// chargeTimers brings the queue's charge for timing wheels up to date. n is the number of their entries.
func (s *state) chargeTimers(n int) {
	bytes := int64(n) * timerOverhead
	s.storage.memory.Timers.Add(bytes - s.disk.timersCharged)
	s.disk.timersCharged = bytes
}

// timers returns the number of entries in the timing wheels.
func (s *state) timers() int {
	if s.times == nil {
		return s.retries.len()
	}
	return s.retries.len() + s.times.Len()
}

// discharge releases the queue's charges.
func (s *state) discharge() {
	s.storage.memory.Messages.Add(-s.disk.messagesCharged)
	s.disk.messagesCharged = 0
	s.disk.spill.Shrink()
	s.chargeTimers(0)
}

// roomForTimer reports whether the vhost has room for another entry in a timing wheel. If not, the consequence is
// logged.
func (s *state) roomForTimer(consequence string) bool {
	account := s.storage.memory.Timers
	if account.Room() > 0 {
		return true
	}
	account.Report(consequence)
	return false
}

// checkBudget compares the queue with its budget.
func (s *state) checkBudget() {
	account, p := s.storage.memory.Messages, &s.disk.pressure
	used := account.Used()
	if used < budget.Minimum {
		*p = pressure{retryAt: p.retryAt}
		return
	}
	room := account.Room()
	p.spills = used > room
	p.throttled = s.delivered() > budget.Alpha*room
	p.exhausted = room <= 0
	p.overdrawn = account.Overdrawn()
}

// retryBudget gives the consumers that wait for the budget another turn.
func (s *state) retryBudget() {
	s.disk.pressure.retryAt = 0
	s.chargeMessages()
	s.checkBudget()
	s.resume()
	s.dirty = true
}

// overBudget reports whether the budget forbids another delivery to a client that has some unacknowledged deliveries.
func (s *state) overBudget(unacked int) bool {
	p := &s.disk.pressure
	return p.throttled && (unacked > 0 || p.exhausted && s.unacked.n > s.unacked.bare)
}

// waitForBudget schedules retryBudget.
func (s *state) waitForBudget() {
	p := &s.disk.pressure
	if p.retryAt == 0 {
		p.retryAt = clock.Millis() + budgetRetry
		s.storage.memory.Messages.Report("deliveries and expiry wait until other messages have left memory",
			"queue", s.cfg.Name)
	}
}

// mayGet returns the error for a basic.get that the budget forbids. An empty answer would make a client believe that
// it has drained the queue.
func (s *state) mayGet(sess Session, noAck bool) error {
	unacked := 0
	if m := s.members.get(sess); m != nil {
		unacked = m.unacked
	}
	unreadable := s.disk.pressure.overdrawn && s.ready.peek() == nil
	if noAck || s.total() == 0 || !s.overBudget(unacked) && !unreadable {
		return nil
	}
	s.storage.memory.Messages.Report("basic.get is refused until earlier deliveries are acknowledged")
	return amqp.Errorf(amqp.PreconditionFailed,
		"unacknowledged messages have used up the memory budget (warren.budget.messages): cannot get from %s", s.cfg)
}
