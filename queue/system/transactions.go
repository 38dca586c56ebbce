package system

import (
	"container/list"
	"math"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// Each vhost has one queue of transactions. Its log has the prepared messages and the decisions of all users.
//
//	NewPrepared ──► undecided ◄── NewCheckReceipt ◄── consumer ◄── check ◄── x-check-after is over
//	                    │
//	NewDecision, or the timeout or the last check gives the transaction up
//	                    │
//	   rolled back ◄────┴────► committed, or given up ──► backlog of its owner ──► routed ──► a channel
//	   settle                                             a slice in each batch    confirm    for each queue
//	                                                                                           │
//	                   checkpoint: how far each queue has got ◄── settle when all have it ◄────┘
//
// Invariants:
//
//  1. Messages and decisions are records of one log. So a decision holds for all messages before it, or is not made.
//  2. A decision has an effect, and is given as the reason for a refusal, only when its record is committed.
//  3. Nothing that contradicts a decision is appended unless the decision has failed. So at a start the later record
//     counts.
//  4. A commit fails if a message of its transaction has failed that was sent before the commit.
//  5. A commit is confirmed when all its messages are routed, and each queue gets its messages in the order of routing.
//     So a commit that is sent after the confirm of another commit never overtakes the other commit. A hand-over or
//     a step-down confirms commits earlier. These commits are then routed before all others.
//  6. A message stays in the log until all its queues have the message. A decision stays in the log while the
//     decision is remembered. A decision is remembered at least until its messages have left.
//  7. Each queue gets a message once: the next leader skips the queues that the checkpoint names, and the others
//     recognise the idempotency key. Sending pauses before the keys would no longer reach back to the checkpoint.
//  8. Each user has ids of their own, and a limited share of the memory. A decision never needs more memory.

// transactions is the engine of the queue that holds all transactional messages of a vhost until they are decided.
//
// Two fields of the log's records have special meanings. Expires is the time of arrival in the record of a message. In
// the record of a decision, Expires is the time until which the decision is remembered. The delivery count of a
// transaction's first message is the number of checks. After the decision, the delivery count of any message may be a
// fingerprint.
type transactions struct {
	forwarder
	owner TransactionOwner
	stats queue.TransactionStats

	open      map[dedup.Digest]*transaction
	undecided list.List // open transactions with a stored message and no stored decision, by age
	decided   map[dedup.Digest]remembered
	times     timewheel.Wheel         // a check has the number of the first message, an expiry that of the decision
	timed     map[uint64]dedup.Digest // the transactions for these numbers

	recoveredKeys []uint64                  // low 64 bits of the idempotency keys that Recover has found, sorted
	conflicts     container.Deque[conflict] // in order of after
	used          bool                      // there have been transactions since forget
	dueChecks     *dueChecks
	backlogs
	outbound
	checkpoints
	limited
	atomicCommits
}

// A transaction is the messages of one id. A transaction is open from its first publish until all its messages have
// left the log.
type transaction struct {
	options
	key      dedup.Digest
	account  *account // of its owner
	cost     int64    // bytes that are charged to the account
	replyTo  string
	began    int64    // Unix milliseconds
	prepared []uint64 // numbers of its stored messages
	bytes    int64    // of their bodies

	element, ownElement *list.Element // in transactions.undecided, and in account.undecided

	unstored   int        // its messages that wait for the log
	decision   dedup.Kind // Commit, Rollback or GiveUp, from the moment at which a decision is appended; else 0
	deciding   int        // its decisions that wait for the log
	failedUpTo uint64     // commits up to this record fail, because they were sent before a message was refused

	checkQueue string // see dueChecks; replyTo is "" unless this is
	checks     uint32 // that have reached a consumer
	resends    uint8  // of the next check
	due        int64  // of the next check, Unix milliseconds

	decisionSeq uint64        // number of its stored decision
	routed      int           // prepared messages that have been routed after the decision
	left        int           // prepared messages that are not settled yet
	waiting     []queue.Reply // for decisions: sent when all prepared messages are routed

	commit *atomicCommit // nil unless options.atomic
	inLog  *int          // see Relay.Accept
}

func (t *transaction) name() TransactionName { return TransactionName{t.account.owner, t.id, t.atomic} }

// remembered is a decision that is stored.
type remembered struct {
	decision dedup.Kind // 0 if there is no such decision
	account  *account
	decider  string
}

// A conflict is a publish that contradicts an uncommitted decision. The refusal waits for the commit. Otherwise the
// reason for the refusal would tell the client an outcome that may still change.
type conflict struct {
	reply queue.Reply
	key   dedup.Digest
	after uint64 // the decision is this record, or an earlier record
}

// A TransactionOwner routes the messages of a queue of transactions, and logs its troubles.
type TransactionOwner interface {
	Router
	// RouteAbandoned is like Route, for a message that is given up. The result is the queues that dead-letter the
	// message. Exchanges on the way cause no delays and no side effects.
	RouteAbandoned(m *amqp.Message, list []*queue.Queue) []*queue.Queue
	// CheckQueue returns the system queue whose placeholder has a name; nil if there is none. See dueChecks.
	CheckQueue(name string) *queue.Queue
	// GaveUp reports that a transaction is given up. The rate of calls is limited. others is the number of further
	// transactions for which there is no call.
	GaveUp(t Transaction, others int)
	// NoMemory is like GaveUp, for a message of t that is refused with TooMany.
	NoMemory(t Transaction, others int)
	// Ownerless reports that the log has n undecided transactions without an owner. These transactions are given up at
	// deadline, in Unix milliseconds.
	Ownerless(n int, deadline int64)
}

const (
	rememberMin = 60_000 // milliseconds for which a decision is remembered at least
	resendMax   = 60_000 // milliseconds up to which the interval grows at which an undelivered check is sent again
	checksMax   = 1024   // in one batch

	conflictsMax = 4096 // further conflicts are refused at once, without a reason
)

// Transact returns the engine that holds messages until their transactions are decided. The queue takes the messages of
// NewPrepared, NewDecision and NewCheckReceipt. The queue needs a queue.Storage and a durable queue.Config.
func Transact(owner TransactionOwner, limits *TransactionLimits) queue.EngineFactory {
	return func(host queue.Host) queue.Engine {
		x := &transactions{forwarder: newForwarder(host), owner: owner}
		x.limits = limits
		x.gaveUp = reportLimiter{report: owner.GaveUp, most: gaveUpReports}
		x.noMemory = reportLimiter{report: owner.NoMemory, most: 1}
		x.forget()
		return x
	}
}

// forget drops everything that is in memory, except for the counters.
func (x *transactions) forget() {
	x.outbound.forget()
	x.closeAccounts()
	x.open, x.decided = map[dedup.Digest]*transaction{}, map[dedup.Digest]remembered{}
	x.timed = map[uint64]dedup.Digest{}
	x.dueChecks = new(dueChecks)
	x.undecided.Init()
	x.unfinished.Init()
	x.times, x.stats.UndecidedMessages, x.stats.Releasing = timewheel.Wheel{}, 0, 0
	x.recoveredKeys, x.used, x.backlogs, x.checkpoints = nil, false, backlogs{}, checkpoints{}
}

func (x *transactions) StepDown(_ int64, _ *queue.Proxy, out *queue.Effects) {
	x.countUnapplied()
	x.Drop(out)
}

func (x *transactions) Drop(out *queue.Effects) {
	x.answerAll(out)
	x.gaveUp.flush(math.MaxInt64)
	x.noMemory.flush(math.MaxInt64)
	x.forget()
}

// answerAll answers the conflicts, and the commits that wait for routing. The caller is about to stop or to step down.
func (x *transactions) answerAll(out *queue.Effects) {
	x.answerConflicts(math.MaxUint64, out)
	for _, step := range x.allSteps() {
		step.confirmDecisions(out)
	}
	for e := x.unfinished.Front(); e != nil; e = e.Next() {
		x.answerEnds(e.Value.(*transaction))
	}
	x.confirmEnds(out)
}

// confirmDecisions confirms the decisions that wait until the messages of t are routed.
func (t *transaction) confirmDecisions(out *queue.Effects) {
	for _, r := range t.waiting {
		out.Confirm(r, 1, true)
	}
	t.waiting = nil
}

func (x *transactions) isDecided(key dedup.Digest) bool { return x.decided[key].decision != 0 }

// knows reports whether a transaction is open, or its decision is remembered.
func (x *transactions) knows(name TransactionName) bool {
	key := name.key()
	return x.open[key] != nil || x.isDecided(key)
}

// transactionOf returns the transaction of a record, and opens the transaction if necessary. The caller must call
// close.
func (x *transactions) transactionOf(m *amqp.Message) *transaction {
	return x.transaction(nameOf(m), m)
}

// transaction is like transactionOf, for a name that may differ from m's. m has the options of a new transaction.
func (x *transactions) transaction(name TransactionName, m *amqp.Message) *transaction {
	key := name.key()
	if t := x.open[key]; t != nil {
		return t
	}
	if name.Atomic {
		return x.begin(key, name.Owner, options{id: strings.Clone(name.ID), atomic: true})
	}
	options, _ := optionsOf(amqp.Headers(m.Header)) // they were valid when it was published
	return x.begin(key, name.Owner, options)
}

// begin opens a transaction that is not open.
func (x *transactions) begin(key dedup.Digest, owner string, options options) *transaction {
	t := &transaction{options: options, key: key, account: x.account(owner)}
	if o := x.decided[key]; o.decision != 0 {
		t.decision, t.decider = o.decision, o.decider
	}
	if t.atomic {
		t.commit = new(atomicCommit)
		x.chargeFor(t, atomicCost)
	}
	x.chargeFor(t, transactionCost+int64(len(t.id)+len(t.decider)))
	x.open[key], x.used = t, true
	return t
}

// close forgets t, unless t has a message in the log or an uncommitted record. A stored decision stays in decided.
func (x *transactions) close(t *transaction) {
	if t.left+t.unstored+t.deciding == 0 && x.open[t.key] == t && (!t.atomic || x.finish(t)) {
		delete(x.open, t.key)
		x.chargeFor(t, -t.cost)
		if t.inLog != nil {
			*t.inLog--
		}
	}
}

// transactionFor returns the transaction that a publish concerns. If the named owner has no transaction with the id, a
// transaction without an owner is used instead.
func (x *transactions) transactionFor(m *amqp.Message) *transaction {
	name := nameOf(m)
	ownerless := TransactionName{ID: name.ID, Atomic: name.Atomic}
	if x.accounts[""] != nil && x.knows(ownerless) && !x.knows(name) {
		name = ownerless
	}
	return x.transaction(name, m)
}

// mayDecide reports whether the publisher of a decision may decide t.
func (t *transaction) mayDecide(m *amqp.Message) bool {
	by := deciderOf(m)
	return by == "" || by == t.decider || t.account.owner == ""
}

func (x *transactions) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	m, r := p.Message(), p.Reply()
	t, idKey := x.transactionFor(m), dedup.KeyOf(m)
	defer x.close(t)
	switch kind := idKey.Kind; {
	case kind == dedup.CheckReceipt:
		x.checked(now, t, m)
		out.Confirm(r, 1, true)
	case kind == dedup.End:
		x.end(t, r)
	case kind == dedup.Transactional && x.wasRecovered(idKey):
		out.Confirm(r, 1, true)
	case kind == dedup.Transactional && p.Repeated() && t.decision == dedup.Commit:
		out.Confirm(r, 1, false) // the message was either late, or has left the log already
	case kind != dedup.Transactional && t.left+t.unstored == 0 && t.decision == 0:
		out.Refuse(r, queue.Unknown)
	case kind != dedup.Transactional && !t.mayDecide(m):
		out.Refuse(r, queue.NotDecider)
	case t.decision != 0 && kind != t.decision:
		x.refuseConflict(t, r, out)
	case kind == dedup.Commit && t.atomic && t.decision == 0 && !t.isComplete(m):
		x.appendDecision(now, t, dedup.Rollback, queue.Reply{})
		x.refuseConflict(t, r, out)
	case kind == dedup.Transactional && !x.admits(t.account):
		x.stats.Refused++
		x.limits.Memory.Count()
		x.noMemory.add(now, x.describe(t))
		out.Refuse(r, queue.TooMany)
	case kind == dedup.Transactional:
		x.appendPrepared(now, t, m, r)
	case x.isDecided(t.key) && t.routed == len(t.prepared):
		out.Confirm(r, 1, true)
	default: // a repeated decision is appended too, because the first may still fail
		x.appendDecision(now, t, kind, r)
	}
}

