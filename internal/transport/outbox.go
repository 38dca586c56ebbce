package transport

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/internal/socket"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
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
	writing  bool          // a writer exists
	backlog  bool          // the socket has a backlog, which only a writer goroutine can wait for
	dead     bool          // nothing can be written any more
	held     bool          // small output is left to the holder: see Hold
	corked   bool          // the writer takes no more output: see Cork
	last     bool          // the reader has ended: the writer closes the socket when everything is written
	waiters  WaitList      // queues that wait for room; a unit is RoomStep bytes
	drained  chan struct{} // created by the reader when it waits for room
	memory   budget.Reservation

	socketMu         sync.Mutex // held, without the outbox's lock, to write to the socket
	writingHeartbeat bool       // writeHeartbeat runs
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
	loan  *store.Loan                   // in place of data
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
	return m.Size >= spliceMin && (m.Size >= spliceLarge || o.Size() < RoomStep || m.Fills())
}

// Splice adds a part of a body after the current contents of Buf, without copying it.
func (o *Outbox) Splice(part []byte) {
	o.splices = append(o.splices, splice{at: len(o.Buf), data: part})
	o.spliced += len(part)
}

// Keep holds the body of m until it is written. Call it after all parts of the body have been spliced.
func (o *Outbox) Keep(m *amqp.Message) {
	o.splices[len(o.splices)-1].owner = m.Hold()
}

// AppendEntries adds the entries of c after the current contents of Buf. Unless they are few, it does not copy them.
func (o *Outbox) AppendEntries(c *queue.Chunk) {
	switch {
	case len(c.Loans) > 0:
		for _, l := range c.Loans {
			l.Retain(1)
			o.splices = append(o.splices, splice{at: len(o.Buf), loan: l, owner: l})
			o.spliced += l.Size
		}
	case len(c.Data) < spliceMin || o.held && len(o.Buf)+len(c.Data) < flushMax:
		o.Buf = append(o.Buf, c.Data...)
	default:
		c.Buffer.Retain(1)
		o.Splice(c.Data)
		o.splices[len(o.splices)-1].owner = c.Buffer
	}
}

// SendsFiles reports whether c's Outbox takes chunks that are lent.
func (c *Conn) SendsFiles() bool { return socket.CanSendFile && c.plain() }

// sendHeartbeat sends a heartbeat if nothing has been written for the time idle. o must not be locked.
func (o *Outbox) sendHeartbeat(now time.Time, idle time.Duration) {
	o.Lock()
	due := o.inFlight == 0 && !o.writingHeartbeat && !o.dead && now.Sub(o.lastWrote) >= idle-SweepEvery/2
	stalled := o.corked || o.writing
	switch {
	case due && stalled:
		o.writingHeartbeat = true
		o.conn.server.tasks.Go(o.conn.writeHeartbeat) // ends with the write, or with the connection
	case due:
		o.Prepare()
		o.Buf = append(o.Buf, o.heartbeat...)
	}
	o.Unlock()
	if due && !stalled {
		o.Flush()
	}
}

// writeHeartbeat writes a heartbeat ahead of output that depends on a queue: the outbox is corked, or its writer is
// running a queue in grantRoom. Each write of an outbox ends with a complete frame, so a heartbeat fits between any
// two.
func (c *Conn) writeHeartbeat() {
	o := &c.Out
	_, err := c.writeOut([]byte(o.heartbeat), nil, true)
	o.Lock()
	o.writingHeartbeat, o.lastWrote = false, time.Now()
	o.bytes += int64(len(o.heartbeat))
	o.writes++
	o.Unlock()
	if err != nil {
		c.abort() // the reader notices
	}
}

// write is the writer. It writes pending output in as few system calls as possible, until the outbox is empty. Without
// wait it makes at most one small write, and passes all other work to a goroutine.
func (c *Conn) write(wait bool) {
	o := &c.Out
	for first := true; ; first = false {
		o.Lock()
		c.handler.AppendDeferred()
		if !wait && o.needsGoroutine(first) {
			o.Unlock()
			go c.writeFunc() // ends when the outbox is empty
			return
		}
		if o.corked {
			o.writing = false
			o.Unlock()
			c.server.tasks.Done()
			return
		}
		if len(o.Buf) == 0 && !o.backlog || o.dead {
			o.shrink()
			o.writing = false
			last, waits := o.last, len(o.waiters.Waiting) > 0
			o.Unlock()
			if last {
				c.nc.Close()
			}
			if waits {
				c.grantRoom()
			}
			c.server.tasks.Done()
			return
		}
		buf, splices := o.Buf, o.splices
		o.Buf, o.splices = o.spare[:0], o.spareSplices[:0]
		o.inFlight, o.spliced = len(buf)+o.spliced, 0
		o.Unlock()

		backlog, err := c.writeOut(buf, splices, wait)
		for i := range splices {
			if m := splices[i].owner; m != nil {
				m.Release(1)
			}
			splices[i] = splice{}
		}

		o.Lock()
		o.lastWrote = time.Now()
		n := o.inFlight
		o.bytes += int64(n)
		o.writes++
		o.inFlight, o.backlog = 0, backlog
		o.spare, o.spareSplices = buf, splices
		o.dead = o.dead || err != nil
		o.charge()
		roomy := o.dead || o.Size() <= o.Limit()/2
		if roomy && o.drained != nil {
			close(o.drained)
			o.drained = nil
		}
		c.handler.Wrote(n)
		o.Unlock()
		if err != nil {
			c.abort() // the reader notices
		}
		if roomy && wait {
			c.grantRoom()
		}
	}
}

