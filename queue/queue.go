package queue

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/rpc"
)

// Owner is a queue's interface to the broker. Its methods are called by the queue's runner and must not wait for a
// queue.
type Owner interface {
	// DeadLetter publishes a message that q has dropped to its dead-letter exchange. d is borrowed.
	DeadLetter(q *Queue, d *Dropped)
	// Lost reports that n messages could not be read back from disk; unless exact, at most n. It may wait for the disk.
	Lost(q *Queue, n int, exact bool)
	// Expired reports that the queue has been unused for Settings.Expires, or that it is an auto-delete queue whose
	// last consumer was lost with a link or a node. The owner deletes the queue, from another goroutine.
	Expired(q *Queue)
	// Deleted reports that a client of another node has deleted the queue. That node removes the queue's definition.
	Deleted(q *Queue)
	// Active reports the first activity of the queue since the last call of Collect.
	Active(q *Queue)
	// TraceStep reports a step in the history of a traced message (amqp.Message.Trace). m is borrowed. If m is nil, the
	// step applies to all messages that were ready.
	TraceStep(q *Queue, m *amqp.Message, what trace.What)
	// Options returns the optional parts, which never change. Any goroutine may call it.
	Options() *OwnerOptions
}

// OwnerOptions are the parts of an Owner that may be nil. The functions must not block.
type OwnerOptions struct {
	Account *Account // to which the queues are charged
	// CheckDelivered reports that the check of a transaction, which is borrowed, has reached a consumer.
	CheckDelivered func(check *amqp.Message)
	// SelectorStepLimit reports a message for which a selector needs more than selector.MaxSteps. The message passes a
	// selector that would skip it for good: that of a subscription, or of a stream's consumer. Otherwise it stays.
	SelectorStepLimit func(q *Queue, passes bool)
	// Reused reports that the stream of the subscription q has lost the messages from an offset on, and has other
	// messages in their place. A subscription needs it.
	Reused func(q *Queue, from uint64)
	// AllowsSections reports whether all nodes can read a message with amqp.FlagSections. Any goroutine may call it.
	AllowsSections func() bool
	// CopiesWait reports whether a system queue must not begin to pass on a further message. Nothing announces the end.
	CopiesWait func() bool
}

// NoOptions are for an Owner without optional parts.
var NoOptions OwnerOptions

// A Queue is one queue. Its methods may be called by any goroutine.
type Queue struct {
	// immutable
	owner    Owner
	inboxMax int // bytes

	cfg    atomic.Pointer[Config] // the runner uses state.cfg, which follows it: see Reconfigure
	leads  atomic.Bool            // see Leads
	vacant atomic.Bool            // the queue waits for a worker; whoever clears the flag is the runner

	// guarded by mu, which is held for a few instructions
	mu          sync.Mutex
	phase       phase
	unavailable bool            // paused for too long: new requests fail at once, see failPending
	mirrors     bool            // Storage.Mode is set, so the queue may be paused
	reported    bool            // Owner.Active was called since the last Collect
	slow        <-chan struct{} // publishers wait for it while the disk is behind; else nil
	successor   *Queue          // gets the publishes after ReplaceBy; else nil
	timer       *time.Timer
	timerAt     int64 // Unix milliseconds when timer fires, 0 if it is not armed

	// owned by the runner
	proxy  *Proxy // takes the events while another node leads; else nil
	engine Engine // immutable
	state  state
	work   *work // nil while the queue has no runner and is not paused; there is no inbox then
}

// A phase determines whether a queue has a runner, and what happens to events.
//
//	idle ⇄ running ⇄ paused
//	          ↓
//	  deleted, stopped
//
// Submit and Post start an idle queue; post with atOnce starts a queue in any phase. The runner makes all other
// transitions.
type phase uint8

const (
	idle    phase = iota // no runner: the next event starts one
	running              // events wait in the inbox until the runner takes them
	paused               // no runner: events wait in the inbox, because Storage.Mode returned Paused
	deleted              // events are refused; their messages count as deleted with the queue
	stopped              // events are refused; their messages are not stored anywhere
)

// work is the memory that a queue needs only while it is running or paused.
type work struct {
	// owned by the runner
	out      Effects
	outgoing []rpc.Message // to be sent to another node
	newest   uint64        // state.newest before the batch, see classic.beginBatch

	upcoming [dedup.PrefetchMax]*amqp.Message // scratch for prefetch

	// guarded by the queue's mu
	inbox    []Event
	bytes    int               // memory of the messages in inbox
	urgent   []func(now int64) // functions that the runner calls before the next batch
	drained  chan struct{}     // made by a waiting publisher, closed when the runner takes the inbox
	spare    []Event           // empty slice for the next inbox
	snapshot statsSnapshot     // snapshot of the state before the current batch
}

