package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A directLog is the form of a log without mirrors. The queue's runner appends to this node's log by itself, and a
// number in that log is an index. See log for the switch to a replicatedLog.
type directLog struct {
	logStorage
	l         *log
	delivered uint64      // last message that the queue has delivered; owned by the queue's runner
	ended     atomic.Bool // the queue is about to be replicated

	mu         sync.Mutex // guards the fields below
	safe       uint64     // last message with a known outcome
	redirected bool       // the replica gets the outcome of later messages
}

// redirect sends the outcomes of later messages to the replica instead of the queue. It returns the last message whose
// outcome the queue knows.
func (d *directLog) redirect() (safe uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.redirected = true
	return d.safe
}

// Durable implements store.Handler.
func (d *directLog) Durable(upTo uint64) {
	if d.answers(upTo) {
		d.l.notifyQueue(upTo, nil)
	} else {
		d.l.p.Durable(upTo)
	}
}

// Failed implements store.Handler.
func (d *directLog) Failed(upTo uint64, err error) {
	if d.answers(upTo) {
		d.l.notifyQueue(upTo, err)
	} else {
		d.l.p.Failed(upTo, err)
	}
}

// Lost implements store.LossHandler.
func (d *directLog) Lost(from, to uint64) { d.l.Lost(from, to) }

// answers records an outcome, and reports whether the outcome goes straight to the queue.
func (d *directLog) answers(upTo uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.redirected {
		d.safe = upTo
	}
	return !d.redirected
}

func (d *directLog) listen(f store.Flush) { d.Handle(d, f) }

// Recovered returns what the queue begins with.
func (d *directLog) Recovered() (found store.Found) {
	lo := &d.l.p.local
	d.l.p.call(func() {
		if lo.found != nil {
			found, lo.found = *lo.found, nil
			found.Messages, found.Bytes = d.Count(1, ^uint64(0)) // the queue may have settled lost messages
			found.Timed = slices.DeleteFunc(found.Timed, func(t store.Timed) bool {
				return !lo.Live(mirror.Index(t.Seq), mirror.Index(t.Seq))
			})
		} else {
			found = lo.recovered(lo.storage, lo.adopt())
		}
	})
	d.delivered = found.Delivered
	return found
}

// Message appends a message.
func (d *directLog) Message(m *store.Message) {
	d.l.p.local.notice(m)
	d.logStorage.Message(m)
}

// Delivered notes that messages up to upTo were at a client.
func (d *directLog) Delivered(upTo uint64) {
	d.delivered = max(d.delivered, upTo)
	d.logStorage.Delivered(upTo)
}
