package remote

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/queue"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A node is a Hub with a port of its own on loopback, and one queue.
type node struct {
	*cluster.Net
	hub   *Hub
	queue *queue.Queue
	made  chan struct{}
}

const theQueue = 7 // its number

func (n *node) Linked(who cluster.Identity) {
	<-n.made
	n.hub.Linked(who)
}
func (n *node) Unlinked(who cluster.Identity, _ error) { n.hub.Unlinked(who) }
func (n *node) Received(from cluster.ID, _ cluster.Kind, body []byte, b *amqp.Buffer) {
	n.hub.Received(from, body, b)
}
func (n *node) Called(context.Context, cluster.ID, []byte) ([]byte, error) { return nil, nil }

// nodes makes nodes that are linked. The first leads the queue, and the others know.
func nodes(t testing.TB, count int) []*node {
	var all []*node
	for range count {
		self, err := cluster.OpenIdentity(machine.OS.Disk, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		n := &node{made: make(chan struct{})}
		n.Net, err = cluster.Listen(cluster.Options{Machine: machine.OS, Self: self,
			Keys:   cluster.Keys{Secret: "a secret of sixteen bytes"},
			Listen: "127.0.0.1:0", Handler: n, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		n.hub = New(Options{Net: n.Net, Log: slog.Default()})
		n.queue = queue.NewProxy(queue.Config{VHost: "/", Name: "q"}, queue.NoSettings(), owner{t},
			queue.DefaultInboxMax)
		n.hub.Add(theQueue, n.queue)
		close(n.made)
		all = append(all, n)
		t.Cleanup(func() {
			n.queue.Remove()
			n.Close()
		})
	}
	for _, n := range all {
		for _, o := range all {
			if n != o {
				n.Link(o.Self().Node, o.Addr().String())
			}
		}
	}
	all[0].queue.Lead(queue.Storage{})
	for _, n := range all[1:] {
		n.hub.Follow(theQueue, all[0].Self().Node, "rabbit@first")
	}
	return all
}

type owner struct{ t testing.TB }

func (o owner) DeadLetter(*queue.Queue, *queue.Dropped) {
	o.t.Error("a message died")
}
func (o owner) Lost(*queue.Queue, int, bool)                    { o.t.Error("messages are lost") }
func (owner) Expired(*queue.Queue)                              {}
func (owner) Active(*queue.Queue)                               {}
func (owner) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}
func (owner) Deleted(*queue.Queue)                              {}

// message makes a message of the given size that says its number.
func message(number uint32, size int) *amqp.Message {
	body := make([]byte, size)
	binary.BigEndian.PutUint32(body, number)
	return amqp.Compose("", "q", new(amqp.Properties), body)
}

// A publisher waits for its confirms.
type publisher struct {
	t    testing.TB
	mu   sync.Mutex // guards left
	left int
	done chan struct{}
}

func (p *publisher) Confirmed(seqs []uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !ok {
		p.t.Errorf("publishes %v are refused", seqs)
	}
	p.left -= len(seqs)
	if p.left == 0 {
		close(p.done)
	}
}

// A client acknowledges what it gets, in batches as they come.
type client struct {
	t    testing.TB
	q    *queue.Queue
	want int
	acks chan []queue.Event
	done chan struct{} // closed when want different messages have come

	mu   sync.Mutex // guards the fields below
	seen map[uint32]bool
	last uint32
}

func consume(t testing.TB, q *queue.Queue, want, prefetch int) *client {
	c := &client{t: t, q: q, want: want, acks: make(chan []queue.Event, 1<<16), done: make(chan struct{}),
		seen: map[uint32]bool{}}
	go func() { // ends when the test closes acks
		for events := range c.acks {
			q.Submit(events)
		}
	}()
	if err := q.Consume(&queue.Consumer{Session: c, Tag: "c", Prefetch: prefetch}, func() {}); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *client) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	events := make([]queue.Event, len(batch))
	for i := range batch {
		d := &batch[i]
		events[i] = queue.Ack(d.Handle)
		n := binary.BigEndian.Uint32(d.Message.Body)
		if !d.Redelivered {
			if n <= c.last {
				c.t.Errorf("message %d comes after %d, and is not marked", n, c.last)
			}
			c.last = n
		}
		if !c.seen[n] {
			c.seen[n] = true
			if len(c.seen) == c.want {
				close(c.done)
			}
		}
	}
	c.acks <- events
}

func (c *client) Got(queue.Delivery, bool, int) {}
func (c *client) Room(*queue.Consumer) int      { return 1 << 20 }
func (c *client) Acquire(*queue.Consumer) bool  { return true }
func (c *client) Release(*queue.Consumer, int)  {}
func (c *client) Cancelled(*queue.Consumer)     {}

// publish publishes count messages of the given size in batches, and calls between after each.
func publish(t testing.TB, q *queue.Queue, count, size int, between func(sent int)) *publisher {
	p := &publisher{t: t, left: count, done: make(chan struct{})}
	const batch = 50
	for sent := 0; sent < count; sent += batch {
		events := make([]queue.Event, min(batch, count-sent))
		messages := make([]*amqp.Message, len(events))
		for i := range events {
			n := sent + i + 1
			messages[i] = message(uint32(n), size)
			events[i] = queue.Publish(messages[i], p, uint64(n))
		}
		q.Submit(events)
		for _, m := range messages {
			m.Release(1)
		}
		if between != nil {
			between(sent)
		}
	}
	return p
}

func await(t testing.TB, what string, done <-chan struct{}) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(5 * time.Minute):
		t.Fatalf("%s: not in five minutes", what)
	}
}

