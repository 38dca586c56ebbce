package amqp091

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue/system"
)

// content is a publish whose frames are arriving.
type content struct {
	expect    part
	msg       *amqp.Message
	mandatory bool
	held      int // references taken: the result of Message.Pin
	pinned    int // bytes of the buffers that held refers to
	got       int // body bytes received
}

// A part is the kind of content frame that must come next.
type part uint8

const (
	none part = iota
	header
	body
)

// missing returns RabbitMQ's error text for a frame that arrives instead of p.
func (p part) missing() string {
	if p == body {
		return "expected content body, got non content body frame instead"
	}
	return "expected content header for class 60, got non content header frame instead"
}

// publish begins a publish: its content follows.
func (ch *channel) publish(payload []byte) error {
	c := ch.conn
	p, ok := amqp.ParsePublish(payload)
	if !ok {
		return &amqp.Error{Code: amqp.SyntaxError, Text: "payload ends early", Method: amqp.IDBasicPublish}
	}
	if p.Immediate {
		return &amqp.Error{Code: amqp.NotImplemented, Text: "immediate=true", Method: amqp.IDBasicPublish}
	}
	m := amqp.NewMessage(c.In.Buffer())
	m.Address = p.Address
	ch.content = content{expect: header, msg: m, mandatory: p.Mandatory}
	c.partial = append(c.partial, ch)
	return nil
}

// largeBody is the size in bytes above which a body is read only after its message is admitted.
const largeBody = 64 << 10

func (ch *channel) header(payload []byte) error {
	ct := &ch.content
	class, size, ok := amqp.BodySize(payload)
	switch {
	case ct.expect == none:
		return amqp.Errorf(amqp.UnexpectedFrame, "expected method frame, got non method frame instead")
	case ct.expect != header:
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish, Text: body.missing()}
	case !ok:
		return &amqp.Error{Code: amqp.SyntaxError, Method: amqp.IDBasicPublish, Text: "content header is too short"}
	case class != 60:
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish,
			Text: fmt.Sprintf("expected content header for class 60, got one for class %d instead", class)}
	case payload[2] != 0 || payload[3] != 0: // the weight is always zero
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish, Text: header.missing()}
	}
	if limit := ch.conn.srv.service.MaxMessageSize; size > uint64(limit) {
		return &amqp.Error{Code: amqp.PreconditionFailed, Method: amqp.IDBasicPublish,
			Text: amqp.Errorf(0, "message size %d is larger than configured max size %d", size, limit).Text}
	}
	if bytes := len(payload) + int(size); bytes > system.DecisionMax && broker.IsDecision(ct.msg.Address) {
		e := system.ErrLargeDecision(bytes) // before its body takes memory
		return &amqp.Error{Code: e.Code, Method: amqp.IDBasicPublish, Text: e.Text}
	}
	if size > largeBody && ch.Publisher.Admit(len(payload), int(size)) == protocol.ErrHold {
		ch.holdHeader(payload)
		return nil
	}
	ct.msg.SetHeader(payload, ch.conn.In.Buffer())
	ct.msg.Size = int(size)
	ct.expect = body
	if size == 0 {
		return ch.complete()
	}
	return nil
}

func (ch *channel) body(payload []byte) error {
	ct := &ch.content
	switch {
	case ct.expect == none:
		return amqp.Errorf(amqp.UnexpectedFrame, "expected method frame, got non method frame instead")
	case ct.expect != body:
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish, Text: header.missing()}
	}
	ct.got += len(payload)
	if ct.got > ct.msg.Size {
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish, Text: body.missing()}
	}
	ct.msg.AddBody(payload, ch.conn.In.Buffer())
	if ct.got == ct.msg.Size {
		return ch.complete()
	}
	return nil
}

// dropContent discards content that will not be completed.
func (ch *channel) dropContent() {
	ct := &ch.content
	if ct.expect == none {
		return
	}
	ct.msg.Unpin(ct.held)
	*ct = content{}
	ch.removePartial()
}

// removePartial removes ch from the list of channels with incomplete content.
func (ch *channel) removePartial() {
	p := ch.conn.partial
	for i := range p {
		if p[i] == ch {
			p[i] = p[len(p)-1]
			ch.conn.partial = p[:len(p)-1]
			return
		}
	}
}

// complete handles a publish whose content has fully arrived.
func (ch *channel) complete() error {
	ct := ch.content
	ch.content = content{}
	ch.removePartial()
	if ct.held > 0 {
		ch.conn.unpin = append(ch.conn.unpin, pinned{ct.msg, ct.held})
	}
	err := ch.Publisher.Publish(ct.msg, ct.mandatory)
	if err == nil {
		return nil
	}
	if err == protocol.ErrHold {
		ch.holdMessage(ct.msg, ct.mandatory)
		return nil
	}
	if e, ok := err.(*amqp.Error); ok {
		return &amqp.Error{Code: e.Code, Text: e.Text, Transient: e.Transient, Method: amqp.IDBasicPublish}
	}
	return err
}
