package queue

import (
	"encoding/json"
	"math/rand/v2"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/rpc"
)

// A Peer represents all clients of another node at a queue that this node serves, or is assumed to serve. It acts as
// their Session and their Publisher, and lives as long as the other node's process. The queue's runner owns it.
type Peer struct {
	q      *Queue
	remote Remote

	conversation uint64 // 0: none
	producerID   uint64 // identifies the source of the publishes, see rpc.Open
	open         bool   // the queue is served here, and rpc.Opened was sent
	memory       *memory
	consumers    map[uint32]*Consumer
	active       uint32        // single active consumer last reported to the other node; 0: none of its own
	getting      uint64        // number of the call that Got answers
	used         bool          // it had consumers when its conversation ended
	unflushed    bool          // notes were sent since the last flush
	unpinged     bool          // notes were flushed since the last ping
	asked        []*Consumer   // consumers for which rpc.Next arrived in this batch
	holds        map[keyID]int // deliveries from earlier conversations that its clients have not settled, by key
	one          [1]rpc.Note

	pong atomic.Pointer[chan struct{}] // see ping; nil while no answer is awaited. Any goroutine may use it
}

// A memory is a Peer's record of its node's publishes. It ensures that a publish which is sent again after a broken
// link is accepted only once. It is replaced if this node has not served the queue continuously.
type memory struct {
	peer       *Peer
	producerID uint64
	term       uint32 // state.term when the memory was created
	number     uint64 // identifies the memory, see rpc.Opened
	first      uint64 // publishes up to this one are answered, and the other node has the answers
	fates      []fate // outcomes of the publishes after first
}

var (
	_ Appellant = (*memory)(nil)
	_ Mover     = (*memory)(nil)
)

type fate uint8

const (
	waits fate = iota
	kept
	lost // plus the Refusal, if there is one
)

// NewPeer creates the Peer for r's node.
func NewPeer(q *Queue, r Remote) *Peer { return &Peer{q: q, remote: r} }

// Node returns the name of the other node.
func (p *Peer) Node() string { return p.remote.Node() }

// ProducerID identifies the publishes of the other node, see Publication.Producer. Only the runner may call it.
func (p *Peer) ProducerID() uint64 { return p.producerID }

// Receive applies notes from the other node. done is called when the notes and their messages are no longer
// needed.
func (p *Peer) Receive(conversation uint64, notes []rpc.Note, done func()) {
	p.watchForPong(notes)
	p.q.post(inTurn, func(now int64) {
		p.receive(now, conversation, notes)
		p.q.work.out.flushDeliveries() // messages that were delivered at once use memory that done releases
		p.flush()
		done()
	}, done)
}

// Unlinked reports that the link with the other node broke. Its clients' unacknowledged deliveries are requeued.
func (p *Peer) Unlinked() {
	p.endPing()
	p.q.post(inTurn, p.leave, nil)
}

// Interrupt ends the conversation because the other node is silent. Its clients' unacknowledged deliveries are
// requeued. If the node continues, it opens a new conversation; an auto-delete queue waits for that, or for End.
func (p *Peer) Interrupt() { p.q.post(inTurn, p.interrupt, nil) }

func (p *Peer) interrupt(now int64) {
	if p.conversation != 0 {
		p.Send(rpc.Note{Kind: rpc.Ceased})
	}
	p.leave(now)
}

// End reports that the other node's process has ended for good. An auto-delete queue is deleted if that node had its
// last consumers.
func (p *Peer) End() {
	p.q.post(inTurn, func(now int64) {
		p.interrupt(now) // the node may be alive after all
		if q := p.q; p.used && q.proxy == nil && q.cfg.AutoDelete && len(q.state.consumers.all) == 0 {
			q.owner.Expired(q)
		}
		p.used, p.memory = false, nil
	}, nil)
}

// Send sends an RPC message to the other node, at the end of the batch at the latest. Only the runner may call it.
func (p *Peer) Send(n rpc.Note) {
	p.one[0] = n
	p.remote.Send(p.conversation, p.one[:])
	p.one[0] = rpc.Note{}
	p.unflushed = true
}

// reportShort reports the consumers that got fewer messages than they requested, so that other queues can use their
// prefetch places. It is called after the batch's deliveries.
func (p *Peer) reportShort() {
	for i, c := range p.asked {
		if f := c.far; p.open && f.next > 0 && !f.paused && !c.gone {
			p.Send(rpc.Note{Kind: rpc.Paused, Flags: rpc.Short, Consumer: f.number})
		}
		p.asked[i] = nil
	}
	p.asked = p.asked[:0]
}

