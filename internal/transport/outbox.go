package transport

import (
	"net"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/store"
)

// An Outbox holds encoded output that waits to be written to a client. To add output, lock it, call Prepare, append to
// Buf, and call Wake; or unlock it and call Flush. Any goroutine may do so, but none may block while it holds the lock.
// The lock also guards state that has to change in the same order as the output, such as delivery tags. Unless stated
// otherwise, methods require the lock.
//
// One goroutine at a time is the writer: a caller of Flush for one small write, or else a goroutine of the outbox. Only
// heartbeats may bypass it: see writeHeartbeat.
//
// Large bodies are not copied into Buf but spliced: see Splices.
type Outbox struct {
	sync.Mutex
	Buf []byte

	conn     *Conn // immutable
	splices  []splice
	spliced  int           // bytes in splices
	inFlight int           // bytes that the writer has taken and not yet written
	withheld int64         // see Withhold
	writing  bool          // a writer exists
	backlog  bool          // the socket has a backlog, which only a writer goroutine can wait for
	control  bool          // a WebSocket has control frames to write
	dead     bool          // nothing can be written any more
	held     bool          // small output is left to the holder: see Hold
	corked   bool          // the writer takes no more output: see Cork
	last     bool          // the reader has ended: the writer closes the socket when everything is written
	waiters  WaitList      // queues that wait for room; a unit is RoomStep bytes
	drained  chan struct{} // created by the reader when it waits for room
	memory   budget.Reservation

	socketMu         sync.Mutex // held, without the outbox's lock, to write to the socket
	writingHeartbeat bool       // writeHeartbeat runs
	onlyAnswers      bool       // see Conn.AnswerHeartbeats
	heartbeat        string     // encoded heartbeat
	lastWrote        time.Time
	bytes            int64 // written
	writes           int64

	// owned by the writer
	spare        []byte
	spareSplices []splice
	iov          net.Buffers
}

// A splice is a body, or part of one, that is inserted into the output at an offset of Buf.
type splice struct {
	at    int
	data  []byte
	file  *store.FileRegion             // in place of data
	owner interface{ Release(n int32) } // released when data is written; nil if another part of the body follows
}

const (
	spliceMin   = 4 << 10  // bytes
	spliceLarge = 32 << 10 // bytes; bodies of at least this size are always spliced

	flushMax = 16 << 10 // most bytes that a caller of Flush writes itself

	// flushGap is the least time between a write and one by Flush. Output that comes faster, such as the answers to
	// pipelined requests, is cheaper for a goroutine, which gathers it.
	flushGap = 10 * time.Microsecond

	// RoomStep is the most bytes that a consumer is granted at once.
	RoomStep = 64 << 10
)

// outBuffers are the buffers of outboxes that have something to write; an idle connection has none. outBoxes recycles
// the pointers that are needed to put a buffer back into the pool.
var (
	outBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 16<<10); return &b }}
	outBoxes   = sync.Pool{New: func() any { return new([]byte) }}
)

// outBufferMax is the capacity of the largest buffer that is reused, in bytes.
const outBufferMax = 4 << 20

// Size returns the number of bytes not yet written.
func (o *Outbox) Size() int { return len(o.Buf) + o.spliced + o.inFlight }

// Empty reports whether the socket has taken all output.
func (o *Outbox) Empty() bool { return o.Size() == 0 && !o.backlog }

// Limit returns the Size at which consumers have to wait, unless the user's budget is low. o need not be locked.
func (o *Outbox) Limit() int { return o.conn.server.opt.OutboxMax }

// exceeds reports whether more than factor times Limit is pending. For a user whose budget is overdrawn the bound is a
// few kilobytes.
func (o *Outbox) exceeds(factor int) bool {
	size := o.Size()
	return size > factor*o.Limit() || size > outboxMin && o.memory.Account.Overdrawn()
}

// Dead reports whether nothing can be written any more: the client is gone.
func (o *Outbox) Dead() bool { return o.dead }

// Prepare makes sure that there is a buffer to append to.
func (o *Outbox) Prepare() {
	if o.Buf == nil {
		box := outBuffers.Get().(*[]byte)
		o.Buf, *box = *box, nil
		outBoxes.Put(box)
		o.conn.resumeSweeps() // a delivery has a timeout
	}
}

// Wake starts a writer goroutine, unless there is a writer, or a holder that will write.
func (o *Outbox) Wake() {
	o.charge()
	if !(o.held && o.small()) && o.claim() {
		go o.conn.writeFunc() // ends when the outbox is empty
	}
}

