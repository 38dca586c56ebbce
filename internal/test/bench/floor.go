package main

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"unsafe"
)

// Sizes in bytes.
const (
	floorBatch  = 256 << 10 // most that the leader reads and replicates at a time
	floorLog    = 32 << 20  // the file, which is overwritten again and again
	floorHeader = 4         // the length before a sealed batch; also the size of a confirm
)

// newFloor prepares the yardstick of mirrored queues: three processes of the bench's own program, at addrs. The first
// process is the leader.
func newFloor(dir string, addrs []string) (*broker, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return newCluster(&broker{name: floorName, slow: 1}, dir, func(i int, dir string) *broker {
		args := []string{floorName, addrs[i]}
		if i == 0 {
			args = append(args, addrs[1:]...)
		}
		command := func() *exec.Cmd { return exec.Command(program, args...) }
		return &broker{name: floorName, dir: dir, addr: addrs[i], command: command}
	}), nil
}

// A floorNode does only the work that no broker can avoid for a mirrored queue: it copies, encrypts, checksums, writes
// and syncs bytes. A floorNode knows no messages, and has one goroutine.
type floorNode struct {
	log    *os.File
	size   int         // bytes written since the start of log
	cipher cipher.AEAD // as in TLS, but with a constant key and nonce: only the cost matters
	nonce  []byte
	batch  []byte
	sealed []byte // the header, and the encrypted batch
}

// runFloor is a process of the floor: the leader if it has mirrors, and otherwise a mirror. It serves one load at a
// time, and returns only if it fails.
func runFloor(addr string, mirrors []string) error {
	n, err := newFloorNode()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		from, err := l.Accept()
		if err != nil {
			return err
		}
		if len(mirrors) == 0 {
			err = n.follow(from)
		} else {
			err = n.lead(from, l, mirrors)
		}
		from.Close()
		fmt.Fprintln(os.Stderr, "end of a load:", err)
	}
}

// newFloorNode creates the log in the current folder. The log is written once, so that later syncs allocate no blocks.
func newFloorNode() (*floorNode, error) {
	log, err := os.Create("log")
	if err != nil {
		return nil, err
	}
	n := &floorNode{log: log, batch: make([]byte, floorBatch)}
	for range floorLog / floorBatch {
		if _, err := log.Write(n.batch); err != nil {
			return nil, err
		}
	}
	n.size = floorLog
	key, err := aes.NewCipher(make([]byte, 16))
	if err != nil {
		return nil, err
	}
	n.cipher, err = cipher.NewGCM(key)
	if err != nil {
		return nil, err
	}
	n.nonce, n.sealed = make([]byte, n.cipher.NonceSize()), make([]byte, floorHeader+floorBatch+n.cipher.Overhead())
	return n, log.Sync()
}

// lead accepts the producer's consumer, as perf.RunRelay expects, and connects to the mirrors. Then it replicates until
// a connection ends.
func (n *floorNode) lead(producer net.Conn, l net.Listener, mirrors []string) error {
	consumer, err := l.Accept()
	if err != nil {
		return err
	}
	defer consumer.Close()
	var links []descriptor
	for _, addr := range mirrors {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		links = append(links, blocking(c))
	}
	for from, to := blocking(producer), blocking(consumer); err == nil; {
		err = n.replicate(from, to, links)
	}
	return err
}

// replicate reads a batch from the producer. When all nodes have stored the batch, it confirms and delivers the batch.
func (n *floorNode) replicate(producer, consumer descriptor, mirrors []descriptor) error {
	size, err := producer.Read(n.batch)
	if err != nil {
		return err
	}
	batch, header := n.batch[:size], n.sealed[:floorHeader]
	binary.BigEndian.PutUint32(header, uint32(size+n.cipher.Overhead()))
	for _, m := range mirrors { // each link of a broker has its own key, so each mirror costs an encryption
		if err := m.write(n.cipher.Seal(header, n.nonce, batch, nil)); err != nil {
			return err
		}
	}
	if err := n.store(batch); err != nil {
		return err
	}
	for _, m := range mirrors {
		if _, err := io.ReadFull(m, header); err != nil {
			return err
		}
	}
	if err := producer.write(header); err != nil {
		return err
	}
	return consumer.write(batch)
}

// follow stores and confirms the leader's batches until the connection ends.
func (n *floorNode) follow(c net.Conn) error {
	for leader := blocking(c); ; {
		got, err := io.ReadAtLeast(leader, n.sealed, floorHeader) // the leader sends one batch at a time
		if err != nil {
			return err
		}
		end := floorHeader + int(binary.BigEndian.Uint32(n.sealed))
		if _, err := io.ReadFull(leader, n.sealed[got:end]); err != nil {
			return err
		}
		batch, err := n.cipher.Open(n.batch[:0], n.nonce, n.sealed[floorHeader:end], nil)
		if err != nil {
			return err
		}
		if err := n.store(batch); err != nil {
			return err
		}
		if err := leader.write(n.sealed[:floorHeader]); err != nil {
			return err
		}
	}
}

// store checksums, writes and syncs a batch.
func (n *floorNode) store(batch []byte) error {
	crc32.Checksum(batch, crc32.MakeTable(crc32.Castagnoli))
	if n.size+len(batch) > floorLog {
		if _, err := n.log.Seek(0, io.SeekStart); err != nil {
			return err
		}
		n.size = 0
	}
	n.size += len(batch)
	log := descriptor(n.log.Fd())
	if err := log.write(batch); err != nil {
		return err
	}
	_, err := log.call(syscall.SYS_FDATASYNC, nil)
	return err
}

// A descriptor is a file or a socket whose calls block the thread and bypass Go's scheduler. At low rates the
// scheduler's wake-ups would be a large part of the cost, and a broker could avoid them.
type descriptor uintptr

// blocking returns the descriptor of a TCP connection, which is valid until the connection is closed.
func blocking(c net.Conn) (d descriptor) {
	raw, _ := c.(*net.TCPConn).SyscallConn() // fails only for a nil connection
	raw.Control(func(fd uintptr) { d = descriptor(fd) })
	syscall.SetNonblock(int(d), false) // after a failure, the first read that would block reports EAGAIN
	return d
}

func (d descriptor) Read(b []byte) (int, error) {
	n, err := d.call(syscall.SYS_READ, b)
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// write writes all of b.
func (d descriptor) write(b []byte) error {
	for len(b) > 0 {
		n, err := d.call(syscall.SYS_WRITE, b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// call makes a system call with the descriptor and a buffer, and repeats the call if a signal interrupts it.
func (d descriptor) call(number uintptr, b []byte) (int, error) {
	for {
		n, _, errno := syscall.RawSyscall(
			number, uintptr(d), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		if errno == 0 {
			return int(n), nil
		}
		if errno != syscall.EINTR {
			return 0, errno
		}
	}
}
