package ephemeral

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// Goroutines cannot be killed. So a crash is simulated from the outside: the node loses its sockets, and the right to
// change its messages and definitions. Then the node is stopped, and nobody sees what it does on the way.

// errKilled is the result of all changes after a kill.
var errKilled = errors.New("the node was killed")

// segmentSize is the size in bytes of the segments of the message log.
const segmentSize = 256 << 10

// A process stands for the process of one run of a node. It is the node's machine.Network.
type process struct {
	host machine.Machine // immutable

	mu      sync.Mutex // guards the fields below; held during kill, so that no failed write is reported to a client
	dead    bool
	sockets []io.Closer // some may be closed
	pruneAt int         // length of sockets at which the closed ones are removed
}

// killed reports whether kill was called. It waits until kill has closed all sockets.
func (p *process) killed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead
}

// kill closes all sockets, and those that the node opens later.
func (p *process) kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	// All writes end first. Otherwise the node would react to the loss of one socket on the others.
	for _, s := range p.sockets {
		if c, ok := s.(net.Conn); ok {
			c.SetWriteDeadline(time.Unix(1, 0))
		}
	}
	for _, s := range p.sockets {
		s.Close()
	}
	p.sockets = nil
}

// track registers a socket for kill.
func (p *process) track(socket io.Closer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead {
		socket.Close()
		return
	}
	if len(p.sockets) >= p.pruneAt {
		p.sockets = slices.DeleteFunc(p.sockets, isClosed)
		p.pruneAt = 2 * len(p.sockets)
	}
	p.sockets = append(p.sockets, socket)
}

// isClosed reports whether a socket of package net is closed. Other sockets count as open.
func isClosed(socket io.Closer) bool {
	c, ok := socket.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := c.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

func (p *process) machine() machine.Machine {
	return machine.Machine{
		Network: p, Disk: disk{machine.OS.Disk, p}, BootTime: p.host.BootTime,
		Shared: true, SegmentSize: segmentSize,
	}
}

func (p *process) Listen(options net.ListenConfig, address string) (net.Listener, error) {
	l, err := p.host.Network.Listen(options, onLoopback(address))
	if err != nil {
		return nil, err
	}
	p.track(l)
	return trackedListener{l, p}, nil
}

func (p *process) ListenPacket(address string) (net.PacketConn, error) {
	c, err := p.host.Network.ListenPacket(onLoopback(address))
	if err == nil {
		p.track(c)
	}
	return c, err
}

func (p *process) Dial(ctx context.Context, options net.Dialer, address string) (net.Conn, error) {
	c, err := p.host.Network.Dial(ctx, options, address)
	if err == nil {
		p.track(c)
	}
	return c, err
}

func (p *process) Pipe() (a, b net.Conn, err error) { return p.host.Network.Pipe() }

type trackedListener struct {
	net.Listener
	process *process
}

func (l trackedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.process.track(c)
	}
	return c, err
}

// A disk neither syncs nor allocates, and changes nothing after a kill. So the next start finds the files as a crash
// leaves them.
type disk struct {
	machine.Disk
	process *process
}

// change calls do, unless the node was killed.
func (d disk) change(do func() error) error {
	if d.process.killed() {
		return errKilled
	}
	return do()
}

func (disk) Temporary() bool      { return true }
func (disk) SyncDir(string) error { return nil }
func (d disk) MkdirAll(dir string) error {
	return d.change(func() error { return os.MkdirAll(dir, 0o700) })
}
func (d disk) Remove(name string) error { return d.change(func() error { return os.Remove(name) }) }
func (d disk) RemoveAll(name string) error {
	return d.change(func() error { return os.RemoveAll(name) })
}
func (d disk) Rename(from, to string) error {
	return d.change(func() error { return os.Rename(from, to) })
}

// FreeSpace fails after a kill. That stops the log of definitions, which asks for room before it writes an entry.
func (d disk) FreeSpace(dir string) (int64, error) {
	if d.process.killed() {
		return 0, errKilled
	}
	return d.Disk.FreeSpace(dir)
}

func (d disk) Open(name string) (machine.File, error) {
	if d.process.killed() {
		return nil, errKilled
	}
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return file{f, d}, nil
}

type file struct {
	*os.File
	disk disk
}

func (f file) WriteAt(p []byte, off int64) (int, error) {
	if f.disk.process.killed() {
		return 0, errKilled
	}
	return f.File.WriteAt(p, off)
}

func (file) Sync() error            { return nil }
func (f file) Size() (int64, error) { return machine.OSFile{File: f.File}.Size() }

func (f file) Allocate(size int64) error {
	if has, err := f.Size(); err != nil || has >= size {
		return err
	}
	return f.disk.change(func() error { return f.Truncate(size) })
}
