package queue

import (
	"slices"

	"github.com/warrenmq/warren/queue/rpc"
)

// far is the additional state of a Consumer whose client and queue are on different nodes. Both nodes have one.
type far struct {
	number uint32 // identifies the consumer between the nodes

	// Credit: bytes of deliveries allowed and transferred since the consumer's rpc.Consume in this conversation.
	allowed, moved uint64

	// At first the clients' node checks the session's shared prefetch only when a delivery arrives. If there is no free
	// place, that delivery and all later ones are bounced until the serving node has paused. From then on the consumer
	// is careful: the clients' node reserves places first, and requests that many deliveries. This gives a queue on
	// another node the same share of the places as local queues.
	careful bool
	refused bool   // on the clients' node: arriving deliveries are bounced
	paused  bool   // no deliveries are sent until rpc.Next
	places  int    // on the clients' node: places reserved for expected deliveries
	short   bool   // on the clients' node: the queue had fewer messages than requested
	next    uint64 // requested deliveries that are still outstanding
}

// enlist makes c one of the queue's consumers on this node.
func (a *away) enlist(c *Consumer) {
	s := &a.q.state
	a.name(c)
	s.enlist(c)
	a.register(c)
	a.activate(a.active)
}

// register makes c findable by the number in the other node's notes.
func (a *away) register(c *Consumer) {
	if a.consumers == nil {
		a.consumers = map[uint32]*Consumer{}
	}
	a.consumers[c.far.number] = c
}

// activate records the single active consumer that the other node has chosen; 0 if it is not on this node.
func (a *away) activate(number uint32) {
	a.active = number
	a.q.state.consumers.active = a.consumers[number]
}

// name gives c a number, if it has none.
func (a *away) name(c *Consumer) {
	if c.far == nil {
		a.named++
		c.far = &far{number: a.named}
	}
}

// begin asks the other node to deliver to c. number identifies the call that waits for the answer; 0 if there is none.
func (a *away) begin(c *Consumer, number uint64) {
	f := c.far
	*f = far{number: f.number}
	if c.Session.Room(c) > 0 {
		f.allowed = creditMax
	} else {
		a.starve(c)
	}
	a.send(rpc.Note{
		Kind:     rpc.Consume,
		Flags:    rpc.NoAck.If(c.NoAck) | rpc.Exclusive.If(c.Exclusive),
		Consumer: f.number,
		Number:   number,
		Amount:   uint64(max(c.Prefetch, 0)),
		More: &rpc.More{
			Tag: c.Tag, Priority: c.Priority, Held: c.unacked, Credit: f.allowed,
			Selector: []byte(selectorText(c.Args)),
		},
	})
}

// starve marks c to be retried when its session resumes the queue.
func (a *away) starve(c *Consumer) {
	if !c.starved {
		a.q.state.consumers.starve(c)
	}
}

// resume retries the consumers whose sessions had no room or no prefetch place.
func (a *away) resume() {
	cs := &a.q.state.consumers
	starved := cs.starved
	cs.starved = nil
	for _, c := range starved {
		c.starved = false
	}
	a.sharePlaces(starved)
	for _, c := range starved {
		a.invite(c)
	}
}

// sharePlaces reserves prefetch places round-robin for consumers that request their deliveries, so that no single one
// gets them all.
func (a *away) sharePlaces(list []*Consumer) {
	for more := len(list) > 1; more; {
		more = false
		for _, c := range list {
			if a.open && a.has(c) && c.asks() && c.far.places < c.placesMax() && c.Session.Acquire(c) {
				c.far.places++
				more = true
			}
		}
	}
}

// asks reports whether c gets deliveries only on request, and may request more.
func (c *Consumer) asks() bool { return c.far.refused || c.far.careful && !c.far.short }

// placesMax returns how many deliveries may be requested at a time.
func (c *Consumer) placesMax() int {
	if c.Prefetch > 0 {
		return max(1, min(nextMax, c.Prefetch-c.unacked))
	}
	return nextMax
}

// invite requests more deliveries for c if it needs to, and renews its credit when more than half is used up.
func (a *away) invite(c *Consumer) {
	f := c.far
	if !a.open || !a.has(c) {
		return
	}
	if c.asks() {
		a.next(c)
	}
	if int64(f.allowed-f.moved) >= creditMax/2 {
		return
	}
	if c.Session.Room(c) <= 0 {
		a.starve(c)
		return
	}
	f.allowed = f.moved + creditMax
	a.send(rpc.Note{Kind: rpc.Credit, Consumer: f.number, Amount: f.allowed})
}

