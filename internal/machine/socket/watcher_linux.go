package socket

import (
	"cmp"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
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

// Watch makes Run report id once, as soon as a read of c would not wait; that may be at once. Closing c is not
// reported. Only the reader of c may call Watch. Watch fails if c or w is closed, or at the system's limit.
//
// A socket stays in the Watcher until it is closed, because arming it again is cheaper than adding it. So Run may
// report id although the caller has meanwhile read c itself.
func (w *Watcher) Watch(c *Conn, id uint64) error {
	op := syscall.EPOLL_CTL_ADD
	if c.watched {
		op = syscall.EPOLL_CTL_MOD
	}
	var inner, call error
	outer := w.raw.Control(func(epoll uintptr) {
		inner = c.raw.Control(func(fd uintptr) {
			const events = syscall.EPOLLIN | syscall.EPOLLRDHUP | syscall.EPOLLONESHOT
			ev := syscall.EpollEvent{Events: events, Fd: int32(id), Pad: int32(id >> 32)}
			call = syscall.EpollCtl(int(epoll), op, int(fd), &ev)
		})
	})
	err := cmp.Or(outer, inner, os.NewSyscallError("epoll_ctl", call))
	c.watched = c.watched || err == nil
	return err
}

// Run calls ready with the ids of sockets that have input, until Close. ready must not block.
//
// Sockets that the peer has closed come last. When thousands of clients leave at once, the input of the other clients
// thus does not wait until all those connections have ended.
func (w *Watcher) Run(ready func(id uint64)) {
	var events [64]syscall.EpollEvent
	var hungUp []uint64
	calls := 0
	report := func(id uint64) {
		ready(id)
		calls++
		if calls%YieldEvery == 0 {
			runtime.Gosched()
		}
	}
	poll := func(epoll uintptr) (more bool) {
		// The call does not wait, so it can be raw, and no signal interrupts it.
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, epoll,
			uintptr(unsafe.Pointer(&events)), uintptr(len(events)), 0, 0, 0)
		if errno != 0 {
			return false
		}
		for _, ev := range events[:n] {
			id := uint64(uint32(ev.Fd)) | uint64(ev.Pad)<<32
			if ev.Events&syscall.EPOLLRDHUP != 0 {
				hungUp = append(hungUp, id)
			} else {
				report(id)
			}
		}
		for range min(len(hungUp), YieldEvery) {
			report(hungUp[0])
			hungUp = hungUp[1:]
		}
		if len(hungUp) == 0 {
			hungUp = nil
		}
		return int(n) == len(events) || hungUp != nil // otherwise the poller reports the next event
	}
	for w.raw.Read(poll) == nil {
	}
}

// Close ends Run. It does not close the sockets.
func (w *Watcher) Close() { w.epoll.Close() }

// Discard reads the waiting input if that input is exactly want, and reports whether it was. Discard does not wait.
// Only the reader of c may call it.
func (c *Conn) Discard(want string) (discarded bool) {
	c.raw.Control(func(fd uintptr) {
		var buf [32]byte
		n, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, fd,
			uintptr(unsafe.Pointer(&buf)), uintptr(len(buf)), syscall.MSG_PEEK, 0, 0)
		if errno == 0 && n > 0 && int(n) < len(buf) && string(buf[:n]) == want {
			_, err := rawRead(int(fd), buf[:n])
			discarded = err == nil
		}
	})
	return discarded
}
