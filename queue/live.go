package queue

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// live is the part of a queue's state that is needed only while the queue has messages or is busy. A broker may have
// very many queues that are neither. Such queues share one empty instance.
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

	selections selections
	steps      stepBudget

	dirty bool // deliveries may have become possible: call pump

	one        [1]level // the ready messages of a queue without priorities
	unreported int      // messages that this batch has found lost
	tickedAt   int64    // time of the last tick, see expiryPause
}

// clients is the part of a queue's state that is needed only while the queue has clients. It is apart from live,
// because most queues of devices have a consumer and no message.
type clients struct {
	consumers consumers
	members   members

	openSince      int64  // Unix milliseconds since when some consumer can take a message; 0: none can
	savedWatermark uint64 // disk.watermark while live is idleLive, so that the mirrors are not told again
}

// noClients is shared by all queues without clients and without a runner, and never changed.
var noClients = new(clients)

var clientsPool = sync.Pool{New: func() any { return new(clients) }}

// current is the scratch memory for the record that the runner passes to the log. It is not part of live, because most
// queues that have messages have no runner. It is zero between two records.
type current struct{ rec store.Message }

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
	if s.clients == noClients {
		s.clients = clientsPool.Get().(*clients)
	}
	if s.runs < busyRuns {
		s.runs++
	}
	if s.live == idleLive {
		s.live = newLive(s.cfg.MaxPriority)
		s.disk.watermark = s.savedWatermark
		s.unacked.gen, s.uncommitted.entered, s.order = s.gen, s.seq, s.newOrder()
	}
	if s.current == nil {
		s.current = currents.Get().(*current)
	}
}

// busyRuns is the number of runs between two collections of statistics from which a queue with consumers keeps its live
// state. Taking that state and returning it would cost a busy queue some time in each batch.
const busyRuns = 8

// consumersNeedLive reports whether the live state must stay for the consumers of an empty queue.
func (s *state) consumersNeedLive() bool {
	if s.consumers.starved.first != nil { // on a proxy also a consumer that has not started yet
		return true
	}
	return s.consumers.n > 0 && (s.runs == busyRuns || s.overtaking() || len(s.selections.idle) > 0 ||
		s.cfg.Subscribed != nil || s.conversion != nil)
}

// rest returns the memory that a queue has kept because it was busy. There is no runner, and the queue's mu is held.
func (s *state) rest() {
	s.runs = 0
	if s.live == idleLive || s.consumers.n == 0 || !s.end() {
		return
	}
	for _, g := range s.consumers.groups {
		for c := g.all.first; c != nil; c = c.links[byGroup].next {
			c.batch = nil
		}
	}
}

// end returns the live state to the pool if the queue no longer needs it, and reports whether it did.
func (s *state) end() bool {
	l := s.live
	if l.current != nil {
		currents.Put(l.current)
		l.current = nil
	}
	if l == idleLive || s.consumersNeedLive() ||
		s.total() > 0 || l.disk.counted != 0 || l.unacked.n > 0 || l.uncommitted.len() > 0 ||
		l.retries != nil || l.undelivered != nil || l.firstAttempts != nil || l.dedup != nil || !l.arena.Empty() ||
		l.uncommitted.opening != nil || s.sorting != nil || l.disk.messagesCharged != 0 || l.annotations != nil ||
		l.order != nil && (len(l.order.keys) > 0 || l.order.until != 0) {
		return false
	}
	s.chargeTimers(0)
	s.gen, s.savedWatermark, s.live = l.unacked.gen, l.disk.watermark, idleLive
	if s.consumers.n == 0 && s.members.len() == 0 && s.openSince == 0 {
		*s.clients = clients{}
		clientsPool.Put(s.clients)
		s.clients = noClients
	}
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
