package queue

import (
	"slices"
	"strconv"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
)

// This file has the clients of TestOrderSim, and the invariants that they can observe.

// model returns the number of m and its model. The caller holds mu.
func (s *keySim) model(m *amqp.Message) (int, *keyMessage) {
	s.kept.see(m)
	n, _ := strconv.Atoi(string(m.AppendBody(nil)[:4]))
	return n, s.messages[n]
}

func (s *keySim) DeadLetter(_ *Queue, d *Dropped) {
	s.locked(func() {
		n, m := s.model(d.Message)
		s.say("  %d dies: %s", n, d.Reason)
		m.ended = true
	})
	if d.Arrived != nil {
		d.Arrived(true)
	}
}

func (s *keySim) Lost(_ *Queue, n int, _ bool) { s.t.Errorf("lost: %d messages could not be read", n) }

// arrived checks a delivery against the invariants. The caller holds mu.
func (s *keySim) arrived(c *keyClient, qc *Consumer, d *Delivery, noAck bool) {
	n, m := s.model(d.Message)
	s.say("  %d (%s) goes to %p on node %d, redelivered %v, closed %v", n, m.key, qc, c.node, d.Redelivered, c.closed)
	if c.closed {
		return
	}
	if m.seen && !d.Redelivered {
		s.t.Errorf("marked: message %d is delivered again without the flag", n)
	}
	if noAck && qc != nil { // it was settled when it was sent, and another consumer's batch may have come first
		m.ended = true
		return
	}
	if m.overtaken || m.passed && !d.Redelivered {
		s.t.Errorf("order: message %d is delivered after a later one of key %s", n, m.key)
	}
	if g := s.set.Group; m.key != "" && g.InFlight > 0 {
		s.checkKey(n, qc, g)
	}
	m.seen, m.holder = true, qc
	if noAck {
		m.ended = true
	} else {
		s.held = append(s.held, &keyDelivery{keyMessage: m, handle: d.Handle, node: c.node, client: c, consumer: qc})
	}
}

// checkKey checks that qc may have message n, and marks the messages that n overtakes.
func (s *keySim) checkKey(n int, qc *Consumer, g Grouping) {
	m, unsettled := s.messages[n], 1
	for _, h := range s.held {
		if h.key != m.key || h.lapsed {
			continue
		}
		unsettled++
		if h.consumer != qc || qc == nil || unsettled > g.InFlight {
			s.t.Errorf("shared: message %d is delivered while another client, or too much, holds key %s", n, m.key)
		}
	}
	for _, e := range s.messages[:n] {
		// A consumer on another node may have returned e while n was on its way.
		has := s.cluster() || slices.ContainsFunc(s.held, func(h *keyDelivery) bool { return h.keyMessage == e })
		switch {
		case e.key != m.key || e.priority != m.priority:
		case g.InFlight > 1 && qc != nil && e.holder == qc && has:
		case e.loose || g.RetryPass && (s.set.Retry.Failed || s.set.Retry.Returned):
			e.passed = true
		default:
			e.overtaken = true
		}
	}
}

// settleSome settles a few deliveries or reservations of one node, in one batch.
func (s *keySim) settleSome() {
	if len(s.held) > 0 {
		node, n := anyOf(s, s.held...).node, 1+s.r.IntN(3)
		s.settle(node, n, func() int { return s.r.IntN(10) })
	}
}

// settle settles up to n deliveries of a node. A verdict above 3 is an acknowledgement.
func (s *keySim) settle(node, n int, verdict func() int) {
	var events []Event
	s.locked(func() {
		s.r.Shuffle(len(s.held), func(i, j int) { s.held[i], s.held[j] = s.held[j], s.held[i] })
		s.held = slices.DeleteFunc(s.held, func(h *keyDelivery) bool {
			if h.node != node || len(events) == n {
				return false
			}
			ev, v := Ack(h.handle), verdict()
			switch {
			case h.client == nil && v < 6:
				ev, v = Kept(h.handle), 0
			case h.client == nil:
				ev = Moved(h.handle)
			case v < 2:
				ev = Return(h.handle)
			case v < 4:
				ev = Reject(h.handle, v == 2)
			}
			s.say("settle %d: verdict %d", slices.Index(s.messages, h.keyMessage), ev.verdict)
			h.ended = h.ended || v >= 3
			if h.consumer != nil {
				h.client.placed--
			}
			events = append(events, ev)
			return true
		})
	})
	s.nodes[node].Submit(append(events, Resumed(nil, 0)))
	synctest.Wait()
}

// use makes a client do something else than settle.
func (s *keySim) use(i int) {
	c, k := s.clients[i], s.r.IntN(10)
	q, noAck := s.nodes[c.node], !s.cluster() && s.r.IntN(6) == 0 // on another node it could be lost or overtaken
	var do func()
	switch {
	case c.busy:
		return
	case c.full || k == 0:
		s.locked(func() { c.full = !c.full })
		q.Resume()
		return
	case k < 3:
		do = func() { q.Get(c, noAck) }
	case c.consumer == nil:
		s.consume(c, &Consumer{Session: c, Prefetch: s.r.IntN(4), NoAck: noAck, Priority: anyOf[int32](s, 0, 0, 1)})
		return
	case k < 5:
		qc := c.consumer
		c.consumer, do = nil, func() { q.Cancel(qc) }
	case k < 7:
		s.close(i)
		do = func() { q.Leave(c) }
	default:
		return
	}
	s.say("client %d: call %d", i, k)
	c.call(do)
}

func (c *keyClient) call(do func()) {
	c.busy = true
	c.s.call(func() {
		do()
		c.s.locked(func() { c.busy = false })
	})
}

func (s *keySim) consume(c *keyClient, qc *Consumer) {
	s.say("consume %p: prefetch %d on node %d", qc, qc.Prefetch, c.node)
	c.call(func() {
		if s.nodes[c.node].Consume(qc, func() {}) == nil {
			s.locked(func() { c.consumer = qc })
		}
	})
}

// close replaces a client, which forgets its deliveries.
func (s *keySim) close(i int) {
	s.locked(func() {
		c := s.clients[i]
		c.closed, s.clients[i] = true, s.newClient()
		s.held = slices.DeleteFunc(s.held, func(h *keyDelivery) bool { return h.client == c })
	})
}

func (c *keyClient) Deliver(qc *Consumer, batch []Delivery) {
	c.s.locked(func() {
		for i := range batch {
			c.s.arrived(c, qc, &batch[i], qc.NoAck)
		}
	})
}

func (c *keyClient) Got(d Delivery, noAck bool, _ int) {
	c.s.locked(func() { c.s.arrived(c, nil, &d, noAck) })
}

func (c *keyClient) Room(*Consumer) (room int) {
	c.s.locked(func() {
		if !c.full {
			room = 1000
		}
	})
	return room
}

func (c *keyClient) Acquire(*Consumer) (ok bool) {
	c.s.locked(func() {
		ok = c.shared == 0 || c.placed < c.shared
		if ok {
			c.placed++
		}
	})
	return ok
}

func (c *keyClient) Release(qc *Consumer, slots int) {
	c.s.locked(func() { c.placed -= slots })
	qc.queue.Post(Resumed(nil, 0))
}

func (*keyClient) Cancelled(*Consumer) {}
