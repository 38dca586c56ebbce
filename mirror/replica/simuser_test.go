package replica

import (
	"encoding/binary"
	"time"

	"github.com/warrenmq/warren/amqp"
	steps "github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A simQueue is a queue with a publisher, and the outcome of each message.
type simQueue struct {
	c      *crowd
	id     mirror.GroupID
	stream bool // it is one, although the crowd's other queues are not
	onDisk bool // its policies always require a disk
	strict bool // its policies for one node ask for two replicas in sync

	// guarded by the crowd's mu
	loose    bool               // it was on one node only for a time: after a crash not all marks are there
	allowed  bool               // one of its policies so far can be met
	messages []simMessage       // by number, the first is none
	newest   [simTop + 1]uint64 // that came without being marked, of each priority
	serving  map[*simHost]*queue.Queue
}

// simTop is the highest priority that the second queue tells apart. The first has none.
const simTop = 3

type simMessage struct {
	caughtUp                  uint8 // its priority, as far as the queue tells it apart
	confirmed, refused, acked bool
	light                     bool // confirmed by RAM nodes alone, which may forget it
	delivered                 int
	early                     bool // it came marked before any client had it
	purged                    bool // it was in the queue when that was purged, and may not come any more
}

// top is the highest priority that the queue tells apart.
func (q *simQueue) top() uint8 {
	if q.id == 2 {
		return simTop
	}
	return 0
}

// publish publishes to the node that leads the queue, until all is calm.
func (q *simQueue) publish() {
	c := q.c
	for {
		time.Sleep(time.Duration(1+c.intn(120)) * time.Millisecond)
		c.mu.Lock()
		if c.calm {
			c.mu.Unlock()
			return
		}
		var to []*queue.Queue
		var at []*node
		for k, s := range q.serving {
			to, at = append(to, s), append(at, k.n)
		}
		first, n := len(q.messages), 1+c.intn(20)
		if len(to) == 0 {
			c.mu.Unlock()
			continue
		}
		priorities := make([]uint8, n)
		for i := range n {
			priorities[i] = uint8(c.intn(simTop + 3))
			q.messages = append(q.messages, simMessage{caughtUp: min(priorities[i], q.top())})
		}
		c.counts.published += n
		c.mu.Unlock()
		var events []queue.Event
		var messages []*amqp.Message
		k := c.intn(len(to)) // perhaps one that was deposed
		c.world.mu.Lock()
		run := at[k].run
		c.world.mu.Unlock()
		for i := range n {
			p := amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagPriority, DeliveryMode: 2,
				Priority: priorities[i]}
			body := make([]byte, 8+c.intn(300))
			binary.BigEndian.PutUint64(body, uint64(first+i))
			m := amqp.Compose("", "q", &p, body)
			c.trackMemory(run, m)
			messages = append(messages, m)
			events = append(events, queue.Publish(m, q, uint64(first+i)))
		}
		to[k].Submit(events)
		for _, m := range messages {
			m.Release(1)
		}
	}
}

