package system

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/dedup"
	"github.com/warrenmq/warren/queue/table"
)

// once is the engine of the queue that takes the QoS 2 publishes of a vhost's lasting MQTT sessions. The package
// comment has its invariants. Each accepted message is a committed transaction of its own, which the embedded engine
// routes and sends. So the position of a message is the number of its record.
type once struct {
	*transactions
	sessionOwner OnceOwner

	sessions  table.Rows[sessionRow]
	unapplied map[packet]int // counts the uncommitted publishes and releases
	applied   uint64         // number of the last request that has had an outcome

	unrouted container.Deque[*transaction] // accepted messages that wait for a round, in order
	obsolete container.Deque[uint64]       // numbers of the other requests that wait for a round, in order
	rounds
	sweep
}

// A session is what the engine knows of a lasting MQTT session.
type session struct {
	number uint64 // of its queue
	name   string // of its queue
	unreleased

	place         // of the connection whose Attach was appended last
	since  int64  // when that connection began, Unix milliseconds
	stored uint64 // place.published of that connection's last committed message

	account *account // of that connection's user
	cost    int64    // bytes that are charged to the account

	record     uint64 // number of its stored session record; 0: none
	changed    bool   // it is in rounds.changed
	busy       int    // its uncommitted records, and its accepted messages in the log
	failedUpTo uint64 // its requests up to this record fail, because an earlier request has failed

	// failed has the numbers of its last failed requests, because the disk may have their records all the same. failing
	// is true while the last range may grow.
	failed  []store.Range
	failing bool
}

// A sessionRow is a table.Row whose key is the number of the session's queue.
type sessionRow struct {
	key uint64
	*session
}

func (r sessionRow) Before(o sessionRow) bool { return r.key < o.key }
func (r sessionRow) Records(f func(uint64))   { f(r.record) }

// find returns the session whose queue has a number; nil if there is none.
func (x *once) find(number uint64) *session {
	row, _ := x.sessions.Get(sessionRow{key: number})
	return row.session
}

const (
	sessionCost = 384 // bytes, without the name and the ids
	failedMax   = 8   // ranges in session.failed
)

// noteOutcome records whether the request seq of s has succeeded.
func (s *session) noteOutcome(seq uint64, ok bool) {
	switch {
	case ok:
	case s.failing:
		s.failed[len(s.failed)-1].To = seq
	default:
		s.failed = append(s.failed[max(len(s.failed)+1-failedMax, 0):], store.Range{From: seq, To: seq})
	}
	s.failing = !ok
}

func (s *session) hasFailed(seq uint64) bool {
	return slices.ContainsFunc(s.failed, func(r store.Range) bool { return r.From <= seq && seq <= r.To })
}

// A OnceOwner is the owner of a queue from DeliverOnce. Of a TransactionOwner only Route and NoMemory are called.
type OnceOwner interface {
	TransactionOwner
	// HasQueue reports whether this node's definitions have a session's queue. It must not wait for a queue.
	HasQueue(name string, number uint64) bool
	// KnowsRoutes reports whether these definitions have each queue that a client may have used.
	KnowsRoutes() bool
}

// DeliverOnce returns the engine that takes the requests of a Connection. The queue needs a queue.Storage and a durable
// queue.Config. Its memory counts as that of transactions.
func DeliverOnce(owner OnceOwner, limits *TransactionLimits) queue.EngineFactory {
	return func(host queue.Host) queue.Engine {
		x := &once{transactions: Transact(owner, limits)(host).(*transactions), sessionOwner: owner}
		x.reset()
		return x
	}
}

// reset drops all state but that of the embedded engine.
func (x *once) reset() {
	*x = once{
		transactions: x.transactions, sessionOwner: x.sessionOwner,
		sessions: table.NewRows[sessionRow](x.host), unapplied: map[packet]int{},
	}
}

func (x *once) StepDown(_ int64, _ *queue.Proxy, out *queue.Effects) { x.Drop(out) }

func (x *once) Drop(out *queue.Effects) {
	x.transactions.Drop(out)
	x.reset()
}

// Publish decides every refusal before it appends a record. A hand-over confirms committed records without asking the
// engine.
func (x *once) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	m, r := p.Message(), p.Reply()
	at := signatureOf(m)
	s, kind := x.find(at.session), dedup.KeyOf(m).Kind
	switch {
	case kind == dedup.Attach:
		x.attach(now, m, r, out)
		return
	case kind != dedup.Transactional && kind != dedup.Probe && kind != dedup.Release:
		out.Confirm(r, 1, true) // an earlier leader repeats a record of its own
		return
	case s == nil || s.token != at.token, kind == dedup.Transactional && at.published > s.published+1:
		out.Confirm(r, 1, false)
		return
	case kind == dedup.Transactional:
		s.published = max(s.published, at.published)
	}
	switch certain := x.unapplied[at.packet] == 0; {
	case certain && kind == dedup.Release && !s.ids.has(at.id):
		out.Refuse(r, queue.Unknown)
	case certain && kind != dedup.Release && s.isRepetition(at.id, at.digest):
		out.Confirm(r, 1, true)
	case kind == dedup.Release || kind == dedup.Transactional && x.admits(s.account):
		x.unapplied[at.packet]++
		s.busy++
		x.log.Append(m, now, r)
	case !certain: // an uncommitted record may be the first copy of the message
		out.Confirm(r, 1, false)
	case kind == dedup.Transactional:
		x.limits.Memory.Count()
		x.noMemory.add(now, Transaction{TransactionName: TransactionName{Owner: s.account.owner, ID: s.name}})
		fallthrough
	default:
		out.Refuse(r, queue.TooMany)
	}
}

