package broker

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/mirror"
)

// logState is this node's state around the log of changes: the next queue number, the queues by number, the proposals
// that wait for their results, and the goroutines that continue after a change.
type logState struct {
	next atomic.Uint64 // lower queue numbers are taken; changed only by the goroutine that applies changes

	index atomic.Uint64 // of the last entry that has changed definitions, or is changing them

	stopped context.Context // ends with Stop, while mu is held; then no task may begin
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	abandoning chan struct{} // has a value for each call of Abandon that has its turn
	editing    fair.Queue    // in changes, see proposeInTurn

	mu         sync.Mutex                // guards the fields below
	begun      bool                      // see Begin
	token      uint64                    // latest token; a token identifies a proposal of this process
	waiting    map[uint64]*proposal      // by token
	queues     map[mirror.GroupID]*Queue // all queues, by number; empty on a single node
	newest     time.Time                 // when the latest queue was created, after Begin
	knownBelow uint64                    // all nodes with a lease have the queues with lower numbers

	streamWaits    context.Context // parent of the waits for streams since FailPending; nil before the first
	endStreamWaits context.CancelFunc
}

func newLogState() *logState {
	// Tokens start from the current time, so that they differ from the tokens of earlier processes.
	s := &logState{token: uint64(time.Now().UnixNano()),
		waiting: make(map[uint64]*proposal), queues: make(map[mirror.GroupID]*Queue),
		abandoning: make(chan struct{}, maxAbandoning)}
	s.stopped, s.cancel = context.WithCancel(context.Background())
	s.next.Store(1)
	return s
}

// background runs f on a goroutine that Stop waits for.
func (s *logState) background(f func()) {
	if s.beginTask() {
		go func() { // ends with f
			defer s.tasks.Done()
			f()
		}()
	}
}

// beginTask makes Stop wait for a call of s.tasks.Done. After Stop it does nothing, and returns false.
func (s *logState) beginTask() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	running := s.stopped.Err() == nil
	if running {
		s.tasks.Add(1)
	}
	return running
}

func (s *logState) stop() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// pending returns a proposal of this process, nil if nobody waits for it.
func (s *logState) pending(token uint64) *proposal {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting[token]
}

// abandoned reports whether the source of a proposal of this process has given up waiting for it.
func (s *logState) abandoned(token uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, waits := s.waiting[token]
	return s.begun && !waits
}

// register makes q known by its number, by which the nodes of a cluster refer to it.
func (b *Broker) register(q *Queue) {
	if b.standalone != nil || q.number == 0 {
		return
	}
	b.logState.mu.Lock()
	defer b.logState.mu.Unlock()
	b.logState.queues[mirror.GroupID(q.number)] = q
	if b.logState.begun {
		b.logState.newest = time.Now()
	}
}

func (s *logState) unregister(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.queues, mirror.GroupID(q.number))
}

// QueueNumbered returns the queue with that Number, of any vhost, on a node of a cluster; nil if there is none.
func (b *Broker) QueueNumbered(n mirror.GroupID) *Queue {
	if n&unloggedBit != 0 {
		return b.unlogged.numbered(uint64(n))
	}
	b.logState.mu.Lock()
	defer b.logState.mu.Unlock()
	return b.logState.queues[n]
}

// queuesWhere returns the queues that the function which selects. The result is sorted by number, so the order is the
// same on all nodes.
func (b *Broker) queuesWhere(which func(*Queue) bool) (out []*Queue) {
	b.logState.mu.Lock()
	for _, q := range b.logState.queues {
		if which(q) {
			out = append(out, q)
		}
	}
	b.logState.mu.Unlock()
	slices.SortFunc(out, func(a, b *Queue) int { return cmp.Compare(a.number, b.number) })
	return out
}

// Go runs f on a goroutine that Stop waits for, unless Stop was called. Stop closes stopped.
func (b *Broker) Go(f func(stopped <-chan struct{})) {
	b.logState.background(func() { f(b.logState.stopped.Done()) })
}

// hasBegun reports whether Begin has started the queues.
func (b *Broker) hasBegun() bool {
	b.logState.mu.Lock()
	defer b.logState.mu.Unlock()
	return b.logState.begun
}
