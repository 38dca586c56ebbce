package quota

import "sync/atomic"

// A Storage tells whether a vhost has reached its max-bytes. Any goroutine may use a Storage.
type Storage struct {
	registry *Registry
	full     atomic.Bool
	limit    atomic.Int64
	free     atomic.Int64 // bytes below the limit at the last measurement, without regard to reserved
	reserved atomic.Int64 // bytes of this node's Reservations
	room     atomic.Int64 // free minus reserved at the last measurement, minus the bytes of Add
}

// Full reports whether the vhost had reached its limit at the last measurement. s may be nil.
func (s *Storage) Full() bool { return s != nil && s.full.Load() }

// Doubled returns the vhost's bytes at the last measurement, and reports whether they exceed twice its limit together
// with what was added since. A wide fanout may add gigabytes between two measurements. s may be nil.
func (s *Storage) Doubled() (stored int64, doubled bool) {
	if s == nil {
		return 0, false
	}
	limit := s.limit.Load()
	return limit - s.free.Load(), -s.room.Load() > limit
}

// Fits reports whether the vhost stays within its limit if it gets further bytes. s may be nil.
func (s *Storage) Fits(bytes int64) bool {
	return s == nil || !s.full.Load() && s.reserved.Load()+bytes <= s.free.Load()
}

// Add reports that bodies of the given bytes were submitted to queues. If they may have filled the vhost, the next
// measurement comes early. s may be nil.
func (s *Storage) Add(bytes int64) {
	if s != nil && s.room.Add(-bytes) <= 0 {
		s.registry.wake()
	}
}

// set stores the result of a measurement, which does not include this node's Reservations.
func (s *Storage) set(limit, stored int64) {
	free := limit - stored
	room := free - s.reserved.Load()
	s.limit.Store(limit)
	s.free.Store(free)
	s.room.Store(room)
	s.full.Store(room <= 0)
}

// A Reservation counts messages as stored that are in no queue yet, and cannot be refused later: those of an open
// transaction. One goroutine at a time may use a Reservation. The zero value is empty.
type Reservation struct {
	in    *Storage
	bytes int64
}

// Grow adds bytes to r if they fit into s, and reports whether they do. s is the vhost's present Storage, or nil.
func (r *Reservation) Grow(s *Storage, bytes int64) bool {
	if s != r.in { // the limit was set or removed
		earlier := r.bytes
		r.Release()
		r.in = s
		r.add(earlier)
	}
	fits := s.Fits(bytes)
	if fits {
		r.add(bytes)
	}
	return fits
}

func (r *Reservation) add(bytes int64) {
	r.bytes += bytes
	if r.in != nil {
		r.in.reserved.Add(bytes)
	}
}

// Release empties r, and returns the bytes that r had.
func (r *Reservation) Release() (bytes int64) {
	bytes = r.bytes
	r.add(-bytes)
	return bytes
}
