package quota

import "sync/atomic"

// A Storage tells whether a vhost has reached its max-bytes. Any goroutine may use a Storage.
type Storage struct {
	registry *Registry
	full     atomic.Bool
	room     atomic.Int64 // bytes below the limit at the last measurement, minus those of Add
}

// Full reports whether the vhost had reached its limit at the last measurement. s may be nil.
func (s *Storage) Full() bool { return s != nil && s.full.Load() }

// Add reports that bodies of the given bytes were submitted to queues. If they may have filled the vhost, the next
// measurement comes early.
func (s *Storage) Add(bytes int64) {
	if s.room.Add(-bytes) <= 0 {
		s.registry.wake()
	}
}

// set stores the result of a measurement: the bytes below the limit.
func (s *Storage) set(room int64) {
	s.room.Store(room)
	s.full.Store(room <= 0)
}
