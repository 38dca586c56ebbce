package queue

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/record"
	"github.com/warrenmq/warren/queue/rpc"
)

// Two rules keep a queue from confirming and dropping the retry of a lost message:
//
//  1. While the first copy is in the log, the queue reads that copy before it confirms a duplicate: see verify.
//  2. A lost message leaves the log only after its id: see deduplicator.load and ForgetIDs.
//
// The id cannot be read from a damaged message. So the queue forgets all ids that may belong to that message.

// TailStart returns the first number of the records up to last that a new leader verifies before it takes publishes.
// A stream's publisher asks for its highest id, and sends no retry up to that id. The records are at most 4,096
// numbers and 1 MiB, but at least two numbers.
func TailStart(log Log, last uint64) uint64 {
	const numbersMax, bytesMax = 4096, 1 << 20
	n := min(last, numbersMax)
	for ; n > 2; n = (n + 1) / 2 {
		if _, bytes := log.Count(last-n+1, last); bytes <= bytesMax {
			break
		}
	}
	return last - n + 1
}

// verifyTail returns the numbers of the damaged messages from TailStart on. The store's recovery does not read the
// messages in sealed files. verifyTail waits for the disk.
func (s *state) verifyTail() (damaged []uint64) {
	return s.scan(TailStart(s.logState.log, s.seq), func(*store.Message, *amqp.Message) {})
}

// storedPart returns the committed part of a range of the log; zero if there is certainly nothing to read.
func (s *state) storedPart(r seqset.Range) seqset.Range {
	ls := s.logState
	if ls == nil || r.To == 0 || r.From > ls.pending.safe {
		return seqset.Range{}
	}
	if r.From == r.To { // counting a long range for each duplicate would cost more than the shared read
		if live, _ := ls.log.Count(r.From, r.To); live == 0 {
			return seqset.Range{}
		}
	}
	return seqset.Range{From: r.From, To: min(r.To, ls.pending.safe)}
}

// verify is called after each batch. It starts to read the first copies of the waiting duplicates.
func (d *deduplicator) verify(q *Queue) {
	if d.verifying {
		q.slowBy(d.room.Check(int64(d.held), duplicatesMax/2))
		return
	}
	var ranges seqset.Ranges
	for i := range d.duplicates.Len() {
		if next := d.duplicates.At(i); next.unverified.To != 0 {
			ranges, next.reading = ranges.With(next.unverified.From, next.unverified.To), true
		}
	}
	if ranges != nil {
		d.verifying = true
		go d.readFirstCopies(q, d.s.logState, ranges) // ends with the log at the latest
	}
}

// readFirstCopies reads ranges of the log, and passes the result to the runner.
func (d *deduplicator) readFirstCopies(q *Queue, ls *logState, ranges seqset.Ranges) {
	var lost []uint64
	err := logVerifier{q, ls, &d.verified}.verify(ranges, func(seq uint64) bool {
		lost = append(lost, seq)
		return false
	})
	if err != nil {
		return // the leadership has ended, or the node stops
	}
	q.post(inTurn, func(now int64) {
		if q.state.dedup == d {
			d.endVerification(now, lost, q)
		}
	}, nil)
}

func (d *deduplicator) endVerification(now int64, lost []uint64, q *Queue) {
	d.verifying = false
	d.room.Clear()
	if lost != nil {
		d.forget(now, lost, q, func(error) {})
	}
	for i := range d.duplicates.Len() {
		if next := d.duplicates.At(i); next.reading {
			next.unverified = seqset.Range{}
		}
	}
	d.confirmDuplicates(&q.work.out)
}

// A LossOwner is an Owner that has deduplicating exchanges.
type LossOwner interface {
	// PropagateLoss makes the exchanges in front of q forget their ids soon, even after a crash. It may wait for the
	// disk, but not for any queue.
	PropagateLoss(q *Queue)
	// HasReportedLoss reports whether this node has a report of a loss that may concern q. It does not wait.
	HasReportedLoss(q *Queue) bool
}

// PropagateLoss calls that method of the queue's owner, if the owner is a LossOwner.
func (h Host) PropagateLoss() { h.q.propagateLoss() }

func (q *Queue) propagateLoss() {
	if owner, ok := q.owner.(LossOwner); ok {
		owner.PropagateLoss(q)
	}
}

