package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// A queue that knows of a lost message must not know its id, or the queue would confirm and drop the publisher's retry.
// The id cannot be read from a damaged message. So the queue forgets all ids since that message: at its start in
// deduplicator.load, and later in ForgetIDs.

// TailStart returns the first number of the records up to last that a new leader verifies, because their publishers may
// still retry them. These are at most 4,096 numbers and 1 MiB, but at least two numbers.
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

// A LossObserver is an Engine with ids of its own.
type LossObserver interface {
	// Lost is called by Queue.ForgetIDs, and may wait for reads. seqs is ascending, and not empty.
	Lost(seqs []uint64)
}

// ForgetIDs makes the queue forget all deduplication ids that may belong to lost messages. lost has the numbers of
// these messages in the log. lost must be ascending and not empty, and must not change afterwards. ForgetIDs waits up
// to LeaderTimeout for the changelog's record, and also returns if that record fails. It does not wait for a stream's
// write. It has no effect if another node leads. The runner must not call it.
func (q *Queue) ForgetIDs(lost []uint64) {
	if observer, ok := q.engine.(LossObserver); ok {
		observer.Lost(lost)
	}
	done := make(chan struct{})
	finish := func() { close(done) }
	q.post(inTurn, func(int64) {
		if d := q.state.dedup; d != nil && d.s.logState != nil {
			d.forget(lost, finish)
		} else {
			finish()
		}
	}, finish)
	select {
	case <-done:
	case <-time.After(LeaderTimeout * time.Millisecond):
	}
}

// forget implements ForgetIDs. A loss that one leader finds several times costs the ids only once.
func (d *deduplicator) forget(lost []uint64, done func()) {
	ls := d.s.logState
	for _, seq := range lost {
		d.Dequeue(seq)
		known := ls.forgottenFrom <= seq && seq <= ls.forgottenTo
		if !known && !d.Changelog.Has(seq) && !ls.acked.Has(seq) {
			d.ForgetLasting()
			ls.forgottenFrom, ls.forgottenTo = 1, d.s.seq
		}
	}
	d.ReplaceRecords(ls.forgottenTo, done)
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
	go func(lost []uint64) { // ends after LeaderTimeout at the latest
		q.ForgetIDs(lost)
		q.post(inTurn, use, release)
	}(lost)
}