// flush sends the notes of this batch, and the active consumer if it has changed.
func (p *Peer) flush() {
	if q := p.q; p.open && q.cfg.SingleActive {
		now := uint32(0)
		if c := q.state.consumers.active; c != nil && c.Session == p {
			now = c.far.number
		}
		if now != p.active {
			p.active = now
			p.Send(rpc.Note{Kind: rpc.Active, Consumer: now})
		}
	}
	if p.unflushed {
		p.unflushed, p.unpinged = false, true
		p.remote.Flush()
	}
}

// admit opens the conversation: the queue is served here.
func (p *Peer) admit(now int64) {
	p.open = true
	s, m := &p.q.state, p.memory
	first := m == nil || m.producerID != p.producerID || m.term != s.term
	if first {
		p.memory = &memory{peer: p, producerID: p.producerID, term: s.term, number: rand.Uint64() | 2}
	}
	s.peers = append(s.peers, p)
	s.order.awaitKeys(now, p, first)
	p.Send(rpc.Note{Kind: rpc.Opened, Number: p.memory.number})
}

// leave ends the conversation.
func (p *Peer) leave(now int64) {
	q := p.q
	q.state.peers.remove(p)
	if q.proxy != nil {
		q.proxy.peers.remove(p)
	}
	if p.open {
		p.used = len(p.consumers) > 0
		q.state.order.reserveKeys(now, p)
		q.state.leave(now, p, &q.work.out)
	}
	for key := range p.holds {
		for p.release(key) {
		}
	}
	if c := q.clustered(); c != nil {
		c.PeerLeft(now, p)
	}
	p.conversation, p.open, p.consumers, p.active = 0, false, nil, 0
	p.flush()
}

// stepDown ends the conversation because the queue is not served here any more. The messages are gone already.
func (p *Peer) stepDown(now int64) {
	if !p.open {
		return
	}
	p.Send(rpc.Note{Kind: rpc.Ceased})
	p.leave(now)
}

