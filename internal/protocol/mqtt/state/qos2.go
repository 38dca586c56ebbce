package state

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// Each vhost has one queue for the QoS 2 publishes of persistent sessions. A client may repeat a publish at any node,
// and hours later. The idempotency keys of the destinations do not reach back so far, so this queue remembers the
// packet ids. A system.Relay passes the messages on.
//
//	Attach ── confirmed ──► Publish ──► log ──► new id: confirm ──► a round of session records ──► backlog ──► queues
//	                                             known id: confirm, settle          ▲
//	                        Release ──► log ──► the id is free: confirm ────────────┘
//
// A publish under an id in use is a new message if the digest of its routing key and body differs.
//
// A session record has the ids of one session, and the number of the last request that it covers. A start reads the
// session records, and applies the requests that they do not cover again.
//
// Invariants:
//
//  1. The ids change only when a request is committed, in the order of the log. So one record stores a message and its
//     id, and a session record never has the id of a message that has failed.
//  2. A request stays in the log, and a message is not routed, until a committed session record covers the request. So
//     neither an id nor its release depends on a record that may be settled.
//  3. A covered message in the log is a new message. A repetition is settled before the session record that covers it,
//     and that record lists the requests that have failed.
//  4. Messages are routed in the order of the log. From there on, invariant 7 of transactions holds.
//  5. Only the connection that has attached last is served, and a connection sends nothing before its Attach is
//     confirmed. So a late request of an earlier connection precedes all requests of the later connection, or is
//     refused. The takeover of a client id orders the two Attaches. If the takeover has missed a node, the times at
//     which the clients connected decide.
//  6. A connection numbers its messages, and a message after a gap or a failure is refused. So no message overtakes one
//     that the client has to repeat.
//  7. A refusal with a reason is given only if no record of the packet id is uncommitted, and the message is new.
//  8. A session is forgotten when its queue is deleted and its messages have left. Its ids take about 24 KiB at most,
//     and are charged to its user like a transaction. A release never needs more memory.
//
// A session that ends with its connection repeats nothing, and needs no system queue: see system.NewDirect.

// qos2Engine is the engine of the queue for QoS 2.
type qos2Engine struct {
	system.Relay
	host         queue.Host
	log          queue.ManagedLog
	sessionOwner qos2Owner

	sessions  table.Rows[sessionRow]
	unapplied map[packetKey]int // counts the uncommitted publishes and releases
	applied   uint64            // number of the last request that has had an outcome

	unrouted container.Deque[system.Accepted] // accepted messages that wait for a round, in order
	obsolete container.Deque[uint64]          // numbers of the other requests that wait for a round, in order
	rounds
	sweep
}

