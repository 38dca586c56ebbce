package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
)

const (
	heartbeatEvery = 250 * time.Millisecond // interval of heartbeats
	readTimeout    = time.Second            // time without any data after which the link is broken

	// keepShort is the amount of memory in bytes that a batch retains for reuse.
	keepShort = 1 << 20
)

// ErrBehind means that a frame was not accepted, because the buffer for the peer is full. Net.Room signals when to try
// again.
var ErrBehind = errors.New("other node too far behind: the send buffer is full")

// ErrNoLink means that a frame was not accepted, because there is no link to the node at the moment.
var ErrNoLink = errors.New("no link with the other node")

// A link is a connection to another node, from the end of the handshake until it breaks. Its reader makes all calls of
// the handler. So they come in order: Linked, received frames, Unlinked.
type link struct {
	peer    Identity
	conn    net.Conn
	handler Handler
	limit   int // maximum size of buffered frames of each kind, in bytes

	ctx    context.Context // ends when the link breaks
	cancel context.CancelFunc

	wake    chan struct{} // capacity 1: wakes the writer
	done    chan struct{} // closed after Unlinked
	calls   calls
	control atomic.Pointer[link] // nil if there is none at the moment, and in a control connection
	writer  writer

	mu      sync.Mutex    // guards the fields below; held for an append or a swap
	why     error         // reason for the break; nil: not broken
	out     *batch        // frames for the writer
	waiting [kinds]int    // bytes in out and in the writer's batch, by kind
	room    chan struct{} // closed when a batch has been written; nil if nobody waits for it
	delayed delayedFrames

	sent     sentBodies
	deferred deferredFrames
	keys     []bodyKey // scratch of accept
}

// A batch is the data for one writev. Short parts and headers are copied into one buffer; long parts are not copied.
type batch struct {
	short []byte
	long  []splice
	held  []*amqp.Buffer
	size  [kinds]int
}

// A splice is a long part, with its position among the short ones.
type splice struct {
	at   int
	part []byte
}

func newLink(peer Identity, conn net.Conn, h Handler, limit int) *link {
	l := &link{peer: peer, conn: conn, handler: h, limit: limit, out: new(batch),
		wake: make(chan struct{}, 1), done: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.calls.init(l.serve)
	if below := rawConnOf(conn); below != nil {
		below.becomeLink()
		l.writer.sock = below.sock
	}
	l.writer.batch, l.writer.pace = new(batch), newPacer(conn, l.ctx.Done())
	return l
}

// send adds a frame to the buffer for the writer, or writes it if the link is quiet. It never blocks.
func (l *link) send(k Kind, f *amqp.NodeFrame) error {
	size := partsSize(f.Parts)
	if size > MaxFrame {
		return fmt.Errorf("frame of %d bytes exceeds the limit of %d for links between nodes", size, MaxFrame)
	}
	l.mu.Lock()
	err := l.accept(k, f, size)
	wake := err == nil && (f.Delay == 0 || !l.delay(f.Delay))
	quiet := wake && l.isQuiet()
	l.mu.Unlock()
	if wake && !(quiet && l.writeAtOnce()) {
		l.wakeWriter()
	}
	return err
}

// accept buffers or defers a frame whose parts have size bytes. l.mu is held.
func (l *link) accept(k Kind, f *amqp.NodeFrame, size int) error {
	if l.why != nil {
		return ErrNoLink
	}
	if f.MaxStall > 0 && l.writing() && time.Since(l.delayed.lastWrite) > f.MaxStall {
		return ErrBehind
	}
	l.keys = l.keys[:0]
	for i := range f.Attachments {
		key := keyOf(&f.Attachments[i])
		l.keys = append(l.keys, key)
		size += l.sent.missing(key)
	}
	if i := l.sent.firstLarge(l.keys); i >= 0 {
		return l.deferred.add(deferredFrame{*f, k, l.keys, size - l.sent.missing(l.keys[i]), l.keys[i]}, l.limit)
	}
	if len(l.deferred.turns) > 0 && l.deferred.frames[streamOf(k, f)] != nil {
		return l.deferred.add(deferredFrame{*f, k, l.keys, size, bodyKey{}}, l.limit)
	}
	if l.waiting[k] > 0 && l.waiting[k]+size > l.limit {
		return ErrBehind
	}
	l.put(k, f, l.keys)
	return nil
}

// writing reports whether the writer has frames that are not written yet. l.mu is held.
func (l *link) writing() bool { return l.waiting != l.out.size }

func (b *batch) addFrame(k Kind, parts [][]byte) {
	size := partsSize(parts)
	b.short = appendHeader(b.short, k, size)
	for _, p := range parts {
		b.addPart(p)
	}
	b.size[k] += headerSize + size
}

// addPart copies a short part. For a long part the caller has to call hold.
func (b *batch) addPart(p []byte) {
	if len(p) < amqp.SplicedPart {
		b.short = append(b.short, p...)
	} else {
		b.long = append(b.long, splice{len(b.short), p})
	}
}

// hold retains buffers until the batch is written, or the link breaks.
func (b *batch) hold(buffers []*amqp.Buffer) {
	for _, h := range buffers {
		h.Retain(1)
	}
	b.held = append(b.held, buffers...)
}

// vector appends the batch's data to v, in order.
func (b *batch) vector(v net.Buffers) net.Buffers {
	at := 0
	for _, s := range b.long {
		if s.at > at {
			v = append(v, b.short[at:s.at])
		}
		v = append(v, s.part)
		at = s.at
	}
	if at < len(b.short) {
		v = append(v, b.short[at:])
	}
	return v
}

// reset empties the batch and releases its buffers.
func (b *batch) reset() {
	for _, h := range b.held {
		h.Release(1)
	}
	clear(b.held)
	clear(b.long)
	b.held, b.long, b.short, b.size = b.held[:0], b.long[:0], b.short[:0], [kinds]int{}
	if cap(b.short) > keepShort {
		b.short = nil
	}
}

// awaitRoom returns a channel that is closed when it is worth trying again to send a frame of kind k.
func (l *link) awaitRoom(k Kind) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.why != nil || l.waiting[k] == 0 && len(l.deferred.turns) == 0 {
		return closed
	}
	if l.room == nil {
		l.room = make(chan struct{})
	}
	return l.room
}

