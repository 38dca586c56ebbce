package machine

import (
	"context"
	"net"
	"os"
	"syscall"
)

// A Network opens sockets. Addresses have the form host:port, and errors are those of package net.
type Network interface {
	// Listen opens a TCP port.
	Listen(options net.ListenConfig, address string) (net.Listener, error)
	// ListenPacket opens a UDP port.
	ListenPacket(address string) (net.PacketConn, error)
	// Dial opens a TCP connection.
	Dial(ctx context.Context, options net.Dialer, address string) (net.Conn, error)
	// Pipe returns the two ends of a buffered connection that needs no port.
	Pipe() (a, b net.Conn, err error)
}

type osNetwork struct{}

func (osNetwork) Listen(options net.ListenConfig, address string) (net.Listener, error) {
	return options.Listen(context.Background(), "tcp", address)
}

func (osNetwork) ListenPacket(address string) (net.PacketConn, error) {
	return net.ListenPacket("udp", address)
}

func (osNetwork) Dial(ctx context.Context, options net.Dialer, address string) (net.Conn, error) {
	return options.DialContext(ctx, "tcp", address)
}

func (osNetwork) Pipe() (a, b net.Conn, err error) {
	syscall.ForkLock.RLock() // child processes must not inherit the sockets
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, err
	}
	a, err = fileConn(ends[0])
	if err != nil {
		syscall.Close(ends[1])
		return nil, nil, err
	}
	b, err = fileConn(ends[1])
	if err != nil {
		a.Close()
		return nil, nil, err
	}
	return a, b, nil
}

// fileConn turns a file descriptor into a connection. It takes ownership of fd.
func fileConn(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "")
	defer f.Close() // the connection has a copy
	return net.FileConn(f)
}
