package system

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// The queue of an x-message-deduplication exchange stores ids, and no messages.
//
//	Publish ── new id ──► in flight ──► Router.Route ──► a channel for each queue ──► queues
//	   │       tentative    │  ▲                                                        │
//	   └─ known id ─────────┘  └── all have it: keep the id in the changelog, confirm ◄─┤
//	      waits for its first      one has refused it: withdraw the id, refuse,       ◄─┘
//	      copy, if in flight       and forward the next duplicate instead
//
// Invariants:
//
//  1. A publisher gets the answer of the destinations. A duplicate is confirmed only when its first copy has arrived.
//     After a loss in a destination the broker purges the ids.
//  2. An id is stored only when all destinations have its message.
//  3. Each forwarded message with an id has an idempotency key. So a queue that has the first copy recognises the
//     second copy, which follows if the exchange fails, or if only some queues have accepted the first.
//  4. The messages in flight, and those whose ids are not stored yet, are at most dedup.KeyWindow together. So the
//     destinations still remember all keys that the next leader may send again.
//  5. Each queue gets its messages in the order of their arrival.

// exchange is the engine of the queue of an x-message-deduplication exchange.
type exchange struct {
	forwarder
	router    Router
	rule      func() queue.Deduplication
	scope     uint64
	annotator amqp.Annotator
	ids       idStore

	inFlight container.Deque[inFlightMessage] // in order of arrival, from the first message that is not answered
	ended    uint64                           // messages before those in inFlight; messages are numbered from 1
	routed   int                              // first messages of inFlight that have been routed
	copies   CopyCount                        // sum of unanswered in inFlight
	channels map[*queue.Queue]*channel

	purged uint64 // the last message before the last Purge

	hasBuffers bool                // a message has arrived since the buffers were freed
	freeAt     int64               // when to free the buffers; 0: they are in use, or free
	held       int64               // bytes of all unanswered messages
	room       backpressure.Signal // on while held is too high
}

var _ queue.Prefetcher = (*exchange)(nil)

// A request is an unanswered publish.
type request struct {
	msg   *amqp.Message
	reply queue.Reply
}

// An inFlightMessage is a message on its way through the exchange.
type inFlightMessage struct {
	request // msg is the exchange's copy; nil once the message is answered

	hasID   bool
	id      dedup.Digest
	expires int64 // of id

	unanswered int           // destinations
	refused    bool          // by some destination
	dropped    queue.Refusal // why a destination did not get a delayed message; 0: all did
	duplicates []request     // later publishes of the id, with copies of their messages
}

const (
	heldMax  = 16 << 20 // bytes of unanswered messages beyond which publishers wait
	idleTime = 1000     // milliseconds without messages after which buffers and channels are freed
)

// Deduplicate returns the engine that passes on each id once. The queue's runner calls rule for each message. The
// result of rule must have a Size. scope distinguishes the exchange from all other exchanges that the destinations may
// have heard of. scope must be the same on all nodes.
func Deduplicate(router Router, rule func() queue.Deduplication, scope uint64) queue.EngineFactory {
	scope += dedup.TransactionScope + 1
	return func(h queue.Host) queue.Engine {
		x := &exchange{forwarder: newForwarder(h), router: router, rule: rule, scope: scope}
		x.copies.Init(h)
		return x
	}
}

func (x *exchange) Recover() {
	x.ids.load(clock.Millis(), x.host)
	if x.ids.Store != nil {
		x.ids.Tentative = x.isInFlight
	}
}

// Lost has nothing to do: the log has only ids, and without them messages pass once more.
func (*exchange) Lost(int64, uint64, uint64) {}

// Prefetch implements queue.Prefetcher.
func (x *exchange) Prefetch(messages []*amqp.Message) {
	if x.ids.Store != nil {
		x.ids.Prefetch(messages)
	}
}

func (x *exchange) Publish(now int64, p *queue.Publication, _ *queue.Effects) {
	x.publish(now, request{p.Message(), p.Reply()})
}

// publish takes a request whose message is borrowed.
func (x *exchange) publish(now int64, r request) {
	id, hasID := x.idOf(r.msg)
	if !hasID {
		x.admit(r.reply, x.host.Keep(r.msg))
		return
	}
	switch number, known := x.ids.Find(now, id); {
	case !known:
		x.forward(now, r, id)
	case x.isInFlight(number):
		first := x.message(number)
		first.duplicates = append(first.duplicates, request{x.hold(x.host.Keep(r.msg)), r.reply})
	default:
		x.leaveOut(r)
	}
}