func (q *Queue) hasReportedLoss() bool {
	owner, ok := q.owner.(LossOwner)
	return ok && owner.HasReportedLoss(q)
}

// checkEarlierLosses is called after load. An earlier version has settled lost messages and kept their ids. Only the
// report tells of such a loss.
func (d *deduplicator) checkEarlierLosses(now int64, q *Queue) {
	if d.LacksPositions() && q.hasReportedLoss() {
		d.ForgetLasting()
		d.MarkLoss(now)
	}
	if d.RecentLoss(now) != 0 { // the node that has found the loss may be gone
		q.propagateLoss()
	}
}

// ForgetIDs makes the queue forget all deduplication ids that may belong to lost messages. lost has the numbers of
// these messages in the log. lost must be ascending and not empty, and must not change afterwards. ForgetIDs waits up
// to LeaderTimeout. applied reports that the queue has made the change, and durable that its changelog has the change.
// ForgetIDs has no effect on a stream, or if another node leads. The runner must not call it.
func (q *Queue) ForgetIDs(lost []uint64) (applied, durable bool) {
	var forgotten atomic.Bool
	outcome := make(chan error, 1)
	q.post(inTurn, func(now int64) {
		if d := q.state.dedup; d != nil && d.s.logState != nil {
			d.forget(now, lost, q, func(err error) { outcome <- err })
			forgotten.Store(true)
		} else {
			outcome <- nil
		}
	}, func() { outcome <- nil })
	select {
	case err := <-outcome:
		return true, err == nil
	case <-time.After(LeaderTimeout * time.Millisecond):
		return forgotten.Load(), false
	}
}

// forget implements ForgetIDs. A loss that one leader finds several times costs the ids only once.
func (d *deduplicator) forget(now int64, lost []uint64, q *Queue, done func(error)) {
	ls, changed := d.s.logState, false
	for _, seq := range lost {
		changed = d.Dequeue(seq) || changed
		known := ls.forgottenFrom <= seq && seq <= ls.forgottenTo
		if !known && !d.Changelog.Has(seq) && !ls.acked.Has(seq) {
			q.propagateLoss()
			d.ForgetLasting()
			d.MarkLoss(now)
			ls.forgottenFrom, ls.forgottenTo, changed = 1, d.s.seq, true
		}
	}
	d.ReplaceRecords(ls.forgottenTo, done)
	if changed {
		d.republishDuplicates(now, q, &q.work.out)
	}
}

// ForgetAllIDs makes the leader forget all lasting ids, and waits until that is durable. It is for a loss whose
// messages have left the log. The cluster version must include versions.LossQueries.
func (q *Queue) ForgetAllIDs() error {
	w, outcome := request{kind: rpc.ForgetIDs}, make(chan error, 1)
	switch q.doOrForward(&w, func(now int64) { q.state.dedup.forgetAll(now, q, func(err error) { outcome <- err }) }) {
	case callGone:
		return q.Config().errGone()
	case callAnswered:
		return w.err
	}
	return <-outcome
}

// forgetAll implements ForgetAllIDs. d may be nil.
func (d *deduplicator) forgetAll(now int64, q *Queue, done func(error)) {
	if d == nil || d.s.logState == nil {
		done(nil)
		return
	}
	d.ForgetLasting()
	d.MarkLoss(now)
	d.ReplaceRecords(d.s.seq, done)
	d.republishDuplicates(now, q, &q.work.out)
}

// postRead passes the result of a read to the runner, which calls use. If the queue is gone, list is released instead.
//
// The runner settles unreadable messages, and then no start can find them. So their ids are forgotten first. hasIDs
// tells whether the queue had a deduplicator when the read began.
func (q *Queue) postRead(list []store.Message, hasIDs bool, use func(now int64)) {
	var lost []uint64
	for i := 0; hasIDs && i < len(list); i++ {
		if list[i].Err != nil {
			lost = append(lost, list[i].Seq)
		}
	}
	release := func() { record.ReleaseAll(list) }
	if lost == nil {
		q.post(inTurn, use, release)
		return
	}
	go func(lost []uint64) { // ends with the leadership at the latest
		for {
			if _, durable := q.ForgetIDs(lost); durable {
				break
			}
			time.Sleep(time.Second)
		}
		q.post(inTurn, use, release)
	}(lost)
}