// next reserves prefetch places for a consumer that gets deliveries only on request. Once the earlier request is
// complete, it requests one delivery for each place.
func (a *away) next(c *Consumer) {
	f, most := c.far, c.placesMax()
	for f.places < most && c.Session.Acquire(c) {
		f.places++
	}
	if f.places < most {
		a.starve(c)
	}
	if f.paused && f.places > 0 {
		f.careful, f.refused, f.paused, f.short, f.next = true, false, false, false, uint64(f.places)
		a.send(rpc.Note{Kind: rpc.Next, Consumer: f.number, Amount: f.next})
	}
}

// vacate releases the places reserved for deliveries that will not arrive.
func (c *Consumer) vacate() {
	if f := c.far; f != nil && f.places > 0 {
		c.Session.Release(c, f.places)
		f.places = 0
	}
}

// deliver puts a delivery into its consumer's batch.
func (a *away) deliver(n *rpc.Note, out *effects) {
	c := a.consumers[n.Consumer]
	if c == nil {
		if n.Number != 0 { // the consumer has left meanwhile
			a.send(rpc.Note{Kind: rpc.Fail, Number: n.Number})
		}
		return
	}
	f := c.far
	f.moved += charge(n.Message)
	d := Delivery{Message: n.Message, Queue: a.q, Redelivered: n.Has(rpc.Redelivered)}
	if !c.NoAck {
		switch {
		case f.refused:
		case f.places > 0:
			f.places--
		case !c.Session.Acquire(c):
			f.refused = true
			a.starve(c)
		}
		if f.refused {
			a.send(rpc.Note{Kind: rpc.Bounce, Number: n.Number})
			return
		}
		d.Handle = a.q.state.unacked.add(&item{seq: n.Number}, c.member, c)
		a.q.state.unacked.at(d.Handle).key = a.q.state.set.Group.idOf(n.Message)
		c.unacked++
	}
	if len(c.batch) == 0 {
		out.touched = append(out.touched, c)
	}
	c.batch = append(c.batch, d)
	if f.careful && !c.NoAck {
		f.next--
		if f.next == 0 {
			f.paused, f.short = true, false
			a.next(c)
		}
	}
}

// passOn hands the collected deliveries to their sessions.
func (a *away) passOn(out *effects) {
	for i := range out.touched {
		c := out.touched[i]
		out.touched[i] = nil
		out.flushConsumer(c)
		a.invite(c)
	}
	out.touched = out.touched[:0]
}

// settle forwards the settlement of a delivery.
func (a *away) settle(h Handle, v verdict) {
	s := &a.q.state
	d, ok := s.unacked.take(h)
	if !ok {
		return
	}
	c := d.consumer
	switch {
	case d.seq != 0:
		a.send(rpc.Note{Kind: verdictKinds[v], Flags: rpc.Released.If(v == released), Number: d.seq})
	case a.open && c != nil && !c.gone: // the delivery is from an earlier conversation
		a.send(rpc.Note{Kind: rpc.Free, Consumer: c.far.number})
	}
	if a.open && d.seq == 0 && d.key != 0 {
		a.send(rpc.Note{Kind: rpc.Release, Number: uint64(d.key)})
	}
	if c != nil {
		c.unacked--
	}
	s.forget(d.member)
}

var verdictKinds = [...]rpc.Kind{
	acked: rpc.Ack, rejected: rpc.Reject, failed: rpc.Fail, returned: rpc.Return, released: rpc.Return,
}

// drop removes a consumer that will get no more deliveries, and notifies its session.
func (a *away) drop(now int64, c *Consumer, out *effects) {
	a.remove(now, c)
	out.gone = append(out.gone, c)
}

func (a *away) remove(now int64, c *Consumer) {
	c.vacate()
	delete(a.consumers, c.far.number)
	a.q.state.cancel(now, c)
	a.activate(a.active)
}

// call begins a call.
func (a *away) call(now int64, c *call) {
	w := c.question
	if w.withdraws() && !a.withdraw(now, w) {
		a.withdrawn(now, c, nil)
		return
	}
	if a.down {
		c.fail(a.errDown())
		return
	}
	a.called++
	w.number = a.called
	a.calls = append(a.calls, c)
	if w.kind == rpc.Consume {
		a.name(w.consumer)
	}
	if a.open {
		a.ask(w)
	}
}

