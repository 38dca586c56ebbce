package ephemeral

import (
	"net/netip"
	"os"
	"syscall"
)

// reservePort returns a free port, with a socket that is bound to the port and never listens. Linux then chooses the
// port for no other socket, in any process. The node can still listen there, because both sockets have SO_REUSEADDR.
// While the node is down, connections are refused.
func reservePort() (port, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return port{}, os.NewSyscallError("socket", err)
	}
	number, err := bindFreePort(fd)
	if err != nil {
		syscall.Close(fd)
		return port{}, err
	}
	return port{number, os.NewFile(uintptr(fd), "reserved port")}, nil
}

func bindFreePort(fd int) (number int, err error) {
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: netip.MustParseAddr(host).As4()}); err != nil {
		return 0, os.NewSyscallError("bind", err)
	}
	// The option is set after the bind, which could otherwise share a port with another reservation.
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, os.NewSyscallError("setsockopt", err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, os.NewSyscallError("getsockname", err)
	}
	return bound.(*syscall.SockaddrInet4).Port, nil
}
