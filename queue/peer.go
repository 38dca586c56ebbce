package queue

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Peer represents all clients of another node at a queue's leader. The other node may be mistaken about the leader,
// and then waits for this node to lead. The Peer acts as the clients' Session and Publisher, and lives as long as the
// other node's process. The queue's runner owns the Peer.
type Peer struct {
	q      *Queue
	remote Remote

	rpcSession uint64 // 0: none
	producerID uint64 // identifies the source of the publishes, see rpc.Open
	open       bool   // the queue is led here, and rpc.Opened was sent
	publishLog *publishLog
	consumers  map[uint32]*Consumer
	active     uint32        // single active consumer last reported to the other node; 0: none of its own
	getting    uint64        // number of the call that Got answers
	used       bool          // it had consumers when its RPC session ended
	unflushed  bool          // RPC messages were sent since the last flush
	unpinged   bool          // RPC messages were flushed since the last ping
	asked      []*Consumer   // consumers for which rpc.Next arrived in this batch
	holds      map[keyID]int // deliveries from earlier RPC sessions that its clients have not settled, by key
	one        [1]rpc.Message

	pong atomic.Pointer[chan struct{}] // see ping; nil while no answer is awaited. Any goroutine may use it

	transactional atomic.Uint64 // of the answer to the last ping, see Outstanding; 0 until there is one
}

// A publishLog is a Peer's record of its node's publishes and their outcomes. After a broken link that node repeats its
// unanswered publishes, and the publishLog keeps the queue from accepting them twice. A new term gets a new publishLog,
// because the messages of the old term may be gone.
type publishLog struct {
	peer       *Peer
	producerID uint64
	term       uint32        // state.term when the memory was created
	number     uint64        // identifies the memory, see rpc.Opened
	first      uint64        // publishes up to this one are answered, and the other node has the answers
	outcomes   []outcome     // outcomes of the publishes after first
	brokenAt   uint64        // the last refused publish with rpc.Pipelined
	awaited    uint64        // the last publish without rpc.Unawaited
	results    []rpc.Message // of those publishes that have one, see ResultHandler

	publishers map[uint32]*gatewayPublisher // at a gateway, by Pipeline.id; 0 for publishes without a Pipeline
}

var (
	_ RefusalHandler  = (*publishLog)(nil)
	_ ResultHandler   = (*publishLog)(nil)
	_ OriginPublisher = (*publishLog)(nil)
)

type outcome uint8

const (
	outcomePending   outcome = iota
	outcomePipelined         // pending, and the publish has rpc.Pipelined
	outcomeAccepted
	outcomeRefused // plus the Refusal, if there is one
)

func outcomeOf(accepted bool) outcome {
	if accepted {
		return outcomeAccepted
	}
	return outcomeRefused
}

// NewPeer creates the Peer for r's node.
func NewPeer(q *Queue, r Remote) *Peer { return &Peer{q: q, remote: r} }

// Node returns the name of the other node.
func (p *Peer) Node() string { return p.remote.Node() }

// ProducerID identifies the publishes of the other node, see Publication.Producer. Only the runner may call it.
func (p *Peer) ProducerID() uint64 { return p.producerID }

// Receive applies RPC messages from the other node. done is called when the RPC messages and their messages are no
// longer needed.
func (p *Peer) Receive(rpcSession uint64, messages []rpc.Message, done func()) Runner {
	p.watchForPong(messages)
	return p.q.received(messages, done, func(now int64) {
		p.receive(now, rpcSession, messages)
		p.q.work.out.flushDeliveries() // messages that were delivered at once use memory that done releases
		p.flush()
		done()
	})
}

// Unlinked reports that the link with the other node broke. Its clients' unacknowledged deliveries are requeued.
func (p *Peer) Unlinked() {
	p.endPing()
	p.q.post(inTurn, p.leave, nil)
}

// Interrupt ends the RPC session because the other node is silent. Its clients' unacknowledged deliveries are
// requeued. If the node continues, it opens a new RPC session; an auto-delete queue waits for that, or for End.
func (p *Peer) Interrupt() { p.q.post(inTurn, p.interrupt, nil) }

