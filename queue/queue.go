package queue

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue/note"
)

// Owner is the broker as a queue sees it. Its methods are called by the queue's runner and must not wait for a queue.
type Owner interface {
	// DeadLetter publishes a message that q has dropped to its dead-letter exchange. d is borrowed.
	DeadLetter(q *Queue, d *Dropped)
	// Lost says that n messages could not be read back from disk.
	Lost(q *Queue, n int)
	// Expired says that nobody has used the queue for s.Expires: delete it, from another goroutine.
	Expired(q *Queue)
	// Deleted says that a client of another node has deleted the queue. That node is to remove the queue's definition.
	Deleted(q *Queue)
	// Active says that something has happened to the queue since Collect was called last.
	Active(q *Queue)
	// TraceStep says what has happened to a message that is followed (amqp.Message.Trace), which is borrowed;
	// or, if m is nil, to all that were ready.
	TraceStep(q *Queue, m *amqp.Message, what trace.What)
}

// A Queue is one queue. Its methods may be called by any goroutine.
type Queue struct {
	// immutable
	cfg      Config
	owner    Owner
	inboxMax int // bytes

	// guarded by mu, which is held for a few instructions
	mu       sync.Mutex
	phase    phase
	hopeless bool            // patience with a resting queue has run out: new requests fail at once, see giveUp
	down     bool            // the same for a queue that no node serves, see away
	mirrors  bool            // Storage.Mode may have it rest
	reported bool            // the owner knows that the queue is active
	slow     <-chan struct{} // publishers wait for it while the disk is behind; nil if it is not
	timer    *time.Timer
	timerAt  int64 // Unix milliseconds when timer fires, 0 if it is not armed

	// owned by the runner
	away  *away // acts in place of rules while another node serves the queue; else nil
	rules rules // immutable
	state state
	work  *work // nil while nobody runs the queue, which has no inbox then
}

// A phase says whether a queue has a runner, and what happens to events.
//
//	idle ⇄ running ⇄ resting
//	          ↓
//	  deleted, stopped
//
// Submit and Post make an idle queue run, and post any queue; the runner makes it all else.
type phase uint8

const (
	idle    phase = iota // no runner: the next event brings one
	running              // events wait in the inbox until the runner takes them
	paused               // no runner: events wait in the inbox, because Storage.Mode says so
	deleted              // events are refused; their messages are gone with the queue
	stopped              // events are refused; their messages are not safe anywhere
)

// work is the memory that a queue has only while it runs or rests.
type work struct {
	// owned by the runner
	out   effects
	notes []note.Note // for another node

	// guarded by the queue's mu
	inbox   []Event
	bytes   int               // of the messages in inbox
	aside   []func(now int64) // for the runner, before it looks at the inbox again
	drained chan struct{}     // made by a publisher that waits, closed when the inbox is taken
	spare   []Event           // for the next inbox
	seen    glance            // of the state before the present batch
}

var works = sync.Pool{New: func() any { return new(work) }}

// DefaultInboxMax is how many bytes of messages may wait in an inbox before publishers have to.
const DefaultInboxMax = 16 << 20

// New makes a queue. With a storage, a durable queue keeps its persistent messages there, and begins with those
// that were there before; any queue leaves there what the cache has no room for.
func New(cfg Config, set Settings, owner Owner, inboxMax int, st Storage) *Queue {
	q := &Queue{cfg: cfg, owner: owner, inboxMax: inboxMax}
	q.rules = cfg.Type.rules(q)
	q.state = fresh(&q.cfg, set)
	q.state.begin()
	q.use(st)
	q.mu.Lock() // the timer may fire before arm returns
	defer q.mu.Unlock()
	if set.Expires > 0 {
		q.arm()
	}
	q.state.end()
	return q
}

// use attaches storage st to the queue, and takes over the messages that are there. The caller is the runner,
// or nobody else knows q yet.
func (q *Queue) use(st Storage) {
	if st.Open == nil {
		return
	}
	q.mu.Lock()
	q.mirrors = st.Mode != nil
	q.mu.Unlock()
	open := st.Open // not all of st, for as long as there is the queue
	q.state.depot = &depot{cache: st.Cache, gate: st.Gate, mode: st.Mode, claim: st.Claim, sync: st.Sync}
	q.state.depot.open = func() Log {
		log := open()
		log.Handle(q.handler(), q.state.set.Flush)
		return log
	}
	if st.Recovered {
		q.rules.recover()
	}
}

// Start looks at the messages that the queue found on disk: some may have expired, or be more than a limit
// allows. The owner calls it when their dead letters find the exchanges and queues that they go to.
func (q *Queue) Start() {
	if q.rules.logged() {
		q.Resume()
	}
}

