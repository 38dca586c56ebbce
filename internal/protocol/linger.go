package protocol

import (
	"errors"
	"os"
	"time"
)

// Linger discards input until the client has got the last output, and then lets the client close the socket first.
// Closing a socket with unread input resets it, which may destroy that output. Linger gives up after CloseTimeout, or
// as soon as hurried returns true. Call End afterwards.
func (s *Session) Linger(hurried func() bool) {
	const step = 5 * time.Millisecond
	s.RunInterrupts()
	for began := time.Now(); time.Since(began) < CloseTimeout && !hurried(); s.RunInterrupts() {
		s.Out.Lock()
		written := s.Out.Empty()
		s.Out.Unlock()
		if written {
			s.CloseWrite()
			s.DiscardInput(time.Second)
			return
		}
		s.In.Close()
		s.ReadFor(step)
		if _, err := s.Read(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}
