package preauth

import (
	"time"

	"golang.org/x/sys/unix"
)

// silence returns the time since a TCP socket was connected, including its time in the backlog. It returns 0 if the
// client has sent anything, or if the system does not tell.
func silence(fd uintptr) time.Duration {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || info.Bytes_received > 0 {
		return 0
	}
	return time.Duration(info.Last_data_recv) * time.Millisecond
}
