package front

import (
	"net"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// An Outbox holds encoded output that waits to be written to a client. To add some, lock it, call Ready, append to Buf, and
// Wake the writer. Any goroutine may do so; none holds the lock while it waits. The lock also guards state that has to change
// in step with the order of the output, such as delivery tags.
//
// Large bodies are not copied into Buf but spliced: see Splices.
type Outbox struct {
	sync.Mutex
	Buf []byte

	conn    *Conn // immutable
	splices []splice
	spliced int           // bytes in splices
	flying  int           // bytes that the writer has taken and not yet written
	writing bool          // a writer goroutine exists
	dead    bool          // nothing can be written any more
	held    bool          // no writer is started: see Hold
	corked  bool          // the writer leaves what waits: see Cork
	last    bool          // the reader has ended: the writer closes the socket when everything is written
	line    Line          // for room; a unit is RoomStep
	drained chan struct{} // made by the reader when it waits for room

	beats     string // a heartbeat, encoded
	lastWrote time.Time
	bytes     int64 // written
	writes    int64

	// owned by the writer goroutine
	spare        []byte
	spareSplices []splice
	iov          net.Buffers
}

// A splice is a body, or a part of one, that goes into the outbox at an offset of Buf.
type splice struct {
	at   int
	data []byte
	msg  *amqp.Message // whose reference is released when data is written; nil if another part follows
}

const (
	spliceMin   = 4 << 10  // bytes
	spliceLarge = 32 << 10 // bytes from which on a body is spliced in any case

	// RoomStep is how many bytes a consumer may be granted at once.
	RoomStep = 64 << 10
)

// outBuffers are for outboxes that have something to write; an idle connection has none. outBoxes are the pointers that a
// pool wants, for when they come back.
var (
	outBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 16<<10); return &b }}
	outBoxes   = sync.Pool{New: func() any { return new([]byte) }}
)

// outBufferMax is the largest buffer that is kept for others, bytes.
const outBufferMax = 4 << 20

// Size returns how many bytes wait. o is locked, as for all methods that say nothing else.
func (o *Outbox) Size() int { return len(o.Buf) + o.spliced + o.flying }

// Limit returns how many bytes may wait before consumers have to. o need not be locked.
func (o *Outbox) Limit() int { return o.conn.front.opt.OutboxMax }

// Dead reports whether nothing can be written any more: the client is gone.
func (o *Outbox) Dead() bool { return o.dead }

// Ready makes sure that there is a buffer to append to.
func (o *Outbox) Ready() {
	if o.Buf == nil {
		box := outBuffers.Get().(*[]byte)
		o.Buf, *box = *box, nil
		outBoxes.Put(box)
	}
}

// Wake starts a writer if none exists.
func (o *Outbox) Wake() {
	if !o.writing && !o.dead && !o.held && !o.corked {
		o.writing = true
		o.conn.front.tasks.Add(1)
		go o.conn.writeFunc() // ends when the outbox is empty
	}
}

// Hold leaves output to Flush, with held: during the handshake the reader has nothing else to do, and a writer goroutine for
// each line would cost more than the line. o is not locked.
func (o *Outbox) Hold(held bool) {
	o.Lock()
	o.held = held
	o.Unlock()
}

// Cork stops the writer until Uncork: output collects. o is not locked.
func (o *Outbox) Cork() {
	o.Lock()
	o.corked = true
	o.Unlock()
}

// Uncork lets the writer go on. o is not locked.
func (o *Outbox) Uncork() {
	o.Lock()
	o.corked = false
	o.Wake()
	o.Unlock()
}

// Flush is the writer in the caller's place, if there is something to write and no writer. o is not locked.
func (o *Outbox) Flush() {
	o.Lock()
	start := len(o.Buf) > 0 && !o.writing && !o.dead
	if start {
		o.writing = true
		o.conn.front.tasks.Add(1)
	}
	o.Unlock()
	if start {
		o.conn.write()
	}
}

// Splices reports whether m's body is to be spliced: each part by Splice, then Keep. If the client is behind, this is so
// only for large bodies and those that do not hold much more memory than they need.
func (o *Outbox) Splices(m *amqp.Message) bool {
	return m.Size >= spliceMin && (m.Size >= spliceLarge || o.Size() < RoomStep || m.Fills())
}

// Splice puts a part of a body behind what is in Buf, without copying it.
func (o *Outbox) Splice(part []byte) {
	o.splices = append(o.splices, splice{at: len(o.Buf), data: part})
	o.spliced += len(part)
}

// Keep takes a reference to m, all parts of whose body are spliced, until they are written.
func (o *Outbox) Keep(m *amqp.Message) {
	m.Retain(1)
	o.splices[len(o.splices)-1].msg = m
}

// beat sends a heartbeat if nothing was written for as long as idle says. o is not locked.
func (o *Outbox) beat(now time.Time, idle time.Duration) {
	o.Lock()
	defer o.Unlock()
	if !o.writing && now.Sub(o.lastWrote) >= idle-SweepEvery/2 {
		o.Ready()
		o.Buf = append(o.Buf, o.beats...)
		o.Wake()
	}
}