// leaveOut confirms and counts a duplicate whose first copy has arrived.
func (x *exchange) leaveOut(r request) {
	out := x.host.Effects()
	out.Confirm(r.reply, 1, true)
	out.Trace(r.msg, trace.Duplicate)
	x.host.Counters().Duplicates++
}

// forward admits a borrowed message with a new id.
func (x *exchange) forward(now int64, r request, id dedup.Digest) {
	rule := x.rule()
	m := x.admit(r.reply, x.keepCopy(r.msg))
	m.hasID, m.id, m.expires = true, id, rule.Expiry(now, amqp.Headers(r.msg.Header))
	key := dedup.Key{
		Kind: dedup.Forwarded, ID: id, Scope: x.scope, Size: min(rule.Size, dedup.KeyWindow), Expires: m.expires,
	}
	if dedup.KeyOf(r.msg).Kind == dedup.Transactional {
		key.Kind = dedup.Transactional
	}
	x.ids.AddTentative(now, id, m.expires, rule.Size, x.last())
	key.Put(m.msg, &x.annotator)
}

// Purge forgets all ids, because a destination has lost messages.
func (x *exchange) Purge(done func(error)) int {
	x.purged = x.last()
	if x.ids.Store == nil {
		done(nil)
		return 0
	}
	x.ids.ForgetPersistent(clock.Millis(), done)
	return 0
}

// idOf returns the id of m. If there is an id, the store of ids is open. A dead letter has no id.
func (x *exchange) idOf(m *amqp.Message) (id dedup.Digest, ok bool) {
	if m.Features&(amqp.Deduplicated|amqp.DeadLettered) != amqp.Deduplicated {
		return id, false
	}
	if x.ids.Store == nil {
		x.ids.open(x.log)
		x.ids.Tentative = x.isInFlight
	}
	return x.ids.Parser.HeaderID(m)
}

// admit appends a message to inFlight, and takes over the reference to m. Earlier elements may move.
func (x *exchange) admit(reply queue.Reply, m *amqp.Message) *inFlightMessage {
	x.inFlight.PushBack(inFlightMessage{request: request{x.hold(m), reply}})
	x.hasBuffers = true
	return x.inFlight.Back()
}

// message returns the element of inFlight with the given number.
func (x *exchange) message(number uint64) *inFlightMessage {
	return x.inFlight.At(int(number - x.ended - 1))
}

// last returns the number of the newest message.
func (x *exchange) last() uint64 { return x.ended + uint64(x.inFlight.Len()) }

// isInFlight reports whether the message with a number is unanswered.
func (x *exchange) isInFlight(number uint64) bool {
	return number > x.ended && x.message(number).msg != nil
}

// hold counts a message that the exchange keeps.
func (x *exchange) hold(m *amqp.Message) *amqp.Message {
	x.held += memoryOf(m)
	return m
}

// release undoes hold, and releases the message.
func (x *exchange) release(m *amqp.Message) {
	x.held -= memoryOf(m)
	m.Release(1)
}

func (x *exchange) Committed(_ int64, upTo uint64, ok bool, _ *queue.Effects) {
	x.ids.committed(upTo, ok)
}

func (x *exchange) EndBatch(now int64, out *queue.Effects) {
	if x.host.Closed() {
		return
	}
	for {
		for x.inFlight.Len() > 0 && x.inFlight.Front().msg == nil {
			x.inFlight.DropFront(1)
			x.ended++
			x.routed--
		}
		if x.routed >= min(x.inFlight.Len(), forwardMax, dedup.KeyWindow-x.unstored()) || x.copies.Full() {
			break
		}
		x.routeNext(now, out)
	}
	for to, c := range x.channels {
		if c.inFlight > 0 {
			c.usedAt = now
			c.flush()
		} else if now-c.usedAt > idleTime {
			delete(x.channels, to)
		}
	}
	x.ids.endBatch(now, x.host)
	x.freeIfIdle(now)
	x.room.Relieve(x.held, heldMax)
	x.host.Throttle(x.room.Check(x.held, heldMax))
	x.submit()
}

// freeIfIdle frees the buffers once the exchange has been without messages for a while. A busy exchange is often empty
// for a moment.
func (x *exchange) freeIfIdle(now int64) {
	switch {
	case x.inFlight.Len() > 0 || !x.hasBuffers:
		x.freeAt = 0
	case x.freeAt == 0:
		x.freeAt = now + idleTime
	case x.freeAt <= now:
		x.freeBuffers()
		x.host.Shrink()
	}
}

func (x *exchange) freeBuffers() {
	x.inFlight, x.channels, x.annotator = container.Deque[inFlightMessage]{}, nil, amqp.Annotator{}
	x.hasBuffers, x.freeAt = false, 0
}

