package amqp091

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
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

// passingMax is the number of incomplete publishes on a connection from which decisions no longer pass an alarm. Each
// incomplete publish retains a read buffer.
const passingMax = 8

// passesAlarms reports whether a basic.publish is handled during an alarm. Decisions on transactions are, because they
// free resources. But in tx mode they would pile up until tx.commit.
func (ch *channel) passesAlarms(payload []byte) bool {
	p, ok := amqp.ParsePublish(payload)
	return ok && broker.IsDecision(p.Address) && ch.mode != transactional && len(ch.conn.partial) < passingMax
}

// publish begins a publish: its content follows.
func (ch *channel) publish(payload []byte) error {
	c := ch.conn
	if c.srv.opt.Broker.Alarms.Blocked() && !ch.passesAlarms(payload) && c.blocked() {
		return c.hold(ch, payload)
	}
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
	if limit := ch.conn.srv.opt.MaxMessageSize; size > uint64(limit) {
		return &amqp.Error{Code: amqp.PreconditionFailed, Method: amqp.IDBasicPublish,
			Text: amqp.Errorf(0, "message size %d is larger than configured max size %d", size, limit).Text}
	}
	if bytes := len(payload) + int(size); bytes > broker.DecisionMax && broker.IsDecision(ct.msg.Address) {
		e := broker.ErrLargeDecision(bytes) // before its body takes memory
		return &amqp.Error{Code: e.Code, Method: amqp.IDBasicPublish, Text: e.Text}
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
	if !ch.conn.published.Load() {
		ch.conn.published.Store(true)
	}
	err := ch.route(ct.msg, ct.mandatory)
	if err == broker.ErrRoutesUnknown {
		err = ch.awaitRoutes(ct.msg, ct.mandatory)
	}
	if e, ok := err.(*amqp.Error); ok {
		return &amqp.Error{Code: e.Code, Text: e.Text, Soft: e.Soft, Method: amqp.IDBasicPublish}
	}
	return err
}

// route passes a publish to its queues or, in a transaction, keeps it for the commit.
func (ch *channel) route(m *amqp.Message, mandatory bool) error {
	sender := ch.conn.ownSender()
	p := broker.Publishing{Message: m, Mandatory: mandatory, Back: ch}
	if ch.reply != nil {
		p.ReplyTo = ch.reply.name
	}
	switch ch.mode {
	case transactional:
		if err := sender.Route(&p); err != nil {
			return err
		}
		if err := ch.reserveTx(&p); err != nil {
			return err
		}
		ch.tx.publish(p)
		ch.transacted()
		return nil
	case confirming:
		p.From, p.Number = ch, ch.publishes+1
		p.MayWait = ch.pipeline.mayWait(p.Number, ch.conn.Seconds())
	default:
		p.MayWait = true
	}
	taken, err := sender.Publish(&p)
	if err != nil {
		return err
	}
	ch.routed(&p, taken)
	if ch.mode == confirming {
		ch.publishes++
		ch.registers = append(ch.registers, uint32(len(p.Queues)))
	}
	if sender.Full() {
		ch.conn.flush()
	}
	return nil
}

// awaitRoutes handles a publish on a node that does not know the routes. The publish is held as during an alarm. When
// that has taken too long it is refused, unless the channel has no way to report that.
func (ch *channel) awaitRoutes(m *amqp.Message, mandatory bool) error {
	c := ch.conn
	switch {
	case c.phase != open: // the connection would not wait for held frames
		if err := c.srv.opt.Broker.AwaitRoutes(); err != nil {
			return err
		}
		return ch.route(m, mandatory)
	case ch.mode == plain || !c.sender.Overdue(m):
		c.holdMessage(ch, m, mandatory)
	case ch.mode == transactional:
		return broker.ErrRoutesUnknown
	default:
		ch.routed(nil, true)
		ch.publishes++
		ch.registers = append(ch.registers, refused)
	}
	return nil
}

// routed counts a publish. An unroutable message is returned if it is mandatory, and dropped otherwise.
func (ch *channel) routed(p *broker.Publishing, taken bool) {
	if ch.published == 0 {
		ch.conn.publishers = append(ch.conn.publishers, ch)
	}
	ch.published++
	switch {
	case taken:
	case p.Mandatory:
		ch.returned(p.Message, amqp.NoRoute, "NO_ROUTE")
	default:
		ch.dropped++
	}
}

// Return implements broker.Returner.
func (ch *channel) Return(m *amqp.Message, why *amqp.Error) { ch.returned(m, why.Code, why.Error()) }

// returned sends back a message.
func (ch *channel) returned(m *amqp.Message, code amqp.Code, text string) {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	ch.counts.returned++
	if ch.ended || out.Dead() {
		return
	}
	out.Prepare()
	out.Buf = amqp.AppendReturn(out.Buf, ch.id, code, text, m.Address)
	ch.conn.content(ch.id, m)
	out.Wake()
}

// Confirmed implements queue.Publisher.
func (ch *channel) Confirmed(seqs []uint64, ok bool) {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	if ch.ended || out.Dead() {
		return
	}
	for _, seq := range seqs {
		ch.confirms.settle(seq, ok)
	}
	ch.confirmed()
}

// flush counts the publishes since the last flush. In confirm mode it records how many queues each went to, before
// those queues can answer.
func (ch *channel) flush() {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	n := &ch.counts
	n.publish += ch.published
	n.dropped += ch.dropped
	ch.published, ch.dropped = 0, 0
	if ch.mode != confirming {
		return
	}
	n.expecting += int64(len(ch.registers))
	if !ch.ended {
		ch.watch.start(ch.confirms.first + uint64(ch.confirms.n) + 1)
		for _, n := range ch.registers {
			ch.confirms.register(n)
		}
		ch.confirmed()
	}
	ch.registers = ch.registers[:0]
}

// confirmed wakes the writer if confirms are due. conn.Out is locked.
func (ch *channel) confirmed() {
	if ch.confirms.due() {
		ch.pipeline.answered.Store(ch.confirms.first)
		c := ch.conn
		if !ch.confirms.listed {
			ch.confirms.listed = true
			c.dirty = append(c.dirty, ch)
		}
		c.Out.Wake()
	}
}

// AppendDeferred implements transport.Handler: it appends the confirms that are due.
func (c *conn) AppendDeferred() {
	for i, ch := range c.dirty {
		ch.appendConfirms()
		c.dirty[i] = nil
	}
	c.dirty = c.dirty[:0]
}

// appendConfirms encodes the confirms that are due. conn.Out is locked.
func (ch *channel) appendConfirms() {
	ch.confirms.listed = false
	if ch.ended {
		return
	}
	out := &ch.conn.Out
	out.Prepare()
	ch.counts.confirm += int64(ch.confirms.first-ch.confirms.sent) - int64(len(ch.confirms.nacks))
	out.Buf = ch.confirms.append(out.Buf, ch.id)
	ch.watch.end(ch.confirms.sent, ch.conn.srv.opt.Broker.ConfirmTimes().Histogram)
}

var _ queue.Publisher = (*channel)(nil)
