package replica

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	steps "github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A crowd is a world with a queue, and its users.
type crowd struct {
	damaged atomic.Bool // a test has damaged a disk
	*world
	seed   uint64
	begun  time.Time
	queue  *testQueue
	absent atomic.Bool // queues that get a leader from now on have no consumers

	mu     sync.Mutex // guards the fields below
	frozen bool       // consumers settle nothing
	held   []func()   // calls that are due then
}

func newCrowd(t testing.TB, seed uint64, roles ...mirror.Role) *crowd {
	c := &crowd{world: newWorld(t, seed, roles...), seed: seed, begun: time.Now()}
	c.late = true
	c.host = func(n *node) Host { return &testHost{c, n} }
	c.queue = &testQueue{c: c, messages: make([]testMessage, 1), serving: map[*testHost]*queue.Queue{}}
	return c
}

func (c *crowd) fail(format string, args ...any) {
	c.Errorf("seed %d at %v: %s", c.seed, time.Since(c.begun), fmt.Sprintf(format, args...))
}

// sever cuts two nodes off from each other, or ends that. Their link breaks when it was silent for long enough.
func (c *crowd) sever(a, b *node, on bool) {
	c.world.mu.Lock()
	c.cut[[2]mirror.NodeID{a.id, b.id}] = on
	c.world.mu.Unlock()
	c.wires[[2]mirror.NodeID{a.id, b.id}].hold(on)
	if on {
		time.AfterFunc(700*time.Millisecond, func() {
			c.world.mu.Lock()
			still := c.cut[[2]mirror.NodeID{a.id, b.id}]
			c.world.mu.Unlock()
			if still {
				c.unlink(a, b)
			}
		})
	}
}

// relink makes links where there are none, until the world ends.
func (c *crowd) relink() {
	for {
		time.Sleep(50 * time.Millisecond)
		c.world.mu.Lock()
		ended := c.ended
		c.world.mu.Unlock()
		if ended {
			return
		}
		for i, a := range c.nodes {
			for _, b := range c.nodes[:i] {
				c.world.mu.Lock()
				cut := c.cut[[2]mirror.NodeID{a.id, b.id}] || c.cut[[2]mirror.NodeID{b.id, a.id}]
				c.world.mu.Unlock()
				if !cut {
					c.link(a, b)
				}
			}
		}
	}
}

// compare checks that all nodes have the same messages of a queue. A leader may have some more that were settled or
// never confirmed: it crashed, or was not told, before it led. Those come once more.
func (c *crowd) compare(id mirror.GroupID) {
	c.world.mu.Lock()
	d := *c.table.Decision(id)
	c.world.mu.Unlock()
	if d.Leader.Node == 0 || len(d.InSync) != len(c.nodes) {
		c.fail("queue %d is not whole again: %+v", id, d)
		return
	}
	want := c.nodes[d.Leader.Node-1].run.r.findOrCreate(id).contents()
	for _, n := range c.nodes {
		got := n.run.r.findOrCreate(id).contents()
		for i, m := range want {
			if other, ok := got[i]; ok && other != m {
				c.fail("queue %d: node %d, which leads, and node %d have different messages: %+v and %+v", id,
					d.Leader.Node, n.id, m, other)
			} else if is := c.queue.messages[m.number]; !ok && is.confirmed && !is.acked {
				c.fail("queue %d: node %d lacks message %d at %d, which was confirmed", id, n.id, m.number, i)
			}
			delete(got, i)
		}
		if len(got) > 0 {
			c.fail("queue %d: node %d has messages that node %d, which leads, does not have: %v", id, n.id,
				d.Leader.Node, got)
		}
	}
}

// A copied is a message as a node's log has it.
type copied struct {
	number   uint64 // of the publisher's
	sum      uint32
	priority uint8
	err      error
}

// contents returns a node's messages of a queue.
func (p *replica) contents() map[mirror.Index]copied {
	all := map[mirror.Index]copied{}
	p.each(func(m *store.Message) {
		c := copied{err: m.Err}
		if m.Err == nil {
			sum := crc32.ChecksumIEEE(slices.Concat(m.Address, m.Props, m.Body))
			c = copied{binary.BigEndian.Uint64(m.Body), sum, m.Priority, nil}
		}
		all[mirror.Index(m.Seq)] = c
	})
	return all
}

// each lends each live entry of the node's log to f.
func (p *replica) each(f func(*store.Message)) {
	for from := mirror.Index(1); ; {
		list, _ := p.awaitRead(func(done func([]store.Message, error)) {
			p.local.read(mirror.Range{From: from, To: math.MaxUint64}, frameMax, done)
		})
		if len(list) == 0 {
			return
		}
		for i := range list {
			f(&list[i])
			from = mirror.Index(list[i].Seq) + 1
		}
		store.ReleaseAll(list)
	}
}

// A testQueue is the outcome of each message of a queue. The crowd's mu guards it.
type testQueue struct {
	c        *crowd
	messages []testMessage // by number, the first is none
	newest   uint64        // that came without being marked
	serving  map[*testHost]*queue.Queue
}

