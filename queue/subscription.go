package queue

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/selector"
)

// Subscribed is the part of a Config that makes a queue a subscription (x-subscribe).
type Subscribed struct {
	Stream string // its name, in the same vhost
	Start  uint64 // offset of the subscription's first message

	// Only for a subscription to a super stream, whose partitions read one stream each.
	SuperStream string
	All         []Subscribed // Stream and Start of each partition
}

// subscription is the Engine of a queue that holds no messages of its own, but delivers those of a stream. A
// subscription is the classic engine, on a log that reads the stream (subscription_log.go). A message's number is its
// offset plus one. New messages of the stream just extend the cold part, so a subscription without consumers costs
// nothing for them.
type subscription struct {
	classic
	stream atomic.Pointer[Queue] // nil until UseStream

	// owned by the runner
	log *subscriptionLog // nil while another node leads the queue
}

func newSubscription(h Host) Engine { return &subscription{classic: classic(h)} }

// SubscriptionStats describe the place of a subscription in its stream.
type SubscriptionStats struct {
	Offset  uint64 // of the oldest unsettled message, or else Next
	Stored  uint64 // the same, according to the progress that would survive a crash
	Next    uint64 // after the stream's last message, as far as the subscription knows
	Skipped uint64 // messages that retention removed before their delivery, or that were unreadable
	Known   bool   // false until the stream has answered

	// Watermark is a time in Unix milliseconds. A message that the stream has stored later is not settled, whatever its
	// offset: the stream may have reused the offset.
	Watermark int64
}

// Lag returns the number of messages from Offset to the end of the stream, including settled ones in between.
func (s *SubscriptionStats) Lag() uint64 { return s.Next - min(s.Next, s.Offset) }

// unselected is the Reason for leaving out a message that a subscription's selector excludes. Such a message is never
// dead-lettered.
const unselected Reason = "unselected"

// pollEvery is how often a subscription that no consumer waits at looks for new messages, in milliseconds.
const pollEvery = 1000

// nearMessages is the backlog up to which a subscription counts as keeping up.
const nearMessages = 1 << 16

// primeRetry is the time between two attempts of TailReader.Prime.
const primeRetry = 100 * time.Millisecond

// subscription returns the engine of a subscription, nil for any other queue.
func (q *Queue) subscription() *subscription {
	sub, _ := q.engine.(*subscription)
	return sub
}

// UseStream gives a subscription this node's Queue of its stream, whose engine must be an Upstream. The subscription
// has no messages before.
func (q *Queue) UseStream(stream *Queue) {
	sub := q.subscription()
	sub.stream.Store(stream)
	q.post(atOnce, func(int64) { sub.attach() }, nil)
}

// upstream returns the engine of the subscription's stream; nil before UseStream. Any goroutine may call it.
func (sub *subscription) upstream() Upstream {
	if stream := sub.stream.Load(); stream != nil {
		return stream.engine.(Upstream)
	}
	return nil
}

func (sub *subscription) errUnattached() error {
	return amqp.TransientErrorf(amqp.NotFound, "the stream of %s cannot be read now", sub.q.Config())
}

// wrap returns the Storage for the classic engine, whose log reads the stream. The log in st takes the progress.
func (sub *subscription) wrap(st Storage) Storage {
	v := newSubscriptionLog(sub.q, st)
	sub.log = v
	return Storage{
		Open: func() Log { return v }, Recovered: true, Cache: st.Cache, Mode: st.Mode, Interrupted: st.Interrupted,
		RaiseWatermark: v.raiseWatermark,
	}
}

func (sub *subscription) Recover() {
	s, v := &sub.q.state, sub.log
	ls := s.openLog()
	ls.progress, ls.acked = &v.progress, &v.settled
	v.load()
	s.restoreAttached(v.loaded, seqset.Max)
	v.loaded = attached{}
	s.uncommitted.opening = make(chan struct{})
	sub.attach()
}

// attach makes the subscription follow its stream, once that is known.
func (sub *subscription) attach() {
	q, v, stream := sub.q, sub.log, sub.upstream()
	if v == nil || v.tail != nil || stream == nil || q.state.closed() {
		return
	}
	tail := stream.OpenTail(q)
	v.tail = tail
	var seen uint64 // offset after the last settled message
	for _, seen = range v.settled.All() {
	}
	go func() { // ends when the stream has answered, or the subscription has left it
		for ; !tail.Closed(); time.Sleep(primeRetry) {
			sure, err := tail.Prime(seen)
			q.post(inTurn, func(now int64) {
				if sub.log != v || v.tail != tail {
					return
				}
				q.state.uncommitted.open()
				if err == nil { // calls wait for the first attempt only
					sub.begin(now, sure)
				}
			}, tail.Close)
			if err == nil {
				return
			}
		}
	}()
}