// write is the writer: it writes what waits, in as few system calls as it can, until nothing waits.
func (c *Conn) write() {
	o := &c.Out
	for {
		o.Lock()
		c.handler.Due()
		if o.corked {
			o.writing = false
			o.Unlock()
			c.front.tasks.Done()
			return
		}
		if len(o.Buf) == 0 || o.dead {
			o.shrink()
			o.writing = false
			last, waits := o.last, len(o.line.Waiting) > 0
			o.Unlock()
			if last {
				c.nc.Close()
			}
			if waits {
				c.shareRoom()
			}
			c.front.tasks.Done()
			return
		}
		buf, splices := o.Buf, o.splices
		o.Buf, o.splices = o.spare[:0], o.spareSplices[:0]
		o.flying, o.spliced = len(buf)+o.spliced, 0
		o.Unlock()

		err := c.writeOut(buf, splices)
		for i := range splices {
			if m := splices[i].msg; m != nil {
				m.Release(1)
			}
			splices[i] = splice{}
		}

		o.Lock()
		o.lastWrote = time.Now()
		n := o.flying
		o.bytes += int64(n)
		o.writes++
		o.flying = 0
		o.spare, o.spareSplices = buf, splices
		o.dead = o.dead || err != nil
		roomy := o.dead || o.Size() <= o.Limit()/2
		if roomy && o.drained != nil {
			close(o.drained)
			o.drained = nil
		}
		o.Unlock()
		c.handler.Wrote(n)
		if err != nil {
			c.nc.Close() // the reader notices
		}
		if roomy {
			c.shareRoom()
		}
	}
}

// end stops the outbox, with flush after the output that a writer is at work on. It reports whether that writer will close
// the socket.
func (o *Outbox) end(flush bool) bool {
	o.Lock()
	defer o.Unlock()
	o.last = flush && o.writing
	if !o.last {
		o.dead = true
		if !o.writing {
			o.shrink()
		}
	}
	return o.last
}

// shareRoom calls the queues that wait for room, one after the other, while there is some.
func (c *Conn) shareRoom() {
	for {
		c.Out.Lock()
		t, ok := c.Out.next()
		c.Out.Unlock()
		if !ok {
			return
		}
		t.Queue.Submit([]queue.Event{queue.Resumed((*roomTurns)(c), t.Number)})
	}
}

// roomTurns are the turns of the queues that were called because there is room in the connection's outbox.
type roomTurns Conn

// Confirmed implements queue.Publisher: turns are over. If no writer is at work, the next queues are called here.
func (r *roomTurns) Confirmed(turns []uint64, _ bool) {
	o := &r.Out
	var next []Turn
	o.Lock()
	o.line.Answered(turns)
	for !o.writing {
		t, ok := o.next()
		if !ok {
			break
		}
		next = append(next, t)
	}
	o.Unlock()
	for _, t := range next {
		t.Queue.Post(queue.Resumed(r, t.Number))
	}
}

// shrink gives the buffers back when nothing waits, and what waits when nothing can be written. The caller is the writer, or
// there is none.
func (o *Outbox) shrink() {
	for i := range o.splices {
		if m := o.splices[i].msg; m != nil {
			m.Release(1)
		}
	}
	o.splices, o.spareSplices, o.spliced = nil, nil, 0
	for _, b := range [][]byte{o.Buf, o.spare} {
		if b != nil && cap(b) <= outBufferMax {
			b = b[:0]
			box := outBoxes.Get().(*[]byte)
			*box = b
			outBuffers.Put(box)
		}
	}
	o.Buf, o.spare, o.iov = nil, nil, nil
}

// writeOut writes buf with the splices in their places.
func (c *Conn) writeOut(buf []byte, splices []splice) error {
	if len(splices) == 0 {
		_, err := c.nc.Write(buf)
		return err
	}
	o := &c.Out
	iov := o.iov[:0]
	from := 0
	for _, s := range splices {
		iov = append(iov, buf[from:s.at], s.data)
		from = s.at
	}
	iov = append(iov, buf[from:])
	o.iov = iov
	_, err := iov.WriteTo(c.nc)
	clear(o.iov)
	return err
}

// Room returns how many bytes q may deliver now; if none, q is called when its turn has come. It is the answer for
// queue.Session's Room, if the protocol has no limits of its own.
func (o *Outbox) Room(q *queue.Queue) int {
	if o.dead {
		return 0
	}
	if o.line.Take(q) {
		return RoomStep
	}
	if free := o.free(); free > 0 && len(o.line.Waiting) == 0 {
		return min(free, RoomStep)
	}
	o.line.Wait(q)
	return 0
}

// free returns how many bytes of room are reserved for nobody.
func (o *Outbox) free() int { return o.Limit() - o.Size() - o.line.Reserved*RoomStep }

// next calls the first queue in the line, if there is room for it.
func (o *Outbox) next() (t Turn, ok bool) {
	if o.dead || len(o.line.Waiting) == 0 || o.free() <= 0 {
		return Turn{}, false
	}
	return o.line.Call(1), true
}

// WaitRoom makes the reader wait while the client does not read what it asked for. o is not locked.
func (o *Outbox) WaitRoom() {
	o.Lock()
	if o.Size() <= 2*o.Limit() || o.dead {
		o.Unlock()
		return
	}
	if o.drained == nil {
		o.drained = make(chan struct{})
	}
	wait := o.drained
	o.Unlock()
	<-wait
}
