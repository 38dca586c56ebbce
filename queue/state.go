package queue

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/record"
)

// state is a queue's data, and its methods implement the classic engine. The methods take the time as an argument, and
// wait for the disk only in recovery. Times are Unix milliseconds by package clock, here and in the whole package.
type state struct {
	cfg      *Config
	set      *Settings     // replaced, never changed; shared by queues that have none
	history  *statsHistory // nil until there is something to count
	storage  *storage
	logState *logState // nil until the queue has used its log
	peers    peerList  // other nodes that use the queue
	*live
	*clients

	snapshots  *snapshotLog // nil unless a backup is in its last steps
	sorting    *sorting     // nil unless x-max-priority has just changed
	conversion *Conversion  // nil unless the queue is becoming a stream

	seq      uint64
	lastUsed int64  // time of the last cancel, get or declare
	gen      uint32 // saves unacked.gen while live is idleLive
	term     uint32 // changes whenever the node begins to lead the queue, and see subscription.restart
	runs     uint8  // since the last Collect, up to busyRuns
	final    phase  // deleted or stopped once the queue has ended; idle before
	halted   bool   // no more messages are accepted or delivered, see Queue.Halt
	mirrored bool   // saves disk.committed for a ManagedLog, whose engine has no live state between its messages

	polled    bool   // a call has had to wait for a commit, so no later commit is put off: see record
	suspended bool   // see Queue.SuspendDeliveries
	commits   uint16 // of this node's clients, between Queue.BeginCommit and Queue.EndCommit
}

// closed reports whether the queue is deleted or stopped.
func (s *state) closed() bool { return s.final != idle }

// fresh returns the state of an empty, unused queue.
func fresh(cfg *Config, set Settings) state {
	return state{cfg: cfg, set: set.keep(), storage: &noStorage, live: idleLive, clients: noClients,
		lastUsed: clock.Millis()}
}

// statsHistory is the data behind a queue's statistics.
type statsHistory struct {
	counters Counters
	arrivals seqset.Arrivals
	openFor  time.Duration // total length of the periods before clients.openSince
}

// String returns the queue's name in the form used in reply texts.
func (c *Config) String() string { return fmt.Sprintf("queue '%s' in vhost '%s'", c.Name, c.VHost) }

// A publishResult is the immediate result of a publish.
type publishResult uint8

const (
	accepted     publishResult = iota
	refused                    // the queue is full
	awaitsDisk                 // accepted; confirmed when the message is on disk
	awaitsCommit               // in the log; accepted and confirmed when it is committed
	deadLettered               // refused, and appended to Effects.dead as a dead letter
)

// An arrival is what a queue knows of a new message, besides the message itself. The zero value is a plain publish.
type arrival struct {
	from *store.Origin // record on disk that the message replaces, if it came from another queue
	ids  dedup.IDs

	repeated  bool // another node may have delivered the message
	stays     bool // its source keeps it if it is refused
	mayWait   bool // see Event.MayWait
	unawaited bool // nobody wants an answer
	// commitFirst stores the message whatever its delivery mode, and delivers it only when it is committed. It is true
	// if the message's ids go into the changelog.
	commitFirst bool
}