func (p *Peer) interrupt(now int64) {
	if p.rpcSession != 0 {
		p.Send(rpc.Message{Kind: rpc.SteppedDown})
	}
	p.leave(now)
}

// End reports that the other node's process has ended for good. An auto-delete queue is deleted if that node had its
// last consumers.
func (p *Peer) End() {
	p.q.post(inTurn, func(now int64) {
		p.interrupt(now) // the node may be alive after all
		if q := p.q; p.used && q.proxy == nil && q.Config().AutoDelete && q.state.consumers.n == 0 {
			q.owner.Expired(q)
		}
		p.used, p.publishLog = false, nil
	}, nil)
}

// Send sends an RPC message to the other node, at the end of the batch at the latest. Only the runner may call it.
func (p *Peer) Send(n rpc.Message) {
	p.one[0] = n
	p.remote.Send(p.rpcSession, p.one[:])
	p.one[0] = rpc.Message{}
	p.unflushed = true
}

// reportShort reports the consumers that got fewer messages than they requested, so that other queues can use their
// prefetch slots. reportShort is called after the batch's deliveries.
func (p *Peer) reportShort() {
	for i, c := range p.asked {
		if f := c.remote; p.open && f.next > 0 && !f.paused && !c.gone {
			p.Send(rpc.Message{Kind: rpc.Paused, Flags: rpc.Short, Consumer: f.number})
		}
		p.asked[i] = nil
	}
	p.asked = p.asked[:0]
}

// flush sends the RPC messages of this batch, and the active consumer if it has changed.
func (p *Peer) flush() {
	if q := p.q; p.open && q.Config().SingleActive {
		now := uint32(0)
		if c := q.state.consumers.active; c != nil && c.Session == p {
			now = c.remote.number
		}
		if now != p.active {
			p.active = now
			p.Send(rpc.Message{Kind: rpc.Active, Consumer: now})
		}
	}
	if p.unflushed {
		p.unflushed, p.unpinged = false, true
		p.remote.Flush()
	}
}

// accept opens the RPC session: the queue is led here.
func (p *Peer) accept(now int64) {
	p.open = true
	s, m := &p.q.state, p.publishLog
	first := m == nil || m.producerID != p.producerID || m.term != s.term
	if first {
		p.publishLog = &publishLog{peer: p, producerID: p.producerID, term: s.term, number: rand.Uint64() | 2}
	}
	s.peers = append(s.peers, p)
	s.order.awaitKeys(now, p, first)
	p.Send(rpc.Message{Kind: rpc.Opened, Number: p.publishLog.number})
}

// leave ends the RPC session.
func (p *Peer) leave(now int64) {
	q := p.q
	q.state.peers.remove(p)
	if q.proxy != nil {
		q.proxy.peers.remove(p)
	}
	if p.open {
		p.used = len(p.consumers) > 0
		q.state.order.reserveKeys(now, p)
		q.state.leave(now, p, failed, &q.work.out)
	}
	for key := range p.holds {
		for p.release(key) {
		}
	}
	if c := q.clustered(); c != nil {
		c.PeerLeft(now, p)
	}
	p.rpcSession, p.open, p.consumers, p.active = 0, false, nil, 0
	p.flush()
}

// stepDown ends the RPC session because the queue is not led here any more. The messages are gone already.
func (p *Peer) stepDown(now int64) {
	if !p.open {
		return
	}
	p.Send(rpc.Message{Kind: rpc.SteppedDown})
	p.leave(now)
}

// receive applies RPC messages from the other node.
func (p *Peer) receive(now int64, rpcSession uint64, messages []rpc.Message) {
	q := p.q
	for i := range messages {
		n := &messages[i]
		if n.Kind == rpc.Open {
			p.leave(now)
			p.rpcSession = rpcSession
			p.producerID = n.Number
			if q.proxy != nil {
				q.proxy.peers = append(q.proxy.peers, p)
			} else {
				p.accept(now)
			}
			continue
		}
		if rpcSession != p.rpcSession || n.Kind != rpc.Close && (!p.open || q.state.halted) {
			continue // the other node repeats it to the next leader
		}
		if n.Kind.Waits() {
			if later := q.state.barrier(n.Kind); later != nil {
				p.answerLater(later, *n)
				continue
			}
			q.state.settled(now, q, &q.work.out)
			p.answer(now, n)
			if q.state.closed() {
				return
			}
			continue
		}
		p.handle(now, n)
	}
}

