// Package backpressure tells producers when to pause. The owner of a buffer keeps a Signal: the message log for its
// unwritten messages, and a queue for those that wait for a commit or for another node. Producers get a channel when
// the buffer exceeds its limit. The channel is closed when the buffer is down to half of the limit, so that producers
// do not pause and resume for each message.
//
// The package counts nothing, takes no lock and never blocks. The owner passes in its own count.
package backpressure

// A Signal is either on, with a channel that producers wait for, or off. The zero value is off. A Signal has the size
// of a pointer, and allocates only when it turns on. Its owner must serialise all calls; any goroutine may wait for the
// channel.
type Signal struct{ resume chan struct{} }

// Check turns s on if used exceeds limit. It returns a channel that is closed when s turns off, or nil if s is off.
func (s *Signal) Check(used, limit int64) (resume <-chan struct{}) {
	if s.resume == nil && used > limit {
		s.resume = make(chan struct{})
	}
	return s.resume
}

// Relieve turns s off if the buffer is Drained. The owner calls it whenever used has fallen.
func (s *Signal) Relieve(used, limit int64) {
	if s.resume != nil && Drained(used, limit) {
		s.Clear()
	}
}

// Clear turns s off whatever the buffer holds, and so wakes the producers. The owner must call it before it discards s.
func (s *Signal) Clear() {
	if s.resume != nil {
		close(s.resume)
		s.resume = nil
	}
}

// Drained reports whether used is at most half of limit. It lets an owner with an atomic count avoid its lock.
func Drained(used, limit int64) bool { return used <= limit/2 }
