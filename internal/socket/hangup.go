package socket

import "golang.org/x/sys/unix"

// HungUp reports whether the socket is closed or reset, or the peer has ended its output. There may still be unread
// input. HungUp neither reads nor waits.
func (c *Conn) HungUp() bool {
	var ready int
	err := c.raw.Control(func(fd uintptr) {
		ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: pollHangUp}}, 0) // it always reports errors too
	})
	return err != nil || ready > 0
}