// appendPrepared appends a message of t.
func (x *transactions) appendPrepared(now int64, t *transaction, m *amqp.Message, r queue.Reply) {
	t.unstored++
	x.chargeFor(t, preparedCost)
	if t.account.owner != "" {
		x.log.Append(m, now, r)
		return
	}
	m = x.keepCopy(m) // its record must not name its publisher as the owner
	dedup.KeyOf(m).Put(m, nil)
	x.log.Append(m, now, r)
	m.Release(1)
}

// appendDecision appends a decision on t. r is zero if no client has made the decision.
func (x *transactions) appendDecision(now int64, t *transaction, decision dedup.Kind, r queue.Reply) {
	t.decision = decision
	t.deciding++
	m := decisionMessage(t.name(), decision, t.decider)
	remember := max(rememberMin, min(t.after*(int64(t.limit)+1), x.rememberMax()))
	x.log.Append(m, now+remember, r)
	m.Release(1)
}

// refuseConflict refuses a publish that contradicts the decision on t.
func (x *transactions) refuseConflict(t *transaction, r queue.Reply, out *queue.Effects) {
	if !x.isDecided(t.key) && x.conflicts.Len() < conflictsMax {
		x.conflicts.PushBack(conflict{r, t.key, x.log.Last()})
	} else {
		x.refuseDecided(t.key, r, out)
	}
}

