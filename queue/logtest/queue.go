package logtest

import (
	"encoding/binary"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// A whole queue runs on the log: a backlog that does not fit into memory, of two priorities, is confirmed,
// survives a restart where the log does, and is delivered in order, each message once.
func testQueue(r *rig) {
	const count = 6000
	c := &client{rig: r}
	c.changed = sync.NewCond(&c.mu)
	cfg := queue.Config{VHost: "/", Name: "q", Durable: true, MaxPriority: 1}
	q := queue.New(cfg, queue.NoSettings(), c, queue.DefaultInboxMax, c.storage(r.backend, false))
	for i := range uint64(count) {
		p := amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagPriority, DeliveryMode: 2, Priority: uint8(i % 2)}
		m := amqp.Compose("", "q", &p, binary.BigEndian.AppendUint64(make([]byte, 1500), i))
		q.Submit([]queue.Event{queue.Publish(m, c, i)})
		m.Release(1)
	}
	c.wait(func() bool { return c.confirmed == count })
	if r.backend.Restart != nil {
		q.Stop()
		q = queue.New(cfg, queue.NoSettings(), c, queue.DefaultInboxMax, c.storage(r.backend.Restart(), true))
		q.Start()
	}
	if err := q.Consume(&queue.Consumer{Session: c, Tag: "c", Prefetch: 100}, func() {}); err != nil {
		r.Fatal(err)
	}
	for i := range uint64(count) {
		want := 2*i + 1 // the higher priority first
		if i >= count/2 {
			want = 2*i - count
		}
		c.wait(func() bool { return len(c.got) > 0 })
		c.mu.Lock()
		d := c.got[0]
		c.got = c.got[1:]
		c.mu.Unlock()
		if d.number != want {
			r.Fatalf("delivery %d is message %d, want %d", i, d.number, want)
		}
		q.Submit([]queue.Event{queue.Ack(d.handle)})
	}
	if st, _ := q.Stats(); st.Ready+st.Unacked > 0 {
		r.Errorf("%+v is left", st)
	}
	if _, err := q.Delete(false, false); err != nil {
		r.Error(err)
	}
}

// A client publishes to a queue and consumes from it. It is also the queue's Owner.
type client struct {
	rig *rig

	mu        sync.Mutex // guards the fields below
	changed   *sync.Cond
	confirmed int
	got       []delivery
}

type delivery struct {
	number uint64
	handle queue.Handle
}

func (c *client) storage(p Backend, recovered bool) queue.Storage {
	return queue.Storage{
		Open:      func() queue.Log { return p.Open(10) },
		Recovered: recovered,
		Cache:     &queue.Cache{Limit: 1 << 20},
	}
}

func (c *client) wait(until func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !until() {
		c.changed.Wait()
	}
}

func (c *client) change(f func()) {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	c.changed.Broadcast()
}

// Confirmed implements queue.Publisher.
func (c *client) Confirmed(seqs []uint64, ok bool) {
	if !ok {
		c.rig.Errorf("messages %v are refused", seqs)
	}
	c.change(func() { c.confirmed += len(seqs) })
}

// Deliver implements queue.Session.
func (c *client) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c.change(func() {
		for _, d := range batch {
			b := d.Message.AppendBody(nil)
			c.got = append(c.got, delivery{binary.BigEndian.Uint64(b[len(b)-8:]), d.Handle})
		}
	})
}

func (c *client) Got(queue.Delivery, bool, int) {}
func (c *client) Room(*queue.Consumer) int      { return 1 << 20 }
func (c *client) Acquire(*queue.Consumer) bool  { return true }
func (c *client) Release(*queue.Consumer, int)  {}
func (c *client) Cancelled(*queue.Consumer)     {}

// DeadLetter and the methods below implement queue.Owner.
func (c *client) DeadLetter(_ *queue.Queue, d *queue.Dropped) {
	c.rig.Errorf("a message dies: %s", d.Reason)
}

func (c *client) Lost(_ *queue.Queue, n int, _ bool)              { c.rig.Errorf("%d messages are lost", n) }
func (c *client) Expired(*queue.Queue)                            {}
func (c *client) Active(*queue.Queue)                             {}
func (*client) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}
func (c *client) Deleted(*queue.Queue)                            {}

// Options implements queue.Owner.
func (*client) Options() *queue.OwnerOptions { return &queue.NoOptions }
