package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// expiry returns when m expires, by the shorter of the queue's TTL and its own; 0: never.
func (s *state) expiry(now int64, m *amqp.Message) int64 {
	ttl := m.Expiration
	if s.set.TTL >= 0 {
		if q := s.set.TTL.Milliseconds(); ttl < 0 || q < ttl {
			ttl = q
		}
	}
	if ttl < 0 {
		return 0
	}
	return now + ttl
}

// expire drops expired messages: those at the head, and with Settings.ExpireAnywhere those at any position.
func (s *state) expire(now int64, out *Effects) {
	if s.conversion != nil {
		return
	}
	for p := s.ready.peek(); p != nil && p.expires != 0 && p.expires <= now; p = s.ready.peek() {
		var it item
		s.ready.pop(&it)
		s.drop(it, Expired, out)
	}
	if s.times == nil {
		return
	}
	for d, ok := s.times.Peek(now); ok; d, ok = s.times.Peek(now) {
		if _, cold := s.coldLevel(d.Seq); cold {
			s.disk.overdue = true // see fetch
			return
		}
		s.times.Pop()
		if it, ok := s.ready.remove(d.Seq); ok {
			s.dirty = s.dirty || it.evicted() // the next message may need no read
			s.dropInTurn(it, 0, Expired, out)
		}
	}
}

// deadline returns the time of the next tick; 0 if none is needed.
func (s *state) deadline() int64 {
	if s.halted {
		return 0 // or the timer would fire repeatedly for expired messages that stay
	}
	var at int64
	sooner := func(t int64) { at = clock.Sooner(at, t) }
	if s.conversion == nil {
		sooner(s.nextExpiry())
	}
	if r := s.retries; r != nil && r.asked == nil && !r.full {
		sooner(r.times.Next())
	}
	if o := s.order; o != nil {
		sooner(o.until)
		for i := range o.absences {
			sooner(o.absences[i].until)
		}
	}
	sooner(s.disk.pressure.retryAt)
	if s.dedup != nil {
		sooner(s.dedup.Deadline())
	}
	if s.undelivered != nil {
		sooner(s.undelivered.at)
	}
	if s.firstAttempts != nil {
		sooner(s.firstAttempts.storeAt)
	}
	if ls := s.logState; ls != nil && ls.progress != nil {
		sooner(ls.progress.dueAt)
		if ls.retained != nil {
			sooner(ls.retained.deadline())
		}
	}
	if s.set.Expires > 0 && s.consumers.n == 0 {
		sooner(s.lastUsed + s.set.Expires.Milliseconds())
	}
	return at
}

// expiryPause is the least time between two ticks for expiry, in milliseconds, so that dead letters share a commit.
const expiryPause = 5

// nextExpiry returns when expire has something to do; 0: never.
func (s *state) nextExpiry() (at int64) {
	if p := s.ready.peek(); p != nil {
		at = p.expires
	} else if r, head := s.ready.unreadHead(); r != nil && r.idle() {
		at = head.expires
	}
	if s.times != nil && !s.disk.overdue {
		at = clock.Sooner(at, s.times.Next())
	}
	if at > s.tickedAt { // else it was overdue at the last tick, as in a backlog that is read in parts
		at = max(at, s.tickedAt+expiryPause)
	}
	return at
}

// tick ends the grace, drops expired messages, and checks whether the queue itself has expired.
func (s *state) tick(now int64, out *Effects) {
	s.tickedAt = now
	s.order.endGrace(now)
	s.expire(now, out)
	if s.set.Expires > 0 && s.consumers.n == 0 && s.lastUsed+s.set.Expires.Milliseconds() <= now {
		out.expired = true
		s.lastUsed = now // if the queue still exists after another period, the owner is notified again
	}
}

// willExpire adds a message that has become ready to the expiry timing wheel, if Settings.ExpireAnywhere is set.
// Entries may become stale. An entry is ignored if its message is not ready when it is due. A requeued message gets a
// new entry.
func (s *state) willExpire(now int64, it *item) {
	if it.expires == 0 || !s.set.ExpireAnywhere ||
		!s.roomForTimer("further messages expire only at the head of their queue") {
		return
	}
	if s.times == nil {
		s.times = new(timewheel.Wheel)
	}
	s.times.Add(now, it.expires, it.seq)
}