// publish handles a new message. m is borrowed from the publisher.
func (s *state) publish(now int64, m *amqp.Message, a *arrival, out *Effects) publishResult {
	s.count().Published++
	if s.dirty {
		s.pump(now, out) // earlier events may have made room for m
	}
	if s.set.Overflow != DropHead && s.overflows(m) && a.ids.Key.Kind != dedup.Transactional {
		return s.refuseOverflow(m, a, out)
	}
	if a.ids.Any() {
		s.openDedup().accept(now, m, a)
	}
	s.seq++
	it := item{msg: m, seq: s.seq, expires: s.expiry(now, m), level: s.ready.level(m.Priority)}
	if s.retainsAcked() {
		s.openRetained(now).arrived(now, s.seq)
	}
	if a.repeated { // a branch is cheaper than an unconditional store
		it.redeliver = true
	}
	if s.waitsForCommit(a) {
		if s.set.BestEffort && s.bypassMirrors(&it, a, out) {
			return accepted
		}
		s.appendUncommitted(it, a)
		return awaitsCommit
	}
	out.Trace(m, trace.Queued)
	if key := keyID(0); s.total() == 0 && !s.disk.pressure.overdrawn && (s.order == nil || s.order.admits(m, &key)) {
		if c := s.consumerFor(&it, out); c != nil && c.NoAck && !s.retainsAcked() {
			s.send(c, &it, false, out) // the message stays borrowed
			return accepted
		} else if c != nil {
			return s.keepAndSend(c, &it, a, key, out)
		}
	}
	s.dirty = s.dirty || s.overtaking() // it may pass other messages
	result := accepted
	if s.keeps(m, a) {
		result = awaitsDisk
	}
	if s.pagesOut(m, a, it.level) {
		s.pageOut(now, m, a, it)
		s.trim(out)
		return result
	}
	it.msg = s.adopt(m)
	if result == awaitsDisk {
		it.msg.Retain(1)
		s.record(it.msg, a, &it, 0)
	}
	s.enqueue(now, &it)
	s.dirty = s.dirty || s.mayNeedRead() // a consumer may be waiting for a lower priority to be read
	s.trim(out)
	if it.expires != 0 {
		s.expire(now, out)
	}
	return result
}

// refuseOverflow refuses a borrowed message that would exceed a length limit.
func (s *state) refuseOverflow(m *amqp.Message, a *arrival, out *Effects) publishResult {
	out.Trace(m, trace.Refused)
	if a.ids.Sequenced() {
		s.openDedup().Refuse(&a.ids, s.keepsChangelog())
	}
	if s.set.Overflow == RejectPublishDLX && s.set.DeadLetter && !a.stays {
		return s.deadLetterNew(m, MaxLen, out)
	}
	if !a.stays { // else the broker keeps the message in another queue
		s.count().Refused++
	}
	return refused
}

// keepAndSend delivers a new message, which is borrowed, to a consumer that waits for it. The queue keeps the message:
// until its acknowledgement, or because the queue retains acknowledged messages.
func (s *state) keepAndSend(c *Consumer, it *item, a *arrival, key keyID, out *Effects) publishResult {
	m, result := it.msg, accepted
	it.msg = s.adopt(m)
	if s.keeps(m, a) {
		it.msg.Retain(1)
		s.record(it.msg, a, it, record.FlagDelivered)
		result = awaitsDisk
	}
	s.holdKey(s.send(c, it, c.NoAck, out), key, c)
	return result
}

// deadLetterNew dead-letters a borrowed message that does not enter the queue.
func (s *state) deadLetterNew(m *amqp.Message, why Reason, out *Effects) publishResult {
	s.died(why)
	if !s.set.DeadLetter {
		return refused
	}
	out.dead = append(out.dead, deadLetter{msg: s.adopt(m), reason: why, settings: *s.set})
	return deadLettered
}

func (s *state) enqueue(now int64, it *item) {
	s.ready.push(it)
	s.willExpire(now, it)
}

// send delivers an item to c. held is true if the queue holds a reference to the message; a delivery that needs no
// acknowledgement releases that reference, and the result is then nil.
func (s *state) send(c *Consumer, it *item, held bool, out *Effects) (unsettled *delivery) {
	if len(c.batch) == 0 {
		out.touched = append(out.touched, c)
	}
	c.batch = append(c.batch, Delivery{})
	d := &c.batch[len(c.batch)-1]
	size := it.msg.Size // deliver may release the message
	s.deliver(d, it, c.queue, c.NoAck && held)
	c.room -= d.Message.Footprint() + DeliveryOverhead
	if c.NoAck {
		s.count().DeliveredNoAck++
		s.acked(it, size)
	} else {
		s.count().Delivered++
		if held {
			s.markDelivered(it)
		}
		s.countAttempt(it)
		d.Handle = s.unacked.add(it, c.member, c)
		unsettled = s.unacked.at(d.Handle)
		c.unacked++
		c.blocked = c.Prefetch > 0 && c.unacked >= c.Prefetch
	}
	s.consumers.enter(c)
	return unsettled
}

