package hosts

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Syncs slows down the system calls with which the host's programs sync data to disk. The calls are executed one at a
// time, as on a real disk.
type Syncs struct {
	delay atomic.Int64
	fd    int // receives the kernel's notifications
}

// Syncs intercepts the syncs of all programs that are started on the host from now on. The error names a feature that
// this machine lacks.
func (h *Host) Syncs() (*Syncs, error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0}} // number of the system call
	calls := []uint32{
		unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_MSYNC, unix.SYS_SYNCFS, unix.SYS_SYNC_FILE_RANGE,
	}
	for _, call := range calls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	s := &Syncs{}
	err := h.Do(func() error { // the filter belongs to the host's thread, and is inherited by its children
		const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
		fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
			uintptr(unsafe.Pointer(&program)))
		if errno != 0 {
			return fmt.Errorf("watch system calls: %w", errno)
		}
		s.fd = int(fd)
		return nil
	})
	runtime.KeepAlive(filter)
	if err != nil {
		return nil, err
	}
	unix.CloseOnExec(s.fd)
	go s.serve()
	return s, nil
}

// Slow adds a delay to each sync.
func (s *Syncs) Slow(d time.Duration) { s.delay.Store(int64(d)) }

// serve ends with the host and all its processes.
func (s *Syncs) serve() {
	defer unix.Close(s.fd)
	for {
		ready := []unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLIN}}
		_, err := unix.Poll(ready, -1)
		if err != nil && !errors.Is(err, unix.EINTR) || ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			continue
		}
		// The layouts are those of struct seccomp_notif and seccomp_notif_resp.
		var call struct {
			id         uint64
			pid, flags uint32
			data       [8]uint64
		}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(s.fd), unix.SECCOMP_IOCTL_NOTIF_RECV,
			uintptr(unsafe.Pointer(&call)))
		if errno != 0 {
			continue // the calling process has ended
		}
		time.Sleep(time.Duration(s.delay.Load()))
		answer := struct {
			id           uint64
			value        int64
			error, flags uint32
		}{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		// Fails if the calling process has ended.
		unix.Syscall(unix.SYS_IOCTL, uintptr(s.fd), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
	}
}