// pruneTimes rebuilds the expiry timing wheel if most of its entries are stale.
func (s *state) pruneTimes(now int64) {
	if s.times != nil && s.conversion == nil && s.times.Len() > 2*s.total()+64 {
		s.indexTimes(now, s.times)
	}
}

// indexTimes rebuilds times from the items, and from the entries of old whose messages are cold.
func (s *state) indexTimes(now int64, old *timewheel.Wheel) {
	s.times, s.disk.overdue = nil, false
	if !s.set.ExpireAnywhere {
		return
	}
	s.times = new(timewheel.Wheel)
	for l := range s.ready.levels {
		s.ready.levels[l].walk(0, func(it *item) bool {
			if old == nil {
				s.willExpire(now, it)
			} else if it.expires != 0 { // the wheel shrinks, so a full budget must not cost a message its entry
				s.times.Add(now, it.expires, it.seq)
			}
			return true
		})
	}
	if old == nil || s.disk.n == 0 {
		return
	}
	s.logState.flushSettled()
	if s.logState.appended {
		s.logState.log.Submit() // or Count would include the messages that were just settled
	}
	var added seqset.Bitmap // a message that was requeued has several entries
	old.Each(func(d timewheel.Timer) {
		if !added.Has(d.Seq) && s.isCold(d.Seq) {
			added.Add(d.Seq, d.Seq)
			s.times.Add(now, d.At, d.Seq)
		}
	})
}

// learnTimes loads the expiry times of the cold messages from the log, if Settings.ExpireAnywhere is set.
func (s *state) learnTimes(q *Queue) {
	expires := func(l level) bool { return l.cold != nil && l.cold.expires }
	if !s.set.ExpireAnywhere || !slices.ContainsFunc(s.ready.levels, expires) {
		return
	}
	log := s.logState.log
	go func() { // ends when the log has been scanned
		times := log.Times()
		q.post(inTurn, func(now int64) {
			for _, t := range times {
				if _, cold := s.coldLevel(t.Seq); cold {
					s.willExpire(now, &item{seq: t.Seq, expires: t.Expires})
				}
			}
			s.expire(now, &q.work.out)
		}, nil)
	}()
}

// fetchMax is the maximum number of messages that one read requests by number.
const fetchMax = 4096

// fetch starts reading expired cold messages, in order to drop them.
func (s *state) fetch(now int64, q *Queue) {
	var level uint8
	var seqs []uint64
	for len(seqs) < fetchMax {
		d, ok := s.times.Peek(now)
		l, cold := s.coldLevel(d.Seq)
		if !ok || !cold {
			break
		}
		if seqs == nil {
			level = l
			if s.ready.levels[l].cold.reading != nil {
				return
			}
		} else if l != level {
			break
		}
		seqs = append(seqs, d.Seq)
		s.times.Pop()
	}
	if seqs == nil {
		s.disk.overdue = false
		return
	}
	slices.Sort(seqs)
	s.read(level, &read{purpose: toExpire, seqs: slices.Compact(seqs)}, loadBytes, q)
}

// stillDue puts expired messages back into the timing wheel, if they are still cold.
func (s *state) stillDue(now int64, seqs []uint64) {
	for _, seq := range seqs {
		if _, cold := s.coldLevel(seq); cold {
			s.willExpire(now, &item{seq: seq, expires: now})
		}
	}
}

// expired drops the expired messages in list, which is the result of reading the numbers in asked.
func (s *state) expired(now int64, c *cold, asked []uint64, list []store.Message, q *Queue) {
	if len(list) > 0 { // some may not have fitted in this read
		i, _ := slices.BinarySearch(asked, list[len(list)-1].Seq+1)
		s.stillDue(now, asked[i:])
	}
	for i := range list {
		rec := &list[i]
		if _, detached := c.detached[rec.Seq]; detached {
			rec.Release()
			continue
		}
		var it item
		if !s.takeCold(c, rec, &it) {
			continue
		}
		if s.set.DeadLetter {
			c.detach(it.seq, it.msg.Size)
		}
		s.drop(it, Expired, &q.work.out)
	}
}
