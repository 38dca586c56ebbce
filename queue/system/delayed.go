package system

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// The queue of an x-delayed-message exchange holds each message for the milliseconds in its x-delay header. The
// queue of scheduled messages, of which a vhost has one, holds each message until its x-opt-delivery-time.
//
//	Publish ──► log ──► Committed ──► timing wheel ── due ──► DelayOwner.Due ──► queues
//	             ▲      confirms           ▲           reads                       │
//	             │                         └──── a queue could not store it ◄──────┤
//	             └──────────────────────────────── all have it: settle ◄───────────┘
//
// Invariants:
//
//  1. With a durable log, a message is confirmed and enters the wheel only when it is committed, whatever its delivery
//     mode.
//  2. No message is released early. Messages are released in the order of their due times, and then of their arrival.
//  3. A message stays in the log until it is safe at all its destinations. So a crash may repeat a message, and loses
//     none. A shutdown and a hand-over wait for the messages in flight, and so repeat none.
//  4. If only some queues have a message, the changelog stores the remaining queues. A retry goes to these only.
//  5. Only the wheel and some messages that are due soon are in memory. The wheel is charged to the vhost.

// delayed is the engine of the queue of an x-delayed-message exchange.
type delayed struct {
	host  queue.Host
	log   queue.ManagedLog
	owner DelayOwner

	scheduled bool // see Schedule; immutable

	// owned by the queue's runner
	wheel     timewheel.Wheel
	cached    map[uint64]*amqp.Message // messages in memory, by number, with a reference each
	counts    delayedCounts
	remaining idStore // has no ids, only queue.Attempt.Remaining
	resolved  uint64  // the highest number whose outcome the log has reported

	cachedBytes   int64 // of cached, see memoryOf
	cacheFull     bool  // cachedBytes has reached its limit, and has not fallen to half of that since
	chargedTimers int   // of wheel and counts
	chargedCache  int64 // bytes of overhead for cached

	inFlight   int             // released messages that are not yet safe at their destinations
	failed     map[uint64]bool // messages that a destination could not store, to be released again
	reading    bool            // a read from the log is in progress
	readSize   int             // number of messages for the next read
	generation int             // counts purges, so that the result of an earlier read is discarded

	copies CopyCount
	drain  Drain // ends when inFlight is 0, or the log is given up
}

var _ queue.Forwarder = (*delayed)(nil)

// A DelayOwner receives the messages that are due. Its methods are called by the queue's runner and must not wait for a
// queue.
type DelayOwner interface {
	// Due routes the borrowed message m. The arguments from, a and done correspond to From, Attempt and Arrived of
	// queue.Dropped.
	Due(m *amqp.Message, from *store.Origin, a *queue.Attempt, done func(ok bool))
	// Limit returns the limit for the borrowed message m, which is about to wait.
	Limit(m *amqp.Message) DelayLimit
}

const (
	cachedDelayMax = 60_000  // milliseconds: messages that are due sooner stay in memory, if there is room
	cachedBytesMax = 4 << 20 // of messages that are in the log anyway, like the head of an ordinary queue
	InFlightMax    = 4096    // messages
	readSizeMax    = 1024    // messages that are read at once, unless they are large
)

// Delay returns the engine that holds each message for the milliseconds in its x-delay header.
func Delay(owner DelayOwner) queue.EngineFactory {
	return func(h queue.Host) queue.Engine { return newDelayed(h, owner, false) }
}

// Schedule is like Delay, but holds each message until the time in its header amqp.DeliveryTimeHeader: a number or
// its digits, with or without sections of AMQP 1.0.
func Schedule(owner DelayOwner) queue.EngineFactory {
	return func(h queue.Host) queue.Engine { return newDelayed(h, owner, true) }
}

func newDelayed(h queue.Host, owner DelayOwner, scheduled bool) *delayed {
	d := &delayed{host: h, log: h.ManagedLog(), owner: owner, scheduled: scheduled, readSize: readSizeMax}
	d.copies.Init(h)
	return d
}

func (d *delayed) Recover() {
	now := clock.Millis()
	for _, t := range d.remaining.load(now, d.host).Timed {
		d.wheel.Add(now, t.Expires, t.Seq)
	}
	d.resolved = d.log.Last()
}