// answerLater answers a call after its state.barrier. A call has no Message, which would be borrowed.
func (p *Peer) answerLater(later <-chan struct{}, n rpc.Message) {
	p.after(later, func(now int64) {
		p.q.state.settled(now, p.q, &p.q.work.out)
		p.answer(now, &n)
	})
}

// after calls f on the runner once later is closed, unless the current RPC session has ended by then.
func (p *Peer) after(later <-chan struct{}, f func(now int64)) {
	rpcSession := p.rpcSession
	go func() { // ends when later is closed, at the latest when the queue is no longer led here
		<-later
		p.inRPCSession(rpcSession, f)
	}()
}

// inRPCSession posts f to the runner, and sends its RPC messages. f is skipped if the RPC session has ended. The other
// node then repeats its call. Any goroutine may call inRPCSession.
func (p *Peer) inRPCSession(rpcSession uint64, f func(now int64)) {
	p.q.post(inTurn, func(now int64) {
		if p.open && p.rpcSession == rpcSession {
			f(now)
			p.flush()
		}
	}, nil)
}

// handle applies an RPC message that needs no answer.
func (p *Peer) handle(now int64, n *rpc.Message) {
	s, out := &p.q.state, &p.q.work.out
	c := p.consumers[n.Consumer]
	switch n.Kind {
	case rpc.Close:
		p.leave(now)
	case rpc.Put:
		p.put(now, n)
	case rpc.Known:
		p.publishLog.forget(n.Number)
		if engine := p.q.clustered(); engine != nil {
			engine.FromPeer(p, n)
		}
	case rpc.Ack, rpc.Reject, rpc.Fail, rpc.Return:
		s.settle(now, handleOf(n.Number), verdictOf(n), out)
	case rpc.Annotate:
		if n.More != nil {
			p.q.annotate(handleOf(n.Number), n.More.Annotations)
		}
	case rpc.Bounce:
		p.bounced(now, handleOf(n.Number), n.Has(rpc.Released))
	case rpc.Consume:
		p.consume(now, n)
	case rpc.Cancel:
		if c != nil {
			delete(p.consumers, n.Consumer)
			s.cancel(now, c)
		}
	case rpc.Free:
		if c != nil {
			c.unacked--
			s.unblock(c)
		}
	case rpc.Hold:
		if p.holds == nil {
			p.holds = map[keyID]int{}
		}
		p.holds[keyID(n.Number)]++
		s.order.hold(keyID(n.Number), nil)
	case rpc.Release:
		p.release(keyID(n.Number))
	case rpc.Credit:
		if c != nil {
			c.remote.allowed = n.Amount
			s.retryStarved(c)
		}
	case rpc.Next:
		if c != nil {
			c.remote.paused, c.remote.next = false, n.Amount
			p.asked = append(p.asked, c)
			s.retryStarved(c)
		}
	}
}

// verdictOf returns the verdict of an rpc.Ack, Reject, Fail or Return.
func verdictOf(n *rpc.Message) Verdict {
	switch {
	case n.Kind == rpc.Ack:
		return acked
	case n.Kind == rpc.Reject:
		return rejected
	case n.Kind == rpc.Fail:
		return failed
	case n.Has(rpc.Interrupted):
		return interrupted
	case n.Has(rpc.Released):
		return released
	}
	return returned
}

// release undoes one rpc.Hold of a key, and reports whether there was one.
func (p *Peer) release(key keyID) bool {
	if p.holds[key] == 0 {
		return false
	}
	p.holds[key]--
	if p.holds[key] == 0 {
		delete(p.holds, key)
	}
	p.q.state.order.releaseKey(key, false)
	return true
}

