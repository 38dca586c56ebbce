package queue

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/selector"
)

// A Host is the actor as its Engine sees it. Host is a concrete type, so that its small methods are inlined.
//
// The methods form three groups, which follow each other in this file:
//
//  1. Any goroutine may call these methods, and they never block.
//  2. Only the runner may call these methods: inside a method of the Engine, or inside a function that was passed to
//     Do or Post. They never block.
//  3. These methods wait for the runner. No runner may call them, not even that of another queue: runners that waited
//     for each other could deadlock.
type Host struct{ q *Queue }

// Group 1: any goroutine, never blocking.

// Queue returns the queue. A runner may call only those of its methods that do not wait, such as Post.
func (h Host) Queue() *Queue { return h.q }

// Config returns the queue's declaration. The caller must not change it.
func (h Host) Config() *Config { return h.q.Config() }

// Account returns the Account of the queue's vhost. It may be nil.
func (h Host) Account() *Account { return h.q.owner.Options().Account }

// AllowsSections is that of the queue's OwnerOptions, or else false. Any goroutine may call it.
func (h Host) AllowsSections() bool {
	allows := h.q.owner.Options().AllowsSections
	return allows != nil && allows()
}

// CopiesWait is that of the queue's OwnerOptions, or else false.
func (h Host) CopiesWait() bool {
	wait := h.q.owner.Options().CopiesWait
	return wait != nil && wait()
}

// ManagedLog returns the queue's log for an engine that lets the actor keep its uncommitted messages.
func (h Host) ManagedLog() ManagedLog { return ManagedLog(h) }

// Post makes the runner call f inside a batch, after the events submitted before. If the queue is closed by then, gone
// is called instead, on any goroutine. gone may be nil.
func (h Host) Post(f func(now int64), gone func()) { h.q.post(inTurn, f, gone) }

// PostFirst makes the runner call f after the current batch, ahead of the inbox, even if the queue is paused or closed.
// Changes of the leader wait in the same line.
func (h Host) PostFirst(f func(now int64)) { h.q.post(atOnce, f, nil) }

// PostOutcome reports the outcome of the message seq, which a Forwarder has passed on in the given Term. The runner
// calls failure, or Forwarder.Forwarded if failure is nil. The runner calls neither if this node has stepped down
// since.
func (h Host) PostOutcome(term uint32, seq uint64, failure func(now int64)) {
	ev := Event{kind: kindArrived, term: term, seq: seq}
	if failure != nil {
		ev.call = &call{f: failure}
	}
	h.q.Post(ev)
}

// Group 2: the runner only, never blocking.

// Settings returns the present settings. They are replaced, never changed, so the result stays valid on any goroutine.
func (h Host) Settings() *Settings { return h.q.state.set }

// Counters returns the queue's counters, for the engine to increment.
func (h Host) Counters() *Counters { return h.q.state.count() }

// Effects returns the effects of the present batch, for a function that was passed to Post.
func (h Host) Effects() *Effects { return &h.q.work.out }

// ApplyOutcomes applies the reports of the log and of PostOutcome that are in the inbox, where they would stay while
// the queue is paused. ApplyOutcomes must be called between two batches: in Drain, in StepDown, or through PostFirst.
func (h Host) ApplyOutcomes(now int64) { h.q.applyOutcomes(now, kindDurable) }

// ReportLost tells the queue's owner that n messages could not be read back from the log, unless n is 0.
func (h Host) ReportLost(n int) { h.q.lost(n) }

// Term changes whenever this node begins to lead. Work on another goroutine is out of date if it began in an earlier
// term, or if the queue has a Proxy by now.
func (h Host) Term() uint32 { return h.q.state.term }

// Halted reports whether the node's shutdown has begun: the engine must not accept, deliver or drop messages any more.
func (h Host) Halted() bool { return h.q.state.halted }

// Closed reports whether the queue is deleted or stopped. The engine must not use the log any more.
func (h Host) Closed() bool { return h.q.state.closed() }

// Deleted reports whether the queue is closed because it is deleted.
func (h Host) Deleted() bool { return h.q.state.final == deleted }

// Proxy returns the queue's Proxy; nil while this node leads.
func (h Host) Proxy() *Proxy { return h.q.proxy }

// Peers returns the other nodes that have an RPC session with this leader. The caller must not change or keep the list.
func (h Host) Peers() []*Peer { return h.q.state.peers }

// HasStorage reports whether OpenLog may be called. The result is false while the queue has a Proxy.
func (h Host) HasStorage() bool { return h.q.state.storage.open != nil }

// MayFailOver reports whether another node may become the leader, and continue with a copy of the log.
func (h Host) MayFailOver() bool { return h.q.state.storage.mode != nil }

// Mode returns the present result of Storage.Mode.
func (h Host) Mode() Mode {
	if mode := h.q.state.storage.mode; mode != nil {
		return mode()
	}
	return Direct
}