type testMessage struct {
	confirmed, refused, acked bool
	delivered                 int
	early                     bool // it came marked before any client had it
}

// Confirmed implements queue.Publisher.
func (q *testQueue) Confirmed(seqs []uint64, ok bool) {
	q.c.mu.Lock()
	defer q.c.mu.Unlock()
	for _, n := range seqs {
		q.messages[n].confirmed, q.messages[n].refused = ok, !ok
	}
}

// A testHost is the Host of one process, and the owner of its queue.
type testHost struct {
	c *crowd
	n *node
}

// Lead implements Host, like the next three.
func (k *testHost) Lead(_ mirror.GroupID, st queue.Storage) {
	c := k.c
	q := queue.New(queue.Config{Name: "q", Durable: true}, queue.NoSettings(), k, queue.DefaultInboxMax, st)
	q.Start()
	c.mu.Lock()
	c.queue.serving[k] = q
	c.mu.Unlock()
	if !c.absent.Load() {
		go q.Consume(&queue.Consumer{Session: &taker{c.queue, q}, Tag: "c", Prefetch: 10 + c.intn(50)},
			func() {}) // may have to wait
	}
}

func (k *testHost) StepDown(mirror.GroupID) { k.stop() }

func (k *testHost) Pause(_ mirror.GroupID, on bool) {
	switch q := k.served(); {
	case q == nil:
	case on:
		q.Hold()
	default:
		q.Wake()
	}
}

func (k *testHost) FlushConfirms(mirror.GroupID) {
	if q := k.served(); q != nil {
		q.FlushConfirms()
	}
}

// served returns the queue; nil unless the process leads it.
func (k *testHost) served() *queue.Queue {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	return k.c.queue.serving[k]
}

// stop ends the queue, if the process leads it.
func (k *testHost) stop() {
	k.c.mu.Lock()
	q := k.c.queue.serving[k]
	delete(k.c.queue.serving, k)
	k.c.mu.Unlock()
	if q != nil {
		q.Stop()
	}
}

// Lost implements queue.Owner, like the methods that follow.
func (k *testHost) Lost(_ *queue.Queue, n int, _ bool) {
	k.c.fail("node %d has lost %d messages", k.n.id, n)
}

func (*testHost) DeadLetter(*queue.Queue, *queue.Dropped)           {}
func (*testHost) Expired(*queue.Queue)                              {}
func (*testHost) Active(*queue.Queue)                               {}
func (*testHost) TraceStep(*queue.Queue, *amqp.Message, steps.What) {}
func (*testHost) Deleted(*queue.Queue)                              {}

// A taker consumes from a queue for one time of leadership.
type taker struct {
	q  *testQueue
	at *queue.Queue
}

// Deliver implements queue.Session, like the methods that follow.
func (t *taker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c := t.q.c
	for _, d := range batch {
		n := binary.BigEndian.Uint64(d.Message.AppendBody(nil))
		c.mu.Lock()
		m := &t.q.messages[n]
		switch {
		case d.Redelivered:
		case m.delivered > 0:
			c.fail("message %d comes again and is not marked", n)
		case n <= t.q.newest:
			c.fail("message %d comes after message %d", n, t.q.newest)
		default:
			t.q.newest = n
		}
		m.early = m.early || d.Redelivered && m.delivered == 0
		m.delivered++
		c.mu.Unlock()
		limit := time.Duration(1+c.intn(20)) * time.Millisecond // not 0: see docs/design/testing.md
		if c.intn(20) == 0 {
			limit *= 40
		}
		h, ack := d.Handle, c.intn(8) > 0
		time.AfterFunc(limit, func() { t.answer(n, h, ack) })
	}
}

// answer settles a delivery, or has it come again.
func (t *taker) answer(n uint64, h queue.Handle, ack bool) {
	c := t.q.c
	c.mu.Lock()
	if c.frozen {
		c.held = append(c.held, func() { t.answer(n, h, ack) })
		c.mu.Unlock()
		return
	}
	t.q.messages[n].acked = t.q.messages[n].acked || ack
	c.mu.Unlock()
	if ack {
		t.at.Submit([]queue.Event{queue.Ack(h)})
	} else {
		t.at.Submit([]queue.Event{queue.Reject(h, true)})
	}
}

func (t *taker) Got(queue.Delivery, bool, int) {}
func (t *taker) Room(*queue.Consumer) int      { return 1 << 20 }
func (t *taker) Acquire(*queue.Consumer) bool  { return true }
func (t *taker) Release(*queue.Consumer, int)  {}
func (t *taker) Cancelled(*queue.Consumer)     {}

// pauseConsumers has the consumers settle nothing until resumeConsumers.
func (c *crowd) pauseConsumers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frozen = true
}

// resumeConsumers has the consumers continue.
func (c *crowd) resumeConsumers() {
	c.mu.Lock()
	held := c.held
	c.frozen, c.held = false, nil
	c.mu.Unlock()
	for _, f := range held {
		f()
	}
}

func (*testHost) Options() *queue.OwnerOptions { return &queue.NoOptions }