// put handles a publish, unless it is a duplicate.
func (p *Peer) put(now int64, n *rpc.Message) {
	q, m := p.q, p.publishLog
	if !n.Has(rpc.Unawaited) {
		m.awaited = max(m.awaited, n.Number)
	}
	if i := n.Number - m.first - 1; n.Number <= m.first || i < uint64(len(m.outcomes)) {
		if n.Number > m.first && m.outcomes[i] >= outcomeAccepted {
			m.repeatResult(n.Number)
			p.sendOutcome(n.Number, n.Number, m.outcomes[i])
		}
		return
	}
	if len(m.outcomes) == 0 {
		m.first = n.Number - 1 // earlier ones are answered, possibly by other nodes
	}
	for m.first+uint64(len(m.outcomes)) < n.Number-1 {
		m.outcomes = append(m.outcomes, outcomeAccepted) // so are those in the gap
	}
	m.outcomes = append(m.outcomes, outcomePending)
	ev := Event{msg: n.Message, from: m, seq: n.Number, again: n.Has(rpc.Again), unawaited: n.Has(rpc.Unawaited)}
	switch {
	case n.Has(rpc.Letter | rpc.Stays):
		ev.role = roleAtLeastOnce
	case n.Has(rpc.Letter):
		ev.role = roleDeadLetter
	case n.Has(rpc.Unkept):
		ev.role = roleAtMostOnce
	case n.Has(rpc.Stays):
		ev.role = roleMoved
	case n.Has(rpc.Command):
		ev.role = roleCommand
	}
	if g, ok := q.engine.(*gateway); ok {
		g.put(m, n, ev)
		return
	}
	if n.Has(rpc.Pipelined) {
		m.outcomes[len(m.outcomes)-1] = outcomePipelined
		if m.isBroken(&q.work.out) {
			q.work.out.refuse(&ev)
			return
		}
	}
	q.engine.Publish(now, (*Publication)(&ev), &q.work.out)
}

// forget drops the outcomes of publishes up to number.
func (m *publishLog) forget(number uint64) {
	if number <= m.first {
		return
	}
	k := int(min(number-m.first, uint64(len(m.outcomes))))
	m.outcomes = m.outcomes[:copy(m.outcomes, m.outcomes[k:])]
	m.first += uint64(k)
	m.results = slices.DeleteFunc(m.results, func(n rpc.Message) bool { return n.Number <= m.first })
	// The other node has all answers of such a Pipeline, and refuses its further publishes itself.
	maps.DeleteFunc(m.publishers, func(_ uint32, p *gatewayPublisher) bool { return p.ordered && p.last <= m.first })
}

// Result implements ResultHandler.
func (m *publishLog) Result(seq, value uint64) {
	if p := m.peer; p.publishLog == m {
		n := rpc.Message{Kind: rpc.Result, Number: seq, Amount: value}
		m.results = append(m.results, n)
		if p.open {
			p.Send(n)
		}
	}
}

// repeatResult sends the result of a publish again, if the publish has one.
func (m *publishLog) repeatResult(number uint64) {
	if i := slices.IndexFunc(m.results, func(n rpc.Message) bool { return n.Number == number }); i >= 0 {
		m.peer.Send(m.results[i])
	}
}

// Confirmed implements Publisher.
func (m *publishLog) Confirmed(seqs []uint64, ok bool) { m.answer(seqs, outcomeOf(ok)) }

// Refused implements RefusalHandler.
func (m *publishLog) Refused(seq uint64, why Refusal) {
	m.answer([]uint64{seq}, outcomeRefused+outcome(why))
}

func (m *publishLog) answer(seqs []uint64, f outcome) {
	g := m.peer
	if g.publishLog != m {
		return
	}
	for i := 0; i < len(seqs); {
		from := seqs[i]
		to := from
		for i++; i < len(seqs) && seqs[i] == to+1; i++ {
			to++
		}
		for k := from; k <= to; k++ {
			if f != outcomeAccepted {
				m.noteRefusal(k)
			}
			if k > m.first {
				m.outcomes[k-m.first-1] = f
			}
		}
		g.sendOutcome(from, to, f)
	}
}

// Origin implements OriginPublisher. It returns nil, because the original is on the other node.
func (*publishLog) Origin() *store.Origin { return nil }