// Interrupted returns the present result of Storage.Interrupted.
func (h Host) Interrupted() bool {
	return h.q.state.storage.interrupted != nil && h.q.state.storage.interrupted()
}

// Log returns the queue's log; nil unless it was opened in this term. Engine.NeedsStart may call Log too.
func (h Host) Log() Log {
	if ls := h.q.state.logState; ls != nil {
		return ls.log
	}
	return nil
}

// OpenLog returns the queue's log, and opens it on first use. The log's reports come to Engine.Committed. The engine
// numbers its records, and calls Log.Submit.
func (h Host) OpenLog() Log { return h.q.state.openLog().log }

// Cache returns the node's cache from the queue's Storage; nil if there is no Storage.
func (h Host) Cache() *Cache { return h.q.state.storage.cache }

// Keep returns the borrowed message m, or a copy of m, with a reference that the engine must release. A copy is in the
// queue's arena, so a small message does not retain a large read buffer.
func (h Host) Keep(m *amqp.Message) *amqp.Message { return h.q.state.adopt(m) }

// Shrink frees the spare room of the arena. Call it when no result of Keep is in use.
func (h Host) Shrink() { h.q.state.arena.Shrink() }

// ChargeKept brings the vhost's charge for the arena up to date.
func (h Host) ChargeKept() { h.q.state.chargeMessages() }

// RoomForTimer reports whether the vhost has room for another timer in a timing wheel. If not, it logs the consequence.
func (h Host) RoomForTimer(consequence string) bool { return h.q.state.roomForTimer(consequence) }

// ChargeTimers charges the vhost for n more timers; n is negative for timers that are gone. The engine must release all
// its timers in StepDown and in Drop.
func (h Host) ChargeTimers(n int) { h.q.state.storage.memory.Timers.Add(int64(n) * timerOverhead) }

// Throttle makes publishers wait until room is closed. A nil channel changes nothing.
func (h Host) Throttle(room <-chan struct{}) { h.q.slowBy(room) }

// Publish applies a publish of the engine's own at once, without the inbox: through the Proxy, or else by a call of
// Engine.Publish. That call is made even after Queue.Halt. The event's message is borrowed.
func (h Host) Publish(now int64, ev Event) {
	if q := h.q; q.proxy != nil {
		q.proxy.publish(&ev, &q.work.out)
	} else {
		q.engine.Publish(now, (*Publication)(&ev), &q.work.out)
	}
}

// Select evaluates a selector, and charges its steps to the batch. A message is selected if sel needs too many steps
// for it. If deferred is true the batch has no steps left for m, and the engine must try again in a later batch.
func (h Host) Select(sel *selector.Selector, m *selector.Message) (selected, deferred bool) {
	steps := &h.q.state.steps
	if steps.defers(sel, m) {
		return false, true
	}
	return steps.evaluate(sel, m, true), false
}

// RenewSteps gives Select new steps. An engine calls it at the end of a batch that may have called Select.
func (h Host) RenewSteps() { h.q.state.steps.renew(h.q) }

// Pace lets other vhosts have the processor in the middle of a long batch. The caller must hold no lock.
func (h Host) Pace() { h.q.work.out.flusher.pace() }

// Group 3: never a runner, blocking.

// Do is like Post, but waits for f. It returns false without calling f if the queue is closed.
func (h Host) Do(f func(now int64)) bool { return h.q.do(inTurn, f) }

// DoFirst is like PostFirst, but waits for f.
func (h Host) DoFirst(f func(now int64)) { h.q.do(atOnce, f) }

// DoAsLeader is like Do, but calls f only if this node leads. Otherwise it returns an error for the client.
func (h Host) DoAsLeader(f func(now int64)) error { return h.q.doAsLeader(f) }

// Query asks the leader for a number. If this node leads, the runner calls local for the answer. Otherwise the Proxy
// sends an rpc.Query with the Consumer and More of query, and repeats the request to a new leader. The error is for the
// client.
func (h Host) Query(query rpc.Message, local func() (uint64, bool)) (value uint64, ok bool, err error) {
	w := request{kind: rpc.Query, query: &query}
	if h.q.doOrForward(&w, func(int64) { w.value, w.got = local() }) == callGone {
		return 0, false, h.q.Config().ErrGone()
	}
	return w.value, w.got, w.err
}

// LeaderStats asks the leader for the queue's statistics. Both results are nil if timeout fires first, or if the queue
// is closed. timeout may be nil. The error is for the client. Only an engine with LocalConsumers may call LeaderStats,
// because other queues may postpone the request.
func (h Host) LeaderStats(timeout <-chan time.Time) (*Stats, error) {
	w := &request{kind: rpc.GetStats}
	c := &call{request: w, done: make(chan callResult, 1), f: func(int64) { w.stats = new(h.q.stats()) }}
	h.q.Submit([]Event{{kind: kindCall, call: c}})
	select {
	case <-c.done:
		return w.stats, w.err
	case <-timeout:
		return nil, nil
	}
}
