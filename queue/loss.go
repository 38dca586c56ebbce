package queue

import (
	"sync"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A LossLog is a Log that can lose records.
type LossLog interface {
	Log
	// Losses returns the losses that the log knows of when a leadership begins. The caller settles their numbers.
	// Losses may wait for the disk.
	Losses() []store.LostRange
}

var _ LossLog = (*store.Queue)(nil)

// A recovery collects the losses that the reads of Engine.Recover meet, because the queue takes no events meanwhile.
type recovery struct {
	mu    sync.Mutex // guards the fields below
	lost  seqset.Ranges
	ended bool
}

// add reports whether r has taken a loss.
func (r *recovery) add(from, to uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.lost = r.lost.With(from, to)
	}
	return !r.ended
}

func (r *recovery) end() seqset.Ranges {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	return r.lost
}

// recoverEngine reports and settles the losses that the log begins with, and then recovers the engine.
func (q *Queue) recoverEngine(met *recovery) {
	ls := q.state.openLog()
	if log, ok := q.ownLog().(LossLog); ok {
		var exact, atMost int
		for _, r := range log.Losses() {
			met.add(r.From, r.To)
			log.Settle(r.From, r.To)
			ls.appended, atMost = true, atMost+int(r.AtMost)
			if r.AtMost == 0 {
				exact++
			}
		}
		// A stream reports offsets. A subscription that has lost a record of its progress only repeats messages.
		if q.localConsumers() == nil && q.subscription() == nil {
			q.lost(exact)
			if atMost > 0 {
				q.owner.Lost(q, atMost, false)
			}
		}
	}
	q.engine.Recover()
	for _, r := range met.end() {
		q.noticeLoss(clock.Millis(), r.From, r.To)
	}
	if d := q.state.dedup; d != nil && !(Host{q}).Interrupted() {
		d.EndBatch(clock.Millis(), q.state.keepsChangelog()) // before any message: see dedup.Store.Load
	}
}

// Lost implements store.LossHandler.
func (h handler) Lost(from, to uint64) {
	q := h.q
	if h.recovery != nil && h.recovery.add(from, to) {
		return
	}
	q.post(inTurn, func(now int64) {
		if h.term == q.state.term && q.state.logState != nil {
			q.noticeLoss(now, from, to)
		}
	}, nil)
}

// noticeLoss tells the engine of a loss, unless the engine knows it.
func (q *Queue) noticeLoss(now int64, from, to uint64) {
	if ls := q.state.logState; !ls.lost.Has(from) && q.subscription() == nil {
		ls.lost = ls.lost.With(from, to)
		q.engine.Lost(now, from, to)
	}
}