// A session is what the engine knows of a persistent MQTT session.
type session struct {
	number uint64 // of its queue
	name   string // of its queue
	unreleased

	place         // of the connection whose Attach was appended last
	since  int64  // when that connection began, Unix milliseconds
	stored uint64 // place.published of that connection's last committed message

	charge system.Charge // to that connection's user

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
func (x *qos2Engine) find(number uint64) *session {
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

// A qos2Owner is the owner of the queue for QoS 2. Of a system.TransactionOwner only Route and NoMemory are
// called.
type qos2Owner interface {
	system.TransactionOwner
	// HasQueue reports whether this node's definitions have a session's queue. It must not wait for a queue.
	HasQueue(name string, number uint64) bool
	// KnowsRoutes reports whether these definitions have each queue that a client may have used.
	KnowsRoutes() bool
}

// newQoS2 returns the engine that takes the requests of a Connection. The queue needs a queue.Storage and a durable
// queue.Config. Its memory counts as that of transactions.
func newQoS2(owner qos2Owner, limits *system.TransactionLimits) queue.EngineFactory {
	return func(host queue.Host) queue.Engine {
		x := &qos2Engine{Relay: system.NewRelay(host, owner, limits), host: host, sessionOwner: owner}
		x.reset()
		return x
	}
}

// reset drops all state but that of the embedded engine.
func (x *qos2Engine) reset() {
	*x = qos2Engine{
		Relay: x.Relay, host: x.host, log: x.host.ManagedLog(), sessionOwner: x.sessionOwner,
		sessions: table.NewRows[sessionRow](x.host), unapplied: map[packetKey]int{},
	}
}

func (x *qos2Engine) StepDown(_ int64, _ *queue.Proxy, out *queue.Effects) { x.Drop(out) }

func (x *qos2Engine) Drop(out *queue.Effects) {
	x.Relay.Drop(out)
	x.reset()
}

// Publish decides every refusal before it appends a record. A hand-over confirms committed records without asking the
// engine.
func (x *qos2Engine) Publish(now int64, p *queue.Publication, out *queue.Effects) {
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
	switch certain := x.unapplied[at.packetKey] == 0; {
	case certain && kind == dedup.Release && !s.ids.has(at.id):
		out.Refuse(r, queue.Unknown)
	case certain && kind != dedup.Release && s.isRepetition(at.id, at.digest):
		out.Confirm(r, 1, true)
	case kind == dedup.Release || kind == dedup.Transactional && x.Admits(&s.charge):
		x.unapplied[at.packetKey]++
		s.busy++
		x.log.Append(m, now, r)
	case !certain: // an uncommitted record may be the first copy of the message
		out.Confirm(r, 1, false)
	case kind == dedup.Transactional:
		x.ReportFull(now, &s.charge, s.name)
		fallthrough
	default:
		out.Refuse(r, queue.TooMany)
	}
}

// attach takes a request from Connection.Attach. The earlier connection is refused from now on, even if the record
// fails. A time in the future refuses nobody, so a clock that was wrong does not lock a session out.
func (x *qos2Engine) attach(now int64, m *amqp.Message, r queue.Reply, out *queue.Effects) {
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
func (x *qos2Engine) session(now int64, number uint64) *session {
	s := x.find(number)
	if s == nil {
		s = &session{number: number}
		x.sessions.Put(sessionRow{number, s})
		x.sweepAt = cmp.Or(x.sweepAt, now+sweepInterval)
	}
	return s
}

// connect gives s to a connection.
func (x *qos2Engine) connect(s *session, owner, name string, from place, since int64) {
	if s.name != name { // after the restore of a backup, another queue may have the number
		s.name, s.unreleased = name, unreleased{}
	}
	if s.token != from.token { // else the Attach is repeated
		s.place, s.stored = from, from.published
	}
	s.since = since
	x.Charge(&s.charge, owner, s.memory())
}

// memory returns the approximate memory of s, in bytes.
func (s *session) memory() int64 { return sessionCost + int64(len(s.name)+s.bytes()) }

// recharge brings the charge for s up to date.
func (x *qos2Engine) recharge(s *session) { x.Charge(&s.charge, s.charge.Owner(), s.memory()) }

func (x *qos2Engine) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	for e, more := x.log.TakeUncommitted(upTo); more; e, more = x.log.TakeUncommitted(upTo) {
		switch kind := dedup.KeyOf(e.Message).Kind; {
		case x.TakeOutcome(now, &e, ok):
		case kind == dedup.Session:
			x.sessionStored(now, &e, ok)
		default:
			x.requestStored(&e, kind, ok, out)
		}
		e.Message.Release(1)
	}
}

// requestStored applies the outcome of a request. e.Message is borrowed.
func (x *qos2Engine) requestStored(e *queue.LogEntry, kind dedup.Kind, ok bool, out *queue.Effects) {
	at := signatureOf(e.Message)
	s := x.find(at.session)
	s.busy--
	if kind != dedup.Attach {
		x.unapplied[at.packetKey]--
		if x.unapplied[at.packetKey] == 0 {
			delete(x.unapplied, at.packetKey)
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
		x.unrouted.PushBack(x.Accept(dedup.OwnerOf(e.Message), e.Seq, e.Message, &s.busy))
	}
}

// apply applies the committed request seq to the ids of s. It reports whether the request is a new message.
func (x *qos2Engine) apply(s *session, kind dedup.Kind, at signature, seq uint64) (isNew bool) {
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

func (x *qos2Engine) EndBatch(now int64, out *queue.Effects) {
	if !x.host.Closed() && !x.host.Halted() {
		x.beginRound(now)
		x.sweepSessions(now)
	}
	x.Relay.EndBatch(now, out)
}

func (x *qos2Engine) Deadline() int64 {
	if x.host.Halted() {
		return 0
	}
	own := clock.WakeAt(clock.Millis(), clock.Sooner(x.roundAt, x.sweepAt))
	return clock.Sooner(own, x.Relay.Deadline())
}