// deliver fills the zero Delivery d from an item. last is true if the queue's reference ends with this delivery. The
// message gets its annotations, and the header x-delivery-count if the queue counts deliveries.
func (s *state) deliver(d *Delivery, it *item, q *Queue, last bool) {
	d.Message, d.Queue, d.Redelivered, d.release = it.msg, q, it.redeliver, last
	if it.redeliver {
		s.count().Redelivered++
		d.Failures = it.failures()
	}
	if s.annotations != nil {
		d.replace(s.annotated(it.seq, d.Message))
	}
	if types[s.cfg.Type].counts || s.set.DeliveryLimit >= 0 {
		d.replace(countDelivery(d.Message, it.returns()))
	}
}

// replace delivers a copy in place of the message, and takes over the copy's reference. Nothing happens if m is nil.
func (d *Delivery) replace(m *amqp.Message) {
	if m == nil {
		return
	}
	if d.release {
		d.Message.Release(1)
	}
	d.Message, d.release = m, true
}

// DeliveryOverhead is the approximate size of a delivery's framing, in bytes. It counts against Session.Room.
const DeliveryOverhead = 64

// pump delivers ready messages to consumers that can take them.
func (s *state) pump(now int64, out *Effects) {
	s.dirty = false
	if s.conversion != nil {
		return
	}
	if s.cfg.Subscribed == nil {
		s.trim(out) // requeued messages over a limit are dropped even if a consumer waits, as in RabbitMQ
	}
	var it item
	for p := s.ready.peek(); p != nil; p = s.ready.peek() {
		if s.pausesSubscription() {
			return
		}
		if why := s.dropReason(now, p); why == unselected && !s.consumers.open(s.cfg.SingleActive) {
			return // the next consumer may come with another selector
		} else if why != "" {
			s.ready.pop(&it)
			s.drop(it, why, out)
			continue
		}
		if s.overtaking() {
			s.pumpOvertaking(now, out)
			return
		}
		if !s.mayDeliver(p) {
			return
		}
		c := s.nextConsumer(out)
		if c == nil {
			return
		}
		s.ready.pop(&it)
		s.send(c, &it, true, out)
	}
	if s.mayNeedRead() && s.overtaking() {
		s.pumpOvertaking(now, out) // the head need not be read first
	}
}

// pumpOvertaking is pump for a queue whose messages may overtake each other.
func (s *state) pumpOvertaking(now int64, out *Effects) {
	if s.selecting() {
		s.pumpSelected(now, out)
	}
	if s.order != nil {
		s.order.pumpByKey(now, out)
	}
}

// dropReason returns why a ready message has to be dropped instead of delivered; "" if it need not.
func (s *state) dropReason(now int64, it *item) Reason {
	switch {
	case it.expires != 0 && it.expires <= now:
		return Expired
	case s.recoveredOverLimit(it):
		return DeliveryLimits
	case s.set.Selector != nil && s.excludes(it):
		return unselected
	case it.msg.Annotated() && dedup.KeyOf(it.msg).Kind == dedup.Abandoned:
		// The changelog has lost this undelivered dead letter.
		return Undecided
	}
	return ""
}

// overflows reports whether adding m would exceed a length limit.
func (s *state) overflows(m *amqp.Message) bool {
	return s.conversion == nil && (s.exceeds(1, int64(m.Size)) || s.undelivered != nil && s.undelivered.overflows(m))
}

// exceeds reports whether n further messages, whose bodies have the given bytes, would exceed a length limit.
func (s *state) exceeds(n int, bytes int64) bool {
	return s.set.MaxLength >= 0 && int64(s.total()+s.uncommitted.len()+n) > s.set.MaxLength ||
		s.set.MaxBytes >= 0 && s.totalBytes()+s.uncommitted.bytes+bytes > s.set.MaxBytes
}

// over reports whether the queue exceeds a length limit and has to drop messages from its head.
func (s *state) over() bool {
	return s.set.Overflow == DropHead && (s.set.MaxLength >= 0 && int64(s.total()) > s.set.MaxLength ||
		s.set.MaxBytes >= 0 && s.totalBytes() > s.set.MaxBytes) && s.conversion == nil
}