// needsGoroutine reports whether the next step of the writer is too much for a caller of Flush, which may neither block
// nor run queues. first is false if that caller has written already.
func (o *Outbox) needsGoroutine(first bool) bool {
	switch {
	case o.backlog || o.writingHeartbeat || len(o.waiters.Waiting) > 0:
		return true
	case len(o.Buf) == 0:
		return false
	}
	return !first || !o.small() || o.conn.sock == nil || time.Since(o.lastWrote) < flushGap
}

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

// grantRoom resumes the queues that wait for room, in order, for as long as there is room.
func (c *Conn) grantRoom() {
	for {
		c.Out.Lock()
		g, ok := c.Out.grantNext()
		c.Out.Unlock()
		if !ok {
			return
		}
		g.Queue.Submit([]queue.Event{queue.Resumed((*roomGrants)(c), g.Number)})
	}
}

// roomGrants receives the answers of the queues that were resumed because the connection's outbox has room.
type roomGrants Conn

// Confirmed implements queue.Publisher: it ends the given grants. If no writer is running, it resumes the next queues.
func (r *roomGrants) Confirmed(numbers []uint64, _ bool) {
	o := &r.Out
	var next []Grant
	o.Lock()
	o.waiters.Complete(numbers)
	for !o.writing {
		g, ok := o.grantNext()
		if !ok {
			break
		}
		next = append(next, g)
	}
	o.Unlock()
	for _, g := range next {
		g.Queue.Post(queue.Resumed(r, g.Number))
	}
}

// shrink returns the buffers to the pool, and drops the pending output of a dead outbox. The caller must be the writer,
// if there is one.
func (o *Outbox) shrink() {
	for i := range o.splices {
		if m := o.splices[i].owner; m != nil {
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
	o.memory.Resize(0)
}

// writeOut writes buf with the splices inserted at their offsets. Without wait it reports whether the socket is left
// with a backlog.
func (c *Conn) writeOut(buf []byte, splices []splice, wait bool) (backlog bool, err error) {
	c.Out.socketMu.Lock()
	defer c.Out.socketMu.Unlock()
	if !wait {
		_, err := c.nc.Write(buf)
		return c.sock.Backlog() > 0, err
	}
	if c.sock != nil {
		defer c.sock.SetWait(false)
		if err := c.sock.SetWait(true); err != nil {
			return false, err
		}
	}
	if len(splices) == 0 {
		_, err := c.nc.Write(buf)
		return false, err
	}
	o, from := &c.Out, 0
	for _, s := range splices {
		if l := s.loan; l == nil {
			o.iov = append(o.iov, buf[from:s.at], s.data)
		} else if err := c.writeVector(); err != nil {
			return false, err
		} else if err := c.sock.SendFile(buf[from:s.at], l.File, l.Offset, l.Size); err != nil {
			return false, err
		}
		from = s.at
	}
	if from < len(buf) {
		o.iov = append(o.iov, buf[from:])
	}
	return false, c.writeVector()
}

// writeVector writes Outbox.iov, and empties it.
func (c *Conn) writeVector() error {
	o, to := &c.Out, c.nc
	if len(o.iov) == 0 {
		return nil
	}
	if c.plain() {
		to = c.sock.Conn // it has writev
	}
	all := o.iov
	_, err := o.iov.WriteTo(to)
	clear(all)
	o.iov = all[:0]
	return err
}

// Room returns how many bytes q may deliver now. If the result is 0, q is resumed when there is room. A protocol
// without limits of its own can return the result from queue.Session's Room.
func (o *Outbox) Room(q *queue.Queue) int {
	if o.dead {
		return 0
	}
	if n := len(o.Buf); n >= RoomStep/2 && cap(o.Buf)-n < RoomStep {
		o.Buf = slices.Grow(o.Buf, max(n, streamRoom)) // append's small steps would leave five times as much garbage
	}
	if o.waiters.Take(q) {
		return RoomStep
	}
	if free := o.free(q); free > 0 && len(o.waiters.Waiting) == 0 {
		return min(free, RoomStep)
	}
	o.waiters.Wait(q)
	return 0
}

// streamRoom is the Size at which consumers of streams have to wait. They often have gigabytes to read, and would
// otherwise all keep a full outbox, and a spare one, for as long as that takes.
const streamRoom = 4 * RoomStep

// free returns the bytes of room for q that are neither used nor reserved.
func (o *Outbox) free(q *queue.Queue) int {
	limit := o.budgetedLimit()
	if q != nil && q.Config().Type == queue.Stream {
		limit = min(limit, streamRoom)
	}
	return limit - o.Size() - o.waiters.Reserved*RoomStep
}

// grantNext makes a grant to the first waiting queue, if there is room for it.
func (o *Outbox) grantNext() (g Grant, ok bool) {
	if o.dead || len(o.waiters.Waiting) == 0 || o.free(o.waiters.Waiting[0]) <= 0 {
		return Grant{}, false
	}
	return o.waiters.GrantNext(1), true
}

// WaitRoom blocks the reader if more than twice Limit is pending, until the client has read most of it. o must not be
// locked.
func (o *Outbox) WaitRoom() {
	o.Lock()
	if !o.exceeds(2) || o.dead {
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