// refuseDecided refuses a publish. If the transaction has a stored decision, that decision is given as the reason.
func (x *transactions) refuseDecided(key dedup.Digest, r queue.Reply, out *queue.Effects) {
	if decision := x.decided[key].decision; decision != 0 {
		out.Refuse(r, queue.WasCommitted+queue.Refusal(decision-dedup.Commit))
	} else {
		out.Confirm(r, 1, false)
	}
}

// answerConflicts refuses the conflicts with the decisions up to a record.
func (x *transactions) answerConflicts(upTo uint64, out *queue.Effects) {
	for x.conflicts.Len() > 0 && x.conflicts.Front().after <= upTo {
		o := x.conflicts.PopFront()
		x.refuseDecided(o.key, o.reply, out)
	}
}

func (x *transactions) EndBatch(now int64, out *queue.Effects) {
	if !x.host.Closed() {
		x.proceed(now, out)
		x.submit()
	}
}

// proceed completes the work that the events of a batch have left.
func (x *transactions) proceed(now int64, out *queue.Effects) {
	if x.host.Halted() {
		x.answerAll(out)
		return
	}
	x.tick(now)
	x.readChecks()
	x.timeOut(now)
	x.timeOutAtomic(now)
	x.gaveUp.flush(now)
	x.noMemory.flush(now)
	x.settleRolledBack()
	x.forward(now, out)
	x.confirmEnds(out)
	x.takeCheckpoint(now)
	x.compact()
	if len(x.open) == 0 {
		x.host.Shrink()
		if len(x.decided) == 0 && x.used {
			x.forget() // maps do not shrink
		}
	}
}

func (x *transactions) Stats(s *queue.Stats) {
	s.Transactions = x.stats
	s.Transactions.Undecided, s.Transactions.Remembered = x.undecided.Len(), len(x.decided)
	if first := x.undecided.Front(); first != nil {
		s.Transactions.Oldest = first.Value.(*transaction).began
	}
}

func (x *transactions) Deadline() int64 {
	if x.host.Halted() {
		return 0
	}
	at := clock.Sooner(x.times.Next(), x.nextAtomicTimeout())
	for _, other := range [...]int64{x.retryAt, x.dueAt, x.nextTimeout(), x.gaveUp.due(), x.noMemory.due()} {
		at = clock.Sooner(at, other)
	}
	return clock.WakeAt(clock.Millis(), at)
}
