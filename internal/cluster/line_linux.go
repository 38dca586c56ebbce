package cluster

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A line provides the system's measurements of a TCP connection.
type line struct{ conn syscall.RawConn } // nil if it is not a TCP connection

// lineOf also limits the unsent data that the system buffers for the connection.
func lineOf(conn net.Conn) line {
	if below := carrierOf(conn); below != nil {
		conn = below.Conn
	}
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return line{}
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return line{}
	}
	raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, pieceSize) })
	return line{raw}
}

// trip returns the present round-trip time, 0 if it is unknown.
func (l line) trip() (trip time.Duration) {
	if l.conn != nil {
		l.conn.Control(func(fd uintptr) {
			if i, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				trip = time.Duration(i.Rtt) * time.Microsecond
			}
		})
	}
	return trip
}

// onWay returns the number of written bytes that are not acknowledged yet, 0 if it is unknown.
func (l line) onWay() (bytes int) {
	if l.conn != nil {
		l.conn.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return bytes
}