func (p *Peer) sendOutcome(from, to uint64, f outcome) {
	if p.open {
		n := rpc.NewOutcome(from, to, rpc.Accepted.If(f == outcomeAccepted))
		n.Flags |= rpc.Unawaited.If(from > p.publishLog.awaited)
		n.Consumer = uint32(max(f, outcomeRefused) - outcomeRefused)
		p.Send(n)
	}
}

func (p *Peer) consume(now int64, n *rpc.Message) {
	more := n.More
	if more == nil {
		more = new(rpc.More)
	}
	c := &Consumer{
		Session: p, Tag: more.Tag, NoAck: n.Has(rpc.NoAck), Exclusive: n.Has(rpc.Exclusive), Prefetch: int(n.Amount),
		Supersedes: n.Has(rpc.Supersedes), Priority: more.Priority, queue: p.q, unacked: more.Held,
		remote: &remoteConsumer{number: n.Consumer, allowed: more.Credit},
	}
	c.blocked = c.Prefetch > 0 && c.unacked >= c.Prefetch
	sel, err := p.q.Config().parseSelector(amqp.Table{{Name: selectorArgument, Value: string(more.Selector)}})
	c.selector = sel
	if err == nil && c.Supersedes && n.Number != 0 { // a consumer that registers again may be the superseded one
		err = p.q.state.supersede(now, p, &p.q.work.out)
	}
	if err == nil {
		err = p.q.state.consume(c)
	}
	if err == nil {
		container.Put(&p.consumers, n.Consumer, c)
	}
	switch {
	case n.Number != 0:
		p.reply(n.Number, 0, err)
	case err != nil:
		p.Send(rpc.Message{Kind: rpc.Ended, Consumer: n.Consumer})
	}
}

// bounced restores a message that did not reach a client to its old position, and pauses its consumer. closing is true
// if the consumer's session is closing. The message is then marked as redelivered, like the session's other deliveries,
// because other consumers may have had later messages.
func (p *Peer) bounced(now int64, h Handle, closing bool) {
	s := &p.q.state
	d, ok := s.unacked.take(h)
	if !ok {
		return
	}
	if closing {
		s.release(now, d.item, d.key, released)
	} else {
		s.uncountAttempt(&d.item)
		s.restore(now, d.item, d.key)
	}
	s.order.releaseKey(d.key, true)
	if c := d.consumer; c != nil {
		if f := c.remote; !f.paused {
			f.onRequest, f.paused, f.next = true, true, 0
			p.Send(rpc.Message{Kind: rpc.Paused, Consumer: f.number})
		}
		c.unacked--
		s.unblock(c)
	}
	s.forget(d.member)
}

// answer carries out a call and answers it.
func (p *Peer) answer(now int64, n *rpc.Message) {
	q, s := p.q, &p.q.state
	switch n.Kind {
	case rpc.Sync:
		if n.Has(rpc.Durable) {
			s.syncSettlements(p.replyLater(n.Number, new(int)))
			break
		}
		p.Send(rpc.Message{Kind: rpc.Answer, Number: n.Number, Flags: rpc.Unused.If(s.consumers.n == 0)})
	case rpc.Get:
		p.get(now, n.Number, n.Has(rpc.NoAck))
	case rpc.Browse:
		p.browse(n)
	case rpc.Ask:
		p.ask(now, n)
	case rpc.Purge:
		amount := new(int)
		*amount = q.engine.Purge(p.replyLater(n.Number, amount))
	case rpc.Delete:
		ready, err := q.destroy(n.Has(rpc.IfUnused), n.Has(rpc.IfEmpty))
		p.reply(n.Number, ready, err)
		if err == nil {
			q.owner.Deleted(q)
		}
	case rpc.Report, rpc.Query, rpc.Join, rpc.Yield, rpc.Quit:
		if c := q.clustered(); c != nil {
			c.FromPeer(p, n)
		}
	case rpc.GetStats, rpc.Touch:
		if n.Kind == rpc.Touch {
			s.lastUsed = now
		}
		data, _ := json.Marshal(q.stats()) // cannot fail: only numbers and strings
		p.Send(rpc.Message{Kind: rpc.Answer, Number: n.Number, More: &rpc.More{Stats: data}})
	}
}

