package protocol

import (
	"maps"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/pools"
)

// Approximate bytes of memory, see docs/reference/limits.md.
const (
	channelOverhead  = 1536 // with its statistics, and a consumer of direct replies
	consumerOverhead = 1024
	publishOverhead  = 384 // of a message in a transaction
	eventOverhead    = 128 // for each of its queues, at the commit

	submittedOverhead = 768 // of an event in an inbox, with its message and its answer
	uncountedEvents   = 64  // they are charged in such steps, so that a small Flush touches no shared counter
)

// reserve charges the user for a new object. If there is no room, it returns an error with the given code.
func (s *Session) reserve(bytes int64, code amqp.Code, object string) error {
	s.Out.Lock()
	defer s.Out.Unlock()
	return pools.Reserve(&s.memory, bytes, code, object)
}

// HasMemory reports whether the user's budget has room for an object of the protocol's own. If not, it logs the effect,
// which must be a constant.
func (s *Session) HasMemory(bytes int64, effect string) bool {
	account := s.memory.Account // immutable after Open
	if bytes <= account.Room() {
		return true
	}
	account.Report(effect)
	return false
}

// ChargeMemory charges the user for an object, whether there is room or not. A negative number releases a charge. End
// releases all charges.
func (s *Session) ChargeMemory(bytes int64) {
	s.Out.Lock()
	defer s.Out.Unlock()
	s.ChargeMemoryLocked(bytes)
}

// ChargeMemoryLocked is ChargeMemory for any goroutine that has locked Out.
func (s *Session) ChargeMemoryLocked(bytes int64) { s.memory.Resize(s.memory.Bytes() + bytes) }

// OverBudget reports whether the user's budget has no room. Any goroutine may call it after Open.
func (s *Session) OverBudget() bool { return s.memory.Account.Room() <= 0 }

// Compacted counts a deletion from m, and returns m or a smaller copy. A Go map keeps the memory for its most entries,
// but only the present entries are charged.
func Compacted[K comparable, V any](m map[K]V, deletions *int) map[K]V {
	*deletions++
	if *deletions < max(16, len(m)) {
		return m
	}
	*deletions = 0
	return maps.Collect(maps.All(m))
}
