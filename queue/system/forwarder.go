package system

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A Router finds the destinations of the messages that a system queue passes on. Its methods are called by the queue's
// runner and must not wait for a queue.
type Router interface {
	// Route appends the queues for m to list. m is borrowed.
	Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue
}

const (
	forwardMax = 1024 // messages that a forwarder has in flight to one queue, at most
	RetryDelay = 1000 // milliseconds until a write or a publish that has failed is tried again
)

// CopiesMax is the number of unanswered publishes, to all queues together, at which an engine begins no further
// message. Queue.Post does not wait, so nothing else slows an engine whose messages each go to thousands of queues.
// Tests lower the value.
var CopiesMax = 1 << 14

// CopyBytes is the approximate memory of a copy until its queue has stored it.
const CopyBytes = 750

// A CopyCount counts an engine's unanswered publishes, whose answers arrive on other goroutines. A change of the leader
// does not reset the count, because each publish is still answered. Any goroutine may use a CopyCount.
type CopyCount struct {
	host    queue.Host
	n       atomic.Int64
	polling atomic.Bool // a timer will give the engine a batch
}

// Init ties c to its engine's queue.
func (c *CopyCount) Init(h queue.Host) { c.host = h }

// Load returns the count.
func (c *CopyCount) Load() int64 { return c.n.Load() }

// Add implements queue.CopyCounter. The engine gets a batch when the count falls below copiesMax.
func (c *CopyCount) Add(n int) {
	if is := int(c.n.Add(int64(n))); is < CopiesMax && is-n >= CopiesMax {
		c.host.Post(func(int64) {}, nil)
	}
}

// Full reports whether the engine must begin no further message. The engine gets a batch when that may have changed.
func (c *CopyCount) Full() bool {
	if !c.host.CopiesWait() {
		return c.n.Load() >= int64(CopiesMax)
	}
	if !c.polling.Swap(true) {
		time.AfterFunc(RetryDelay*time.Millisecond, func() {
			c.polling.Store(false)
			c.host.Post(func(int64) {}, nil)
		})
	}
	return true
}

// forwarder is the common part of the engines that publish to their destinations themselves, in batches and in order.
type forwarder struct {
	host  queue.Host
	log   queue.ManagedLog
	found []*queue.Queue // scratch
}

func newForwarder(h queue.Host) forwarder { return forwarder{host: h, log: h.ManagedLog()} }

func (*forwarder) NeedsStart() bool { return true } // the runner may be opening the log

// Drain has nothing to wait for: destinations recognise the messages that are sent again.
func (*forwarder) Drain(int64, bool) (wait func()) { return nil }

// Purge does nothing: the messages are not the queue's own.
func (*forwarder) Purge(done func(error)) int {
	done(nil)
	return 0
}

// submit ends a batch.
func (f *forwarder) submit() {
	f.host.ChargeKept()
	f.log.Submit()
}

// keepCopy returns a copy of the borrowed message m, with one reference. The caller may change the annotations of the
// copy.
func (f *forwarder) keepCopy(m *amqp.Message) *amqp.Message {
	c := f.host.Keep(m)
	if c != m {
		return c
	}
	defer m.Release(1)
	c, _ = m.Derive(m.Address, m.Header) // cannot fail: the header is valid
	c.SetAnnotations(m.Annotations())
	return c
}

// waitsForLeader reports whether an ordinary publish to q may wait for ever, because q has no leader.
func waitsForLeader(q *queue.Queue) bool {
	_, ok := q.Engine().(queue.Clustered)
	return ok
}

// A channel publishes a forwarder's messages to one queue, and brings the answers back to the forwarder's runner.
type channel struct {
	// immutable
	host     queue.Host
	term     uint32
	to       *queue.Queue
	answered func(now int64, numbers []uint64, ok bool)
	pipeline *queue.Pipeline // nil unless the forwarder repeats refused publishes

	// owned by the forwarder's runner
	batch    []queue.Event
	inFlight int
	usedAt   int64 // when an exchange last had messages in flight on the channel
}

func (f *forwarder) newChannel(to *queue.Queue, answered func(now int64, numbers []uint64, ok bool)) *channel {
	return &channel{host: f.host, term: f.host.Term(), to: to, answered: answered}
}

// letterChannel is a channel in the role of a queue.OriginPublisher.
type letterChannel struct{ *channel }

var _ queue.OriginPublisher = letterChannel{}

// Origin implements queue.OriginPublisher. No origin is needed, because an idempotency key prevents duplicates for any
// number of queues and nodes.
func (letterChannel) Origin() *store.Origin { return nil }

// add adds a publish of the borrowed message m to the next flush.
func (c *channel) add(m *amqp.Message, number uint64) {
	if waitsForLeader(c.to) {
		c.addDeadLetter(m, number, letterChannel{c})
	} else {
		c.addEvent(m, queue.Publish(m, c, number))
	}
}

// addDeadLetter is like add, for a publish that is answered like a dead letter. from has to pass the answers on to c.
func (c *channel) addDeadLetter(m *amqp.Message, number uint64, from queue.OriginPublisher) {
	c.addEvent(m, queue.PublishAsDeadLetter(m, from, number))
}

func (c *channel) addEvent(m *amqp.Message, ev queue.Event) {
	m.Retain(1)
	c.batch = append(c.batch, ev)
	c.inFlight++
}

// flush posts the publishes.
func (c *channel) flush() {
	if len(c.batch) == 0 {
		return
	}
	c.to.Post(c.batch...)
	for i := range c.batch {
		(*queue.Publication)(&c.batch[i]).Message().Release(1)
	}
	clear(c.batch)
	c.batch = c.batch[:0]
	c.host.Pace()
}

// Pipeline implements queue.PipelinedPublisher, like Confirmed.
func (c *channel) Pipeline() *queue.Pipeline { return c.pipeline }

func (c *channel) Confirmed(numbers []uint64, ok bool) {
	if !ok && c.pipeline != nil {
		c.pipeline.Break()
	}
	numbers = slices.Clone(numbers)
	c.onRunner(len(numbers), func(now int64) { c.answered(now, numbers, ok) })
}

// onRunner ends n publishes and calls f, on the forwarder's runner. If the forwarder has stepped down meanwhile,
// onRunner does nothing.
func (c *channel) onRunner(n int, f func(now int64)) {
	c.host.Post(func(now int64) {
		if c.host.Proxy() == nil && c.host.Term() == c.term {
			c.inFlight -= n
			f(now)
		}
	}, nil)
}

// memoryOf returns the approximate memory of a message that an engine keeps, in bytes. m may be nil.
func memoryOf(m *amqp.Message) int64 {
	if m == nil {
		return queue.MessageOverhead
	}
	return int64(m.Footprint()) + queue.MessageOverhead
}