var works = sync.Pool{New: func() any { return new(work) }}

// largeInboxes has the empty slices for more than smallInbox events, as *[]Event. They are pooled apart from works.
// Otherwise one busy queue would enlarge work after work, and thousands of waiting queues would keep that memory.
var largeInboxes sync.Pool

const smallInbox = 64

// DefaultInboxMax is the default size limit of an inbox, in bytes of messages. Beyond it publishers wait.
const DefaultInboxMax = 16 << 20

// eventOverhead is the approximate memory that a message in an inbox needs besides its data, in bytes. The effects of
// the message's batch are included. Without this overhead an inbox would take a million empty messages.
const eventOverhead = 512

// New creates a queue that this node leads. A durable queue keeps its persistent messages in st, and starts with those
// that st already has. Any queue uses st for messages that do not fit in the cache. st may be the zero Storage.
func New(cfg Config, set Settings, owner Owner, inboxMax int, st Storage) *Queue {
	return NewWithEngine(nil, cfg, set, owner, inboxMax, st)
}

// NewWithEngine is like New, with the engine that newEngine creates. nil means this package's engine for cfg. The
// engines of streams and of system queues are in the packages stream and system.
func NewWithEngine(newEngine EngineFactory, cfg Config, set Settings, owner Owner, inboxMax int, st Storage) *Queue {
	q := newQueue(newEngine, cfg, set, owner, inboxMax)
	q.leads.Store(true)
	// The caller is the runner, so events that the recovery causes wait in the inbox.
	q.phase, q.work = running, works.Get().(*work)
	q.work.out.queue = q
	q.state.begin()
	if st.Stalled == nil {
		q.use(st)
	} else if !q.useUnlessStalled(st) {
		return q
	}
	q.mu.Lock() // the timer may fire before arm returns
	defer q.mu.Unlock()
	if len(q.work.inbox)+len(q.work.urgent) > 0 {
		q.takeSnapshot(&q.work.snapshot)
		go q.runToEnd() // ends when the inbox is empty, or the queue pauses
		return q
	}
	if set.Expires > 0 {
		q.arm()
	}
	q.end()
	q.reported = false // the owner has not heard of q
	return q
}

// useUnlessStalled is like use, for a new queue. If the recovery stalls, it returns false, and leaves the recovery to a
// goroutine that has become the runner.
func (q *Queue) useUnlessStalled(st Storage) (done bool) {
	recovered, stalled := make(chan struct{}), make(chan struct{})
	go func() { // ends when the disk works, or the node stops
		q.use(st)
		if (Host{q}).Interrupted() {
			q.stepDown(clock.Millis())
		}
		select {
		case recovered <- struct{}{}:
		case <-stalled:
			q.runToEnd()
		}
	}()
	for !st.Stalled() {
		select {
		case <-recovered:
			return true
		case <-time.After(50 * time.Millisecond):
		}
	}
	close(stalled)
	return false
}

// newQueue returns a queue that has neither a Storage nor a Proxy yet.
func newQueue(newEngine EngineFactory, cfg Config, set Settings, owner Owner, inboxMax int) *Queue {
	q := &Queue{owner: owner, inboxMax: inboxMax}
	q.cfg.Store(&cfg)
	q.state = fresh(&cfg, set)
	if newEngine == nil {
		newEngine = builtinEngine(&cfg)
	}
	q.engine = newEngine(Host{q})
	return q
}

// use attaches storage st to the queue, and recovers the messages in it. The caller is the runner, or q is not shared
// yet.
func (q *Queue) use(st Storage) {
	if st.Open == nil {
		return
	}
	if sub := q.subscription(); sub != nil {
		st = sub.wrap(st)
	}
	q.mu.Lock()
	q.mirrors = st.Mode != nil
	q.mu.Unlock()
	q.state.storage = &storage{
		cache: st.Cache, onDisk: st.OnDisk, mode: st.Mode, interrupted: st.Interrupted,
		raiseWatermark: st.RaiseWatermark, sync: st.Sync,
	}
	q.state.storage.account = q.owner.Options().Account
	if a := q.state.storage.account; a != nil {
		q.state.storage.memory = a.memory
	}
	if q.state.cfg.Type.BestEffort() { // it drops the messages that do not fit in memory
		return
	}
	var met *recovery
	if st.Recovered {
		met = new(recovery)
	}
	open := st.Open // so that the closure does not retain all of st
	q.state.storage.open = func() Log {
		log := open()
		q.owner.Options().Account.addLog(log)
		log.Handle(handler{q, q.state.term, met}, q.state.set.Flush)
		return log
	}
	if st.Recovered {
		q.recoverEngine(met)
	}
}

