package transport

import (
	"time"
)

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
		if len(o.Buf) == 0 && !o.backlog && !o.control || o.dead {
			c.endWriter()
			return
		}
		buf, splices := o.Buf, o.splices
		o.Buf, o.splices = o.spare[:0], o.spareSplices[:0]
		o.inFlight, o.spliced, o.control = len(buf)+o.spliced, 0, false
		o.Unlock()

		backlog, err := c.writeOut(buf, splices, wait)
		releaseSplices(splices)

		o.Lock()
		o.spare, o.spareSplices = buf, splices
		roomy := o.wrote(backlog, err != nil)
		o.Unlock()
		if err != nil {
			c.writeFailed()
		}
		if roomy && wait {
			c.grantRoom()
		}
	}
}

// wrote records a finished write. It reports whether the outbox has room for the queues that wait.
func (o *Outbox) wrote(backlog, failed bool) (roomy bool) {
	n := o.inFlight
	if n > 0 || o.backlog { // a WebSocket's pong does not replace the protocol's heartbeat
		o.lastWrote = time.Now()
	}
	o.bytes += int64(n)
	o.writes++
	o.inFlight, o.backlog = 0, backlog
	o.dead = o.dead || failed
	o.charge()
	roomy = o.dead || o.Size() <= o.Limit()/2
	if roomy && o.drained != nil {
		close(o.drained)
		o.drained = nil
	}
	o.conn.handler.Wrote(n)
	return roomy
}

// endWriter ends the writer of an outbox that is empty or dead. The outbox is locked, and endWriter unlocks it.
func (c *Conn) endWriter() {
	o := &c.Out
	o.shrink()
	o.writing = false
	last, waits := o.last, o.waiters.Len() > 0
	o.Unlock()
	if last {
		c.nc.Close()
	}
	if waits {
		c.grantRoom()
	}
	c.server.tasks.Done()
}

// releaseSplices releases the memory that the splices refer to, and clears them.
func releaseSplices(splices []splice) {
	for i := range splices {
		if owner := splices[i].owner; owner != nil {
			owner.Release(1)
		}
		splices[i] = splice{}
	}
}

// needsGoroutine reports whether the next step of the writer is too much for a caller of Flush, which may neither block
// nor run queues. first is false if that caller has written already.
func (o *Outbox) needsGoroutine(first bool) bool {
	switch {
	case o.backlog || o.control || o.writingHeartbeat || o.waiters.Len() > 0:
		return true
	case o.last: // closing TLS or a WebSocket may wait
		return true
	case len(o.Buf) == 0:
		return false
	}
	return !first || !o.small() || o.conn.sock == nil || time.Since(o.lastWrote) < flushGap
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
		if file := s.file; file == nil {
			o.iov = append(o.iov, buf[from:s.at], s.data)
		} else if err := c.writeVector(); err != nil {
			return false, err
		} else if err := c.sock.SendFile(buf[from:s.at], file.File, file.Offset, file.Size); err != nil {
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
	var err error
	if w := c.webSocket(); w != nil {
		err = w.write(all)
	} else {
		_, err = o.iov.WriteTo(to)
	}
	clear(all)
	o.iov = all[:0]
	return err
}

// sendHeartbeat sends a heartbeat if nothing has been written for the time idle. o must not be locked.
func (o *Outbox) sendHeartbeat(now time.Time, idle time.Duration) {
	o.Lock()
	due := !o.onlyAnswers && o.inFlight == 0 && !o.writingHeartbeat && !o.dead && now.Sub(o.lastWrote) >= idle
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
		c.writeFailed()
	}
}

// A LastInputHandler is the Handler of a protocol whose clients hang up right after their last packet, without waiting
// for an answer. So a write may fail before that packet is read.
type LastInputHandler interface {
	Handler
	// LastInputTime returns how long the socket stays open after such a write. Any goroutine may call it.
	LastInputTime() time.Duration
}

// writeFailed ends the connection. The reader notices.
func (c *Conn) writeFailed() {
	if h, ok := c.handler.(LastInputHandler); ok && c.sock != nil && c.sock.HungUp() {
		c.CloseIn(h.LastInputTime())
	} else {
		c.abort()
	}
}
