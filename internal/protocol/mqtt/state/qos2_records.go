package state

import (
	"encoding/binary"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/system"
)

// rounds is the part of once that stores the sessions. A round appends a session record for each session that has
// changed. When all records of a round are committed, the requests before the round may leave the log.
type rounds struct {
	changed  []*session
	underway container.Deque[round]
	roundAt  int64 // no round begins earlier, after a failure; Unix milliseconds, or 0
}

type round struct {
	covers uint64 // the requests up to this number
	last   uint64 // number of its last record
}

func (r *rounds) markChanged(s *session) {
	if !s.changed {
		s.changed, r.changed = true, append(r.changed, s)
	}
}

func (x *qos2Engine) beginRound(now int64) {
	if len(x.changed) == 0 || now < x.roundAt {
		return
	}
	// A message that a session record covers counts as accepted if it is in the log. So the settlements of repeated and
	// failed messages must precede the record. Within one submission they would follow.
	x.log.Submit()
	for _, s := range x.changed {
		c := qos2Connection{s.charge.Owner(), s.number, place{s.token, s.stored}}
		m := c.control(dedup.Session, 0, 0, s.encode(x.applied))
		x.log.Append(m, now, queue.Reply{})
		m.Release(1)
		s.changed = false
		s.busy++
	}
	x.underway.PushBack(round{x.applied, x.log.Last()})
	x.changed, x.roundAt = nil, 0
}

// encode returns the body of a session record that has the effects of the requests up to covers.
func (s *session) encode(covers uint64) []byte {
	b := make([]byte, 0, 64+len(s.name))
	b = binary.AppendUvarint(binary.AppendUvarint(b, covers), uint64(s.since))
	b = append(append(binary.AppendUvarint(b, uint64(len(s.name))), s.name...), byte(len(s.failed)))
	for _, r := range s.failed {
		b = binary.AppendUvarint(binary.AppendUvarint(b, r.From), r.To)
	}
	return s.unreleased.append(b)
}

// sessionStored applies the outcome of a session record.
func (x *qos2Engine) sessionStored(now int64, e *queue.LogEntry, ok bool) {
	at := signatureOf(e.Message)
	s := x.find(at.session)
	s.busy--
	if !ok { // the next round covers the requests of all rounds that are underway
		x.log.Settle(e.Seq, e.Seq)
		x.markChanged(s)
		x.underway, x.roundAt = container.Deque[round]{}, now+system.RetryDelay
		return
	}
	x.replaceRecord(s, e.Seq)
	if x.underway.Len() == 0 || x.underway.Front().last != e.Seq {
		return
	}
	covers := x.underway.PopFront().covers
	for x.obsolete.Len() > 0 && *x.obsolete.Front() <= covers {
		seq := x.obsolete.PopFront()
		x.log.Settle(seq, seq)
	}
	for x.unrouted.Len() > 0 && x.unrouted.Front().Seq() <= covers {
		x.Route(x.unrouted.PopFront())
	}
}

func (x *qos2Engine) replaceRecord(s *session, seq uint64) {
	if s.record != 0 {
		x.log.Settle(s.record, s.record)
	}
	s.record = seq
}

// A foundRequest is the record of a request at a start.
type foundRequest struct {
	signature
	kind  dedup.Kind
	seq   uint64
	owner string

	// of an Attach
	name  string
	since int64
}

// Recover reads the whole log first, because a session record follows the requests that it covers. Recover then applies
// the other requests again.
func (x *qos2Engine) Recover() {
	now := clock.Millis()
	var requests []foundRequest
	covered := map[uint64]uint64{} // by session
	read := func(e *queue.LogEntry) {
		r := foundRequest{kind: dedup.KeyOf(e.Message).Kind, seq: e.Seq, owner: dedup.OwnerOf(e.Message)}
		r.signature = signatureOf(e.Message)
		switch r.kind {
		case dedup.Session:
			covered[r.session] = x.recoverSession(now, e)
			return
		case dedup.Attach:
			r.name, r.since = parseAttach(e.Message)
		}
		requests = append(requests, r)
	}
	x.Load(now, read, func() {
		for _, r := range requests {
			x.replay(now, r, covered[r.session])
		}
	})
	x.releaseDeleted()
	x.applied = x.log.Last()
}

