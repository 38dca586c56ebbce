package cluster

import (
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/machine/socket"
)

// A writer is the right to write to a link. The link's own goroutine takes it for each batch. On a quiet link the
// sender of a frame takes it instead, because waking that goroutine costs more CPU than the write.
type writer struct {
	sock *socket.Conn // immutable; nil if only the link's goroutine can write

	sync.Mutex // guards the fields below; held during a write
	batch      *batch
	pace       *pacer
	vector     net.Buffers
}

// A link is quiet if it has written nothing for quietTime, and has at most quietBytes to write. Frames that come
// faster, such as those of one message for many queues, share the writes of the link's goroutine.
const (
	quietTime  = 50 * time.Microsecond
	quietBytes = 8 << 10
)

// isQuiet reports whether a sender may call writeAtOnce. l.mu is held.
func (l *link) isQuiet() bool {
	return l.writer.sock != nil && len(l.wake) == 0 && len(l.out.short) <= quietBytes && len(l.out.long) == 0 &&
		len(l.deferred.turns) == 0 && time.Since(l.delayed.lastWrite) >= quietTime
}

func (l *link) wakeWriter() { pulse.Signal(l.wake) }

// writeAtOnce writes the buffered frames without waiting. It returns false if it has left work for the link's
// goroutine.
func (l *link) writeAtOnce() (done bool) {
	w := &l.writer
	if !w.TryLock() {
		return false
	}
	defer w.Unlock()
	l.mu.Lock()
	ok := l.why == nil && l.isQuiet() && w.sock.Backlog() == 0 && w.pace.passes(len(l.out.short))
	if ok {
		l.takeBatch()
	}
	l.mu.Unlock()
	if !ok {
		return false
	}
	w.sock.SetWait(false)
	l.writeBatch()
	return w.sock.Backlog() == 0
}

// write is the link's goroutine for writes. It ends when the link breaks.
func (l *link) write() {
	due := time.NewTimer(pulse.Until(heartbeatEvery))
	defer due.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.wake:
			l.writeAll(false)
		case <-due.C:
			due.Reset(pulse.Until(heartbeatEvery))
			l.writeAll(true)
		}
	}
}

// writeAll writes the buffered frames, and waits for the socket. With beats it writes a heartbeat if there are none.
func (l *link) writeAll(beats bool) {
	w := &l.writer
	w.Lock()
	defer w.Unlock()
	if w.sock != nil {
		l.endAfterWrite(w.sock.SetWait(true))
	}
	l.mu.Lock()
	if l.why != nil {
		l.mu.Unlock()
		return
	}
	if beats {
		l.sent.beat++
	}
	l.advance()
	l.sent.evict(l.out)
	if len(l.deferred.turns) > 0 {
		l.wakeWriter()
	}
	l.takeBatch()
	l.mu.Unlock()
	if beats && len(w.batch.short) == 0 {
		w.batch.short = appendHeader(w.batch.short, heartbeat, 0)
	}
	l.writeBatch()
}

// takeBatch gives the buffered frames to the writer. The caller holds the writer and l.mu.
func (l *link) takeBatch() {
	l.writer.batch, l.out = l.out, l.writer.batch
	l.delayed.written(len(l.writer.batch.short) > 0)
}

// writeBatch writes the writer's batch, and wakes the senders that wait for space. The caller holds the writer.
func (l *link) writeBatch() {
	w := &l.writer
	w.vector = w.batch.vector(w.vector[:0])
	err := w.pace.write(w.vector)
	clear(w.vector)
	l.mu.Lock()
	for k, size := range w.batch.size {
		l.waiting[k] -= size
	}
	if l.room != nil {
		close(l.room)
		l.room = nil
	}
	l.mu.Unlock()
	w.batch.reset()
	l.endAfterWrite(err)
}

// endAfterWrite breaks the link if a write has failed.
func (l *link) endAfterWrite(err error) {
	if err != nil {
		l.end(fmt.Errorf("write to the other node: %w", err))
	}
}
