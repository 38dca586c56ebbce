package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/changelog"
)

// A progressLog is the changelog of a queue whose log keeps settled messages: a subscription, or a queue with retained
// messages. Changes wait for a moment, so that many changes share a record and many queues share a commit. A record
// that is lost only makes messages come again.
type progressLog struct {
	changelog.Log
	s       *state
	records Log // has the records: the queue's log, or a subscription's own log
	subject progress
	dueAt   int64 // when the next record is appended, Unix milliseconds; 0: nothing has changed; or dueNow
}

// progress is the state that a progressLog stores. The queue's runner calls its methods.
type progress interface {
	// encode appends the changes since the last call to b, or with snapshot the whole state.
	encode(b []byte, now int64, snapshot bool) []byte
	// replay applies the result of encode.
	replay(r *amqp.Cursor, snapshot bool)
	// number returns the number for the next record.
	number() uint64
	// retire settles a record that is no longer needed.
	retire(seq uint64)
}

const (
	progressEvery = 250  // milliseconds between records; a multiple of it by the wall clock is their time
	progressRetry = 1000 // milliseconds from a record that has failed to the next attempt
	dueNow        = 1    // the value of progressLog.dueAt for a record that somebody waits for
)

// Kinds of records, in their first byte.
const (
	progressDelta = iota + 1
	progressSnapshot
)

// changed plans the next record.
func (p *progressLog) changed(now int64) {
	if p.dueAt == 0 {
		p.dueAt = now - now%progressEvery + progressEvery
	}
}

// invalidate plans a snapshot, after a change that no delta describes.
func (p *progressLog) invalidate() {
	p.RequestSnapshot()
	p.s.logState.changed = true
}

// flushSoon makes the next record due at the end of the batch. done, if not nil, is called by the runner when that
// record is durable or has failed.
func (p *progressLog) flushSoon(done func(error)) {
	p.dueAt = dueNow
	if done != nil {
		p.Await(done)
	}
}

// flush appends a record if one is due, or with all if anything has changed. The caller must submit the log. p may be
// nil.
func (p *progressLog) flush(now int64, all bool) {
	if p == nil {
		return
	}
	ls := p.s.logState
	ls.flushSettled()
	if ls.changed {
		ls.changed = false
		p.changed(now)
	}
	if p.dueAt == 0 || !all && !clock.Elapsed(now, p.dueAt, progressRetry) {
		return
	}
	if p.s.keepsChangelog() {
		p.Append(now, p, p)
	} else {
		p.Skip(now, p)
	}
	p.dueAt = 0
}

// submitProgress submits all changes at once, because the node is about to stop leading the queue. sh may be nil.
func (ls *logState) submitProgress(now int64) {
	if ls != nil && ls.progress != nil {
		ls.progress.flush(now, true)
		ls.log.Submit()
	}
}

// PrepareStop calls done when the leader has answered this node's publishes, and when the write of a changed progress
// has succeeded or failed. That may be never for a paused queue. PrepareStop does not block, and done must not block.
func (q *Queue) PrepareStop(done func()) {
	q.post(inTurn, func(int64) {
		if px := q.proxy; px != nil && !px.sent.Empty() {
			time.AfterFunc(5*time.Millisecond, func() { q.PrepareStop(done) })
			return
		}
		ls := q.state.logState
		if ls == nil || ls.progress == nil || q.state.halted {
			done()
			return
		}
		ls.flushSettled()
		if p := ls.progress; ls.changed || p.dueAt != 0 || p.Uncommitted() > 0 {
			p.flushSoon(func(error) { done() })
		} else {
			done()
		}
	}, done)
}

// resolve applies the outcome of the records up to upTo.
func (p *progressLog) resolve(now int64, upTo uint64, ok bool) {
	var err error
	if !ok {
		err = amqp.Errorf(amqp.InternalError, "the progress of %s could not be stored", p.s.cfg)
	}
	if p.Committed(upTo, err, p) {
		p.dueAt = clock.Sooner(p.dueAt, now+progressRetry)
	}
}

// end answers all waiters with err, because the changelog is no longer used. p may be nil.
func (p *progressLog) end(err error) {
	if p != nil {
		p.Abort(err)
	}
}

// load replays the records that found lists, and removes them from found. load waits for the disk.
func (p *progressLog) load(found *store.Found) {
	changelog.ReplayInto(0, p, p.records, p.Load(p.records, store.KindProgress, found))
	p.RequestSnapshot()
}

// Changes implements changelog.State, like Replay.
func (p *progressLog) Changes(now int64, snapshot bool) []byte {
	kind := byte(progressDelta)
	if snapshot {
		kind = progressSnapshot
	}
	return p.subject.encode([]byte{kind}, now, snapshot)
}

func (p *progressLog) Replay(_ int64, body []byte) {
	r := amqp.Cursor{Rest: body}
	if kind := r.Octet(); kind == progressDelta || kind == progressSnapshot {
		p.subject.replay(&r, kind == progressSnapshot)
	}
}

// Write implements changelog.Target, like Settle and Lost.
func (p *progressLog) Write(body []byte) uint64 {
	seq, buf := p.subject.number(), amqp.TightBuffer(len(body))
	p.records.Message(&store.Message{
		Seq: seq, Kind: store.KindProgress, NoLinger: true, MayWait: p.dueAt != dueNow,
		Body: append(buf.Bytes()[:0], body...), Memory: buf,
	})
	p.s.logState.appended = true
	return seq
}

func (p *progressLog) Settle(seq uint64) {
	p.subject.retire(seq)
	p.s.logState.appended = true
}

func (*progressLog) Failed(uint64) {}
