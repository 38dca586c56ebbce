//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

func rawRead(fd int, p []byte) (int, error)  { return rawCall(syscall.SYS_READ, fd, p) }
func rawWrite(fd int, p []byte) (int, error) { return rawCall(syscall.SYS_WRITE, fd, p) }

// rawCall makes a system call without notifying the scheduler. fd must be non-blocking.
func rawCall(call uintptr, fd int, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