// small reports whether the output is little enough for a caller of Flush.
func (o *Outbox) small() bool { return len(o.Buf) <= flushMax && len(o.splices) == 0 }

// claim reports whether there may be a new writer. The caller must then call or start Conn.write.
func (o *Outbox) claim() bool {
	if o.writing || o.dead || o.corked {
		return false
	}
	o.writing = true
	o.conn.server.tasks.Add(1)
	return true
}

// Hold implements queue.Outbox. Any Flush or Release ends the hold, so it never keeps output from being written. o must
// not be locked, as for those two.
func (o *Outbox) Hold() bool {
	o.Lock()
	defer o.Unlock()
	if o.held || o.writing {
		return false
	}
	o.held = true
	return true
}

// Flush implements queue.Outbox. It may be called without Hold.
func (o *Outbox) Flush() {
	o.Lock()
	o.held = false
	o.charge()
	writer := o.claim()
	o.Unlock()
	if writer {
		o.conn.write(false)
	}
}

// Release implements queue.Outbox.
func (o *Outbox) Release() {
	o.Lock()
	o.held = false
	o.Wake()
	o.Unlock()
}

// Cork stops the writer until Uncork, so that output accumulates. Heartbeats continue. o must not be locked.
func (o *Outbox) Cork() {
	o.Lock()
	o.corked = true
	o.Unlock()
}

// Uncork resumes writing. o must not be locked.
func (o *Outbox) Uncork() {
	o.Lock()
	o.corked = false
	o.Wake()
	o.Unlock()
}

// Splices reports whether m's body should be spliced: call Splice for each part, then Keep. If the client is behind, a
// body is spliced only if it is large or does not retain much more memory than its own size.
func (o *Outbox) Splices(m *amqp.Message) bool {
	if o.held && len(o.Buf)+m.Size < flushMax {
		return false // the copy costs less than a writer goroutine
	}
	return m.Size >= spliceMin && (m.Size >= spliceLarge || o.Size() < RoomStep || m.Dense())
}

// Splice adds a part of a body after the current contents of Buf, without copying it.
func (o *Outbox) Splice(part []byte) {
	o.splices = append(o.splices, splice{at: len(o.Buf), data: part})
	o.spliced += len(part)
}

// Keep holds the body of m until it is written. Call it after all parts of the body have been spliced.
func (o *Outbox) Keep(m *amqp.Message) {
	o.splices[len(o.splices)-1].owner = m.RetainBody()
}

// AppendBody adds the body of m in one piece, copied or spliced. It is for protocols that do not cut bodies into
// frames.
func (o *Outbox) AppendBody(m *amqp.Message) {
	if !o.Splices(m) {
		o.Buf = m.AppendBody(o.Buf)
		return
	}
	o.Splice(m.Body)
	for _, part := range m.More() {
		o.Splice(part)
	}
	o.Keep(m)
}

// AppendShared adds data, which lies in buf, after the current contents of Buf. Unless data is small, the outbox takes
// a reference to buf instead of copying.
func (o *Outbox) AppendShared(data []byte, buf *amqp.Buffer) {
	if len(data) < spliceMin || o.held && len(o.Buf)+len(data) < flushMax {
		o.Buf = append(o.Buf, data...)
		return
	}
	buf.Retain(1)
	o.Splice(data)
	o.splices[len(o.splices)-1].owner = buf
}

// AppendFile adds a region of a file after the current contents of Buf, and takes a reference to the region. Call it
// only if Conn.SendsFiles.
func (o *Outbox) AppendFile(region *store.FileRegion) {
	region.Retain(1)
	o.splices = append(o.splices, splice{at: len(o.Buf), file: region, owner: region})
	o.spliced += region.Size
}

// SendsFiles reports whether c's Outbox can send regions of files, with sendfile.
func (c *Conn) SendsFiles() bool { return socket.CanSendFile && c.plain() }

// end stops the outbox, and reports whether there is a writer. With flush, that writer finishes its output and then
// closes the socket.
func (o *Outbox) end(flush bool) (writing bool) {
	o.Lock()
	defer o.Unlock()
	o.last = flush && o.writing
	if !o.last {
		o.dead = true
	}
	if !o.writing {
		o.shrink()
	}
	return o.writing
}

// shrink returns the buffers to the pool, and drops the pending output of a dead outbox. The caller must be the writer,
// if there is one.
func (o *Outbox) shrink() {
	releaseSplices(o.splices)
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
	if o.dead || o.last {
		o.withheld = 0
	}
	o.memory.Resize(o.withheld &^ (chargeStep - 1))
}
