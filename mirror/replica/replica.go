package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A replica is this node's copy of one queue, as a leader or as a mirror. It is an actor around a mirror.Group.
type replica struct {
	// immutable
	r  *Replicas
	id mirror.GroupID

	mu   sync.Mutex // guards work, its inbox and its spare; held for an append or a swap
	work *work      // nil while the replica is idle

	leads   atomic.Bool // for goroutines that need no exact answer
	repairs atomic.Bool // see repairSoon

	// owned by the runner
	opened      bool // local and group are made, by the first event
	deferring   bool // the queue's runner has yet to release the directLog: see log
	broken      bool // the log has lost entries, and the disk has failed since
	gone        bool // the queue is deleted
	stopped     bool // Replicas.stops has the queue
	quarantines bool // a goroutine copies entries that the leader lacks
	verifies    bool // a goroutine waits until another node has verified its copy
	refills     bool // the log was damaged, and is being rebuilt
	local       localLog
	group       mirror.Group
	decision    *mirror.Decision
	log         *log // log of the queue; nil unless this node leads
	*pending         // nil while the replica is idle and nothing is pending
}

// pending is the unfinished work of a replica. It is a separate allocation, because most idle replicas have none.
type pending struct {
	sendQueues []*sendQueue
	deferred   []event         // events for the group that wait while deferring is set
	congested  []mirror.NodeID // nodes whose links had no room for a frame
	tickAt     time.Duration   // deadline of the next tick; 0: none is scheduled
}

var pendings = sync.Pool{New: func() any { return new(pending) }}

// releasePending returns the replica's pending to the pool if it is empty.
func (p *replica) releasePending() {
	if len(p.sendQueues)+len(p.deferred)+len(p.congested) == 0 && p.tickAt == 0 {
		pendings.Put(p.pending)
		p.pending = nil
	}
}

// work is the scratch memory of a runner.
type work struct {
	out           mirror.Effects
	outcomes      []outcome
	watermarkRose bool // the queue may deliver more
	handOver      *mirror.Request
	entries       []store.Message // of the Ship at hand
	fresh         *batch          // messages that the queue has just appended
	sent          payload         // fresh, encoded
	head          []byte
	parts         [2][]byte
	held          [1]*amqp.Buffer

	// guarded by the replica's mu
	inbox []event
	spare []event // memory for the next inbox
}

// An outcome says whether a queue's messages up to an index are committed or refused.
type outcome struct {
	upTo mirror.Index
	ok   bool
}

var works = sync.Pool{New: func() any { return new(work) }}

// inlineRounds is the number of inboxes that a borrowed goroutine empties before it starts a goroutine for the rest.
const inlineRounds = 8

// post adds an event to the inbox. If the replica is idle, the caller becomes its runner, for at most inlineRounds.
func (p *replica) post(ev event) {
	if p.r.closed.Load() {
		ev.release()
		if ev.kind == called {
			ev.f()
		}
		return
	}
	p.mu.Lock()
	start := p.work == nil
	if start {
		p.work = works.Get().(*work)
	}
	w := p.work
	if w.inbox == nil {
		w.inbox, w.spare = w.spare, nil
	}
	w.inbox = append(w.inbox, ev)
	p.mu.Unlock()
	if start {
		p.run(true)
	}
}

// call makes the runner call f, and waits. It returns false, without calling f, if the queue is gone or the Replicas is
// closed.
func (p *replica) call(f func()) bool {
	done := make(chan struct{})
	ran := false
	p.post(event{kind: called, f: func() {
		if !p.r.closed.Load() && !p.gone {
			f()
			ran = true
		}
		close(done)
	}})
	<-done
	return ran
}

// callWith is like call, for a function that has effects.
func (p *replica) callWith(f func(*work)) bool {
	return p.call(func() { f(p.work) })
}

func (p *replica) run(borrowed bool) {
	w := p.work
	var used []event
	for round := 0; ; round++ {
		p.mu.Lock()
		if used != nil {
			w.spare = used[:0]
		}
		if len(w.inbox) == 0 {
			if w.inbox != nil {
				w.spare, w.inbox = w.inbox, nil
			}
			p.work = nil
			p.mu.Unlock()
			works.Put(w)
			return
		}
		if borrowed && round == inlineRounds {
			p.mu.Unlock()
			go p.run(false) // ends when the inbox is empty
			return
		}
		batch := w.inbox
		w.inbox, w.spare = w.spare, nil
		p.mu.Unlock()
		if p.pending == nil {
			p.pending = pendings.Get().(*pending)
		}
		for i := range batch {
			p.step(&batch[i], w)
			batch[i] = event{}
		}
		p.scheduleTick()
		p.releasePending()
		used = batch
		if cap(used) > 1024 {
			used = nil
		}
	}
}

// logWarning writes a line about the queue, like logError.
func (p *replica) logWarning(text string, args ...any) {
	p.r.opt.Log.Warn(text, append(p.r.opt.Describe(p.id), args...)...)
}

func (p *replica) logError(text string, args ...any) {
	p.r.opt.Log.Error(text, append(p.r.opt.Describe(p.id), args...)...)
}

// trace is set by tests that show events and effects.
var trace func(p *replica, what any)

// delete ends the replica: the queue is gone.
func (p *replica) delete() {
	if p.log != nil {
		p.stepDown()
	}
	p.gone = true
	p.local.storage.Drop()
	for i := range p.deferred {
		p.deferred[i].release()
	}
	p.deferred = nil
	p.r.watchdog.forget(p)
}
