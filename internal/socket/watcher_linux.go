package socket

import (
	"cmp"
	"os"
	"syscall"
	"time"
)

// A Watcher waits for input on many sockets with one goroutine. The runtime needs a goroutine for each socket, and so a
// stack. Any goroutine may call its methods.
type Watcher struct {
	epoll *os.File // the runtime's poller waits for it as for a socket
	raw   syscall.RawConn
}

// NewWatcher returns a Watcher without sockets. The caller must call Run, and later Close.
func NewWatcher() (*Watcher, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	syscall.SetNonblock(fd, true) // makes NewFile use the poller
	w := &Watcher{epoll: os.NewFile(uintptr(fd), "epoll")}
	w.raw, _ = w.epoll.SyscallConn() // fails only for a nil file
	if err := w.epoll.SetReadDeadline(time.Time{}); err != nil {
		w.Close() // the poller has refused the file, so Run could not wait
		return nil, err
	}
	return w, nil
}

// Add makes Run report id once, as soon as a read of c would not wait; that may be at once. Closing c is not reported.
// Add fails if c or w is closed, if c was added and not removed, or at the system's limit.
func (w *Watcher) Add(c *Conn, id uint64) error {
	const events = syscall.EPOLLIN | syscall.EPOLLRDHUP | syscall.EPOLLONESHOT
	return w.control(syscall.EPOLL_CTL_ADD, c, &syscall.EpollEvent{Events: events, Fd: int32(id), Pad: int32(id >> 32)})
}

// Remove undoes Add. Run may still report input that it has noticed before.
func (w *Watcher) Remove(c *Conn) { w.control(syscall.EPOLL_CTL_DEL, c, nil) } // a closed socket is removed anyway

func (w *Watcher) control(op int, c *Conn, ev *syscall.EpollEvent) error {
	var inner, call error
	outer := w.raw.Control(func(epoll uintptr) {
		inner = c.raw.Control(func(fd uintptr) { call = syscall.EpollCtl(int(epoll), op, int(fd), ev) })
	})
	return cmp.Or(outer, inner, os.NewSyscallError("epoll_ctl", call))
}

// Run calls ready with the ids of sockets that have input, until Close. ready must not block.
func (w *Watcher) Run(ready func(id uint64)) {
	var events [64]syscall.EpollEvent
	var n int
	poll := func(epoll uintptr) bool {
		n, _ = syscall.EpollWait(int(epoll), events[:], 0) // it does not wait, so no signal interrupts it
		return n > 0
	}
	for w.raw.Read(poll) == nil {
		for _, ev := range events[:n] {
			ready(uint64(uint32(ev.Fd)) | uint64(ev.Pad)<<32)
		}
	}
}

// Close ends Run. It does not close the sockets.
func (w *Watcher) Close() { w.epoll.Close() }