func (*delayed) Lost(int64, uint64, uint64) {}

func (*delayed) NeedsStart() bool { return true } // the runner may be opening the log

func (d *delayed) Stats(s *queue.Stats) {
	s.Waiting = d.wheel.Len()
	d.remaining.addStats(s)
}

// Publish computes a message's due time. A durable message enters the wheel only after its commit.
//
// At the budget for timers, or the owner's Limit, a publish is refused with queue.TooMany. A source that keeps its
// message tries again: a transaction, another delaying exchange, or a queue with a stored dead letter.
func (d *delayed) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	if !d.host.RoomForTimer("further delayed messages are refused") {
		out.Refuse(p.Reply(), queue.TooMany)
		return
	}
	var count *delayedCount
	at, _, restored := restoredAs(p.Message())
	bytes := int64(p.Message().Size)
	if l := d.owner.Limit(p.Message()); l != (DelayLimit{}) && !restored {
		count = d.counts.roomFor(l, bytes)
		if count == nil {
			d.host.Account().Report(d.host.Config(), queue.Shortage{
				Effect: "further delayed messages for a queue are refused", Limit: "the operator policy's"})
			out.Refuse(p.Reply(), queue.TooMany)
			return
		}
	}
	defer func() { d.counts.add(count, d.log.Last(), bytes) }()
	due := now + 1 // round up: the current millisecond is not over
	if restored {
		due = at
	} else if d.scheduled {
		due = now
		if at, ok := amqp.Headers(p.Message().Header).Count(amqp.DeliveryTimeHeader); ok {
			due = min(max(now, at), now+amqp.MaxExpiration)
		}
	} else if f, err := amqp.ParseRawProperties(p.Message().Header); err == nil {
		ms, _ := f.Headers.Delay()
		due += ms
	}
	if d.host.Config().Durable && d.host.HasStorage() {
		d.log.AppendTimed(p, due)
		return
	}
	e := queue.LogEntry{Seq: d.log.Reserve(), Expires: due, Message: d.host.Keep(p.Message())}
	if !d.schedule(now, &e, false) {
		d.log.PageOut(&e)
	}
	out.Confirm(p.Reply(), 1, true)
}

// Committed applies the outcome of the messages up to upTo. If ok is true, the messages enter the wheel and are
// confirmed. Otherwise the messages are refused.
func (d *delayed) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	d.resolved = upTo
	d.remaining.committed(upTo, ok)
	for e, more := d.log.TakeUncommitted(upTo); more; e, more = d.log.TakeUncommitted(upTo) {
		out.Confirm(e.Reply, 1, ok)
		if !ok {
			d.counts.remove(e.Seq)
		}
		if !ok || d.host.Halted() || !d.schedule(now, &e, true) {
			e.Message.Release(1)
		}
	}
}

// schedule adds a message to the wheel, and reports whether the message stays in memory. In that case schedule takes
// over the reference to the message. logged is true if the log has the message.
func (d *delayed) schedule(now int64, e *queue.LogEntry, logged bool) (cached bool) {
	d.wheel.Add(now, e.Expires, e.Seq)
	// The cache refills in long runs, because a message keeps the buffer of its hundreds of neighbours.
	d.cacheFull = d.cachedBytes >= cachedBytesMax || d.cacheFull && d.cachedBytes > cachedBytesMax/2
	full := logged && d.cacheFull || d.host.Cache().Full()
	if d.host.HasStorage() && (e.Expires-now > cachedDelayMax || full) {
		return false
	}
	container.Put(&d.cached, e.Seq, e.Message)
	d.cachedBytes += memoryOf(e.Message)
	return true
}

func (d *delayed) EndBatch(now int64, _ *queue.Effects) {
	if !d.host.Closed() {
		d.releaseDue(now)
		d.submit(now)
	}
	d.drain.EndIfIdle(d.inFlight)
}

func (d *delayed) Deadline() int64 {
	if d.blocked() {
		return 0
	}
	at := clock.WakeAt(clock.Millis(), d.wheel.Next())
	if d.remaining.Store != nil {
		return clock.Sooner(at, d.remaining.Deadline())
	}
	return at
}

