package queue

import (
	"math"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/workers"
)

// A Runner is the duty to run a queue that was idle. Its holder must call Run soon. The zero Runner has nothing to do.
type Runner struct {
	q     *Queue
	brief bool // the events that have woken the queue are few, and none of them takes long
}

// quietTime is the time without a call of Runner.Run after which a node is quiet. Work that comes faster goes to the
// workers, which run in parallel.
const quietTime = 30 * time.Microsecond

// Run runs the queue for one batch if the node is quiet and the batch is brief, because waking another thread costs
// more CPU than such a batch. Otherwise it leaves the queue to a worker. The caller may serve all vhosts, like the
// reader of a link, and must hold no lock that a queue needs.
func (r Runner) Run() {
	if r.q == nil {
		return
	}
	if a := r.q.owner.Options().Account; !r.brief || a != nil && !a.node.wasQuiet() {
		r.q.start()
		return
	}
	f := NewFlusher() // without a Pacer
	r.q.run(f, 1)
	f.Close()
}

// wasQuiet reports whether quietTime has passed since the previous call.
func (b *NodeBudget) wasQuiet() bool {
	now := clock.Now().UnixNano()
	return time.Duration(now-b.wokenAt.Swap(now)).Abs() >= quietTime
}

// enterBriefly is enter for a caller that may run the queue if brief is true.
func (q *Queue) enterBriefly(ev Event, brief bool) Runner {
	if !q.enter(ev) {
		return Runner{}
	}
	return Runner{q, brief}
}

// start passes the caller's role as the runner to another goroutine. The queues of a vhost share these goroutines,
// because one event may wake very many queues. Each vhost has its own, so its queues do not wait in line behind those
// of another vhost.
func (q *Queue) start() {
	if a := q.owner.Options().Account; a != nil {
		q.vacant.Store(true)
		a.runners.Add(q)
		return
	}
	go q.runToEnd() // ends when the inbox is empty, or the queue pauses
}

// runQueues is a goroutine of a.runners. It pauses while it is the pool's spare, and ends with its time slice. A pause
// between two tasks would only make the pool start another goroutine.
func (a *Account) runQueues(pool *workers.Pool[*Queue]) {
	f := NewFlusher()
	f.Pacer = a.Pacer("")
	f.pace()
	for q := range pool.Tasks {
		if q.vacant.Swap(false) {
			q.run(f, math.MaxInt)
		}
		if f.Pacer.Due() {
			break
		}
	}
	f.Close()
}

// runRounds is how many inboxes a caller of Submit processes for other goroutines before it hands the queue to a new
// goroutine.
const runRounds = 8

// runToEnd is run without a limit of rounds, for a caller without a Flusher.
func (q *Queue) runToEnd() {
	f := q.pacedFlusher()
	q.run(f, math.MaxInt)
	f.Close()
}

// pacedFlusher returns a Flusher for a goroutine that works for q alone.
func (q *Queue) pacedFlusher() *Flusher {
	f := NewFlusher()
	f.Pacer = q.owner.Options().Account.Pacer("")
	return f
}

// run processes the inbox until it is empty or the queue pauses. The caller is the runner until run returns. After the
// given number of rounds, or when selectors are costly, a new goroutine takes over.
func (q *Queue) run(f *Flusher, rounds int) {
	w := q.work
	var used []Event
	for round := 0; ; round++ {
		proceed := q.mayContinue()
		q.mu.Lock()
		q.unavailable = q.unavailable && !proceed
		news := !q.reported
		if used != nil {
			w.spare = used[:0]
		}
		if w.urgent != nil && rounds == 1 { // a recovery may wait for the caller of Runner.Run
			q.mu.Unlock()
			q.start()
			return
		}
		if urgent := w.urgent; urgent != nil {
			w.urgent, used = nil, nil
			q.mu.Unlock()
			q.runUrgent(urgent, f)
			continue
		}
		if len(w.inbox) == 0 && w.out.empty() {
			q.arm()
			q.end()
			q.mu.Unlock()
			if news {
				q.owner.Active(q)
			}
			return
		}
		if !proceed {
			q.pause()
			q.mu.Unlock()
			return
		}
		if round >= rounds || q.state.steps.overran && rounds != math.MaxInt {
			q.mu.Unlock()
			go q.runToEnd() // ends when the inbox is empty
			return
		}
		q.reported = true
		q.takeSnapshot(&w.snapshot)
		batch := w.inbox
		w.inbox, w.spare = w.spare, nil
		w.emptied()
		q.mu.Unlock()
		if news {
			q.owner.Active(q)
		}
		f.end(Outbox.Release) // a busy queue must neither delay earlier output nor spend its time on writing
		q.step(batch, f)
		used = releaseEvents(batch)
		if round > 0 { // after a single batch the caller pauses, without the queue
			f.pace()
		}
	}
}

// runUrgent calls the functions that were posted with atOnce. The caller is the runner, between two batches.
func (q *Queue) runUrgent(urgent []func(now int64), f *Flusher) {
	f.end(Outbox.Release)
	for _, do := range urgent {
		do(clock.Millis())
	}
	if q.mayContinue() {
		q.step(nil, f) // the changes may have effects
	}
}

// releaseEvents releases the messages of a batch from the inbox. The result is the slice for reuse, or nil if the slice
// is large.
func releaseEvents(batch []Event) []Event {
	for i := range batch {
		if m := batch[i].msg; m != nil {
			m.Release(1)
		}
		batch[i] = Event{}
	}
	if cap(batch) > 1<<14 {
		return nil
	}
	return batch
}
