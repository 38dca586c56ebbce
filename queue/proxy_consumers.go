package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/rpc"
)

// remoteConsumer is the additional state of a Consumer whose client and queue are on different nodes. Both nodes have
// one.
type remoteConsumer struct {
	number uint32 // identifies the consumer between the nodes

	// Credit: bytes of deliveries allowed and transferred since the consumer's rpc.Consume in this RPC session.
	allowed, moved uint64
	window         uint64 // on the clients' node: bytes of the last renewal of the credit
	renewed        int64  // on the clients' node: time of that renewal

	// At first the clients' node checks the session's shared prefetch only when a delivery arrives. If no slot is free,
	// that delivery and all later deliveries are bounced until the leader has paused. From then on onRequest is true:
	// the clients' node reserves slots first, and requests that many deliveries. So a queue on another node gets the
	// same share of the slots as a local queue.
	onRequest bool
	refused   bool   // on the clients' node: arriving deliveries are bounced
	paused    bool   // no deliveries are sent until rpc.Next
	slots     int    // on the clients' node: prefetch slots for expected deliveries
	short     bool   // on the clients' node: the queue had fewer messages than requested
	next      uint64 // requested deliveries that are still outstanding
}

// addConsumer makes c one of the queue's consumers on this node.
func (px *Proxy) addConsumer(c *Consumer) {
	s := &px.q.state
	px.name(c)
	s.addConsumer(c)
	px.register(c)
	px.activate(px.active)
}

// register makes c findable by the number in the other node's RPC messages.
func (px *Proxy) register(c *Consumer) {
	container.Put(&px.consumers, c.remote.number, c)
}

// activate records the single active consumer that the other node has chosen; 0 if it is not on this node.
func (px *Proxy) activate(number uint32) {
	px.active = number
	px.q.state.consumers.active = px.consumers[number]
}

// name gives c a number, if it has none.
func (px *Proxy) name(c *Consumer) {
	if c.remote == nil {
		px.named++
		c.remote = &remoteConsumer{number: px.named}
	}
}

