package queue

import (
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A Task is the purpose of an unlisted queue. Such a queue belongs to an exchange, has no consumers, and passes its
// messages on to other queues. It is stored, mirrored and served by one node like any other.
type Task struct {
	owner  Owner
	engine EngineFactory
}

// NewUnlisted creates a queue for a task, with the messages that st already has. Call Start to begin passing them on.
func NewUnlisted(cfg Config, t Task, inboxMax int, st Storage) *Queue {
	q := newUnlisted(cfg, t, inboxMax)
	q.state.begin()
	q.use(st)
	q.state.end()
	return q
}

// NewUnlistedProxy is like NewUnlisted, for a queue whose serving node is not known yet, see NewProxy.
func NewUnlistedProxy(cfg Config, t Task, inboxMax int) *Queue {
	q := newUnlisted(cfg, t, inboxMax)
	q.proxy = newProxy(q)
	return q
}

func newUnlisted(cfg Config, t Task, inboxMax int) *Queue {
	q := newQueue(t.engine, cfg, noSettings, t.owner, inboxMax)
	q.reported = true
	return q
}

// A RelayOwner finds the destinations of the messages that an unlisted queue passes on. Its methods are called by the
// queue's runner and must not wait for a queue.
type RelayOwner interface {
	Owner
	// Route appends the queues for m to list. m is borrowed.
	Route(m *amqp.Message, list []*Queue) []*Queue
}

// relayMax is how many messages a relay has in flight to one queue, at most.
const relayMax = 1024

// relaying has the methods that all relays share. A relay is the Engine of an unlisted queue that publishes to its
// destinations itself, in batches and in order.
type relaying struct {
	q     *Queue
	owner RelayOwner
	found []*Queue // scratch
}

func (*relaying) NeedsStart() bool { return true } // the runner may be opening the log

// Drain has nothing to wait for: destinations recognise the messages that are sent again.
func (*relaying) Drain(int64, bool) (wait func()) { return nil }

// Purge does nothing: the messages are not the queue's own.
func (*relaying) Purge(done func(error)) int {
	done(nil)
	return 0
}

// submit submits the batch's changes to the log.
func (r *relaying) submit(now int64, out *Effects) {
	r.q.slowBy(r.q.state.submit(now, out))
	r.q.slowBy(r.q.state.incoming.slow())
}

// A courier publishes a relay's messages to one queue, and brings the answers back to the relay's runner.
type courier struct {
	from, to *Queue
	term     uint32
	answered func(now int64, numbers []uint64, ok bool)

	// Owned by the relay's runner:
	batch  []Event
	flying int
	usedAt int64 // when a gate last had messages in flight with it, Unix milliseconds
}

func newCourier(from, to *Queue, answered func(now int64, numbers []uint64, ok bool)) *courier {
	return &courier{from: from, to: to, term: from.state.term, answered: answered}
}

// letterCourier is a courier in the role of a Mover.
type letterCourier struct{ *courier }

// Origin implements Mover. It returns nil, because a stamp does the same for any number of queues and nodes.
func (letterCourier) Origin() *store.Origin { return nil }

// add adds a publish of m, which is borrowed, to the next flush. A letter is answered as by PublishLetter.
func (c *courier) add(m *amqp.Message, number uint64, letter bool) {
	ev := Publish(m, c, number)
	if letter || c.to.waitsForLeader() { // other publishes could wait forever
		ev.from, ev.role = letterCourier{c}, lettered
	}
	m.Retain(1)
	c.batch = append(c.batch, ev)
	c.flying++
}

// flush posts the publishes.
func (c *courier) flush() {
	if len(c.batch) > 0 && c.to.enter(c.batch...) {
		go c.to.runFor(math.MaxInt) // ends when the inbox is empty
	}
	for i := range c.batch {
		c.batch[i].msg.Release(1)
	}
	clear(c.batch)
	c.batch = c.batch[:0]
}

// Confirmed implements Publisher.
func (c *courier) Confirmed(numbers []uint64, ok bool) {
	numbers = slices.Clone(numbers)
	c.onRunner(len(numbers), func(now int64) { c.answered(now, numbers, ok) })
}

// onRunner ends n publishes and calls f, on the relay's runner. It does neither if the relay has ceased meanwhile.
func (c *courier) onRunner(n int, f func(now int64)) {
	c.from.post(inTurn, func(now int64) {
		if q := c.from; q.proxy == nil && q.state.term == c.term {
			c.flying -= n
			f(now)
		}
	}, nil)
}

// own returns a copy of the borrowed message m whose annotations the caller may change, with one reference.
func (s *state) own(m *amqp.Message) *amqp.Message {
	c := s.adopt(m)
	if c != m {
		return c
	}
	defer m.Release(1)
	c, _ = m.Derive(m.Address, m.Header) // cannot fail: the header is valid
	c.SetAnnotations(m.Annotations())
	return c
}