// receive applies notes from the other node.
func (p *Peer) receive(now int64, conversation uint64, notes []rpc.Note) {
	q := p.q
	for i := range notes {
		n := &notes[i]
		if n.Kind == rpc.Open {
			p.leave(now)
			p.conversation = conversation
			p.producerID = n.Number
			if q.proxy != nil {
				q.proxy.peers = append(q.proxy.peers, p)
			} else {
				p.admit(now)
			}
			continue
		}
		if conversation != p.conversation || n.Kind != rpc.Close && (!p.open || q.state.halted) {
			continue // the other node repeats it to the next serving node
		}
		if n.Kind.Waits() {
			if later := q.state.incoming.look(); later != nil {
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
		p.obey(now, n)
	}
}

// answerLater answers a call once the earlier publishes are committed.
func (p *Peer) answerLater(later <-chan struct{}, n rpc.Note) {
	n.Message, n.More = nil, nil // they are borrowed; only calls of streams have a More, and those never wait
	p.after(later, func(now int64) {
		p.q.state.settled(now, p.q, &p.q.work.out)
		p.answer(now, &n)
	})
}

// after calls f on the runner once later is closed, unless the current conversation has ended by then.
func (p *Peer) after(later <-chan struct{}, f func(now int64)) {
	conversation := p.conversation
	go func() { // ends when later is closed, at the latest when the queue is no longer served here
		<-later
		p.inConversation(conversation, f)
	}()
}

// inConversation posts f to the runner, and sends its notes. It skips f if the conversation has ended: the other node
// then repeats its call. Any goroutine may call it.
func (p *Peer) inConversation(conversation uint64, f func(now int64)) {
	p.q.post(inTurn, func(now int64) {
		if p.open && p.conversation == conversation {
			f(now)
			p.flush()
		}
	}, nil)
}

// obey applies a note that needs no answer.
func (p *Peer) obey(now int64, n *rpc.Note) {
	s, out := &p.q.state, &p.q.work.out
	c := p.consumers[n.Consumer]
	switch n.Kind {
	case rpc.Close:
		p.leave(now)
	case rpc.Put:
		p.put(now, n)
	case rpc.Known:
		p.memory.forget(n.Number)
		if engine := p.q.clustered(); engine != nil {
			engine.FromPeer(p, n)
		}
	case rpc.Ack, rpc.Reject, rpc.Fail, rpc.Return:
		s.settle(now, handleOf(n.Number), verdictOf(n), out)
	case rpc.Bounce:
		p.bounced(now, handleOf(n.Number))
	case rpc.Consume:
		p.consume(n)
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
			c.far.allowed = n.Amount
			s.feed(c)
		}
	case rpc.Next:
		if c != nil {
			c.far.paused, c.far.next = false, n.Amount
			p.asked = append(p.asked, c)
			s.feed(c)
		}
	}
}

// verdictOf returns the verdict of an rpc.Ack, Reject, Fail or Return.
func verdictOf(n *rpc.Note) Verdict {
	switch {
	case n.Kind == rpc.Ack:
		return acked
	case n.Kind == rpc.Reject:
		return rejected
	case n.Kind == rpc.Fail:
		return failed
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
	p.q.state.order.letGo(key, false)
	return true
}

// put handles a publish, unless it is a duplicate.
func (p *Peer) put(now int64, n *rpc.Note) {
	q, m := p.q, p.memory
	if i := n.Number - m.first - 1; n.Number <= m.first || i < uint64(len(m.fates)) {
		if n.Number > m.first && m.fates[i] != waits {
			p.sendOutcome(n.Number, n.Number, m.fates[i])
		}
		return
	}
	if len(m.fates) == 0 {
		m.first = n.Number - 1 // earlier ones are answered, possibly by other nodes
	}
	for m.first+uint64(len(m.fates)) < n.Number-1 {
		m.fates = append(m.fates, kept) // so are those in the gap
	}
	m.fates = append(m.fates, waits)
	ev := Event{msg: n.Message, from: m, seq: n.Number, again: n.Has(rpc.Again)}
	switch {
	case n.Has(rpc.Letter | rpc.Stays):
		ev.role = retained
	case n.Has(rpc.Letter):
		ev.role = lettered
	case n.Has(rpc.Unkept):
		ev.role = unkept
	case n.Has(rpc.Stays):
		ev.role = carried
	case n.Has(rpc.Command):
		ev.role = command
	}
	q.engine.Publish(now, (*Publication)(&ev), &q.work.out)
}

// forget drops the fates of publishes up to number.
func (m *memory) forget(number uint64) {
	if number <= m.first {
		return
	}
	k := int(min(number-m.first, uint64(len(m.fates))))
	m.fates = m.fates[:copy(m.fates, m.fates[k:])]
	m.first += uint64(k)
}

// Confirmed implements Publisher.
func (m *memory) Confirmed(seqs []uint64, ok bool) {
	if ok {
		m.answer(seqs, kept)
	} else {
		m.answer(seqs, lost)
	}
}

// Refused implements Appellant.
func (m *memory) Refused(seq uint64, why Refusal) { m.answer([]uint64{seq}, lost+fate(why)) }

func (m *memory) answer(seqs []uint64, f fate) {
	g := m.peer
	if g.memory != m {
		return
	}
	for i := 0; i < len(seqs); {
		from := seqs[i]
		to := from
		for i++; i < len(seqs) && seqs[i] == to+1; i++ {
			to++
		}
		for k := from; k <= to; k++ {
			if k > m.first {
				m.fates[k-m.first-1] = f
			}
		}
		g.sendOutcome(from, to, f)
	}
}

// Origin implements Mover. It returns nil, because the original is on the other node.
func (*memory) Origin() *store.Origin { return nil }

func (p *Peer) sendOutcome(from, to uint64, f fate) {
	if p.open {
		n := rpc.NewOutcome(from, to, rpc.Accepted.If(f == kept))
		n.Consumer = uint32(max(f, lost) - lost)
		p.Send(n)
	}
}

func (p *Peer) consume(n *rpc.Note) {
	more := n.More
	if more == nil {
		more = new(rpc.More)
	}
	c := &Consumer{
		Session: p, Tag: more.Tag, NoAck: n.Has(rpc.NoAck), Exclusive: n.Has(rpc.Exclusive), Prefetch: int(n.Amount),
		Priority: more.Priority, queue: p.q, far: &far{number: n.Consumer, allowed: more.Credit}, unacked: more.Held,
	}
	c.blocked = c.Prefetch > 0 && c.unacked >= c.Prefetch
	sel, err := p.q.cfg.parseSelector(amqp.Table{{Name: selectorArgument, Value: string(more.Selector)}})
	c.selector = sel
	if err == nil {
		err = p.q.state.consume(c)
	}
	if err == nil {
		if p.consumers == nil {
			p.consumers = map[uint32]*Consumer{}
		}
		p.consumers[n.Consumer] = c
	}
	switch {
	case n.Number != 0:
		p.reply(n.Number, 0, err)
	case err != nil:
		p.Send(rpc.Note{Kind: rpc.Ended, Consumer: n.Consumer})
	}
}

// bounced restores a message that did not reach a client to its old position, and pauses its consumer.
func (p *Peer) bounced(now int64, h Handle) {
	s := &p.q.state
	d, ok := s.unacked.take(h)
	if !ok {
		return
	}
	s.restore(now, d.item)
	s.order.letGo(d.key, true)
	if c := d.consumer; c != nil {
		if f := c.far; !f.paused {
			f.careful, f.paused, f.next = true, true, 0
			p.Send(rpc.Note{Kind: rpc.Paused, Consumer: f.number})
		}
		c.unacked--
		s.unblock(c)
	}
	s.forget(d.member)
}

// answer carries out a call and answers it.
func (p *Peer) answer(now int64, n *rpc.Note) {
	q, s := p.q, &p.q.state
	switch n.Kind {
	case rpc.Sync:
		p.Send(rpc.Note{Kind: rpc.Answer, Number: n.Number, Flags: rpc.Unused.If(len(s.consumers.all) == 0)})
	case rpc.Get:
		p.get(now, n.Number, n.Has(rpc.NoAck))
	case rpc.Purge:
		conversation, call, amount := p.conversation, n.Number, 0
		amount = q.engine.Purge(func(err error) {
			if err == ErrCeased {
				return // the other node repeats the call to the new serving node
			}
			p.inConversation(conversation, func(int64) { p.reply(call, amount, err) })
		})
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
	case rpc.Look, rpc.Touch:
		if n.Kind == rpc.Touch {
			s.lastUsed = now
		}
		data, _ := json.Marshal(q.stats()) // cannot fail: only numbers and strings
		p.Send(rpc.Note{Kind: rpc.Answer, Number: n.Number, More: &rpc.More{Stats: data}})
	}
}

// reply answers a call with a number, or an error.
func (p *Peer) reply(call uint64, amount int, err error) {
	n := rpc.Note{Kind: rpc.Answer, Number: call, Amount: uint64(amount)}
	if e, ok := err.(*amqp.Error); ok {
		n.More = &rpc.More{Code: e.Code, Text: e.Text}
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
	got, later := p.q.state.get(now, p, noAck, p.q, &p.q.work.out)
	switch {
	case later != nil:
		p.after(later, func(now int64) { p.get(now, call, noAck) })
	case !got:
		p.Send(rpc.Note{Kind: rpc.Answer, Number: call})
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
		some := batch[:min(len(batch), notesMax)]
		batch = batch[len(some):]
		for i := range some {
			d := &some[i]
			n := rpc.Note{Kind: rpc.Deliver, Consumer: c.far.number, Message: d.Message}
			if !c.NoAck {
				n.Number = d.Handle.number()
			}
			n.Flags = rpc.Redelivered.If(d.Redelivered)
			c.far.moved += charge(d.Message)
			w.notes = append(w.notes, n)
		}
		p.remote.Send(p.conversation, w.notes)
		clear(w.notes)
		w.notes = w.notes[:0]
	}
	p.unflushed = true
}

// Got implements Session.
func (p *Peer) Got(d Delivery, noAck bool, ready int) {
	var delivery uint64
	if !noAck {
		delivery = d.Handle.number()
	}
	p.Send(rpc.NewGot(p.getting, d.Message, delivery, ready, rpc.Redelivered.If(d.Redelivered)))
}

// Room implements Session.
func (p *Peer) Room(c *Consumer) int { return int(int64(c.far.allowed - c.far.moved)) }

// Acquire implements Session.
func (p *Peer) Acquire(c *Consumer) bool {
	f := c.far
	if f.careful {
		if f.next == 0 {
			return false
		}
		f.next--
	}
	return true
}

// Release implements Session. It does nothing: places are released on the clients' node.
func (p *Peer) Release(*Consumer, int) {}

// Cancelled implements Session. It does nothing: rpc.Gone notifies the other node of the deletion.
func (p *Peer) Cancelled(*Consumer) {}