// releaseDeleted frees the ids of the sessions without a queue, ahead of the sweep. After the restore of a backup, a
// new session of the same client may get the number of such a session. Its messages would pass for repetitions.
// releaseDeleted needs no KnowsRoutes: a new leader has applied all definitions from before its election.
func (x *qos2Engine) releaseDeleted() {
	for row := range x.sessions.From(sessionRow{}) {
		if s := row.session; !x.sessionOwner.HasQueue(s.name, s.number) {
			s.unreleased = unreleased{}
			x.recharge(s)
			x.markChanged(s)
		}
	}
}

// recoverSession applies a session record, and returns the number of the last request that the record covers.
func (x *qos2Engine) recoverSession(now int64, e *queue.LogEntry) (covers uint64) {
	at := signatureOf(e.Message)
	r := amqp.Cursor{Rest: e.Message.AppendBody(nil)}
	covers, since, name := r.Uvarint(), int64(r.Uvarint()), string(r.Take(r.Uvarint()))
	s := x.session(now, at.session)
	s.failed, s.place = nil, place{}
	for range r.Octet() {
		if failed := (store.Range{From: r.Uvarint(), To: r.Uvarint()}); failed.To < e.Seq { // as for covers
			s.failed = append(s.failed, failed)
		}
	}
	s.name, s.unreleased = name, readUnreleased(&r)
	x.connect(s, dedup.OwnerOf(e.Message), name, at.place, since)
	x.replaceRecord(s, e.Seq)
	return min(covers, e.Seq) // a log from the quarantine may have new numbers
}

// replay applies a request that Recover has found. covered is the last request that its session's record covers.
func (x *qos2Engine) replay(now int64, r foundRequest, covered uint64) {
	if r.kind == dedup.Attach && r.seq > covered {
		x.connect(x.session(now, r.session), r.owner, r.name, r.place, r.since)
	}
	s := x.find(r.session)
	var inLog *int // nil if the session's record is lost
	if s != nil {
		inLog = &s.busy
	}
	switch isStored := r.seq <= covered || s == nil; {
	case isStored && (r.kind != dedup.Transactional || s != nil && s.hasFailed(r.seq)):
		x.log.Settle(r.seq, r.seq)
	case isStored && x.unrouted.Len() == 0: // the previous leader may have routed it
		x.Route(x.Accept(r.owner, r.seq, nil, inLog))
	case isStored || x.apply(s, r.kind, r.signature, r.seq):
		x.unrouted.PushBack(x.Accept(r.owner, r.seq, nil, inLog))
	}
}

// sweep is the part of once that forgets the sessions whose queues are deleted.
type sweep struct {
	next    uint64 // the sessions from this number on have not had their turn in this pass
	sweepAt int64  // when the pass continues, Unix milliseconds; 0: there are no sessions
}

const (
	sweepInterval = 30_000 // milliseconds between two passes
	sweepSlice    = 1024   // sessions in one batch
)

// sweepSessions continues the pass when it is due. A session stays while the log has any of its requests.
func (x *qos2Engine) sweepSessions(now int64) {
	if x.sweepAt == 0 || now < x.sweepAt {
		return
	}
	x.log.Submit() // the settlements of a session's messages must precede that of its record
	var ended []sessionRow
	from, n := x.next, 0
	x.next = 0
	for s := range x.sessions.From(sessionRow{key: from}) {
		if n == sweepSlice {
			x.next = s.number
			break
		}
		n++
		if s.busy == 0 && !s.changed && x.sessionOwner.KnowsRoutes() && !x.sessionOwner.HasQueue(s.name, s.number) {
			ended = append(ended, s)
		}
	}
	for _, s := range ended {
		x.Refund(&s.charge)
		x.sessions.Delete(s)
	}
	switch {
	case x.next != 0:
		x.Resume()
	case x.sessions.Len() > 0:
		x.sweepAt = now + sweepInterval
	default:
		x.sweepAt = 0
	}
}