// blocked reports whether no message may be released now.
func (d *delayed) blocked() bool {
	return d.host.Halted() || d.host.Closed() || d.drain.Active() || d.reading ||
		d.inFlight >= InFlightMax || d.copies.Full()
}

// releaseDue passes on the due messages, in order, until too many are in flight.
func (d *delayed) releaseDue(now int64) {
	for !d.blocked() {
		t, ok := d.wheel.Peek(now)
		if !ok {
			return
		}
		d.wheel.Pop()
		if !d.releaseCached(t.Seq) && d.host.Log() != nil {
			d.read(now, t)
		}
	}
}

// releaseCached passes message seq to the owner if the message is in memory, and reports whether it was.
func (d *delayed) releaseCached(seq uint64) bool {
	m := d.cached[seq]
	if m == nil {
		return false
	}
	delete(d.cached, seq)
	d.cachedBytes -= memoryOf(m)
	d.release(seq, m)
	m.Release(1)
	return true
}

// release passes the borrowed message seq to the owner.
func (d *delayed) release(seq uint64, m *amqp.Message) {
	d.inFlight++
	var from *store.Origin
	if log := d.host.Log(); log != nil {
		from = new(log.Origin(seq))
	}
	term, a := d.host.Term(), &queue.Attempt{Again: d.failed[seq], Copies: &d.copies}
	if d.remaining.Store != nil {
		a.Remaining = d.remaining.Remaining(seq)
	}
	if _, only, ok := restoredAs(m); ok {
		a.Remaining, m = cmp.Or(a.Remaining, only), withoutRestored(m)
		defer m.Release(1)
	}
	delete(d.failed, seq)
	if len(d.failed) == 0 {
		d.failed = nil
	}
	d.owner.Due(m, from, a, func(ok bool) {
		var failure func(int64)
		if !ok {
			failure = func(now int64) { d.retryLater(now, seq, a.Remaining) }
		}
		d.host.PostOutcome(term, seq, failure)
		if d.drain.Active() {
			d.host.PostFirst(d.catchUp)
		}
	})
	d.host.Pace()
}

// Forwarded implements queue.Forwarder.
func (d *delayed) Forwarded(seq uint64) {
	d.inFlight--
	d.settle(seq)
}

// retryLater puts a message back into the wheel, because some destinations lack the message. The changelog stores the
// remaining queues for a restart and for the next leader.
func (d *delayed) retryLater(now int64, seq uint64, remaining string) {
	d.inFlight--
	if remaining != "" {
		d.remaining.open(d.log)
		d.remaining.SetRemaining(seq, remaining, d.log.IsPersistent())
	}
	container.Put(&d.failed, seq, true)
	d.wheel.Add(now, now+RetryDelay, seq)
}

// settle removes a message from the log, if it is there.
func (d *delayed) settle(seq uint64) {
	d.forget(seq)
	d.log.Settle(seq, seq)
}

// forget drops what is known of a message that has left.
func (d *delayed) forget(seq uint64) {
	d.counts.remove(seq)
	if d.remaining.Store != nil {
		d.remaining.ForgetRemaining(seq)
	}
}

// read starts reading the message of the timer first, and the due messages that follow. Cached messages among them wait
// for the read. Otherwise a few cached messages would cut a burst into small reads, and so into small commits.
func (d *delayed) read(now int64, first timewheel.Timer) {
	batch, seqs := []timewheel.Timer{first}, []uint64{first.Seq}
	for len(batch) < d.readSize {
		t, ok := d.wheel.Peek(now)
		if !ok {
			break
		}
		d.wheel.Pop()
		batch = append(batch, t)
		if d.cached[t.Seq] == nil {
			seqs = append(seqs, t.Seq)
		}
	}
	d.reading = true
	generation := d.generation
	d.log.Read(seqs, func(now int64, r queue.ReadResult) {
		if d.generation == generation && !d.host.Halted() {
			d.reading = false
			d.releaseRead(now, batch, r)
		}
	})
}

