package socket

import "golang.org/x/sys/unix"

// HungUp reports whether the socket is closed or reset, or the peer has ended its output. There may still be unread
// input. HungUp neither reads nor waits.
func (c *Conn) HungUp() bool { return c.poll(pollHangUp) }

// Readable reports whether a read would return at once. Readable neither reads nor waits.
func (c *Conn) Readable() bool { return c.poll(unix.POLLIN) }

func (c *Conn) poll(events int16) bool {
	var ready int
	err := c.raw.Control(func(fd uintptr) {
		ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: events}}, 0) // it always reports errors too
	})
	return err != nil || ready > 0
}
