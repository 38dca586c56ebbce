package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/internal/inflight"
	"github.com/warrenmq/warren/queue/rpc"
)

// A publish is the data of a message that waits for the leader's answer.
type publish struct {
	from         Publisher // may be nil
	seq          uint64    // from's number
	publishLogID uint64    // of the leader that last got the publish, see rpc.Opened; 0: not sent yet
	target       uint64    // at a gateway; else 0
	again        bool      // another node may have it
	role         role
}

func (p *publish) reply() Reply { return Reply{p.from, p.seq, p.role} }

// publish forwards a borrowed message, and keeps it until it is answered.
func (px *Proxy) publish(ev *Event, out *Effects) {
	if px.gateway != nil {
		passed := *ev
		passed.SetTarget(px.target)
		px.gateway.Post(passed)
		return
	}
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
	p := publish{from: from, seq: ev.seq, target: ev.handle.number(), again: ev.again, role: ev.role}
	if px.continuesRun(ev) {
		px.sent.Share(p)
	} else {
		px.sent.Add(px.q.state.adopt(ev.msg), p)
	}
	px.borrowed = ev.msg
	if k := px.sent.Last(); px.open {
		px.put(k, px.sent.Find(k))
	}
}

// continuesRun reports whether ev has the message of the previous publish, for another target of a gateway.
func (px *Proxy) continuesRun(ev *Event) bool {
	return ev.msg == px.borrowed && ev.handle != (Handle{}) && px.sent.Find(px.sent.Last()) != nil
}

func (px *Proxy) put(number uint64, e *inflight.Entry[publish]) {
	p := &e.Data
	p.again = p.again || p.publishLogID != 0 && p.publishLogID != px.publishLogID
	p.publishLogID = px.publishLogID
	n := rpc.Message{Kind: rpc.Put, Number: number, Amount: p.target, Message: e.Message}
	n.Flags = rpc.Again.If(p.again) | rpc.Same.If(e.Shares)
	if pipeline := pipelineOf(e.Message, p.from); pipeline != nil {
		n.Flags |= rpc.Pipelined
		if p.target != 0 {
			n.Consumer = pipeline.id()
		}
	}
	n.Flags |= rpc.Unawaited.If(p.from == nil && px.sent.Bytes() < px.q.inboxMax/16) // else publishers wait soon
	switch p.role {
	case roleNeeded: // any other leader reports its deletion, see Proxy.end
		n.Flags |= rpc.Needed.If(p.target != 0)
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
	for k, p := range px.sent.All() {
		if (p.Data.publishLogID != 0 || p.Data.again) && p.Message.Annotated() {
			if key := dedup.KeyOf(p.Message); key.Kind == dedup.Direct {
				sent, expired = append(sent, k), expired || now > key.Expires-RepeatDirect
			}
		}
	}
	if expired || len(sent) > dedup.KeyWindow {
		for _, k := range sent {
			px.resolve(k, false, out)
		}
	}
}

// applyResult passes an rpc.Result on to the publisher.
func (px *Proxy) applyResult(n *rpc.Message, out *Effects) {
	if p := px.sent.Find(n.Number); p != nil {
		out.Result(p.Data.reply(), n.Amount)
	}
}

// applyOutcome answers the publishes that an rpc.Outcome covers.
func (px *Proxy) applyOutcome(n *rpc.Message, out *Effects) {
	px.flushOutgoing() // unsent RPC messages may refer to the messages
	for k, p := range px.sent.Range(n.Outcome()) {
		if n.Consumer != 0 {
			r, why := p.Data.reply(), Refusal(n.Consumer)
			if why == Full || why == Unroutable {
				out.RefuseDeadLetter(r, why)
			} else {
				out.Refuse(r, why)
			}
			p.Data.from = nil
		}
		px.resolve(k, n.Has(rpc.Accepted), out)
	}
}

// resolve ends an unanswered publish, and wakes the waiting publishers if there is room again. The publisher is
// notified unless out is nil.
func (px *Proxy) resolve(number uint64, ok bool, out *Effects) {
	if p := &px.sent.Find(number).Data; out != nil {
		out.tell(p.from, p.seq, ok)
	}
	px.sent.End(number)
	px.full.Relieve(int64(px.sent.Bytes()), int64(px.q.inboxMax))
}

// Numbers returns the producer's numbers of this node's publishes: all up to answered have their answers, and last is
// the newest.
func (px *Proxy) Numbers() (answered, last uint64) { return px.sent.Answered(), px.sent.Last() }

// TakeUnanswered calls take for each unanswered publish, in order, and forgets the publish. The message is borrowed.
// TakeUnanswered is for Clustered.Lead.
func (px *Proxy) TakeUnanswered(take func(number uint64, m *amqp.Message, r Reply)) {
	for k, p := range px.sent.All() {
		take(k, p.Message, p.Data.reply())
		px.sent.End(k)
	}
}

// Resend adds an unanswered publish for the next leader, under the producer's number that the publish had before. The
// numbers must ascend. Resend takes over a reference to m. Resend is for the StepDown of an engine that is Clustered.
func (px *Proxy) Resend(number uint64, m *amqp.Message, r Reply) {
	px.sent.SkipTo(number - 1)
	px.sent.Add(m, publish{from: r.to, seq: r.seq, publishLogID: ledLocally, role: r.role})
}

// Adopt adds an unanswered publish for the next leader. A peer's publish is left out, because the peer's node repeats
// it. m is borrowed. Adopt is for the StepDown of an engine that is not Clustered.
func (px *Proxy) Adopt(m *amqp.Message, r Reply) {
	if _, peer := r.to.(*publishLog); !peer {
		m.Retain(1)
		px.sent.Add(m, publish{from: r.to, seq: r.seq, publishLogID: ledLocally, role: r.role})
	}
}

// SkipTo makes new publishes get numbers above last. Call it after the last Resend.
func (px *Proxy) SkipTo(last uint64) { px.sent.SkipTo(last) }
