package state

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A willProgress is what the log says about a will whose attempt has failed in part. A will may wait for a queue for
// hours. Without this record each new leader would repeat the will to the other queues, long after its client's return.
//
// The Value of the record has a byte for retained, and then lacking as uvarints.
type willProgress struct {
	seq      uint64   // of the record
	retained bool     // see will.retained
	lacking  []uint64 // the NameDigest of each queue that lacks the will, ascending
}

// hasReached reports whether q needs the will no more. That includes a queue that was bound later.
func (p *willProgress) hasReached(q *queue.Queue) bool {
	_, lacks := slices.BinarySearch(p.lacking, system.NameDigest(q))
	return !lacks
}

// storeProgress appends the outcome of an attempt, unless the log has that outcome.
func (x *storeEngine) storeProgress(now int64, w *will) {
	if !w.routed {
		return
	}
	lacking := make([]uint64, len(w.remaining))
	for i, q := range w.remaining {
		lacking[i] = system.NameDigest(q)
	}
	slices.Sort(lacking)
	if p := w.progress; p != nil && p.retained == w.retained && slices.Equal(p.lacking, lacking) {
		return
	}
	value := amqp.AppendUvarints(appendFlag(nil, w.retained), lacking...)
	x.appendOwn(now, &write{Operation: opAdvanceWill, Key: w.clientID, Connection: w.connection, Value: value}, nil)
}

// advanceWill applies the record seq from storeProgress, and reports whether a will needs the record.
func (x *storeEngine) advanceWill(write *write, seq uint64) bool {
	r := amqp.Cursor{Rest: write.Value}
	p := &willProgress{seq: seq, retained: r.Octet() != 0}
	for len(r.Rest) > 0 && !r.Bad {
		p.lacking = append(p.lacking, r.Uvarint())
	}
	w := x.ownWill(write)
	if w == nil || r.Bad {
		return false
	}
	if w.progress != nil {
		x.Settle(w.progress.seq)
	}
	w.progress, w.retained = p, w.retained || p.retained
	if w.attempts == 0 { // an earlier leader has begun to publish the will
		w.attempts = 1
		x.schedule(w, immediately)
	}
	return true
}
