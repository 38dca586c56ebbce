package queuetest

import (
	"bytes"
	"strconv"
	"strings"
	"sync"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A Client is a session with one consumer of a stream or a subscription. It has any number of prefetch slots.
type Client struct {
	NopSession
	queue.Consumer

	mu               sync.Mutex // guards the fields below; a test may use them without it after synctest.Wait
	Offsets, Numbers []uint64   // of the deliveries; see Rig for the numbers
	Unacked          []queue.Handle
	Full             bool // the session has no room
	RoomOnce         bool // the session has room once, although it is Full
	WasCancelled     bool
}

// Consume starts a consumer of q. args are names and values.
func (r *Rig) Consume(q *queue.Queue, prefetch int, args ...any) *Client {
	r.T.Helper()
	c := new(Client)
	c.Session, c.Prefetch = c, prefetch
	for i := 0; i < len(args); i += 2 {
		c.Args = c.Args.With(args[i].(string), args[i+1])
	}
	if err := q.Consume(&c.Consumer, func() {}); err != nil {
		r.T.Fatal(err)
	}
	synctest.Wait()
	return c
}

// ConsumeAll returns a consumer that has read the stream from the beginning.
func (r *Rig) ConsumeAll() *Client { return r.Consume(r.Queue, 1<<30, queue.OffsetHeader, "first") }

// Deliver implements queue.Session, like Room and Cancelled.
func (c *Client) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range batch {
		offset, _ := amqp.Headers(d.Message.Header).Value(queue.OffsetHeader)
		number, _ := strconv.ParseUint(string(bytes.TrimSpace(d.Message.Body)), 10, 64)
		c.Offsets, c.Numbers = append(c.Offsets, uint64(offset.(int64))), append(c.Numbers, number)
		c.Unacked = append(c.Unacked, d.Handle)
	}
}

func (c *Client) Room(*queue.Consumer) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Full && !c.RoomOnce {
		return 0
	}
	c.RoomOnce = false
	return 64 << 10
}

func (*Client) Acquire(*queue.Consumer) bool { return true }

func (c *Client) Cancelled(*queue.Consumer) { c.WasCancelled = true }

// Settle settles up to n deliveries, and returns their number.
func (c *Client) Settle(n int, how func(queue.Handle) queue.Event) int {
	var events []queue.Event
	c.mu.Lock()
	n = min(n, len(c.Unacked))
	for _, h := range c.Unacked[:n] {
		if ev := how(h); len(events) == 0 || !events[len(events)-1].Absorb(&ev) {
			events = append(events, ev)
		}
	}
	c.Unacked = c.Unacked[n:]
	c.mu.Unlock()
	c.Queue().Submit(events)
	synctest.Wait()
	return n
}

// Drain acknowledges deliveries until there are no more.
func (c *Client) Drain() {
	for c.Settle(c.Prefetch, queue.Ack) > 0 {
	}
}

// NopSession is a queue.Session without room, which ignores everything. Embed it, and replace the methods that matter.
type NopSession struct{}

func (NopSession) Deliver(*queue.Consumer, []queue.Delivery) {}
func (NopSession) Got(queue.Delivery, bool, int)             {}
func (NopSession) Room(*queue.Consumer) int                  { return 0 }
func (NopSession) Acquire(*queue.Consumer) bool              { return false }
func (NopSession) Release(*queue.Consumer, int)              {}
func (NopSession) Cancelled(*queue.Consumer)                 {}

// Apply submits events, and waits for their effects.
func Apply(q *queue.Queue, events ...queue.Event) {
	q.Submit(events)
	synctest.Wait()
}

// A Message describes a message to compose.
type Message struct {
	Body       string
	Size       int // the body is padded with dots to so many bytes
	Persistent bool
	Priority   uint8
	Expiration string
}

// Compose returns the message, with one reference.
func (m Message) Compose() *amqp.Message {
	p := amqp.Properties{Priority: m.Priority, Expiration: m.Expiration}
	if m.Persistent {
		p.Flags, p.DeliveryMode = amqp.FlagDeliveryMode, 2
	}
	if m.Priority > 0 {
		p.Flags |= amqp.FlagPriority
	}
	if m.Expiration != "" {
		p.Flags |= amqp.FlagExpiration
	}
	return amqp.Compose("", "", &p, []byte(m.Body+strings.Repeat(".", max(m.Size-len(m.Body), 0))))
}
