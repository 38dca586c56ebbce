package queue

import (
	"container/list"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// transactions is the Engine of the queue that holds all transactional messages of a vhost until they are
// decided. Messages and decisions are records of its one log, so a decision holds for all messages before it, or is not
// made at all. The messages of a committed transaction are then routed, and stay in the log until their queues have
// them: see lanes and outbound. The record of a decision stays for as long as the decision is remembered.
//
// In the log, Expires is a message's time of arrival, and the time until which a decision is remembered. The delivery
// count of a transaction's first message is the number of its checks. After the decision it may be a fingerprint.
type transactions struct {
	relaying
	owner TransactionOwner
	TransactionStats

	open      map[digest]*transaction
	undecided list.List // of the open ones with a stored message and no stored decision, by age
	decided   map[digest]remembered
	times     timewheel.Wheel   // next checks by the number of the first message, and the ends of decisions by theirs
	timed     map[uint64]digest // the transactions for these numbers

	inherited  []uint64    // sorted halves of the ids in the stamps that recover has found
	objections []objection // in order of after
	used       bool        // there have been transactions since forget
	lanes
	outbound
	checkpoints
	limited
}

// remembered is a decision that is stored.
type remembered struct {
	verdict stampKind // 0 if there is no such decision
	account *account
	decider string
}

// An objection is a publish that contradicts a decision which is not stored yet. Its refusal waits, because its reason
// would tell the client an outcome that may still change.
type objection struct {
	from  Publisher
	pub   uint64
	key   digest
	after uint64 // the decision is this record, or an earlier one
}

// A TransactionOwner is the owner of a queue of transactions.
type TransactionOwner interface {
	RelayOwner
	// RouteAbandoned is like Route, for a message that is given up. It finds the queues that dead-letter it, without
	// delays and side effects.
	RouteAbandoned(m *amqp.Message, list []*Queue) []*Queue
	// GaveUp reports that a transaction is given up. The calls are limited: others is the number of further
	// transactions for which there is no call.
	GaveUp(t Transaction, others int)
	// NoMemory is like GaveUp, for a message of t that is refused with TooMany.
	NoMemory(t Transaction, others int)
	// Ownerless reports that the log has n undecided transactions without an owner. They are given up at deadline, in
	// Unix milliseconds.
	Ownerless(n int, deadline int64)
}

const (
	rememberMin = 60_000 // milliseconds for which a decision is remembered at least
	resendMax   = 60_000 // milliseconds up to which the interval grows at which an undelivered check is sent again
	checksMax   = 1024   // in one batch

	objectionsMax = 4096 // further ones are refused at once, without a reason
)

// Transact returns the task of holding messages until their transactions are decided. The queue takes the messages of
// NewHalf and NewDecision, and those for CheckOwner.Checked. It needs a Storage, and a durable Config.
func Transact(owner TransactionOwner, limits *TransactionLimits) Task {
	return Task{owner, func(host Host) Engine {
		h := &transactions{relaying: relaying{q: host.q, owner: owner}, owner: owner}
		h.limits = limits
		h.gaveUp = throttle{report: owner.GaveUp, most: gaveUpReports}
		h.noMemory = throttle{report: owner.NoMemory, most: 1}
		h.forget()
		return h
	}}
}

// forget drops everything that is in memory, except for the counters.
func (h *transactions) forget() {
	h.outbound.forget()
	h.closeAccounts()
	h.open, h.decided, h.timed = map[digest]*transaction{}, map[digest]remembered{}, map[uint64]digest{}
	h.undecided.Init()
	h.times, h.UndecidedMessages, h.Releasing = timewheel.Wheel{}, 0, 0
	h.inherited, h.used, h.lanes, h.checkpoints = nil, false, lanes{}, checkpoints{}
}

func (h *transactions) StepDown(_ int64, _ *Proxy, out *Effects) { h.Drop(out) }

func (h *transactions) Drop(out *Effects) {
	h.answerAll(out)
	h.gaveUp.flush(math.MaxInt64)
	h.noMemory.flush(math.MaxInt64)
	h.forget()
}

// answerAll answers the publishes that wait for anything but their own record, because this node stops serving.
func (h *transactions) answerAll(out *Effects) {
	h.answerObjections(math.MaxUint64, out)
	for _, step := range h.allSteps() {
		out.confirms, step.waiting = append(out.confirms, step.waiting...), nil
	}
}

func (h *transactions) isDecided(key digest) bool { return h.decided[key].verdict != 0 }

// knows reports whether a transaction is open, or its decision is remembered.
func (h *transactions) knows(name TransactionName) bool {
	key := name.key()
	return h.open[key] != nil || h.isDecided(key)
}

// transactionOf returns the open transaction of a record. If there is none it opens one: see close.
func (h *transactions) transactionOf(m *amqp.Message) *transaction {
	return h.transaction(nameOf(m), m)
}

// transaction is like transactionOf, for a name that may differ from m's. m has the terms of a new transaction.
func (h *transactions) transaction(name TransactionName, m *amqp.Message) *transaction {
	key := name.key()
	if t := h.open[key]; t != nil {
		return t
	}
	terms, _ := termsOf(amqp.Headers(m.Header)) // they were valid when it was published
	return h.begin(key, name.Owner, terms)
}

// begin opens a transaction that is not open.
func (h *transactions) begin(key digest, owner string, terms terms) *transaction {
	t := &transaction{terms: terms, key: key, account: h.account(owner)}
	if o := h.decided[key]; o.verdict != 0 {
		t.verdict, t.decider = o.verdict, o.decider
	}
	h.chargeFor(t, transactionCost+int64(len(t.id)+len(t.decider)))
	h.open[key], h.used = t, true
	return t
}

// close forgets t if it has nothing in the log or on its way there, apart from its decision.
func (h *transactions) close(t *transaction) {
	if t.left+t.unstored+t.deciding == 0 && h.open[t.key] == t {
		delete(h.open, t.key)
		h.chargeFor(t, -t.cost)
	}
}

// addressee returns the transaction that a publish concerns. That is one without an owner, if only that has the id.
func (h *transactions) addressee(m *amqp.Message) *transaction {
	name := nameOf(m)
	if ownerless := (TransactionName{ID: name.ID}); h.accounts[""] != nil && h.knows(ownerless) && !h.knows(name) {
		name = ownerless
	}
	return h.transaction(name, m)
}

// mayDecide reports whether the publisher of a decision may decide t.
func (t *transaction) mayDecide(decision *amqp.Message) bool {
	by := deciderOf(decision)
	return by == "" || by == t.decider || t.account.owner == ""
}

func (h *transactions) Publish(now int64, pub *Publication, out *Effects) {
	ev := (*Event)(pub)
	t, st := h.addressee(ev.msg), stampOf(ev.msg)
	defer h.close(t)
	switch kind := st.kind; {
	case kind == received:
		h.checked(now, t, ev.msg)
		out.answer(ev)
	case kind == committed && h.inherits(st):
		out.answer(ev)
	case kind == committed && ev.again && t.verdict == commits: // it was either late, or has left the log already
		out.refuse(ev)
	case kind != committed && t.left+t.unstored == 0 && t.verdict == 0:
		out.refuseFor(ev, Unknown)
	case kind != committed && !t.mayDecide(ev.msg):
		out.refuseFor(ev, NotDecider)
	case t.verdict != 0 && kind != t.verdict:
		h.object(t, ev, out)
	case kind == committed && !h.admits(t.account):
		h.Refused++
		h.limits.Memory.Count()
		h.noMemory.add(now, h.describe(t))
		out.refuseFor(ev, TooMany)
	case kind == committed:
		h.appendHalf(now, t, ev)
	case h.isDecided(t.key) && t.routed == len(t.halves):
		out.answer(ev)
	default: // a repeated decision is appended too, because the first may still fail
		h.appendVerdict(now, t, kind, ev)
	}
}

// appendHalf appends a message of t.
func (h *transactions) appendHalf(now int64, t *transaction, ev *Event) {
	t.unstored++
	h.chargeFor(t, halfCost)
	if t.account.owner != "" {
		h.append(ev, now)
		return
	}
	m := h.q.state.own(ev.msg) // its record must not name its publisher as the owner
	stampOf(m).put(m, nil)
	h.append(&Event{msg: m, from: ev.from, seq: ev.seq}, now)
	m.Release(1)
}

// appendVerdict appends a decision on t. Only the publisher of ev is used, which may be nil.
func (h *transactions) appendVerdict(now int64, t *transaction, verdict stampKind, ev *Event) {
	t.verdict = verdict
	t.deciding++
	m := verdictOn(t.name(), verdict, t.decider)
	remember := max(rememberMin, min(t.after*(int64(t.limit)+1), h.rememberMax()))
	h.append(&Event{msg: m, from: ev.from, seq: ev.seq}, now+remember)
	m.Release(1)
}

// object refuses a publish that contradicts the decision on t.
func (h *transactions) object(t *transaction, ev *Event, out *Effects) {
	if !h.isDecided(t.key) && len(h.objections) < objectionsMax {
		h.objections = append(h.objections, objection{ev.from, ev.seq, t.key, h.q.state.seq})
	} else {
		h.overrule(t.key, ev, out)
	}
}

// overrule refuses a publish. The reason is the stored decision on its transaction, if there is one.
func (h *transactions) overrule(key digest, ev *Event, out *Effects) {
	if verdict := h.decided[key].verdict; verdict != 0 {
		out.refuseFor(ev, WasCommitted+Refusal(verdict-commits))
	} else {
		out.refuse(ev)
	}
}

// answerObjections refuses the objections to the decisions up to a record.
func (h *transactions) answerObjections(upTo uint64, out *Effects) {
	for ; len(h.objections) > 0 && h.objections[0].after <= upTo; h.objections = h.objections[1:] {
		o := &h.objections[0]
		h.overrule(o.key, &Event{from: o.from, seq: o.pub}, out)
		o.from = nil
	}
}

// append appends a publish to the log, with the given time as its expiry.
func (h *transactions) append(ev *Event, at int64) {
	s := &h.q.state
	s.seq++
	s.firm = true
	s.receive(item{msg: ev.msg, seq: s.seq, expires: at})
	s.firm = false
	s.incoming.answer(ev.from, ev.seq)
}

func (h *transactions) Committed(now int64, upTo uint64, ok bool, out *Effects) {
	s := &h.q.state
	for c, more := s.incoming.take(upTo); more; c, more = s.incoming.take(upTo) {
		if kind := stampOf(c.msg).kind; kind == checkpointed {
			h.checkpointStored(now, c.seq, ok)
			c.msg.Release(1)
		} else {
			h.recordStored(now, &c, kind, ok, out)
		}
	}
	h.answerObjections(upTo, out)
}

// recordStored applies the outcome of a message or decision, and takes over its reference.
func (h *transactions) recordStored(now int64, c *arriving, kind stampKind, ok bool, out *Effects) {
	s, t := &h.q.state, h.transactionOf(c.msg)
	if ok && kind == commits && c.seq <= t.spoilt && c.seq > s.incoming.known { // else it is confirmed already
		ok = false
		s.shelf.done(c.seq)
	}
	if kind == committed {
		t.unstored--
		if !ok {
			t.spoilt = s.seq
		}
	} else {
		t.deciding--
		if !ok && t.deciding == 0 {
			t.verdict = h.decided[t.key].verdict
			h.schedule(now, t, t.due) // its time may have passed meanwhile
			h.pausedUntil = now + retry
		}
	}
	if ok && kind == givesUp && t.place != nil {
		h.gaveUp.add(now, h.describe(t))
	}
	if ok {
		h.apply(now, t, &c.item, kind)
	}
	switch answer := (confirm{c.from, c.pub, ok}); {
	case c.from == nil:
	case ok && kind == commits && t.routed < len(t.halves):
		t.waiting = append(t.waiting, answer)
	default:
		out.confirms = append(out.confirms, answer)
	}
	if ok && kind == committed && t.place != nil && h.hasRoom() {
		h.keep(c.seq, c.msg)
	} else {
		c.msg.Release(1)
	}
	h.close(t)
}

// apply applies a record that is stored, at a start too. Its message is borrowed.
func (h *transactions) apply(now int64, t *transaction, it *item, kind stampKind) {
	switch {
	case h.isDecided(t.key):
		h.q.state.shelf.done(it.seq)
	case kind == committed:
		h.addHalf(now, t, it)
	default:
		h.decide(now, t, it, kind)
	}
	h.close(t)
}

func (h *transactions) addHalf(now int64, t *transaction, it *item) {
	t.halves = append(t.halves, it.seq)
	t.bytes += int64(it.msg.Size)
	t.left++
	h.UndecidedMessages++
	if t.place == nil {
		t.place, t.began, t.checks = h.undecided.PushBack(t), it.expires, it.deliveries
		t.ownPlace = t.account.undecided.PushBack(t)
		t.due = t.began + t.after + 1
		if t.checks > 0 { // rounded up: the millisecond of arrival is not over
			t.due = now + t.after
		}
	}
	if t.replyTo == "" && it.msg.Flags&amqp.FlagReplyTo != 0 {
		f, _ := amqp.ParseRawProperties(it.msg.Header)
		t.replyTo = string(f.ReplyTo)
		h.chargeFor(t, int64(len(t.replyTo)))
		h.schedule(now, t, t.due)
	}
}

func (h *transactions) decide(now int64, t *transaction, it *item, verdict stampKind) {
	o := remembered{verdict, t.account, t.decider}
	t.verdict, t.decision = verdict, it.seq
	h.decided[t.key], h.timed[it.seq] = o, t.key
	h.charge(t.account, o.cost())
	h.times.Add(now, min(it.expires, now+h.rememberMax()), it.seq) // the record may be from a longer timeout
	if t.place == nil {
		return // its messages have failed, or had left before the start
	}
	h.undecided.Remove(t.place)
	t.account.undecided.Remove(t.ownPlace)
	t.place, t.ownPlace = nil, nil
	delete(h.timed, t.halves[0])
	h.UndecidedMessages -= len(t.halves)
	h.Releasing += len(t.halves)
	switch verdict {
	case commits:
		h.TransactionStats.Committed++
	case givesUp:
		h.GivenUp++
	case rollsBack:
		h.RolledBack++
		h.rolledBack = append(h.rolledBack, t)
		t.routed = len(t.halves)
		return
	}
	h.lineUp(t)
}

// schedule sets the time of t's next check. Without reply_to nobody can be asked. A check after the timeout is left
// out, because its entry in times would outlast the transaction and its charge.
func (h *transactions) schedule(now int64, t *transaction, at int64) {
	t.due = at
	if t.place != nil && t.replyTo != "" && at <= max(now+h.limits.Timeout, h.timeoutOf(t)) {
		h.timed[t.halves[0]] = t.key
		h.times.Add(now, at, t.halves[0])
	}
}

// checked counts a check that has reached a consumer, once.
func (h *transactions) checked(now int64, t *transaction, receipt *amqp.Message) {
	count, _ := amqp.Headers(receipt.Header).Count(CheckCountHeader)
	if t.place == nil || count != int64(t.checks)+1 {
		return
	}
	h.Checks++
	t.checks, t.resends = t.checks+1, 0
	h.q.state.setDeliveries(&item{seq: t.halves[0], logged: true}, t.checks)
	h.schedule(now, t, now+t.after)
}

// tick sends the checks that are due, and forgets old decisions.
func (h *transactions) tick(now int64, out *Effects) {
	for range checksMax {
		d, ok := h.times.Peek(now)
		if !ok {
			return
		}
		h.times.Pop()
		key, ok := h.timed[d.Seq]
		switch t := h.open[key]; {
		case !ok:
		case !h.isDecided(key):
			if d.At == t.due && t.verdict == 0 {
				h.ask(now, t, out)
			}
		case t != nil: // without the decision its messages would be undecided after a restart
			h.times.Add(now, now+rememberMin, d.Seq)
		default:
			o := h.decided[key]
			h.charge(o.account, -o.cost())
			delete(h.timed, d.Seq)
			delete(h.decided, key)
			h.q.state.shelf.done(d.Seq)
		}
	}
}

// ask sends the next check of t, or gives t up after the last one. A check is sent again until it has been delivered,
// because its queue may have lost it; a queue that still has it drops the copy.
func (h *transactions) ask(now int64, t *transaction, out *Effects) {
	wait := min(t.after<<min(t.resends, 16), max(t.after, resendMax))
	t.resends = uint8(min(int(t.resends)+1, math.MaxUint8))
	h.schedule(now, t, now+wait)
	if t.checks >= t.limit {
		h.appendVerdict(now, t, givesUp, &Event{})
		return
	}
	headers := amqp.Table{{Name: CheckCountHeader, Value: int64(t.checks) + 1}, {Name: ReleasedHeader, Value: t.id}}
	if t.account.owner != "" {
		headers = append(headers, amqp.Field{Name: OwnerHeader, Value: t.account.owner})
	}
	m := notice(check, t.replyTo, t.name(), headers...)
	for _, to := range h.owner.Route(m, nil) {
		if to.localConsumers() == nil { // a stream would keep all copies, and report no delivery
			to.Post(Publish(m, nil, 0))
		}
	}
	m.Release(1)
}

func (h *transactions) EndBatch(now int64, out *Effects) {
	if !h.q.state.closed() {
		h.proceed(now, out)
		h.submit(now, out)
	}
}

// proceed completes the work that the events of a batch have left.
func (h *transactions) proceed(now int64, out *Effects) {
	s := &h.q.state
	if s.halted {
		h.answerAll(out)
		return
	}
	h.tick(now, out)
	h.timeOut(now)
	h.gaveUp.flush(now)
	h.noMemory.flush(now)
	h.settleRolledBack()
	h.pass(now, out)
	h.takeCheckpoint(now)
	h.compact()
	if len(h.open) == 0 {
		s.arena.Shrink()
		if len(h.decided) == 0 && h.used {
			h.forget() // maps do not shrink
		}
	}
}

func (h *transactions) Stats(s *Stats) {
	s.Transactions = h.TransactionStats
	s.Transactions.Undecided, s.Transactions.Remembered = h.undecided.Len(), len(h.decided)
	if first := h.undecided.Front(); first != nil {
		s.Transactions.Oldest = first.Value.(*transaction).began
	}
}

func (h *transactions) Deadline() int64 {
	if h.q.state.halted {
		return 0
	}
	at := h.times.Next()
	for _, other := range [...]int64{h.retryAt, h.dueAt, h.nextTimeout(), h.gaveUp.due(), h.noMemory.due()} {
		if other != 0 && (at == 0 || other < at) {
			at = other
		}
	}
	return clock.WakeAt(clock.Millis(), at)
}