// begin asks the other node to deliver to c. number identifies the call that waits for the answer; 0 if there is none.
func (px *Proxy) begin(c *Consumer, number uint64) {
	f := c.remote
	*f = remoteConsumer{number: f.number, window: creditMin}
	if most := c.creditLimit(); most > 0 {
		f.window = min(f.window, most)
		f.allowed = f.window
	} else {
		px.starve(c)
	}
	px.Send(rpc.Message{
		Kind:     rpc.Consume,
		Flags:    rpc.NoAck.If(!c.acquires()) | rpc.Exclusive.If(c.Exclusive) | rpc.Supersedes.If(c.Supersedes),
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
func (px *Proxy) starve(c *Consumer) {
	if !c.starved {
		px.q.state.consumers.starve(c)
	}
}

// resume retries the consumers whose sessions had no room or no prefetch slot.
func (px *Proxy) resume() {
	starved := px.q.state.consumers.unstarveAll()
	px.shareSlots(starved)
	for _, c := range starved {
		px.replenish(c)
	}
}

// shareSlots reserves prefetch slots round-robin for consumers that request their deliveries, so that no consumer gets
// all slots.
func (px *Proxy) shareSlots(list []*Consumer) {
	for more := len(list) > 1; more; {
		more = false
		for _, c := range list {
			if px.open && px.has(c) && c.mayRequest() && c.remote.slots < c.slotsMax() && c.Session.Acquire(c) {
				c.remote.slots++
				more = true
			}
		}
	}
}

// mayRequest reports whether c gets deliveries only on request, and may request more.
func (c *Consumer) mayRequest() bool {
	return c.remote.refused || c.remote.onRequest && !c.remote.short
}

// slotsMax returns how many deliveries may be requested at a time.
func (c *Consumer) slotsMax() int {
	if c.Prefetch > 0 {
		return max(1, min(nextMax, c.Prefetch-c.unacked))
	}
	return nextMax
}

// replenish requests more deliveries for c if it needs to, and renews its credit when more than half is used up.
func (px *Proxy) replenish(c *Consumer) {
	f := c.remote
	if !px.open || !px.has(c) {
		return
	}
	if c.mayRequest() {
		px.next(c)
	}
	if int64(f.allowed-f.moved) >= int64(max(f.window/2, 1)) {
		return
	}
	most := c.creditLimit()
	if most == 0 {
		px.starve(c)
		return
	}
	f.window = min(f.nextWindow(clock.Millis()), most)
	f.allowed = max(f.allowed, f.moved+f.window)
	px.Send(rpc.Message{Kind: rpc.Credit, Consumer: f.number, Amount: f.allowed})
}

// creditLimit returns the largest credit that the session of c accepts now, in bytes. If the result is 0, the session
// resumes the queue later.
func (c *Consumer) creditLimit() uint64 {
	if c.Session.Room(c) <= 0 {
		return 0
	}
	if paced, ok := c.Session.(PacedSession); ok {
		return uint64(paced.Allowance(c))
	}
	return creditMax
}

// nextWindow returns the bytes for a renewal of the credit. The window of a fast consumer grows, as in TCP, so that a
// round trip between the nodes carries a large batch. A slow consumer must not make its node buffer that much.
func (f *remoteConsumer) nextWindow(now int64) uint64 {
	if now-f.renewed <= creditFast {
		f.window = min(2*f.window, creditMax)
	} else {
		f.window = creditMin
	}
	f.renewed = now
	return f.window
}

// next reserves prefetch slots for a consumer that gets deliveries only on request. Once the earlier request is
// complete, next requests one delivery for each slot.
func (px *Proxy) next(c *Consumer) {
	f, most := c.remote, c.slotsMax()
	for f.slots < most && c.Session.Acquire(c) {
		f.slots++
	}
	if f.slots < most {
		px.starve(c)
	}
	if f.paused && f.slots > 0 {
		f.onRequest, f.refused, f.paused, f.short, f.next = true, false, false, false, uint64(f.slots)
		px.Send(rpc.Message{Kind: rpc.Next, Consumer: f.number, Amount: f.next})
	}
}

// releaseSlots releases the prefetch slots reserved for deliveries that will not arrive.
func (c *Consumer) releaseSlots() {
	if f := c.remote; f != nil && f.slots > 0 {
		c.Session.Release(c, f.slots)
		f.slots = 0
	}
}

// deliver puts a delivery into its consumer's batch.
func (px *Proxy) deliver(n *rpc.Message, out *Effects) {
	c := px.consumers[n.Consumer]
	if c == nil {
		if n.Number != 0 { // the consumer has left meanwhile, so the delivery is no attempt
			px.Send(rpc.Message{Kind: rpc.Return, Flags: rpc.Released, Number: n.Number})
		}
		return
	}
	f := c.remote
	f.moved += charge(n.Message)
	d := Delivery{Message: n.Message, Queue: px.q, Failures: uint32(n.Amount), Redelivered: n.Has(rpc.Redelivered)}
	if c.acquires() {
		switch {
		case f.refused:
		case f.slots > 0:
			f.slots--
		case !c.Session.Acquire(c):
			f.refused = true
			px.starve(c)
		}
		if f.refused {
			px.Send(rpc.Message{Kind: rpc.Bounce, Flags: rpc.Released.If(isClosing(c.Session)), Number: n.Number})
			return
		}
	}
	if c.NoAck && c.Credited {
		px.settleOnArrival(n.Number)
	} else if !c.NoAck {
		d.Handle = px.q.state.unacked.add(&item{seq: n.Number}, c.member, c)
		px.q.state.unacked.at(d.Handle).key = px.q.state.set.Group.idOf(n.Message)
		c.unacked++
	}
	if len(c.batch) == 0 {
		out.touched = append(out.touched, c)
	}
	c.batch = append(c.batch, d)
	if f.onRequest && c.acquires() {
		f.next--
		if f.next == 0 {
			f.paused, f.short = true, false
			px.next(c)
		}
	}
}

// flushDeliveries hands the collected deliveries to their sessions.
func (px *Proxy) flushDeliveries(out *Effects) {
	for i := range out.touched {
		c := out.touched[i]
		out.touched[i] = nil
		out.flushConsumer(c)
		px.replenish(c)
	}
	out.touched = out.touched[:0]
}

// settle forwards the settlement of a delivery.
func (px *Proxy) settle(h Handle, v Verdict) {
	s := &px.q.state
	d, ok := s.unacked.take(h)
	if !ok {
		return
	}
	c := d.consumer
	switch {
	case d.seq != 0:
		px.Send(rpc.Message{Kind: verdictKinds[v], Flags: v.flags(), Number: d.seq})
	case px.open && c != nil && !c.gone: // the delivery is from an earlier RPC session
		px.Send(rpc.Message{Kind: rpc.Free, Consumer: c.remote.number})
	}
	if px.open && d.seq == 0 && d.key != 0 {
		px.Send(rpc.Message{Kind: rpc.Release, Number: uint64(d.key)})
	}
	if c != nil {
		c.unacked--
	}
	s.forget(d.member)
}

// annotate forwards the annotations of a settlement, unless the delivery is from an earlier RPC session.
func (px *Proxy) annotate(h Handle, annotations []byte) {
	if d := px.q.state.unacked.find(h); d != nil && d.seq != 0 {
		px.Send(rpc.Message{Kind: rpc.Annotate, Number: d.seq, More: &rpc.More{Annotations: annotations}})
	}
}

var verdictKinds = [...]rpc.Kind{
	acked: rpc.Ack, rejected: rpc.Reject, failed: rpc.Fail, returned: rpc.Return,
	released: rpc.Return, interrupted: rpc.Return,
}

// flags returns the flags of the RPC message for v.
func (v Verdict) flags() rpc.Flags {
	return rpc.Released.If(v.isUncounted()) | rpc.Interrupted.If(v == interrupted)
}

// drop removes a consumer that will get no more deliveries, and notifies its session.
func (px *Proxy) drop(now int64, c *Consumer, out *Effects) {
	px.remove(now, c)
	out.gone = append(out.gone, c)
}

func (px *Proxy) remove(now int64, c *Consumer) {
	c.releaseSlots()
	delete(px.consumers, c.remote.number)
	px.q.state.cancel(now, c)
	px.activate(px.active)
}

// call begins a call.
func (px *Proxy) call(now int64, c *call) {
	w := c.request
	if w.withdraws() && !px.withdraw(now, w) {
		px.withdrawn(now, c, nil)
		return
	}
	if px.down {
		c.fail(px.errDown())
		return
	}
	px.called++
	w.number = px.called
	px.calls = append(px.calls, c)
	if w.kind == rpc.Consume {
		px.name(w.consumer)
	}
	if px.open {
		px.sendRequest(w)
	}
}

// sendRequest sends a request to the other node.
func (px *Proxy) sendRequest(w *request) {
	w.forgetParts()
	if w.kind == rpc.Consume {
		px.begin(w.consumer, w.number)
		return
	}
	n := rpc.Message{Kind: w.kind, Flags: w.flags, Number: w.number}
	if w.withdraws() {
		n.Kind = rpc.Sync
	}
	if w.query != nil {
		n.Consumer, n.More = w.query.Consumer, w.query.More
	}
	if w.kind == rpc.Browse {
		n = w.browse.message(w.number)
	}
	px.Send(n)
}

// findCall returns the index of an unanswered call; -1 if there is none.
func (px *Proxy) findCall(number uint64) int {
	return slices.IndexFunc(px.calls, func(c *call) bool { return c.request.number == number })
}

// answered ends a call.
func (px *Proxy) answered(now int64, n *rpc.Message) {
	s := &px.q.state
	i := px.findCall(n.Number)
	if i < 0 {
		return
	}
	c := px.calls[i]
	w := c.request
	px.calls = slices.Delete(px.calls, i, i+1)
	if w.withdraws() {
		px.withdrawn(now, c, n)
		return
	}
	w.amount, w.err = int(n.Amount), n.Err()
	switch {
	case w.kind == rpc.Consume && w.err == nil:
		px.addConsumer(w.consumer)
		w.started()
		px.replenish(w.consumer) // its session may have resumed the queue while the answer was on its way
	case w.kind == rpc.Get && n.Kind == rpc.Got:
		d := Delivery{Message: n.Message, Queue: px.q, Failures: w.failures, Redelivered: n.Has(rpc.Redelivered)}
		delivery, ready := n.Got()
		noAck := w.flags&rpc.NoAck != 0
		if !noAck {
			d.Handle = s.unacked.add(&item{seq: delivery}, s.member(w.session), nil)
			s.unacked.at(d.Handle).key = s.set.Group.idOf(n.Message)
		}
		px.q.work.out.flusher.hold(w.session)
		w.session.Got(d, noAck, ready+w.others)
		reportCheck(px.q, w.session, d.Message)
		w.got = true
	case w.kind == rpc.Browse:
		w.browse.answered(n)
	case w.kind == rpc.Query:
		w.value, w.got = n.Amount, n.Has(rpc.Accepted)
	case w.kind == rpc.Sync && !w.probe && n.Has(rpc.Unused):
		px.q.owner.Expired(px.q) // an auto-delete queue that nobody uses any more
	}
	if n.More != nil && n.More.Stats != nil {
		w.stats, w.err = readStats(n.More.Stats)
	}
	c.end(callAnswered)
}

// withdraws reports whether w cancels consumers or returns deliveries. These end with the RPC session anyway, so such
// a call never waits for an RPC session.
func (w *request) withdraws() bool {
	return w != nil && (w.kind == rpc.Cancel || w.kind == rpc.Close || w.kind == rpc.Return)
}

// withdraw sends the cancellations and settlements of w to the other node, and reports whether the call has to wait for
// that node's answer.
func (px *Proxy) withdraw(now int64, w *request) (notified bool) {
	s := &px.q.state
	if w.kind == rpc.Cancel {
		// The consumer stays until the other node has answered, so that deliveries in flight reach the client.
		notified = px.open && px.has(w.consumer)
		if notified {
			px.Send(rpc.Message{Kind: rpc.Cancel, Consumer: w.consumer.remote.number})
		}
		return notified
	}
	m := s.members.get(w.session)
	if m == nil {
		return false
	}
	for w.kind == rpc.Close && m.consumers.first != nil {
		w.last = true
		px.Send(rpc.Message{Kind: rpc.Cancel, Consumer: m.consumers.first.remote.number})
		px.remove(now, m.consumers.first)
	}
	for _, h := range s.unacked.handles(m) {
		px.settle(h, w.verdict)
	}
	s.forget(m)
	return px.open
}

// withdrawn ends a call that withdraws. n is the answer; nil if there is none.
func (px *Proxy) withdrawn(now int64, c *call, n *rpc.Message) {
	w := c.request
	if w.kind == rpc.Cancel && px.has(w.consumer) {
		w.last = true
		px.remove(now, w.consumer)
	}
	px.unused = px.unused || w.last && n == nil && px.q.Config().AutoDelete
	w.last = w.last && n != nil && n.Has(rpc.Unused)
	c.end(callAnswered)
}

// has reports whether c is one of the queue's consumers on this node.
func (px *Proxy) has(c *Consumer) bool { return c.remote != nil && px.consumers[c.remote.number] == c }
