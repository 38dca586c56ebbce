package queue

import (
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// An Outbox buffers a client's output. Normally a goroutine is started to write the output. At low rates that goroutine
// costs more CPU than everything else that happens to a message. A held outbox leaves a small amount of output to its
// holder instead. No method blocks or calls a queue.
type Outbox interface {
	// Hold reports whether the caller has become the holder. The holder must then call Flush or Release soon, and must
	// not block before that.
	Hold() bool
	// Flush ends the hold, and writes the output on the calling goroutine, as far as the socket takes it at once.
	Flush()
	// Release ends the hold, and leaves the output to a new goroutine.
	Release()
}

// Buffered is implemented by a Session or Publisher that appends to an Outbox.
type Buffered interface{ Outbox() Outbox }

// A Flusher holds the outboxes that a goroutine fills as a runner, and writes them after it has given the queues back.
// So no queue is kept busy by a system call, and the output of several queues for one client shares one write.
type Flusher struct {
	// Closing Stop ends the waits of Submit for a full queue. Stop may be nil. The events stay submitted.
	Stop <-chan struct{}
	// Pacer makes the goroutine pause between batches. A goroutine that serves several vhosts leaves it zero.
	Pacer fair.Pacer

	held   [holdMax]Outbox
	n      int
	events int           // submitted so far
	owed   time.Duration // see sleep
}

// holdMax is the most outboxes that one goroutine writes in a row. Further outboxes go to other goroutines, which run
// in parallel.
const holdMax = 16

// holdEvents is the most events that held output waits for. A hold also delays the client's output from other sources.
const holdEvents = 1024

var flushers = sync.Pool{New: func() any { return new(Flusher) }}

// NewFlusher returns a Flusher for the calling goroutine, which must call Close before it waits for anything.
func NewFlusher() *Flusher { return flushers.Get().(*Flusher) }

// Submit is like q.Submit, but leaves the clients' output to Close.
func (f *Flusher) Submit(q *Queue, events []Event) {
	if wait := f.offer(q, events); wait != nil {
		f.end(Outbox.Flush)
		f.Pacer.Rest()
		select {
		case <-wait:
		case <-f.Stop:
		}
	}
}

// offer is Submit, except that it returns the channel that a publisher has to wait for, or nil.
func (f *Flusher) offer(q *Queue, events []Event) (wait <-chan struct{}) {
	if f.n == holdMax {
		f.handOver()
	}
	f.events += len(events)
	if f.events > holdEvents {
		f.end(Outbox.Release)
	}
	f.pace()
	return q.submit(events, f)
}

// Close writes the held outboxes. f must not be used afterwards.
func (f *Flusher) Close() {
	f.end(Outbox.Flush)
	f.Pacer.Rest()
	f.Stop, f.Pacer, f.events, f.owed = nil, fair.Pacer{}, 0, 0
	flushers.Put(f)
}

// handOver leaves the held outboxes to a new goroutine. So a message for thousands of clients needs one goroutine for
// holdMax of them.
func (f *Flusher) handOver() {
	next := NewFlusher()
	next.held, next.n, f.held, f.n, f.events = f.held, f.n, next.held, 0, 0
	go next.Close() // ends after writes that do not wait
}

// pace pauses if the vhost has used its time slice. f may be nil.
func (f *Flusher) pace() {
	if f != nil && f.Pacer.Due() {
		f.end(Outbox.Release)
		f.Pacer.Pause()
	}
}

// sleep sleeps for d, as soon as such times add up to a millisecond. Only a goroutine with a Pacer does. f may be nil.
func (f *Flusher) sleep(d time.Duration) {
	if d == 0 || f == nil || f.Pacer.Share == nil {
		return
	}
	f.owed += d
	if f.owed >= time.Millisecond {
		f.end(Outbox.Release)
		f.Pacer.Rest()
		pulse.Sleep(f.Stop, f.owed)
		f.owed = 0
	}
}

// hold is called before output is passed to client, a Session or Publisher.
func (f *Flusher) hold(client any) {
	if f == nil || f.n == holdMax || f.events > holdEvents {
		return
	}
	if b, ok := client.(Buffered); ok {
		if o := b.Outbox(); o.Hold() {
			f.held[f.n] = o
			f.n++
		}
	}
}

// end ends all holds.
func (f *Flusher) end(how func(Outbox)) {
	for i := range f.n {
		how(f.held[i])
		f.held[i] = nil
	}
	f.n = 0
}
