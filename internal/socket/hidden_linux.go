//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

func hiddenRead(fd int, p []byte) (int, error)  { return hidden(syscall.SYS_READ, fd, p) }
func hiddenWrite(fd int, p []byte) (int, error) { return hidden(syscall.SYS_WRITE, fd, p) }

// hidden makes a system call without notifying the scheduler. fd must be non-blocking.
func hidden(call uintptr, fd int, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