// Config returns how the queue was declared. The caller does not change it.
func (q *Queue) Config() *Config { return &q.cfg }

// Submit hands over events, in order. If nobody runs the queue, the caller does until they and what comes meanwhile are
// used up. Otherwise they are left in the inbox, and if that holds more than its limit the caller waits: that is how a
// queue slows its publishers. events is borrowed; the messages in it are too.
func (q *Queue) Submit(events []Event) {
	q.mu.Lock()
	isPaused := false
	if q.phase == idle {
		q.begin()
		q.mu.Unlock()
		if q.mayGoOn() {
			q.step(events)
			q.run(true)
			q.waitForDisk(events)
			return
		}
		isPaused = true
		q.mu.Lock()
	}
	if p := q.phase; p >= deleted {
		q.mu.Unlock()
		refuse(events, p)
		return
	}
	var wait <-chan struct{}
	if publishes := q.leave(events); publishes {
		wait = q.slow // closed long ago, if the disk has caught up
		if q.work.bytes > q.inboxMax {
			wait = q.full()
		}
	}
	hopeless := q.hopeless
	q.mu.Unlock()
	if isPaused {
		q.run(true)
	}
	if hopeless {
		q.post(atOnce, q.giveUp, nil)
	}
	if wait != nil {
		<-wait
	}
}

// mayGoOn asks how the next batch is to be treated, and whether there is to be one now. The caller is the runner.
func (q *Queue) mayGoOn() bool {
	s := &q.state
	if s.depot.mode == nil || s.closed() || s.halted {
		return true
	}
	switch mode := s.depot.mode(); {
	case mode == Resting:
		return false
	case (mode == Committed) != s.disk.committed:
		s.disk.committed = mode == Committed
		s.incoming.entered = s.seq
	}
	s.learnGranted()
	return true
}

// Down reports whether the queue has been out of reach for so long that it keeps no message that comes now.
func (q *Queue) Down() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.down || q.hopeless
}

// Wake makes the queue ask Storage.Mode again, whether or not its inbox is empty.
func (q *Queue) Wake() { q.post(atOnce, func(int64) {}, nil) }

// Hold returns when the batch under way is over: of what comes after that Storage.Mode decides. It is for a
// queue that another node is to serve. What the queue had held back and let go is safe where it went.
func (q *Queue) Hold() {
	q.do(atOnce, q.state.takeBackTries)
	q.rules.land()
}

// Post hands over one event without ever running the queue or waiting: for callers that run another queue.
func (q *Queue) Post(ev Event) {
	q.mu.Lock()
	if p := q.phase; p >= deleted {
		q.mu.Unlock()
		refuse([]Event{ev}, p)
		return
	}
	start := q.phase == idle
	if start {
		q.begin()
	}
	q.leave([]Event{ev})
	q.mu.Unlock()
	if start {
		go q.run(false) // ends when the inbox is empty
	}
}

// begin makes the caller the runner. q.mu is held.
func (q *Queue) begin() {
	q.phase = running
	q.work = works.Get().(*work)
	q.work.out.queue = q
	q.state.begin()
	q.glance(&q.work.seen)
}