// trim drops messages from the head until the queue is within its limits, if its overflow mode is DropHead.
func (s *state) trim(out *Effects) {
	for s.over() && s.ready.peek() != nil {
		var it item
		s.ready.pop(&it)
		s.drop(it, MaxLen, out)
	}
}

// drop removes an item, and dead-letters it if the queue has a dead-letter exchange. In a halted queue the message
// stays in the log. An evicted item must go through dropInTurn.
func (s *state) drop(it item, why Reason, out *Effects) {
	if s.halted {
		it.release()
		return
	}
	if it.evicted() {
		s.died(why)
		s.done(&it)
		return
	}
	if s.order.unpark(&it) != 0 {
		s.dirty = true
	}
	if why == unselected || (why == Expired || why == MaxLen) && s.excludes(&it) {
		it.msg.Release(1)
		s.done(&it)
		return
	}
	s.died(why)
	out.Trace(it.msg, trace.What(why))
	if !s.set.DeadLetter {
		it.msg.Release(1)
		s.done(&it)
		return
	}
	s.dedup.dequeue(it.seq)
	it.msg = s.withAnnotations(it.seq, it.msg)
	if it.logged {
		s.logState.addDeadLetter(it.seq)
	} else {
		s.annotations.forget(it.seq) // a failed attempt keeps the annotated message
	}
	out.dead = append(out.dead, deadLetter{msg: it.msg, reason: why, settings: *s.set, seq: it.seq, logged: it.logged})
}

// finish completes the work that the events of a batch have left. finish is called after each batch.
func (s *state) finish(now int64, q *Queue, out *Effects) {
	if s.halted {
		return
	}
	if s.disk.pressure.retryAt != 0 {
		s.retryBudget()
	}
	for s.dirty || s.retries != nil && s.retries.restoreDue(now, q) {
		s.pump(now, out)
		s.expire(now, out)
		// A burst reaches a subscription at once, so its consumers get their share first, even if they have to wait for
		// the watermark.
		later := s.disk.awaitsWatermark || s.steps.exhausted()
		if s.cfg.Subscribed != nil && !(later && s.consumers.open(s.cfg.SingleActive)) {
			s.trim(out)
		}
	}
	if s.undelivered != nil {
		s.undelivered.resend(now, q)
	}
	if s.drops != nil {
		s.readDrops(q)
	}
	if s.disk.n > 0 {
		s.refill(q)
		if s.disk.overdue {
			s.fetch(now, q)
		}
	}
	if s.selecting() || s.selections.idle != nil {
		s.maintainSelections(q)
	}
	s.steps.renew(q)
	if s.steps.overran {
		q.post(inTurn, func(int64) { s.dirty = true }, nil)
	}
	if s.order != nil {
		s.order.readKeys(q)
		s.order.readWanted(q)
		if s.total() == 0 {
			s.order.compact()
		}
	}
	if s.ready.returned.n > 0 {
		s.readReturned(now, q)
	}
	if s.disk.pressure.spills {
		s.dropSpareSlots()
	}
	if s.ready.n == 0 && s.unacked.n == 0 {
		s.arena.Shrink()
		if s.members.len() == 0 {
			s.ready.shrink()
			s.unacked.shrink()
			if s.logState != nil {
				s.logState.pending.shrink()
			}
			if s.history != nil && s.disk.n == 0 {
				s.history.arrivals = nil
			}
		}
	}
}