// begin starts the subscription. sure is as for TailReader.Prime.
func (sub *subscription) begin(now int64, sure bool) {
	s, v := &sub.q.state, sub.log
	e := v.tail.State()
	if !v.attached {
		v.attached, v.leaders = true, e.LeaderChanges
	}
	v.epoch = e.Epoch
	// The messages before its start need a stored watermark too.
	if v.settled.Next(v.newest.Next+1, true) != seqset.None {
		v.progress.flushSoon(nil)
	}
	v.forgetFrom(e.Next)
	v.scheduleCheck(v.newest)
	if v.settled.Next(e.Next+1, true) != seqset.None { // the stream has lost its end, and will use these offsets again
		v.settled.Remove(e.Next+1, seqset.Max)
		v.progress.invalidate()
	}
	v.stored = min(v.stored, v.offset())
	if n := len(v.remaining); n > 0 { // likewise: the dead letter of a new message must be routed
		container.DeleteRange(v.remaining, e.Next+1, seqset.Max)
		if len(v.remaining) < n {
			v.progress.invalidate()
		}
	}
	s.annotations.forgetRange(e.Next+1, seqset.Max) // likewise
	if s.logState.undelivered != nil && s.logState.undelivered.Next(e.Next+1, true) != seqset.None {
		sub.truncateUndelivered(e.Next)
		v.progress.invalidate()
	}
	if sure { // the delivery watermark reaches beyond the end
		v.delivered = min(v.delivered, e.Next)
	}
	s.logState.maybeDelivered, s.seq = v.delivered, v.settled.Next(1, false)-1
	s.uncommitted.entered = s.seq
	if s.logState.maybeDelivered > 0 && s.disk.committed {
		s.order.suspend(now)
	}
	sub.catchUp(now)
	s.undelivered.recount() // the average size is known now
}

// detach ends the use of the stream and of the storage.
func (sub *subscription) detach() {
	if v := sub.log; v != nil && v.tail != nil {
		v.tail.Close()
		sub.refuseReturned()
	}
	sub.log = nil
}

func (sub *subscription) beginBatch(now int64) {
	sub.catchUp(now)
	sub.classic.beginBatch(now)
}

func (sub *subscription) EndBatch(now int64, out *Effects) {
	sub.classic.EndBatch(now, out)
	s, v := &sub.q.state, sub.log
	if v == nil || !v.attached || s.halted {
		return
	}
	if s.closed() {
		sub.detach()
		return
	}
	sub.readReturned()
	sub.check(now)
	// Each commit of the stream wakes only the subscriptions that need it now.
	consumed := s.consumers.n > 0
	v.tail.SetNear(consumed && s.disk.n < nearMessages)
	v.pollAt = 0
	if consumed && (s.disk.n == 0 || s.overtaking()) || clock.Elapsed(now, v.grownAt+pollEvery, pollEvery) {
		v.tail.Await(v.version)
	} else {
		v.pollAt = (v.grownAt/pollEvery + 2) * pollEvery
	}
}

// catchUp applies the changes of the stream.
func (sub *subscription) catchUp(now int64) {
	s, v := &sub.q.state, sub.log
	if v == nil || !v.attached || s.halted || s.closed() {
		return
	}
	e := v.tail.State()
	if e.LeaderChanges != v.leaders {
		v.leaders = e.LeaderChanges
		v.scheduleCheck(v.newest)
		v.scheduleCheck(e.Former)
	}
	if e.Epoch != v.epoch {
		sub.restart(now, e.Kept)
		return
	}
	v.newest = Watermark{e.Next, max(v.newest.Time, e.Newest)}
	if v.version != e.Version {
		v.version, v.grownAt = e.Version, now
	}
	v.average = e.AverageSize
	if s.set.MaxBytes < 0 {
		sub.grow(now, e.Next, 0)
	} else {
		sub.grow(now, e.First, 0)
	}
	if v.first < e.First {
		v.first = e.First
		sub.skipGone()
	}
	if s.set.MaxBytes >= 0 {
		sub.measure(e.Next)
	} else if c := s.ready.levels[0].cold; c != nil {
		c.bytes = int64(c.n) * v.average
		s.updateTotals(0)
	}
}

