package socket

import (
	"io"
	"os"
	"syscall"
)

// CanSendFile reports whether the system has SendFile.
const CanSendFile = true

// SendFile writes prefix, and then size bytes of file from an offset on, which the kernel passes to the socket without
// a copy. It always waits for room, and may wait for the disk. There must be no backlog: see SetWait.
//
// The socket refers to the file's pages until the client has read them, which may be long after SendFile has returned.
// So these bytes of the file must never be overwritten.
func (c *Conn) SendFile(prefix []byte, file syscall.Conn, offset int64, size int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	source, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	from := func(to uintptr) func(uintptr) {
		return func(fd uintptr) {
			var n int
			n, failed = syscall.Sendfile(int(to), int(fd), &offset, size)
			if n > 0 {
				size -= n
			} else if failed == nil {
				failed = io.ErrUnexpectedEOF
			}
		}
	}
	err = c.raw.Write(func(to uintptr) bool {
		for failed = nil; size > 0 && (failed == nil || failed == syscall.EINTR); {
			if len(prefix) > 0 {
				var n int
				n, failed = syscall.SendmsgN(int(to), prefix, nil, nil, syscall.MSG_MORE|syscall.MSG_NOSIGNAL)
				prefix = prefix[max(n, 0):]
			} else if closed := source.Control(from(to)); closed != nil { // not held while the client is waited for
				failed = closed
			}
		}
		return failed != syscall.EAGAIN
	})
	if err == nil && failed != nil {
		err = c.fault("sendfile", os.NewSyscallError("sendfile", failed))
	}
	return err
}