// get delivers the first message for basic.get. If that message waits for a read or for the watermark, get returns a
// channel to wait for before trying again. others is as for Queue.GetFromPartition.
func (s *state) get(
	now int64, sess Session, noAck bool, others int, q *Queue, out *Effects,
) (got bool, later <-chan struct{}) {
	s.lastUsed, s.disk.gets = now, true
	if s.conversion != nil {
		return false, nil
	}
	s.pump(now, out)
	s.expire(now, out)
	var it item
	k, got, waits := s.takeNext(now, &it, out)
	if got {
		s.dirty = s.dirty || s.selecting() // a consumer may select the next message of the key
		s.expire(now, out)                 // the next one may have expired behind it
		var d Delivery
		size := it.msg.Size
		s.deliver(&d, &it, q, noAck)
		if noAck {
			s.count().GotNoAck++
		} else {
			s.count().Got++
			s.markDelivered(&it)
			s.countAttempt(&it)
			d.Handle = s.unacked.add(&it, s.member(sess), nil)
			s.holdKey(s.unacked.at(d.Handle), k, nil)
		}
		out.flusher.hold(sess)
		sess.Got(d, noAck, s.total()+others)
		reportCheck(q, sess, d.Message)
		if d.release {
			d.Message.Release(1)
		}
		if noAck {
			s.acked(&it, size)
		}
		return true, nil
	}
	if waits {
		if s.disk.loaded == nil {
			s.disk.loaded = make(chan struct{})
		}
		return false, s.disk.loaded
	}
	s.count().GotEmpty++
	return false, nil
}

// takeNext removes the message for a basic.get, and returns the ID of its key. Without such a message, waits reports
// whether a message waits for a read or for the watermark.
func (s *state) takeNext(now int64, it *item, out *Effects) (key keyID, ok, waits bool) {
	s.selections.round++
	plain := s.selections.plain
	found := s.nextFor(now, plain, it, out)
	if found == present {
		return s.takeSelected(plain, it), true, false
	}
	if found == unread || s.order == nil {
		return 0, false, found == unread
	}
	k, waits := s.order.choose(now, false, it, out)
	if k == nil {
		return 0, false, waits
	}
	key = k.id
	s.order.takeFirst(k, it)
	s.order.schedule(k)
	return key, true, false
}

// purge drops all messages that no consumer has, and returns their number.
func (s *state) purge() int {
	s.conversion.fail(errPurged)
	n := s.total() + s.dropRetries().purge()
	for l := range s.ready.levels {
		if c := s.ready.levels[l].cold; c != nil {
			s.logState.discard(uint8(l), c, c.last, s.annotations)
			c.n = 0
			s.updateTotals(uint8(l))
		}
	}
	s.empty(func(it *item) { s.done(it) })
	s.dedup.dequeuePurged()
	s.startOver()
	return n
}

// empty drops the ready messages, and calls f for each. There must be no cold part.
func (s *state) empty(f func(*item)) {
	var it item
	for s.ready.n+s.ready.returned.n > 0 {
		s.ready.pop(&it)
		it.release()
		f(&it)
	}
	s.times = nil
}

// leaveLog forgets the cold parts. Their messages stay in the log.
func (s *state) leaveLog() {
	for l := range s.ready.levels {
		if c := s.ready.levels[l].cold; c != nil {
			c.n = 0
			s.updateTotals(uint8(l))
		}
	}
}

// clear detaches the queue from its log, which has been dropped or handed over.
func (s *state) clear() {
	s.countItems(0)
	s.discharge()
	s.closeAnnotations()
	s.wake()
	s.uncommitted.open()
	if s.logState != nil {
		s.logState.progress.end(ErrNotLeader)
	}
	if s.dedup != nil {
		s.dedup.Release()
	}
	s.mirrored, s.snapshots, s.sorting = false, nil, nil
	s.disk, s.storage, s.logState, s.dedup = disk{}, &noStorage, nil, nil
}

// close drops everything, and returns the consumers for the caller to notify. The log is dropped as a whole, so a deep
// queue takes no longer.
func (s *state) close() []*Consumer {
	s.dropRetries()
	s.cancelDrops()
	s.undelivered.drop()
	s.firstAttempts = nil
	s.leaveLog()
	if s.logState != nil {
		s.logState.log.Drop()
	}
	s.empty(func(*item) {})
	s.uncommitted.drop()
	s.clear()
	for m := range s.members.all {
		for _, h := range s.unacked.handles(m) {
			if d, ok := s.unacked.take(h); ok {
				d.release()
			}
		}
	}
	s.arena.Shrink()
	s.final = deleted
	s.members, s.order, s.selections = members{}, nil, selections{}
	all := s.consumers.list()
	for _, c := range all {
		c.gone, c.links = true, [linkKinds]consumerLink{} // or one consumer would keep all others in memory
	}
	s.consumers = consumers{}
	return all
}