// replyLater returns a function that answers a call, and that any goroutine may call. The runner reads amount then.
func (p *Peer) replyLater(call uint64, amount *int) func(error) {
	rpcSession := p.rpcSession
	return func(err error) {
		if err != ErrNotLeader { // else the other node repeats the call to the new leader
			p.inRPCSession(rpcSession, func(int64) { p.reply(call, *amount, err) })
		}
	}
}

// reply answers a call with a number, or an error.
func (p *Peer) reply(call uint64, amount int, err error) {
	n := rpc.Message{Kind: rpc.Answer, Number: call, Amount: uint64(amount)}
	if e, ok := err.(*amqp.Error); ok {
		n.More = &rpc.More{Code: e.Code, Text: e.Text}
	} else if err != nil {
		n.More = &rpc.More{Code: amqp.InternalError, Text: err.Error()}
	}
	p.Send(n)
}

// get answers a Get, now or when the queue's head is read.
func (p *Peer) get(now int64, call uint64, noAck bool) {
	if err := p.q.state.mayGet(p, noAck); err != nil {
		p.reply(call, 0, err)
		return
	}
	p.getting = call
	got, later := p.q.state.get(now, p, noAck, 0, p.q, &p.q.work.out)
	switch {
	case later != nil:
		p.after(later, func(now int64) { p.get(now, call, noAck) })
	case !got:
		p.Send(rpc.Message{Kind: rpc.Answer, Number: call})
	}
}

func readStats(data []byte) (*Stats, error) {
	st := new(Stats)
	return st, json.Unmarshal(data, st)
}

// charge returns the credit that a delivery of m uses, in bytes.
func charge(m *amqp.Message) uint64 { return uint64(m.Footprint() + DeliveryOverhead) }

// Deliver implements Session.
func (p *Peer) Deliver(c *Consumer, batch []Delivery) {
	w := p.q.work
	for len(batch) > 0 {
		some := batch[:min(len(batch), outgoingMax)]
		batch = batch[len(some):]
		for i := range some {
			d := &some[i]
			n := rpc.Message{Kind: rpc.Deliver, Consumer: c.remote.number, Message: d.Message}
			if !c.NoAck {
				n.Number = d.Handle.number()
			}
			n.Flags, n.Amount = rpc.Redelivered.If(d.Redelivered), p.failures(d)
			c.remote.moved += charge(d.Message)
			w.outgoing = append(w.outgoing, n)
		}
		p.remote.Send(p.rpcSession, w.outgoing)
		clear(w.outgoing)
		w.outgoing = w.outgoing[:0]
	}
	p.unflushed = true
}

// Got implements Session.
func (p *Peer) Got(d Delivery, noAck bool, ready int) {
	var delivery uint64
	if !noAck {
		delivery = d.Handle.number()
	}
	if n := p.failures(&d); n > 0 {
		p.Send(rpc.Message{Kind: rpc.Failures, Number: p.getting, Amount: n})
	}
	p.Send(rpc.NewGot(p.getting, d.Message, delivery, ready, rpc.Redelivered.If(d.Redelivered)))
}

// failures returns the failures of d for an RPC message; 0 if the other node may not know the field.
func (p *Peer) failures(d *Delivery) uint64 {
	if d.Failures == 0 || !p.q.owner.Options().Account.allows(versions.AMQP10) {
		return 0
	}
	return uint64(d.Failures)
}

// Room implements Session.
func (p *Peer) Room(c *Consumer) int { return int(int64(c.remote.allowed - c.remote.moved)) }

// Acquire implements Session.
func (p *Peer) Acquire(c *Consumer) bool {
	f := c.remote
	if f.onRequest {
		if f.next == 0 {
			return false
		}
		f.next--
	}
	return true
}

// Release implements Session. Nothing is to do, because prefetch slots are released on the clients' node.
func (p *Peer) Release(*Consumer, int) {}

// Cancelled implements Session. It does nothing: rpc.Gone notifies the other node of the deletion.
func (p *Peer) Cancelled(*Consumer) {}