// Start checks the messages that the queue has recovered from disk: some may have expired, or exceed a limit. The owner
// calls Start once the exchanges and queues for their dead letters exist.
func (q *Queue) Start() {
	if q.engine.NeedsStart() {
		q.Resume()
	}
}

// Submit passes events to the queue, in order. If the queue is idle, the caller becomes its runner and also processes
// events that arrive meanwhile. Otherwise the events are left in the inbox. A caller that publishes waits while the
// inbox is over its limit or the disk is behind. That is how a queue slows its publishers. The events and their
// messages are borrowed.
func (q *Queue) Submit(events []Event) {
	f := NewFlusher()
	f.Submit(q, events)
	f.Close()
}

// submit is Submit, except that it returns the channel that the caller has to wait for, or nil.
func (q *Queue) submit(events []Event, f *Flusher) (wait <-chan struct{}) {
	q.mu.Lock()
	isPaused := false
	if q.phase == idle {
		q.begin()
		q.mu.Unlock()
		if q.mayContinue() {
			q.step(events, f)
			q.run(f, runRounds)
			return q.diskBehind(events)
		}
		isPaused = true
		q.mu.Lock()
	}
	if q.hasEnded() {
		q.turnAway(events)
		return nil
	}
	if publishes := q.work.enqueue(events); publishes {
		wait = q.slow // already closed if the disk has caught up
		if q.work.bytes > q.inboxMax {
			wait = q.work.full()
		}
	}
	unavailable := q.unavailable
	q.mu.Unlock()
	// A publisher that shares the time slices with the workers would otherwise fill thousands of inboxes in its own.
	if isPaused || f.Pacer.Active() && q.vacant.Swap(false) {
		q.run(f, runRounds)
	}
	if unavailable {
		q.post(atOnce, q.failPending, nil)
	}
	return wait
}

// mayContinue applies the current Storage.Mode, and reports whether the next batch may be processed now. The caller is
// the runner.
func (q *Queue) mayContinue() bool {
	s := &q.state
	if s.storage.mode == nil || s.closed() || s.halted || q.localConsumers() != nil {
		return true
	}
	switch mode := s.storage.mode(); {
	case mode == Paused:
		return false
	case (mode == Committed) != s.disk.committed:
		s.disk.committed = mode == Committed
		s.uncommitted.entered = s.seq
	}
	s.mirrored = s.disk.committed
	s.refreshWatermark()
	return true
}

// Wake makes the queue call Storage.Mode again, even if its inbox is empty.
func (q *Queue) Wake() { q.post(atOnce, func(int64) {}, nil) }

// takeEvents removes the events of the kinds from first to last from the inbox, and returns these events. The kinds
// have no messages. The caller is the runner, between two batches.
func (q *Queue) takeEvents(first, last kind) (events []Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.work.inbox = slices.DeleteFunc(q.work.inbox, func(ev Event) bool {
		taken := ev.kind >= first && ev.kind <= last
		if taken {
			events = append(events, ev)
		}
		return taken
	})
	return events
}

// Post submits events without running the queue and without waiting. Post is for callers that run another queue. The
// events and their messages are borrowed.
func (q *Queue) Post(events ...Event) {
	if q.enter(events...) {
		q.start()
	}
}

// enter leaves events in the inbox, and reports whether the caller has become the runner.
func (q *Queue) enter(events ...Event) (runner bool) {
	q.mu.Lock()
	if q.hasEnded() {
		q.turnAway(events)
		return false
	}
	runner = q.phase == idle
	if runner {
		q.begin()
	}
	q.work.enqueue(events)
	q.mu.Unlock()
	return runner
}

// begin makes the caller the runner. q.mu is held.
func (q *Queue) begin() {
	q.phase = running
	q.work = works.Get().(*work)
	q.work.out.queue = q
	q.state.begin()
	q.takeSnapshot(&q.work.snapshot)
}

// end ends the caller's role as the runner. The inbox is empty, and q.mu is held.
func (q *Queue) end() {
	if w := q.work; w.inbox != nil {
		w.spare, w.inbox = w.inbox, nil
	}
	if w := q.work; cap(w.spare) > smallInbox {
		largeInboxes.Put(new(w.spare))
		w.spare = nil
	}
	q.work.snapshot.forget()
	q.work.out.queue = nil
	if q.state.end() && q.timerAt == 0 && q.timer != nil {
		q.timer.Stop()
		q.timer = nil
	}
	works.Put(q.work)
	q.work = nil
	q.phase = q.state.final
	q.reported = true
}