// end ends that. q.mu is held.
func (q *Queue) end() {
	q.work.seen.forget()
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

// leave puts events in the inbox, with a reference for each message, and reports whether there are messages among them.
// q.mu is held.
func (q *Queue) leave(events []Event) (publishes bool) {
	for i := range events {
		if m := events[i].msg; m != nil {
			m.Retain(1)
			q.work.bytes += m.Footprint()
			publishes = true
		}
	}
	w := q.work
	if w.inbox == nil {
		w.inbox, w.spare = w.spare, nil
	}
	w.inbox = append(w.inbox, events...)
	return publishes
}

// full returns a channel that a publisher has to wait for: the inbox is over its limit. q.mu is held.
func (q *Queue) full() <-chan struct{} {
	if q.work.drained == nil {
		q.work.drained = make(chan struct{})
	}
	return q.work.drained
}

// emptied lets publishers go on: the inbox was taken. q.mu is held.
func (q *Queue) emptied() {
	w := q.work
	w.bytes = 0
	if w.drained != nil {
		close(w.drained)
		w.drained = nil
	}
}

// refuse answers for events that came after the queue's end. Publishers take the messages of a deleted one for
// consumed, unless they need to know.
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

// runRounds is how many inboxes a goroutine that came by with events of its own empties for others before it leaves the
// queue to a goroutine made for that.
const runRounds = 8

// run empties the inbox. The caller is the runner, and ceases to be.
func (q *Queue) run(submitter bool) {
	w := q.work
	var used []Event
	for round := 0; ; round++ {
		goOn := q.mayGoOn()
		q.mu.Lock()
		q.hopeless = q.hopeless && !goOn
		q.down = q.away != nil && q.away.down
		news := !q.reported
		if used != nil {
			w.spare = used[:0]
		}
		if aside := w.aside; aside != nil {
			w.aside, used = nil, nil
			q.mu.Unlock()
			for _, f := range aside {
				f(time.Now().UnixMilli())
			}
			if q.mayGoOn() {
				q.step(nil) // the changes may have effects
			}
			continue
		}
		if len(w.inbox) == 0 && w.out.empty() {
			if w.inbox != nil {
				w.spare, w.inbox = w.inbox, nil
			}
			q.arm()
			q.end()
			q.mu.Unlock()
			if news {
				q.owner.Active(q)
			}
			return
		}
		if !goOn {
			q.park()
			q.mu.Unlock()
			return
		}
		if submitter && round == runRounds {
			q.mu.Unlock()
			go q.run(false) // ends when the inbox is empty
			return
		}
		q.reported = true
		q.glance(&w.seen)
		batch := w.inbox
		w.inbox, w.spare = w.spare, nil
		q.emptied()
		q.mu.Unlock()
		if news {
			q.owner.Active(q)
		}
		q.step(batch)
		for i := range batch {
			if m := batch[i].msg; m != nil {
				m.Release(1)
			}
			batch[i] = Event{}
		}
		if cap(batch) > 1<<14 {
			batch = nil
		}
		used = batch
	}
}

// step applies a batch of events and hands over its effects. The caller is the runner.
func (q *Queue) step(events []Event) { q.acting().step(time.Now().UnixMilli(), events, &q.work.out) }

// slowBy sets a channel that publishers have to wait for, because the disk is behind; nil changes nothing.
func (q *Queue) slowBy(slow <-chan struct{}) {
	if slow != nil {
		q.mu.Lock()
		q.slow = slow
		q.mu.Unlock()
	}
}

// waitForDisk makes a publisher wait while the disk is behind.
func (q *Queue) waitForDisk(events []Event) {
	q.mu.Lock()
	slow := q.slow
	q.slow = nil
	q.mu.Unlock()
	if slow == nil {
		return
	}
	for i := range events {
		if events[i].msg != nil {
			<-slow
			return
		}
	}
}

// arrived returns a function that says what became of the dead letter of a message that is in the log.
func (q *Queue) arrived(d *deadLetter) func(ok bool) {
	term, seq, why, again := q.state.term, d.seq, uint8(d.reason.Index()), d.again
	return func(ok bool) {
		what := kindArrived
		if !ok {
			what = kindStrayed
		}
		q.Post(Event{kind: what, why: why, term: term, seq: seq, again: again})
	}
}

// passedOn returns a function that answers for a dead letter that the queue has refused: it is safe elsewhere,
// or could not be kept there.
func (q *Queue) passedOn(to Publisher, seq uint64) func(ok bool) {
	return func(ok bool) {
		q.post(inTurn, func(int64) { q.work.out.confirms = append(q.work.out.confirms, confirm{to, seq, ok}) },
			func() {
				if _, guest := to.(*memory); !guest { // whose node knows by itself that the queue is gone
					to.Confirmed([]uint64{seq}, ok)
				}
			})
	}
}

// settled brings the queue to rest before a call looks at it. When a caller has its answer, earlier dead
// letters are where they went.
func (s *state) settled(now int64, q *Queue, out *effects) {
	s.finish(now, q, out)
	out.flushDeliveries()
	out.flushDead(q)
}

// arm sets the timer to the rules' deadline. The caller is the runner, or nobody else knows q yet; q.mu is held.
func (q *Queue) arm() {
	q.wakeAt(q.acting().deadline())
}

// wakeAt has tick called at a time in Unix milliseconds; 0: not at all. q.mu is held.
func (q *Queue) wakeAt(at int64) {
	if at == q.timerAt || q.state.closed() {
		return
	}
	q.timerAt = at
	if at == 0 {
		q.timer.Stop()
		return
	}
	wait := time.Until(time.UnixMilli(at))
	if q.timer == nil {
		q.timer = time.AfterFunc(wait, q.tick)
	} else {
		q.timer.Reset(wait)
	}
}

// shut stops the clock of a queue that has come to its end. The caller is the runner.
func (q *Queue) shut() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.timer != nil {
		q.timer.Stop()
	}
}

func (q *Queue) tick() {
	q.mu.Lock()
	q.timerAt = 0
	isPaused := q.phase == paused
	q.mu.Unlock()
	if isPaused {
		q.post(atOnce, q.giveUp, nil)
		return
	}
	q.Submit([]Event{{kind: kindTick}})
}
