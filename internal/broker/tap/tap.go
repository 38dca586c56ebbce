// Package tap copies routed messages to operators who watch them. A tap takes nothing away, and changes no route.
// Each vhost has a Set, to which the broker offers what this node routes. The management API opens the taps.
//
// A tap never makes a publisher wait. It holds a bounded number of copies, and counts the messages beyond them.
package tap

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// Limits.
const (
	SetMax      = 32      // taps of a vhost on one node
	messagesMax = 1000    // of a tap, between two calls of Take
	bytesMax    = 4 << 20 // likewise, before the last message
)

// A Set has the open taps of a vhost. The zero value is empty.
type Set struct {
	mu   sync.Mutex // held while open is replaced
	open atomic.Pointer[[]*Tap]
}

// A Wants selects messages by their address and their queues. Any goroutine may call it, and it must be fast.
type Wants func(m *amqp.Message, to []*exchange.Queue) bool

// A Tap collects copies of messages.
type Tap struct {
	set   *Set
	wants Wants

	mu      sync.Mutex // guards the fields below
	copies  []*amqp.Message
	bytes   int
	dropped int
	closed  bool
}

// IsEmpty reports whether there is no tap. It costs one load.
func (s *Set) IsEmpty() bool { return s.open.Load() == nil }

// Offer gives a copy of the borrowed message m to each tap that wants it. It does not block.
func (s *Set) Offer(m *amqp.Message, to []*exchange.Queue) {
	for _, t := range s.all() {
		if t.wants(m, to) {
			t.add(m)
		}
	}
}

func (s *Set) all() []*Tap {
	if all := s.open.Load(); all != nil {
		return *all
	}
	return nil
}

// Open returns a new tap, which must be closed; nil if the set has SetMax taps.
func (s *Set) Open(wants Wants) *Tap {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all()) == SetMax {
		return nil
	}
	t := &Tap{set: s, wants: wants}
	s.open.Store(new(append(slices.Clone(s.all()), t)))
	return t
}

func (t *Tap) add(m *amqp.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || len(t.copies) == messagesMax || t.bytes >= bytesMax {
		t.dropped++
		return
	}
	if m.Footprint() > bytesMax { // a copy would take long, and free little
		m.Retain(1)
	} else {
		m = m.Clone()
	}
	t.copies, t.bytes = append(t.copies, m), t.bytes+m.Footprint()
}

// Take returns the messages since the last call, and the number of those for which there was no room. The caller must
// release each message.
func (t *Tap) Take() (copies []*amqp.Message, dropped int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	copies, dropped = t.copies, t.dropped
	t.copies, t.bytes, t.dropped = nil, 0, 0
	return copies, dropped
}

// Close ends the tap.
func (t *Tap) Close() {
	s := t.set
	s.mu.Lock()
	if rest := slices.DeleteFunc(slices.Clone(s.all()), func(o *Tap) bool { return o == t }); len(rest) > 0 {
		s.open.Store(&rest)
	} else {
		s.open.Store(nil)
	}
	s.mu.Unlock()
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	copies, _ := t.Take()
	for _, m := range copies {
		m.Release(1)
	}
}