// grow appends the unsettled messages up to a number to the cold part. bytes is the size of their bodies.
func (sub *subscription) grow(now int64, last uint64, bytes int64) {
	s := &sub.q.state
	if last <= s.seq {
		return
	}
	n := 0
	s.logState.eachUnmasked(s.seq+1, last, func(from, to uint64) { n += int(to - from + 1) })
	if n > 0 {
		c := s.coldFrom(0, s.seq+1)
		c.last, c.n, c.bytes, c.expires = last, c.n+n, c.bytes+bytes, c.expires || s.set.TTL >= 0
		s.updateTotals(0)
		s.openHistory().arrivals.Add(s.seq+1, now, s.ready.head)
		s.dirty = true
	}
	s.seq, s.uncommitted.entered = last, last
}

// skipGone settles the cold messages that retention has removed from the stream.
func (sub *subscription) skipGone() {
	s, v := &sub.q.state, sub.log
	c := s.ready.levels[0].cold
	if c == nil || c.first > v.first {
		return
	}
	last := min(v.first, c.last)
	s.logState.flushSettled()
	c.unread()
	c.readAhead.clear()
	n := s.logState.live(0, c, c.first, last)
	s.logState.discard(0, c, last, s.annotations)
	c.bytes -= int64(float64(c.bytes) * float64(n) / float64(c.n))
	c.first, c.n = last+1, c.n-n
	s.updateTotals(0)
	sub.skipped(n)
	s.wake()
}

// skipped counts messages that the subscription can no longer get.
func (sub *subscription) skipped(n int) {
	s := &sub.q.state
	sub.log.skipped += uint64(n)
	s.count().Overtaken += uint64(n)
	s.order.reconsider()
}

// unsettle makes settled messages ready again.
func (sub *subscription) unsettle(back *seqset.Bitmap) {
	s, v := &sub.q.state, sub.log
	for from, to := range back.All() {
		v.settled.Remove(from, to)
		v.delivered = max(v.delivered, to)
		s.logState.maybeDelivered = max(s.logState.maybeDelivered, to)
	}
	v.rewinds++
	if first := back.Next(0, true); first <= s.seq {
		v.stored = min(v.stored, first-1)
		s.extendCold(0, first)
		sub.remeasure()
	}
}

// restart forgets all messages, because the stream has lost those from the offset kept on, and reuses their offsets.
func (sub *subscription) restart(now int64, kept uint64) {
	s, v := &sub.q.state, sub.log
	s.logState.flushSettled()
	s.dropRetries()
	s.cancelDrops()
	s.term++ // dead letters in flight must not settle the new messages
	s.logState.letters, v.remaining, s.firstAttempts = nil, nil, nil
	sub.truncateUndelivered(kept)
	s.annotations.forgetRange(kept+1, seqset.Max)
	v.Handle(sub.q.handler(), s.set.Flush)
	s.leaveLog()
	s.unacked.void()
	s.order.cancelKeyReads()
	s.empty(func(*item) {})
	s.startOver()
	v.settled.Remove(kept+1, seqset.Max)
	v.forgetFrom(kept)
	v.progress.invalidate()
	v.counts, v.first = nil, 0
	v.unmeasuredTo = 0
	v.rewinds++
	sub.begin(now, true)
}

// excludes reports whether the selector of a subscription excludes a message. Like the selector of a binding, this
// selector knows nothing of deliveries.
func (s *state) excludes(it *item) bool {
	sel := s.set.Selector
	return sel != nil && !s.steps.evaluate(sel, &selector.Message{Address: it.msg.Address, Header: it.msg.Header}, true)
}

func (sub *subscription) Deadline() int64 {
	at := sub.classic.Deadline()
	if v := sub.log; v != nil && !sub.q.state.halted {
		at = clock.Sooner(at, clock.Sooner(v.pollAt, v.checkAt))
	}
	return at
}

func (sub *subscription) Stats(st *Stats) {
	v := sub.log
	if v == nil {
		return
	}
	if sub.q.Config().Durable {
		st.Persistent, st.PersistentBytes = st.Ready+st.Unacked, st.ReadyBytes+st.UnackedBytes
	}
	st.Subscription = SubscriptionStats{
		v.offset(), v.stored, sub.q.state.seq, v.skipped, v.attached, v.trustedTime(),
	}
}

func (*subscription) NeedsStart() bool { return false } // UseStream starts it

func (sub *subscription) StepDown(int64, *Proxy, *Effects) { sub.detach() }
func (sub *subscription) Drop(*Effects)                    { sub.detach() }
