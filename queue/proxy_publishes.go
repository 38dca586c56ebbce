package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/rpc"
)

// A publish is a message that waits for the leader's answer.
type publish struct {
	msg          *amqp.Message // with a reference; nil once it is answered
	from         Publisher     // may be nil
	seq          uint64        // from's number
	publishLogID uint64        // of the leader that last got the publish, see rpc.Opened; 0: not sent yet
	again        bool          // another node may have it
	role         role
}

// publishes holds the unanswered publishes, numbered without gaps.
type publishes struct {
	list  container.Deque[publish] // from the first entry that may be unanswered
	first uint64                   // number of the first entry, minus one
	bytes int                      // of messages
}

func (p *publishes) len() int { return p.list.Len() }

func (p *publishes) at(number uint64) *publish { return p.list.At(int(number - p.first - 1)) }

func (p *publishes) add(x publish) (number uint64) {
	p.list.PushBack(x)
	p.bytes += x.msg.Footprint()
	return p.last()
}

// skipTo treats the numbers after the newest publish, up to last, as answered.
func (p *publishes) skipTo(last uint64) {
	if p.len() == 0 {
		p.first = max(p.first, last)
	}
	for p.last() < last {
		p.list.PushBack(publish{})
	}
}

// last returns the number of the newest publish.
func (p *publishes) last() uint64 { return p.first + uint64(p.len()) }

// trim removes answered publishes from the beginning.
func (p *publishes) trim() {
	list, n := p.list.Items(), 0
	for n < len(list) && list[n].msg == nil {
		n++
	}
	p.list.DropFront(n)
	p.first += uint64(n)
}

// publish forwards a borrowed message, and keeps it until it is answered.
func (px *Proxy) publish(ev *Event, out *Effects) {
	if px.q.state.cfg.Type.BestEffort() {
		px.publishQoS0(ev, out)
		return
	}
	if px.down && (!px.waitsUnlimited() || ev.role.isDeadLetter()) || px.q.state.halted {
		out.refuse(ev)
		return
	}
	px.forward(ev, ev.from)
}

// forward sends a publish to the leader, now or when there is one. from gets the answer, and may be nil.
func (px *Proxy) forward(ev *Event, from Publisher) {
	// The event is a repeat if this node began to lead the queue, and stepped down before it took the message: see
	// waiting.
	k := px.sent.add(publish{msg: px.q.state.adopt(ev.msg), from: from, seq: ev.seq, again: ev.again, role: ev.role})
	if px.open {
		px.put(k, px.sent.at(k))
	}
}

func (px *Proxy) put(number uint64, p *publish) {
	p.again = p.again || p.publishLogID != 0 && p.publishLogID != px.publishLogID
	p.publishLogID = px.publishLogID
	n := rpc.Message{Kind: rpc.Put, Number: number, Message: p.msg, Flags: rpc.Again.If(p.again)}
	n.Flags |= rpc.Pipelined.If(pipelineOf(p.msg, p.from) != nil)
	n.Flags |= rpc.Unawaited.If(p.from == nil && px.sent.bytes < px.q.inboxMax/16) // else publishers wait for room soon
	switch p.role {
	case roleDeadLetter:
		n.Flags |= rpc.Letter
	case roleAtLeastOnce:
		n.Flags |= rpc.Letter | rpc.Stays
	case roleAtMostOnce:
		n.Flags |= rpc.Unkept
	case roleMoved:
		n.Flags |= rpc.Stays
	case roleCommand:
		n.Flags |= rpc.Command
	}
	px.Send(n)
}

// RepeatDirect is the time for which a message with a key of the kind dedup.Direct may be repeated to a new leader, in
// milliseconds. The key must expire after twice that time, which leaves a margin for the clocks of other nodes.
const RepeatDirect = 60_000