// releaseRead passes on the messages that were read, in order of their due times. The first message that did not fit
// into the read, or into copiesMax, goes back into the wheel with all later messages.
func (d *delayed) releaseRead(now int64, batch []timewheel.Timer, r queue.ReadResult) {
	lost := 0
	// A read has the lowest numbers, not the first due times. So most of a read that is too large would be in vain.
	d.readSize = min(2*d.readSize, readSizeMax, r.Capacity())
	for i, t := range batch {
		if d.copies.Full() {
			d.readSize = min(max(i, 1), d.readSize)
			d.putBack(now, batch[i:])
			break
		}
		if d.releaseCached(t.Seq) {
			continue
		}
		m, status := r.Message(t.Seq)
		if status == queue.ReadSkipped {
			d.readSize = min(max(len(batch)/2, 1), d.readSize)
			d.putBack(now, batch[i:])
			break
		}
		switch status {
		case queue.ReadOK:
			d.release(t.Seq, m)
		case queue.ReadMissing:
			d.forget(t.Seq)
		case queue.ReadDamaged:
			d.settle(t.Seq)
			lost++
		}
	}
	d.host.ReportLost(lost)
}

func (d *delayed) putBack(now int64, due []timewheel.Timer) {
	for _, t := range due {
		d.wheel.Add(now, t.At, t.Seq)
	}
}

// submit submits the changes of a batch to the log.
func (d *delayed) submit(now int64) {
	d.remaining.endBatch(now, d.host)
	d.charge()
	if len(d.cached) == 0 && d.log.FirstUncommitted() == 0 {
		d.cached = nil
		d.host.Shrink()
	}
	d.log.Submit()
}

// charge updates the charges for the wheel, and for the overhead of the cached messages. The buffers of these messages
// are charged separately.
func (d *delayed) charge() {
	timers := d.wheel.Len() + countedTimers*len(d.counts.byMessage)
	d.host.ChargeTimers(timers - d.chargedTimers)
	d.chargedTimers = timers
	if bytes := int64(len(d.cached)) * queue.MessageOverhead; bytes != d.chargedCache {
		d.host.Cache().Add(bytes - d.chargedCache)
		d.chargedCache = bytes
	}
}

// Purge skips messages that are not committed yet, and the records of the changelog.
func (d *delayed) Purge(done func(error)) int {
	n := d.wheel.Len()
	d.forgetMessages()
	from, last := uint64(1), d.log.Last()
	if first := d.log.FirstUncommitted(); first != 0 {
		last = first - 1
	}
	if d.remaining.Store != nil {
		d.remaining.ForgetAllRemaining()
		for _, r := range d.remaining.Changelog.Records() {
			if r.Seq <= last {
				d.log.Settle(from, r.Seq-1)
				from = r.Seq + 1
			}
		}
	}
	d.log.Settle(from, last)
	d.log.Sync(done)
	return n
}

// forgetMessages drops the wheel and the messages in memory.
func (d *delayed) forgetMessages() {
	for _, m := range d.cached {
		m.Release(1)
	}
	d.wheel, d.cached, d.cachedBytes, d.failed = timewheel.Wheel{}, nil, 0, nil
	d.counts, d.reading = delayedCounts{}, false
	d.generation++
}

// Drain releases no more messages until those in flight are settled in the log. So neither a shutdown nor a change of
// the leader causes duplicates.
func (d *delayed) Drain(now int64, _ bool) (wait func()) {
	return d.drain.Begin(func() { d.catchUp(now) })
}

// catchUp applies the outcomes in the inbox, which would wait there while the queue is paused. The caller is the
// runner, between two batches.
func (d *delayed) catchUp(now int64) {
	d.host.ApplyOutcomes(now)
	d.submit(now)
	d.drain.EndIfIdle(d.inFlight)
}

func (d *delayed) StepDown(now int64, _ *queue.Proxy, out *queue.Effects) {
	d.catchUp(now)
	d.Drop(out)
}

// Drop frees the memory. The actor drops the log, or hands it over.
func (d *delayed) Drop(*queue.Effects) {
	d.forgetMessages()
	d.remaining.drop()
	d.charge()
	d.inFlight, d.resolved = 0, 0
	d.drain.EndIfIdle(d.inFlight)
}
