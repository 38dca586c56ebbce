package queue

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/dedup"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// live is the part of a queue's state that is needed only while the queue has messages or clients. A broker may have
// very many queues with neither. Such queues share one empty instance.
type live struct {
	ready       ready
	unacked     unacked
	arena       amqp.Arena       // memory of waiting and unsettled messages
	times       *timewheel.Wheel // when messages expire, only with Settings.ExpireAnywhere
	retries     *retries         // nil if no message waits for a retry
	undelivered *undelivered     // nil if no dead letter has to be sent again
	drops       *deferredDrops   // nil if no evicted message waits to be dropped
	order       *order           // nil without order by key
	dedup       *deduplicator    // nil if the queue knows no ids
	disk        disk
	uncommitted uncommitted // messages that wait to be committed
	*current                // nil while the queue has no runner

	firstAttempts *firstAttempts   // nil if there are none
	annotations   *annotationTable // nil if no message has been modified

	consumers  consumers
	selections selections
	steps      stepBudget
	members    map[Session]*member

	dirty    bool // deliveries may have become possible: call pump
	repeated bool // another node may have delivered the current message
	stays    bool // the source of the current message keeps it if it is refused
	mayWait  bool // see Event.MayWait

	// The current message is stored whatever its delivery mode, and is delivered only when it is committed. commitFirst
	// is true if its ids go into the changelog.
	commitFirst bool

	one [1]level // the ready messages of a queue without priorities
}

// current is the scratch memory for the message that the runner is handling. It is not part of live, because most
// queues that have messages or clients have no runner. It is zero between two messages.
type current struct {
	rec  store.Message // the record being passed to the log
	from *store.Origin // record on disk that the message replaces, if it came from another queue
	ids  dedup.IDs
}

var currents = sync.Pool{New: func() any { return new(current) }}

// idleLive is shared by all idle queues, and never changed.
var idleLive = newLive(0)

var lives sync.Pool

func newLive(maxPriority uint8) *live {
	l, _ := lives.Get().(*live)
	if l == nil {
		l = new(live)
	}
	l.ready.levels = l.one[:]
	if maxPriority > 0 {
		l.ready = newReady(maxPriority)
	}
	return l
}

// begin gives the queue scratch memory, and an idle queue its own live state. The caller is the runner, as for end.
func (s *state) begin() {
	if s.live == idleLive {
		s.live = newLive(s.cfg.MaxPriority)
		s.unacked.gen, s.uncommitted.entered, s.order = s.gen, s.seq, s.newOrder()
	}
	if s.current == nil {
		s.current = currents.Get().(*current)
	}
}

// end returns the live state to the pool if the queue no longer needs it, and reports whether it did.
func (s *state) end() bool {
	l := s.live
	if l.current != nil {
		currents.Put(l.current)
		l.current = nil
	}
	if l == idleLive || len(l.members) > 0 || l.consumers.n > 0 || l.consumers.starved.first != nil ||
		s.total() > 0 || l.disk.counted != 0 || l.unacked.n > 0 || l.uncommitted.len() > 0 ||
		l.retries != nil || l.undelivered != nil || l.firstAttempts != nil || l.dedup != nil || !l.arena.Empty() ||
		l.uncommitted.opening != nil || s.sorting != nil || l.disk.messagesCharged != 0 || l.annotations != nil ||
		l.order != nil && (len(l.order.keys) > 0 || l.order.until != 0) {
		return false
	}
	s.chargeTimers(0)
	s.gen, s.live = l.unacked.gen, idleLive
	ring, u := l.one[0].ring, l.unacked // kept for the next queue's first messages
	*l = live{}
	if len(ring) <= fifoFirst {
		l.one[0].ring = ring
	}
	if u.slots <= slotsFirst {
		l.unacked.pages, l.unacked.slots, l.unacked.free = u.pages, u.slots, u.free
	}
	lives.Put(l)
	return true
}