var closed = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// end breaks the link for the given reason. Only the first call counts. Afterwards nothing is sent any more, and the
// reader ends.
func (l *link) end(why error) {
	l.mu.Lock()
	first := l.why == nil
	if first {
		l.why = why
		l.cancel()
		l.delayed.stop()
		if l.room != nil {
			close(l.room)
			l.room = nil
		}
	}
	l.mu.Unlock()
	if !first {
		return
	}
	if below := rawConnOf(l.conn); below != nil {
		below.Close() // a TLS connection would try to send a closing alert first, which may take seconds
	}
	l.conn.Close()
	if control := l.control.Load(); control != nil {
		control.end(why)
	}
}

// run is the link's reader, and ends with the link. unregister is called after the link's last call of the handler.
func (l *link) run(unregister func()) {
	written := make(chan struct{})
	go func() { // ends when the link breaks
		defer close(written)
		l.write()
	}()
	l.handler.Linked(l.peer)
	l.end(l.read())
	<-written
	l.writer.Lock() // a sender may be writing
	l.out.reset()   // nothing is added after the end
	l.deferred.clear()
	l.writer.Unlock()
	l.calls.end()
	l.handler.Unlinked(l.peer, l.why)
	unregister()
	close(l.done)
	l.calls.served.Wait()
}

func (l *link) read() error {
	frames := newFrameReader(deadlineReader{l.conn}, MaxFrame)
	defer frames.close()
	var bodies receivedBodies
	defer bodies.close()
	for {
		k, body, err := frames.next()
		if err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return fmt.Errorf("other node silent for %v", readTimeout)
			}
			return fmt.Errorf("read from the other node: %w", err)
		}
		switch k {
		case heartbeat:
		case call:
			err = l.called(body, frames.b)
		case piece, attach, forget:
			err = bodies.handle(k, body)
		default:
			err = l.deliver(k, body, frames.b, &bodies)
		}
		if err != nil {
			return err
		}
	}
}

// deliver passes a frame to the handler. body is a slice of b.
func (l *link) deliver(k Kind, body []byte, b *amqp.Buffer, bodies *receivedBodies) (err error) {
	if len(bodies.next) > 0 {
		body, b, err = bodies.withAttachments(body)
		if err != nil {
			return err
		}
		defer b.Release(1)
	}
	l.handler.Received(l.peer.Node, k, body, b)
	return nil
}

// A deadlineReader reads from a peer that must send some bytes at regular intervals. The time limit is split over two
// reads: if this process was suspended, the first read may time out although data has arrived.
type deadlineReader struct{ conn net.Conn }

func (p deadlineReader) Read(b []byte) (n int, err error) {
	for range 2 {
		if err := p.conn.SetReadDeadline(time.Now().Add(readTimeout / 2)); err != nil {
			return 0, err
		}
		n, err = p.conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	return n, err
}