// purge purges the queue at its leader. It returns that node, nil if it is not known whether the messages are
// gone.
func (q *simQueue) purge() *node {
	c := q.c
	c.world.mu.Lock()
	before := *c.table.Decision(q.id)
	c.world.mu.Unlock()
	c.mu.Lock()
	var k *simHost
	var at *queue.Queue
	for k, at = range q.serving {
	}
	there := map[uint64]bool{}
	for n, m := range q.messages {
		there[uint64(n)] = m.confirmed
	}
	c.mu.Unlock()
	if at == nil {
		return nil
	}
	n, err := at.Purge()
	c.world.mu.Lock()
	after := *c.table.Decision(q.id)
	c.world.mu.Unlock()
	c.logf("%d messages of queue %d are purged: %v", n, q.id, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	known := err == nil && before.Version == after.Version && after.CanConfirm && after.OnDisk
	for n := range q.messages {
		m := &q.messages[n]
		m.purged = m.purged || known && there[uint64(n)] && m.delivered == 0
		m.acked = true // perhaps
	}
	if !known {
		return nil
	}
	c.counts.purged++
	return k.n
}

// Confirmed implements queue.Publisher.
func (q *simQueue) Confirmed(seqs []uint64, ok bool) {
	c := q.c
	c.world.mu.Lock()
	light := !c.table.Decision(q.id).OnDisk
	c.world.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range seqs {
		if ok {
			if q.strict && !q.allowed {
				c.fail("queue %d confirms message %d against its policy", q.id, n)
			}
			q.messages[n].confirmed, q.messages[n].light = true, light
			c.counts.confirmed++
		} else {
			q.messages[n].refused = true
			c.counts.refused++
		}
	}
}

// A simHost is the Host of one process, and the owner of its queues.
type simHost struct {
	c *crowd
	n *node
}

// Lead implements Host.
func (k *simHost) Lead(id mirror.GroupID, st queue.Storage) {
	c := k.c
	cfg := queue.Config{Name: "q", Durable: true, MaxPriority: c.queues[id].top()}
	q := queue.New(cfg, queue.NoSettings(), k, queue.DefaultInboxMax, st)
	q.Start()
	c.mu.Lock()
	sq := c.queues[id]
	sq.serving[k] = q
	if sq.loose {
		sq.newest = [simTop + 1]uint64{}
	}
	c.counts.elections++
	c.mu.Unlock()
	c.logf("node %d serves queue %d", k.n.id, id)
	if !c.absent.Load() {
		go q.Consume(&queue.Consumer{Session: &taker{sq, q}, Tag: "c", Prefetch: 10 + c.intn(50)},
			func() {}) // may have to wait
	}
}

// StepDown implements Host.
func (k *simHost) StepDown(id mirror.GroupID) {
	c := k.c
	c.mu.Lock()
	q := c.queues[id].serving[k]
	delete(c.queues[id].serving, k)
	c.mu.Unlock()
	c.logf("node %d does not lead queue %d any more", k.n.id, id)
	if q != nil {
		q.Stop()
	}
}

// stop ends all queues: the process does.
func (k *simHost) stop() {
	for id := range k.c.queues {
		k.StepDown(id)
	}
}

// Pause implements Host.
func (k *simHost) Pause(id mirror.GroupID, on bool) {
	k.c.mu.Lock()
	q := k.c.queues[id].serving[k]
	k.c.mu.Unlock()
	switch {
	case q == nil:
	case on:
		q.Hold()
	default:
		q.Wake()
	}
}

// FlushConfirms implements Host.
func (k *simHost) FlushConfirms(id mirror.GroupID) {
	k.c.mu.Lock()
	q := k.c.queues[id].serving[k]
	k.c.mu.Unlock()
	if q != nil {
		q.FlushConfirms()
	}
}

// DeadLetter implements queue.Owner, like the methods that follow.
func (k *simHost) DeadLetter(*queue.Queue, *queue.Dropped) {
}
func (k *simHost) Lost(_ *queue.Queue, n int) {
	if !k.c.mayLose(k.n.id) {
		k.c.fail("node %d has lost %d messages", k.n.id, n)
	}
}
func (k *simHost) Expired(*queue.Queue)                            {}
func (k *simHost) Active(*queue.Queue)                             {}
func (*simHost) TraceStep(*queue.Queue, *amqp.Message, steps.What) {}
func (k *simHost) Deleted(*queue.Queue)                            {}

// A taker consumes from a queue for one time of leadership.
type taker struct {
	q  *simQueue
	at *queue.Queue
}

// Deliver implements queue.Session, like the methods that follow.
func (t *taker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c := t.q.c
	for _, d := range batch {
		n := binary.BigEndian.Uint64(d.Message.AppendBody(nil))
		c.mu.Lock()
		m := &t.q.messages[n]
		if m.purged {
			c.fail("message %d of queue %d comes though it was purged", n, t.q.id)
		}
		switch {
		case d.Redelivered:
			c.counts.again++
		case m.delivered > 0 && !t.q.loose:
			c.fail("message %d of queue %d comes again and is not marked", n, t.q.id)
		case n <= t.q.newest[m.caughtUp]:
			c.fail("message %d of queue %d comes after message %d", n, t.q.id, t.q.newest[m.caughtUp])
		default:
			t.q.newest[m.caughtUp] = n
		}
		m.early = m.early || d.Redelivered && m.delivered == 0
		m.delivered++
		c.counts.delivered++
		calm := c.calm
		c.mu.Unlock()
		limit := time.Duration(1+c.intn(20)) * time.Millisecond // not 0: see CONTRIBUTING.md
		if c.intn(20) == 0 && !calm {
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