// enqueue appends events to the inbox and retains their messages. The result reports whether there are any messages.
// q.mu is held.
func (w *work) enqueue(events []Event) (publishes bool) {
	for i := range events {
		if m := events[i].msg; m != nil {
			m.Retain(1)
			w.bytes += m.Footprint() + eventOverhead
			publishes = true
		}
	}
	if w.inbox == nil {
		w.inbox, w.spare = w.spare, nil
	}
	if len(w.inbox)+len(events) > smallInbox && cap(w.inbox) <= smallInbox {
		if large, ok := largeInboxes.Get().(*[]Event); ok {
			w.inbox = append(*large, w.inbox...)
		}
	}
	w.inbox = append(w.inbox, events...)
	return publishes
}

// full returns the channel that a publisher waits for when the inbox is over its limit. q.mu is held.
func (w *work) full() <-chan struct{} {
	if w.drained == nil {
		w.drained = make(chan struct{})
	}
	return w.drained
}

// emptied wakes the waiting publishers after the runner has taken the inbox. q.mu is held.
func (w *work) emptied() {
	w.bytes = 0
	if w.drained != nil {
		close(w.drained)
		w.drained = nil
	}
}

// hasEnded reports whether the queue takes no more events. q.mu is held.
func (q *Queue) hasEnded() bool { return q.phase >= deleted || q.successor != nil }

// turnAway unlocks q.mu, and refuses or forwards the events for a queue that has ended.
func (q *Queue) turnAway(events []Event) {
	end, successor := q.phase, q.successor
	q.mu.Unlock()
	if successor != nil {
		forward(events, successor)
	} else {
		refuse(events, end)
	}
}

// refuse answers events that arrive after the queue was deleted or stopped. A publish to a deleted queue is confirmed
// as if its message had been consumed, unless its role forbids that.
func refuse(events []Event, end phase) {
	for i := range events {
		switch ev := &events[i]; {
		case ev.from != nil:
			ev.from.Confirmed([]uint64{ev.seq}, end == deleted && !ev.role.mustKnow())
		case ev.call != nil:
			if ev.call.gone != nil {
				ev.call.gone()
			}
			ev.call.end(callGone)
		}
	}
}

// slowBy sets the channel that publishers wait for while the disk is behind. A nil channel changes nothing.
func (q *Queue) slowBy(slow <-chan struct{}) {
	if slow != nil {
		q.mu.Lock()
		q.slow = slow
		q.mu.Unlock()
	}
}

// diskBehind returns the channel that a publisher waits for while the disk is behind, or nil. Other submitters leave
// q.slow for the next publisher, which may find the queue running and has no other way to know.
func (q *Queue) diskBehind(events []Event) <-chan struct{} {
	if !slices.ContainsFunc(events, func(ev Event) bool { return ev.msg != nil }) {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	slow := q.slow
	q.slow = nil
	return slow
}

// settled completes the work of earlier events before a call runs. So when the caller gets its answer, earlier dead
// letters have been passed to their destinations.
func (s *state) settled(now int64, q *Queue, out *Effects) {
	s.finish(now, q, out)
	out.flushDeliveries()
	out.flushDead(q)
}

// arm sets the timer to the queue's deadline. The caller is the runner, or q is not shared yet; q.mu is held.
func (q *Queue) arm() {
	q.wakeAt(q.deadline())
}

// wakeAt schedules tick for a time in Unix milliseconds; 0 cancels it. q.mu is held.
func (q *Queue) wakeAt(at int64) {
	if at == q.timerAt || q.state.closed() {
		return
	}
	q.timerAt = at
	if at == 0 {
		q.timer.Stop()
		return
	}
	wait := clock.Until(time.UnixMilli(at))
	if q.timer == nil {
		q.timer = time.AfterFunc(wait, q.tick)
	} else {
		q.timer.Reset(wait)
	}
}

// shut stops the timer of a deleted or stopped queue. The caller is the runner.
func (q *Queue) shut() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.timer != nil {
		q.timer.Stop()
	}
}

// tick runs when the timer fires. It causes a batch. In a pause that has timed out, it fails the pending events.
func (q *Queue) tick() {
	q.mu.Lock()
	at, isPaused := q.timerAt, q.phase == paused
	q.timerAt = 0
	early := isPaused && clock.Millis() < at // the timer had fired for another deadline when the pause began
	if early {
		q.wakeAt(at)
	}
	q.mu.Unlock()
	switch {
	case early:
	case isPaused:
		q.post(atOnce, q.failPending, nil)
	default:
		f := q.pacedFlusher()
		f.Submit(q, []Event{{kind: kindTick}})
		f.Close()
	}
}
