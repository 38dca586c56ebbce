package queue

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// live is the part of a queue's state that means something only while there are messages or somebody uses the
// queue. A broker may have very many queues of which neither is true: these share one that says so.
type live struct {
	ready    ready
	unacked  unacked
	arena    amqp.Arena // for what waits, and what clients have not settled
	times    *timeline  // when messages expire, only with Settings.ExpireAnywhere
	retries  *retries   // nil if no message waits for being ready again
	strays   *strays    // nil if no dead letter has to be sent again
	disk     disk
	incoming incoming      // wait to be committed
	rec      store.Message // scratch memory: what a log is being given
	from     *store.Origin // the message that the one at hand replaces on disk, if it came from another queue

	consumers consumers
	members   map[Session]*member

	dirty  bool // messages and consumers may be waiting for each other: pump
	redone bool // another node may have delivered the message at hand
	stays  bool // the message at hand stays where it was if it is refused

	one [1]level // the ready messages of a queue without priorities
}

// nothing is shared by all idle queues, and never changed.
var nothing = newLive(0)

var lives sync.Pool

func newLive(maxPriority uint8) *live {
	l, _ := lives.Get().(*live)
	if l == nil {
		l = new(live)
	}
	if l.ready.levels = l.one[:]; maxPriority > 0 {
		l.ready = newReady(maxPriority)
	}
	return l
}

// begin makes an idle queue ready for events. The caller is the runner, as for end.
func (s *state) begin() {
	if s.live != nothing {
		return
	}
	s.live = newLive(s.cfg.MaxPriority)
	s.unacked.gen, s.incoming.entered = s.gen, s.seq
}

// end gives the memory back that an idle queue does not need, and reports whether s is one.
func (s *state) end() bool {
	l := s.live
	if l == nothing || len(l.members) > 0 || len(l.consumers.all)+len(l.consumers.starved) > 0 ||
		l.ready.n > 0 || l.disk.n > 0 || l.disk.counted != 0 || l.unacked.n > 0 || l.incoming.len() > 0 ||
		l.retries != nil || l.strays != nil || !l.arena.Empty() {
		return false
	}
	s.gen, s.live = l.unacked.gen, nothing
	ring, slots := l.one[0].ring, l.unacked.slots // the next queue's first messages need them
	*l = live{}
	if len(ring) <= fifoFirst {
		l.one[0].ring = ring
	}
	if cap(slots) <= slotsFirst {
		clear(slots)
		l.unacked.slots = slots[:0]
	}
	lives.Put(l)
	return true
}