// unstored counts the ended messages, starting at the first message whose id the log has not stored. If the exchange
// fails, only the destinations recognise these messages.
func (x *exchange) unstored() int {
	if x.ids.Store == nil {
		return 0
	}
	next := x.ended + 1
	return int(next - min(next, cmp.Or(x.ids.FirstUnstored(), next)))
}

// routeNext passes on the next message.
func (x *exchange) routeNext(now int64, out *queue.Effects) {
	x.routed++
	number := x.ended + uint64(x.routed)
	m := x.message(number)
	x.found = x.router.Route(m.msg, x.found[:0])
	m.unanswered = len(x.found)
	x.copies.Add(m.unanswered)
	if m.unanswered == 0 {
		m.dropped = queue.Unroutable
		x.end(now, number, false, out)
		return
	}
	if shared := m.msg.Share(len(x.found)); shared != nil {
		x.release(m.msg)
		m.msg = x.hold(shared)
	}
	for _, to := range x.found {
		c := x.channels[to]
		if c == nil {
			c = x.newChannel(to, x.answered)
			container.Put(&x.channels, to, c)
		}
		if m.reply.IsDeadLetter() {
			c.addDeadLetter(m.msg, number, delayedChannel{letterChannel{c}, x})
		} else {
			c.add(m.msg, number)
		}
	}
	clear(x.found)
}

// A delayedChannel is the queue.DeadLetterSource for the delayed messages that pass a deduplicating exchange. So the
// delaying exchange learns of the messages that a full queue refuses.
type delayedChannel struct {
	letterChannel
	exchange *exchange
}

var _ queue.DeadLetterSource = delayedChannel{} // includes queue.OriginPublisher and queue.RefusalHandler

// Resends implements queue.DeadLetterSource.
func (delayedChannel) Resends() queue.Resends { return queue.ResendsUnlessFull }

// Refused implements queue.RefusalHandler.
func (c delayedChannel) Refused(number uint64, why queue.Refusal) {
	c.onRunner(1, func(now int64) {
		c.exchange.message(number).dropped = why
		c.answered(now, []uint64{number}, true)
	})
}

// answered applies the answers of one destination.
func (x *exchange) answered(now int64, numbers []uint64, ok bool) {
	x.copies.Add(-len(numbers))
	for _, number := range numbers {
		m := x.message(number)
		m.refused = m.refused || !ok
		m.unanswered--
		if m.unanswered == 0 {
			x.end(now, number, !m.refused, x.host.Effects())
		}
	}
}

// end answers the publisher of a message. The id stays if the message has arrived. Otherwise the first duplicate takes
// the place of the message.
func (x *exchange) end(now int64, number uint64, arrived bool, out *queue.Effects) {
	m := x.message(number)
	if !m.refused && m.dropped != 0 && m.reply.IsDeadLetter() {
		out.RefuseDeadLetter(m.reply, m.dropped)
	} else {
		out.Confirm(m.reply, 1, !m.refused)
	}
	x.release(m.msg)
	switch {
	case !m.hasID || x.ids.Store == nil || number <= x.purged:
	case !arrived:
		x.ids.Withdraw(m.id, number)
	case x.log.IsPersistent():
		x.ids.Keep(m.id, m.expires, x.rule().Size, x.ended+1)
	}
	duplicates := m.duplicates
	*m = inFlightMessage{}
	for _, r := range duplicates {
		if arrived && number > x.purged {
			x.leaveOut(r)
		} else {
			x.publish(now, r)
		}
		x.release(r.msg)
	}
}

// abandon frees all memory, and lends each unanswered publish to f.
func (x *exchange) abandon(f func(request)) {
	for _, m := range x.inFlight.Items() {
		if m.msg == nil {
			continue
		}
		for _, r := range append([]request{m.request}, m.duplicates...) {
			f(r)
			x.release(r.msg)
		}
	}
	x.ended, x.routed = x.last(), 0
	x.copies.n.Store(0)
	x.freeBuffers()
	x.room.Clear()
	x.ids.drop()
}

func (x *exchange) StepDown(_ int64, px *queue.Proxy, _ *queue.Effects) {
	x.abandon(func(r request) { px.Adopt(r.msg, r.reply) })
}

func (x *exchange) Drop(out *queue.Effects) {
	x.abandon(func(r request) { out.Confirm(r.reply, 1, false) })
}

func (x *exchange) Stats(s *queue.Stats) {
	s.Waiting = x.inFlight.Len()
	x.ids.addStats(s)
}

func (x *exchange) Deadline() int64 {
	if x.host.Halted() {
		return 0
	}
	at := x.freeAt
	if x.ids.Store != nil {
		at = clock.Sooner(at, x.ids.Deadline())
	}
	return at
}