// A client of one node publishes, one of another consumes, and a third leads the queue, while the links between them
// break. All messages arrive, in order, and repeated ones are marked.
func TestBreaks(t *testing.T) {
	all := nodes(t, 3)
	const count = 5000
	c := consume(t, all[2].queue, count, 100)
	defer close(c.acks)
	p := publish(t, all[1].queue, count, 100, func(sent int) {
		if sent%1000 != 500 {
			return
		}
		from, to := all[1+sent/1000%2], all[0]
		if to.Self().Node.String() < from.Self().Node.String() {
			from, to = to, from
		}
		from.Unlink(to.Self().Node)
		from.Link(to.Self().Node, to.Addr().String())
	})
	await(t, "all is confirmed", p.done)
	await(t, "all has come", c.done)
	c.q.Leave(c)
}

// Requests of clients are answered by the leader, and all nodes learn of the queue's end.
func TestCalls(t *testing.T) {
	all := nodes(t, 2)
	near := all[1].queue
	p := publish(t, near, 10, 8000, nil) // larger than the size from which on bodies are not copied
	await(t, "all is confirmed", p.done)
	if st, ok := near.Stats(); !ok || st.Ready != 10 || st.ReadyBytes != 80_000 {
		t.Errorf("the queue has %+v", st)
	}
	if _, err := near.Delete(false, true); err == nil ||
		err.Error() != "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty" {
		t.Errorf("a queue with messages is deleted: %v", err)
	}
	if n, err := near.Purge(); n != 10 || err != nil {
		t.Errorf("%d messages purged (%v), want 10", n, err)
	}
	if _, err := near.Delete(false, true); err != nil {
		t.Error(err)
	}
	if _, ok := all[0].queue.Stats(); ok {
		t.Error("the deleted queue is there")
	}
	if _, err := near.Purge(); err == nil {
		t.Error("the deleted queue can be purged from elsewhere")
	}
}

// Clients may use a queue of which the node that leads it has yet to hear. It remembers them until it does, or they
// are gone.
func TestPendingOpens(t *testing.T) {
	all := nodes(t, 2)
	serves, uses := all[0], all[1]
	answers := func(q *queue.Queue) func() bool {
		return func() bool { _, ok := q.Stats(); return ok }
	}
	pending := func(want int) func() bool {
		return func() bool {
			serves.hub.mu.Lock()
			defer serves.hub.mu.Unlock()
			return len(serves.hub.pendingOpens) == want
		}
	}
	add := func(n *node, number uint64) *queue.Queue {
		q := queue.NewProxy(queue.Config{VHost: "/", Name: "late"}, queue.NoSettings(), owner{t}, queue.DefaultInboxMax)
		n.hub.Add(number, q)
		t.Cleanup(q.Remove)
		return q
	}
	use := func(number uint64) *queue.Queue {
		q, m := add(uses, number), message(1, 100)
		uses.hub.Follow(number, serves.Self().Node, "rabbit@first")
		q.Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
		return q
	}
	wait.Until(t, "the nodes are linked", answers(uses.queue))
	const comes, goes, never = theQueue + 1, theQueue + 2, theQueue + 3
	near, short := use(comes), use(goes)
	use(never)
	wait.Until(t, "three unknown queues are to be used", pending(3))
	add(serves, comes).Lead(queue.Storage{})
	wait.Until(t, "one is served", answers(near))
	short.Remove()
	wait.Until(t, "one is given up", pending(1))
	serves.hub.Unlinked(uses.Self())
	wait.Until(t, "the link broke", pending(0))
}

func (owner) Options() *queue.OwnerOptions { return &queue.NoOptions }
