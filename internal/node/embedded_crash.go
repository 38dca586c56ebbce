package node

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/store"
)

// Goroutines cannot be killed. So a crash is simulated from the outside: the node loses its sockets, and the right to
// change its messages and definitions. Then the node is stopped, and nobody sees what it does on the way.

// errKilled is the result of all changes after a kill.
var errKilled = errors.New("the node was killed")

// An embedding has the sockets of an embedded node, and knows whether the node was killed. Its methods other than kill
// may be called on nil, which stands for a node that is not embedded.
type embedding struct {
	mu      sync.Mutex // guards the fields below; held during kill, so that no failed write is reported to a client
	dead    bool
	sockets []io.Closer // some may be closed
	pruneAt int         // length of sockets at which the closed ones are removed
}

// killed reports whether kill was called. It waits until kill has closed all sockets.
func (e *embedding) killed() bool {
	if e == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.dead
}

// kill closes all sockets, and those that the node opens later.
func (e *embedding) kill() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.dead = true
	// All writes end first. Otherwise the node would react to the loss of one socket on the others.
	for _, s := range e.sockets {
		if c, ok := s.(*net.TCPConn); ok {
			c.SetWriteDeadline(time.Unix(1, 0))
		}
	}
	closeAll(e.sockets)
	e.sockets = nil
}

// track registers a socket for kill.
func (e *embedding) track(socket io.Closer) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dead {
		socket.Close()
		return
	}
	if len(e.sockets) >= e.pruneAt {
		e.sockets = slices.DeleteFunc(e.sockets, isClosed)
		e.pruneAt = 2 * len(e.sockets)
	}
	e.sockets = append(e.sockets, socket)
}

// isClosed reports whether a socket of package net is closed.
func isClosed(socket io.Closer) bool {
	raw, err := socket.(syscall.Conn).SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// listener registers l, and returns a listener that registers all of l's connections.
func (e *embedding) listener(l net.Listener) net.Listener {
	if e == nil {
		return l
	}
	e.track(l)
	return trackedListener{l, e}
}

type trackedListener struct {
	net.Listener
	embedded *embedding
}

func (l trackedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.embedded.track(c)
	}
	return c, err
}

// An embeddedFS is the store.FS of an embedded node. It neither syncs nor allocates, and changes nothing after a kill.
// So the next start finds the message log as a crash leaves it.
type embeddedFS struct{ embedded *embedding }

// change calls do, unless the node was killed.
func (fs embeddedFS) change(do func() error) error {
	if fs.embedded.killed() {
		return errKilled
	}
	return do()
}

func (fs embeddedFS) MkdirAll(dir string) error {
	return fs.change(func() error { return os.MkdirAll(dir, 0o700) })
}

func (fs embeddedFS) Remove(name string) error {
	return fs.change(func() error { return os.Remove(name) })
}

func (embeddedFS) List(dir string) ([]string, error) { return store.OS.List(dir) }
func (embeddedFS) SyncDir(string) error              { return nil }

func (fs embeddedFS) Open(name string) (store.File, error) {
	if fs.embedded.killed() {
		return nil, errKilled
	}
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return embeddedFile{f, fs}, nil
}

type embeddedFile struct {
	*os.File
	fs embeddedFS
}

func (f embeddedFile) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.embedded.killed() {
		return 0, errKilled
	}
	return f.File.WriteAt(p, off)
}

func (embeddedFile) Sync() error { return nil }

func (f embeddedFile) Allocate(size int64) error {
	if has, err := f.Size(); err != nil || has >= size {
		return err
	}
	return f.fs.change(func() error { return f.Truncate(size) })
}

func (f embeddedFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