// failUnrecognisable refuses the publishes with keys of the kind dedup.Direct that an earlier leader may have stored,
// unless the new leader would recognise all of them. A queue remembers the last dedup.KeyWindow keys of each node,
// until they expire.
func (px *Proxy) failUnrecognisable(now int64, out *Effects) {
	if px.q.waitsForLeader() {
		return
	}
	var sent []uint64
	expired := false
	for k := px.sent.first + 1; k <= px.sent.last(); k++ {
		if p := px.sent.at(k); p.msg != nil && (p.publishLogID != 0 || p.again) && p.msg.Annotated() {
			if key := dedup.KeyOf(p.msg); key.Kind == dedup.Direct {
				sent, expired = append(sent, k), expired || now > key.Expires-RepeatDirect
			}
		}
	}
	if expired || len(sent) > dedup.KeyWindow {
		for _, k := range sent {
			px.resolve(k, false, out)
		}
		px.sent.trim()
		px.drain()
	}
}

// applyResult passes an rpc.Result on to the publisher.
func (px *Proxy) applyResult(n *rpc.Message, out *Effects) {
	if n.Number > px.sent.first && n.Number <= px.sent.last() {
		p := px.sent.at(n.Number)
		out.Result(Reply{to: p.from, seq: p.seq}, n.Amount)
	}
}

// applyOutcome answers the publishes that an rpc.Outcome covers.
func (px *Proxy) applyOutcome(n *rpc.Message, out *Effects) {
	px.flushOutgoing() // unsent RPC messages may refer to the messages
	from, to := n.Outcome()
	for k := max(from, px.sent.first+1); k <= min(to, px.sent.last()); k++ {
		if p := px.sent.at(k); n.Consumer != 0 && p.msg != nil {
			r, why := Reply{to: p.from, seq: p.seq}, Refusal(n.Consumer)
			if why == Full || why == Unroutable {
				out.RefuseDeadLetter(r, why)
			} else {
				out.Refuse(r, why)
			}
			p.from = nil
		}
		px.resolve(k, n.Has(rpc.Accepted), out)
	}
	px.sent.trim()
	px.drain()
}

// resolve ends a publish, unless it is answered already. The publisher is notified unless out is nil.
func (px *Proxy) resolve(number uint64, ok bool, out *Effects) {
	p := px.sent.at(number)
	if p.msg == nil {
		return
	}
	px.sent.bytes -= p.msg.Footprint()
	p.msg.Release(1)
	if p.from != nil && out != nil {
		out.confirms = append(out.confirms, confirm{p.from, p.seq, ok})
	}
	*p = publish{}
}

// drain wakes the waiting publishers when there is room for their messages again.
func (px *Proxy) drain() { px.full.Relieve(int64(px.sent.bytes), int64(px.q.inboxMax)) }

// Numbers returns the producer's numbers of this node's publishes: all up to answered have their answers, and last is
// the newest.
func (px *Proxy) Numbers() (answered, last uint64) { return px.sent.first, px.sent.last() }

// TakeUnanswered calls take for each unanswered publish, in order, and forgets the publish. The message is borrowed.
// TakeUnanswered is for Clustered.Lead.
func (px *Proxy) TakeUnanswered(take func(number uint64, m *amqp.Message, r Reply)) {
	for k := px.sent.first + 1; k <= px.sent.last(); k++ {
		if p := px.sent.at(k); p.msg != nil {
			take(k, p.msg, Reply{p.from, p.seq, p.role})
			px.resolve(k, false, nil)
		}
	}
	px.sent.trim()
}

// Resend adds an unanswered publish for the next leader, under the producer's number that the publish had before. The
// numbers must ascend. Resend takes over a reference to m. Resend is for the StepDown of an engine that is Clustered.
func (px *Proxy) Resend(number uint64, m *amqp.Message, r Reply) {
	px.sent.skipTo(number - 1)
	px.sent.add(publish{msg: m, from: r.to, seq: r.seq, publishLogID: ledLocally, role: r.role})
}

// Adopt adds an unanswered publish for the next leader. A peer's publish is left out, because the peer's node repeats
// it. m is borrowed. Adopt is for the StepDown of an engine that is not Clustered.
func (px *Proxy) Adopt(m *amqp.Message, r Reply) {
	if _, peer := r.to.(*publishLog); !peer {
		m.Retain(1)
		px.sent.add(publish{msg: m, from: r.to, seq: r.seq, publishLogID: ledLocally, role: r.role})
	}
}

// SkipTo makes new publishes get numbers above last. Call it after the last Resend.
func (px *Proxy) SkipTo(last uint64) { px.sent.skipTo(last) }