// ask sends a question to the other node.
func (a *away) ask(w *question) {
	if w.kind == rpc.Consume {
		a.begin(w.consumer, w.number)
		return
	}
	n := rpc.Note{Kind: w.kind, Flags: w.flags, Number: w.number}
	if w.withdraws() {
		n.Kind = rpc.Sync
	}
	if w.kind == rpc.Query {
		n.Consumer, n.More = uint32(w.mark.Kind), &rpc.More{Name: []byte(w.mark.Reference)}
		n.More.User = []byte(w.mark.Owner)
	}
	a.send(n)
}

// answered ends a call.
func (a *away) answered(now int64, n *rpc.Note) {
	s := &a.q.state
	i := slices.IndexFunc(a.calls, func(c *call) bool { return c.question.number == n.Number })
	if i < 0 {
		return
	}
	c := a.calls[i]
	w := c.question
	a.calls = slices.Delete(a.calls, i, i+1)
	if w.withdraws() {
		a.withdrawn(now, c, n)
		return
	}
	w.amount, w.err = int(n.Amount), n.Err()
	switch {
	case w.kind == rpc.Consume && w.err == nil:
		a.enlist(w.consumer)
		w.started()
		a.invite(w.consumer) // its session may have resumed the queue while the answer was on its way
	case w.kind == rpc.Get && n.Kind == rpc.Got:
		d := Delivery{Message: n.Message, Queue: a.q, Redelivered: n.Has(rpc.Redelivered)}
		delivery, ready := n.Got()
		noAck := w.flags&rpc.NoAck != 0
		if !noAck {
			d.Handle = s.unacked.add(&item{seq: delivery}, s.member(w.session), nil)
			s.unacked.at(d.Handle).key = s.set.Group.idOf(n.Message)
		}
		a.q.work.out.flusher.hold(w.session)
		w.session.Got(d, noAck, ready)
		a.q.reportCheck(w.session, d.Message)
		w.got = true
	case w.kind == rpc.Query:
		w.value, w.got = n.Amount, n.Has(rpc.Accepted)
	case w.kind == rpc.Sync && n.Has(rpc.Unused):
		a.q.owner.Expired(a.q) // an auto-delete queue that nobody uses any more
	}
	if n.More != nil && n.More.Stats != nil {
		w.stats, w.err = readStats(n.More.Stats)
	}
	c.end(callAnswered)
}

// withdraws reports whether w cancels consumers or returns deliveries. These end with the conversation anyway, so such
// a call never waits for a conversation.
func (w *question) withdraws() bool {
	return w != nil && (w.kind == rpc.Cancel || w.kind == rpc.Close || w.kind == rpc.Return)
}

// withdraw sends the cancellations and settlements of w to the other node, and reports whether the call has to wait for
// that node's answer.
func (a *away) withdraw(now int64, w *question) (notified bool) {
	s := &a.q.state
	if w.kind == rpc.Cancel {
		// The consumer stays until the other node has answered, so that deliveries in flight reach the client.
		notified = a.open && a.has(w.consumer)
		if notified {
			a.send(rpc.Note{Kind: rpc.Cancel, Consumer: w.consumer.far.number})
		}
		return notified
	}
	m := s.members[w.session]
	if m == nil {
		return false
	}
	if w.kind == rpc.Close && m.consumers > 0 {
		w.last = true
		for _, o := range slices.Clone(s.consumers.all) {
			if o.member == m {
				a.send(rpc.Note{Kind: rpc.Cancel, Consumer: o.far.number})
				a.remove(now, o)
			}
		}
	}
	why := failed
	if w.kind == rpc.Return {
		why = returned
	} else if w.flags&rpc.Released != 0 {
		why = released
	}
	for _, h := range s.unacked.handles(m) {
		a.settle(h, why)
	}
	s.forget(m)
	return a.open
}

// withdrawn ends a call that withdraws. n is the answer; nil if there is none.
func (a *away) withdrawn(now int64, c *call, n *rpc.Note) {
	w := c.question
	if w.kind == rpc.Cancel && a.has(w.consumer) {
		w.last = true
		a.remove(now, w.consumer)
	}
	a.unused = a.unused || w.last && n == nil && a.q.cfg.AutoDelete
	w.last = w.last && n != nil && n.Has(rpc.Unused)
	c.end(callAnswered)
}

// has reports whether c is one of the queue's consumers on this node.
func (a *away) has(c *Consumer) bool { return c.far != nil && a.consumers[c.far.number] == c }