// attach takes a request from Connection.Attach. The earlier connection is refused from now on, even if the record
// fails. A time in the future refuses nobody, so a clock that was wrong does not lock a session out.
func (x *once) attach(now int64, m *amqp.Message, r queue.Reply, out *queue.Effects) {
	at := signatureOf(m)
	name, since := parseAttach(m)
	if s := x.find(at.session); s != nil && s.name == name && since < s.since && s.since <= now {
		out.Confirm(r, 1, false)
		return
	}
	s := x.session(now, at.session)
	x.connect(s, dedup.OwnerOf(m), name, at.place, since)
	s.busy++
	x.log.Append(m, now, r)
}

// session returns a session, and creates it if necessary. The caller must then call connect.
func (x *once) session(now int64, number uint64) *session {
	s := x.find(number)
	if s == nil {
		s = &session{number: number}
		x.sessions.Put(sessionRow{number, s})
		x.sweepAt = cmp.Or(x.sweepAt, now+sweepInterval)
	}
	return s
}

// connect gives s to a connection.
func (x *once) connect(s *session, owner, name string, from place, since int64) {
	if s.name != name { // after the restore of a backup, another queue may have the number
		s.name, s.unreleased = name, unreleased{}
	}
	x.refund(s)
	if s.token != from.token { // else the Attach is repeated
		s.place, s.stored = from, from.published
	}
	s.since, s.account = since, x.account(owner)
	x.recharge(s)
}

// recharge brings the charge for s up to date.
func (x *once) recharge(s *session) {
	cost := sessionCost + int64(len(s.name)+s.bytes())
	x.charge(s.account, cost-s.cost)
	s.cost = cost
}

func (x *once) refund(s *session) {
	if s.account != nil {
		x.charge(s.account, -s.cost)
		s.account, s.cost = nil, 0
	}
}

func (x *once) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	for e, more := x.log.TakeUncommitted(upTo); more; e, more = x.log.TakeUncommitted(upTo) {
		switch kind := dedup.KeyOf(e.Message).Kind; kind {
		case dedup.Checkpoint:
			x.checkpointStored(now, e.Seq, ok)
		case dedup.Session:
			x.sessionStored(now, &e, ok)
		default:
			x.requestStored(&e, kind, ok, out)
		}
		e.Message.Release(1)
	}
}

// requestStored applies the outcome of a request. e.Message is borrowed.
func (x *once) requestStored(e *queue.LogEntry, kind dedup.Kind, ok bool, out *queue.Effects) {
	at := signatureOf(e.Message)
	s := x.find(at.session)
	s.busy--
	if kind != dedup.Attach {
		x.unapplied[at.packet]--
		if x.unapplied[at.packet] == 0 {
			delete(x.unapplied, at.packet)
		}
	}
	if !ok { // the later messages must not overtake this one, which the client will repeat
		s.token, s.failedUpTo = 0, x.log.Last()
	}
	ok = ok && (e.Seq > s.failedUpTo || x.log.Answered(e.Seq))
	out.Confirm(e.Reply, 1, ok)
	x.applied = e.Seq
	s.noteOutcome(e.Seq, ok)
	if !ok {
		x.log.Settle(e.Seq, e.Seq)
	} else if x.apply(s, kind, at, e.Seq) {
		x.unrouted.PushBack(x.accept(s, dedup.OwnerOf(e.Message), e.Seq))
		if x.hasRoom() {
			e.Message.Retain(1)
			x.keep(e.Seq, e.Message)
		}
	}
}

// apply applies the committed request seq to the ids of s. It reports whether the request is a new message.
func (x *once) apply(s *session, kind dedup.Kind, at signature, seq uint64) (isNew bool) {
	if kind == dedup.Transactional && at.token == s.token {
		s.published, s.stored = max(s.published, at.published), max(s.stored, at.published)
	}
	switch {
	case kind == dedup.Release:
		s.release(at.id)
		fallthrough
	case kind == dedup.Attach:
		x.obsolete.PushBack(seq)
	case s.isRepetition(at.id, at.digest):
		x.log.Settle(seq, seq)
		return false
	default:
		s.remember(at.id, at.digest)
	}
	x.recharge(s)
	x.markChanged(s)
	return kind == dedup.Transactional
}

// accept returns the transaction for the message seq. s is nil if the session's record is lost.
func (x *once) accept(s *session, owner string, seq uint64) *transaction {
	t := &transaction{
		key: dedup.Digest{Lo: seq}, account: x.account(owner), session: s,
		prepared: []uint64{seq}, decision: dedup.Commit, decisionSeq: seq, left: 1,
	}
	if s != nil {
		s.busy++
	}
	x.chargeFor(t, transactionCost+preparedCost)
	x.open[t.key] = t
	x.stats.Releasing++
	return t
}

func (x *once) EndBatch(now int64, out *queue.Effects) {
	if !x.host.Closed() && !x.host.Halted() {
		x.beginRound(now)
		x.sweepSessions(now)
	}
	x.transactions.EndBatch(now, out)
}

func (x *once) Deadline() int64 {
	if x.host.Halted() {
		return 0
	}
	own := clock.WakeAt(clock.Millis(), clock.Sooner(x.roundAt, x.sweepAt))
	return clock.Sooner(own, x.transactions.Deadline())
}
