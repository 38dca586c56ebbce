// Package socket provides a Unix socket in the data folder for the node's operator. Only the folder's owner and root
// can open the socket, so no password is needed. internal/node serves the management API on the socket, and mqctl is
// the client. The package is independent of the protocol on the socket.
package socket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// fileName is the socket's name in the data folder.
const fileName = "management.sock"

// maxAddr is the maximum length of a socket's path that all supported systems allow.
const maxAddr = 100

// short returns a path to the socket in dir that is short enough for an address. If necessary the path contains a file
// descriptor of dir, which free closes.
func short(dir string) (path string, free func(), err error) {
	path = filepath.Join(dir, fileName)
	if len(path) <= maxAddr {
		return path, func() {}, nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), fileName), func() { d.Close() }, nil
}

// Listen opens the socket in dir, replacing a socket left by a killed node. The caller must have made sure that no
// other node uses dir. Closing the listener removes the socket.
func Listen(dir string) (net.Listener, error) {
	full := filepath.Join(dir, fileName)
	if err := os.Remove(full); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	path, free, err := short(dir)
	if err != nil {
		return nil, err
	}
	defer free()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // the path may be invalid by then; Close removes the socket
	if err := os.Chmod(full, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return &listener{l, full}, nil
}

// A listener accepts only clients that run as the node's user or as root. The socket's mode ensures the same, but only
// from a moment after its creation.
type listener struct {
	*net.UnixListener
	path string
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if trusted(c) {
			return c, nil
		}
		c.Close()
	}
}

func (l *listener) Close() error {
	os.Remove(l.path)
	return l.UnixListener.Close()
}

const dialTimeout = 5 * time.Second

// Dial connects to the node with the data folder dir.
func Dial(ctx context.Context, dir string) (net.Conn, error) {
	path, free, err := short(dir)
	if err != nil {
		return nil, err
	}
	defer free()
	d := net.Dialer{Timeout: dialTimeout}
	return d.DialContext(ctx, "unix", path)
}
