package replica

import (
	"encoding/binary"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A subClient is the clients of one process.
type subClient struct {
	s *subSim
	f *proxyHost
}

// start starts the clients. They end with the process, or when all is calm; some consumers stay.
func (cl *subClient) start() {
	go cl.publish()
	go cl.rewind()
	for _, g := range cl.s.groups {
		for _, selector := range g.selectors {
			go cl.consume(g, selector)
		}
	}
}

// publish publishes in bursts, to the stream and to the queue that keeps acknowledged messages.
func (cl *subClient) publish() {
	s, c := cl.s, cl.s.c
	for cl.f.p.pause([]int{2, 2, 600}[c.intn(3)]) && !c.isCalm() {
		to, kept := subStream, c.intn(3) == 0
		if kept {
			to = s.groups[len(s.groups)-1].id
		}
		var events []queue.Event
		var messages []*amqp.Message
		for range 1 + c.intn(5) {
			c.mu.Lock()
			m := &subMessage{number: len(s.messages), kept: kept, sent: time.Now()}
			s.messages = append(s.messages, m)
			c.mu.Unlock()
			p := amqp.Properties{Flags: amqp.FlagHeaders | amqp.FlagPriority, Priority: uint8(c.intn(3)),
				Headers: amqp.Table{{Name: "key", Value: int64(m.key())}, {Name: "colour", Value: int64(m.colour())}}}
			body := make([]byte, 8+c.intn(300))
			binary.BigEndian.PutUint64(body, uint64(m.number))
			msg := amqp.Compose("", "q", &p, body)
			c.trackMemory(cl.f.p, msg)
			messages, events = append(messages, msg), append(events, queue.Publish(msg, cl, uint64(m.number)))
		}
		cl.f.queues[to].Submit(events)
		for _, m := range messages {
			m.Release(1)
		}
	}
}

// Confirmed implements queue.Publisher.
func (cl *subClient) Confirmed(numbers []uint64, ok bool) {
	s := cl.s
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for _, n := range numbers {
		if ok && !cl.f.p.dead.Load() { // the disk of a dead process is a copy that no process will see again
			s.messages[n].confirmed = true
			s.counts.confirmed++
		}
	}
}

// consume starts one consumer after the other. The last one stays.
func (cl *subClient) consume(g *subGroup, selector string) {
	c, q := cl.s.c, cl.f.queues[g.id]
	for cl.f.p.pause(500) {
		t := &subTaker{subClient: cl, g: g, selector: selector}
		consumer := &queue.Consumer{Session: t, Prefetch: 1 + c.intn(20)}
		if selector != "" {
			consumer.Args = amqp.Table{{Name: "x-selector", Value: selector}}
		}
		if q.Consume(consumer, func() {}) != nil {
			continue
		}
		if !cl.f.p.pause(4000) || c.isCalm() {
			return
		}
		c.mu.Lock()
		t.left = true
		c.mu.Unlock()
		q.Leave(t)
	}
}

// A subTaker is a consumer that acknowledges most deliveries, and requeues or rejects the others.
type subTaker struct {
	taker // for the methods that do nothing
	*subClient
	g        *subGroup
	selector string
	left     bool // guarded by the crowd's mu
}

// Deliver implements queue.Session, like Cancelled.
func (t *subTaker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	s, c := t.s, t.s.c
	if t.f.p.dead.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range batch {
		m := s.messages[binary.BigEndian.Uint64(d.Message.AppendBody(nil))]
		f := t.see(m, &d)
		limit := time.Duration(1+c.intn(20)) * time.Millisecond // not 0: see CONTRIBUTING.md
		if c.intn(100) == 0 && !c.calm {
			limit *= 60
		}
		if due := time.Now().Add(limit); due.After(f.touched) {
			f.touched = due
		}
		ack := c.calm || c.intn(10) > 0
		time.AfterFunc(limit, func() { t.settle(f, d.Handle, ack) })
	}
}

func (t *subTaker) Cancelled(*queue.Consumer) {
	if !t.f.p.dead.Load() {
		t.s.c.fail("a consumer of %s on node %d is cancelled", t.g.name, t.f.n.id)
	}
}

// see checks a delivery of m. The crowd's mu is held.
func (t *subTaker) see(m *subMessage, d *queue.Delivery) *subHistory {
	s, c, g := t.s, t.s.c, t.g
	if !m.kept {
		_, offset, _ := amqp.Headers(d.Message.Header).Lookup("x-stream-offset")
		s.place(m, binary.BigEndian.Uint64(offset))
	}
	c.logf("%s on node %d gets message %s, marked: %v", g.name, t.f.n.id, m, d.Redelivered)
	f := g.history(m)
	s.clock++
	s.counts.delivered++
	f.deliveries++
	if f.came == 0 {
		f.came = s.clock
	}
	if !d.Redelivered {
		f.unmarked++
	}
	switch {
	case c.Failed():
	case !g.wants(m) || t.selector != "" && (m.colour() == 0) != (t.selector == g.selectors[0]):
		c.fail("%s gets message %s, which is not selected", g.name, m)
	case f.unmarked > 1 && !c.queues[g.id].loose:
		c.fail("%s gets message %s again, and it is not marked", g.name, m)
	}
	return f
}

func (t *subTaker) settle(f *subHistory, h queue.Handle, ack bool) {
	s := t.s
	s.c.mu.Lock()
	gone := t.left || t.f.p.dead.Load()
	s.clock++
	if ack && !gone && f.acked == 0 {
		f.acked = s.clock
	}
	requeue := ack || !t.g.set.DeadLetter || s.c.intn(2) == 0
	f.rejected = f.rejected || !requeue
	s.c.mu.Unlock()
	switch q := t.f.queues[t.g.id]; {
	case gone:
	case ack:
		q.Submit([]queue.Event{queue.Ack(h)})
	default:
		q.Submit([]queue.Event{queue.Reject(h, requeue)})
	}
}
