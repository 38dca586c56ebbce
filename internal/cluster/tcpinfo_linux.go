package cluster

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A tcpInfo provides the system's measurements of a TCP connection.
type tcpInfo struct{ conn syscall.RawConn } // nil if it is not a TCP connection

// tcpInfoOf also limits the unsent data that the system buffers for the connection.
func tcpInfoOf(conn net.Conn) tcpInfo {
	if below := rawConnOf(conn); below != nil {
		conn = below.Conn
	}
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return tcpInfo{}
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return tcpInfo{}
	}
	raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, pieceSize) })
	return tcpInfo{raw}
}

// rtt returns the current round-trip time, 0 if it is unknown.
func (l tcpInfo) rtt() (rtt time.Duration) {
	if l.conn != nil {
		l.conn.Control(func(fd uintptr) {
			if i, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				rtt = time.Duration(i.Rtt) * time.Microsecond
			}
		})
	}
	return rtt
}

// inFlight returns the number of written bytes that are not acknowledged yet, 0 if it is unknown.
func (l tcpInfo) inFlight() (bytes int) {
	if l.conn != nil {
		l.conn.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return bytes
}
