package protocol

import (
	"log/slog"
	"slices"
)

// A publish that has to wait is held, and its connection is still read. So a consumer's acknowledgements get through
// even if it shares its connection with a publisher. RabbitMQ stops reading instead, which stops the consumers too.
//
// A protocol keeps such publishes in a Held, with all input that must not overtake them, and tries them again in its
// RetryHeld. It says only what may overtake.

// HeldMax is the most bytes that one session may hold; all sessions together have pools.Pools.Held. Beyond either, a
// client with held publishes is no longer read. The limits allow for the data that is in transit when an alarm begins.
const HeldMax = 4 << 20

// heldCloseTimeout is how long a client's close waits for its held publishes while none of them is taken, in seconds. A
// quota or a missing majority may hold them for ever.
const heldCloseTimeout = 60

// heldOverhead is the approximate memory of a held item beside its payload, in bytes.
const heldOverhead = 96

// A Held has the input of a session that waits, in order. A session has one. The reader owns it. The zero value is
// empty.
type Held[T any] struct{ items []heldItem[T] }

type heldItem[T any] struct {
	value T
	bytes int
}

// Len returns the number of items.
func (h *Held[T]) Len() int { return len(h.items) }

// Add appends an item that has about the given bytes of payload.
func (h *Held[T]) Add(s *Session, value T, bytes int) {
	h.items = append(h.items, heldItem[T]{value, bytes + heldOverhead})
	s.chargeHeld(bytes + heldOverhead)
}

// All yields the items.
func (h *Held[T]) All(yield func(T) bool) {
	for i := 0; i < len(h.items) && yield(h.items[i].value); i++ {
	}
}

// Retry passes the items to take, until take returns false: that item has to wait again, and stays the first. While
// take runs, its item is not in h. take may call Drop, but not Add.
func (h *Held[T]) Retry(s *Session, take func(T) (taken bool)) {
	for len(h.items) > 0 {
		all := h.items
		first := all[0]
		all[0], h.items = heldItem[T]{}, all[1:]
		if !take(first.value) {
			all[0], h.items = first, all[:1+len(h.items)]
			return
		}
		s.chargeHeld(-first.bytes)
	}
	h.items = nil
}

// TakeAll empties h, and returns the items.
func (h *Held[T]) TakeAll(s *Session) (values []T) {
	h.Retry(s, func(value T) bool {
		values = append(values, value)
		return true
	})
	return values
}

// Drop removes the items for which ends returns true, and logs that. If ends is nil, it removes all.
func (h *Held[T]) Drop(s *Session, ends func(T) bool) {
	before := s.held.bytes
	h.items = slices.DeleteFunc(h.items, func(item heldItem[T]) bool {
		drop := ends == nil || ends(item.value)
		if drop {
			s.chargeHeld(-item.bytes)
		}
		return drop
	})
	const text = "unconfirmed publishes are dropped: their client has left while they were held"
	if s.held.bytes < before && s.ShouldLog(text) {
		s.Log(slog.LevelWarn, text, "bytes", before-s.held.bytes)
	}
}

// heldState is what a Session knows of its Held.
type heldState struct {
	bytes   int32
	movedAt uint32 // Seconds when an item was last added or taken
}

func (s *Session) chargeHeld(bytes int) {
	s.held = heldState{s.held.bytes + int32(bytes), s.Seconds()}
	s.service.Broker.Pools.Held.Add(int64(bytes))
	s.holding.Store(s.held.bytes > 0)
}

// HeldBytes returns the bytes of the publishes that all sessions hold.
func (e *Env) HeldBytes() int64 { return e.Broker.Pools.Held.Used() }

// MayHold reports whether a further publish of the given bytes would stay within the limits for held publishes.
func (s *Session) MayHold(bytes int) bool {
	return int(s.held.bytes)+bytes <= HeldMax && int64(bytes) <= s.service.Broker.Pools.Held.Room()
}

// ReadPaused reports whether Receive must not read, because the session holds publishes and may hold no more. An
// override may add reasons, and must interrupt the reader when they end.
func (s *Session) ReadPaused() bool { return s.held.bytes > 0 && !s.HasHungUp() && !s.MayHold(1) }

// CloseWaits reports whether a client's close has to wait for the held publishes, which the client would lose
// otherwise. The client is not read meanwhile, because it may close its socket without waiting. An alarm may last for
// hours, so the close does not wait for that.
func (s *Session) CloseWaits() bool {
	return s.held.bytes > 0 && !s.HasHungUp() && s.Blocked() == "" && s.Seconds()-s.held.movedAt <= heldCloseTimeout
}
