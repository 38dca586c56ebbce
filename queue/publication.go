package queue

import "github.com/warrenmq/warren/amqp"

// A Publication is the event of a publish, as an Engine sees it.
type Publication Event

// Message returns the published message. The message is borrowed: see Host.Keep.
func (p *Publication) Message() *amqp.Message { return p.msg }

// Reply returns the answer that the publisher is owed.
func (p *Publication) Reply() Reply { return Reply{p.from, p.seq, p.role} }

// Repeated reports whether an earlier leader may have had the publish.
func (p *Publication) Repeated() bool { return p.again }

// Producer returns the producer ID of the peer that has forwarded the publish, and the peer's number for the publish.
// The peer repeats an unanswered publish to the next leader with the same two values. ok is false for a publish from
// this node.
func (p *Publication) Producer() (id, number uint64, ok bool) {
	if m, fromPeer := p.from.(*publishLog); fromPeer {
		return m.producerID, p.seq, true
	}
	return 0, 0, false
}

// A Reply is the answer that a publisher is owed for one publish. An Engine keeps the Reply until the outcome is known,
// and then passes the Reply to Effects.Confirm. If the publisher wants no answer, that call does nothing.
type Reply struct {
	to   Publisher // may be nil
	seq  uint64
	role role
}

// Wanted reports whether the publisher wants an answer.
func (r Reply) Wanted() bool { return r.to != nil }

// Plus returns the Reply for the publish that the same publisher has made n publishes later.
func (r Reply) Plus(n uint64) Reply { return Reply{r.to, r.seq + n, r.role} }

// Follows reports whether first.Plus(n) can stand for r. So an engine needs one Reply for a run of publishes.
func (r Reply) Follows(first Reply, n uint64) bool {
	return r.to == first.to && (r.to == nil || r.seq == first.seq+n) && r.role == first.role
}

// Answered returns r for a publish that has got its answer early, and must get no other.
func (r Reply) Answered() Reply { return Reply{nil, r.seq, r.role} }

// IsCommand reports whether the publish is from PublishCommand.
func (r Reply) IsCommand() bool { return r.role == roleCommand }

// IsDeadLetter reports whether the publish is a dead letter that its source sends again after a refusal. Such a source
// cannot be throttled.
func (r Reply) IsDeadLetter() bool { return r.role.isDeadLetter() }

// OKIfDeleted returns the answer to the publish if the queue is deleted before the message is safe. An ordinary publish
// is confirmed, as if its message had been consumed.
func (r Reply) OKIfDeleted() bool { return !r.role.mustKnow() }

// Confirm answers n consecutive publishes, of which first is the first. ok means that the queue has accepted the
// messages, and that no failure which the queue is meant to survive can lose them.
func (out *Effects) Confirm(first Reply, n uint64, ok bool) {
	if first.to == nil {
		return
	}
	for i := range n {
		out.confirms = append(out.confirms, confirm{first.to, first.seq + i, ok})
	}
}

// A ResultHandler is a Publisher whose commands have results, such as the offset of a record batch.
type ResultHandler interface {
	Publisher
	// Result precedes the positive answer for seq. After a failover it may be called again.
	Result(seq, value uint64)
}

// Result tells a ResultHandler the result of a publish at once. The engine must confirm the publish afterwards.
func (*Effects) Result(r Reply, value uint64) {
	if h, ok := r.to.(ResultHandler); ok {
		h.Result(r.seq, value)
	}
}

// Refuse refuses one publish. A RefusalHandler learns the reason at once, ahead of the batch's confirms.
func (out *Effects) Refuse(r Reply, why Refusal) {
	if h, ok := r.to.(RefusalHandler); ok {
		h.Refused(r.seq, why)
	} else {
		out.tell(r.to, r.seq, false)
	}
}

// RefuseDeadLetter answers a publish for which IsDeadLetter is true, and whose message is dropped as Full or
// Unroutable. A DeadLetterSource learns the reason. Any other publisher gets a confirm, because it would send a refused
// message again.
func (out *Effects) RefuseDeadLetter(r Reply, why Refusal) {
	switch r.to.(type) {
	case DeadLetterSource, *publishLog, *gatewayPublisher:
		out.Refuse(r, why)
	default:
		out.tell(r.to, r.seq, true)
	}
}
