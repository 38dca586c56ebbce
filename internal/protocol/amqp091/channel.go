package amqp091

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
)

// A channel is the AMQP 0-9-1 state of one channel. The reader owns it.
type channel struct {
	protocol.Channel
	conn *conn // immutable

	closing   bool // channel.close was sent; everything but the answer is ignored
	content   content
	lastQueue string // last queue declared; an empty queue name refers to it
}

// frame handles one frame of the channel. An *amqp.Error with a soft code closes the channel; any other error closes
// the connection.
func (ch *channel) frame(f amqp.Frame) error {
	if ch.closing {
		if f.Type == amqp.FrameMethod {
			switch amqp.PeekMethod(f.Payload) {
			case amqp.IDChannelCloseOk:
				ch.remove()
			case amqp.IDChannelClose: // both sides at once
				ch.send(&amqp.ChannelCloseOk{})
			}
		}
		return nil
	}
	switch f.Type {
	case amqp.FrameHeader:
		return ch.header(f.Payload)
	case amqp.FrameBody:
		return ch.body(f.Payload)
	}
	if ch.content.expect != 0 {
		return &amqp.Error{Code: amqp.UnexpectedFrame, Method: amqp.IDBasicPublish,
			Text: ch.content.expect.missing()}
	}
	switch id := amqp.PeekMethod(f.Payload); id {
	case amqp.IDBasicPublish:
		return ch.publish(f.Payload)
	case amqp.IDBasicAck, amqp.IDBasicNack, amqp.IDBasicReject:
		tag, multiple, requeue, ok := amqp.ParseSettle(f.Payload)
		if !ok {
			return &amqp.Error{Code: amqp.SyntaxError, Text: "payload ends early", Method: id}
		}
		return ch.Deliveries.Settle(tag, multiple, verdict(id, requeue))
	}
	m, err := amqp.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	if c := ch.conn; m.ID() != amqp.IDBasicGet && !c.monitored {
		c.monitored = true
		socket.WakeMonitor() // a purge, for example, may take long
	}
	ch.conn.flush() // the method must see the effects of the client's earlier publishes and settlements
	if ch.collect(f, m) {
		return nil
	}
	if ch.conn.batch != nil {
		return errWaits
	}
	err = ch.method(m)
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Method == 0 {
		return &amqp.Error{Code: e.Code, Text: e.Text, Transient: e.Transient, Method: m.ID()}
	}
	return err
}

// method dispatches a method to its handler.
func (ch *channel) method(m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ChannelClose:
		ch.remove()
		ch.send(&amqp.ChannelCloseOk{})
		return nil
	case *amqp.ChannelCloseOk:
		return nil
	case *amqp.ChannelFlow:
		return ch.flow(m)
	case *amqp.ChannelOpen:
		return amqp.Errorf(amqp.ChannelError, "second 'channel.open' seen")
	case *amqp.AccessRequest:
		ch.send(&amqp.AccessRequestOk{Ticket: 1})
		return nil

	case *amqp.BasicQos:
		return ch.basicQos(m)
	case *amqp.BasicConsume:
		return ch.basicConsume(m)
	case *amqp.BasicCancel:
		return ch.basicCancel(m)
	case *amqp.BasicGet:
		return ch.basicGet(m)
	case *amqp.BasicRecover:
		return ch.recover(m.Requeue, true)
	case *amqp.BasicRecoverAsync:
		return ch.recover(m.Requeue, false)
	case *amqp.BasicCancelOk:
		return nil

	case *amqp.ConfirmSelect:
		return ch.answerUnless(ch.EnableConfirms(), m.NoWait, &amqp.ConfirmSelectOk{})
	case *amqp.TxSelect:
		return ch.answerUnless(ch.EnableTransactions(), false, &amqp.TxSelectOk{})
	case *amqp.TxCommit:
		return ch.Commit(func() { ch.send(&amqp.TxCommitOk{}) })
	case *amqp.TxRollback:
		return ch.answerUnless(ch.Rollback(), false, &amqp.TxRollbackOk{})
	}
	return ch.definitionMethod(m)
}

// definitionMethod is the part of method for the classes exchange and queue.
func (ch *channel) definitionMethod(m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ExchangeDeclare:
		return ch.exchangeDeclare(m)
	case *amqp.ExchangeDelete:
		return ch.exchangeDelete(m)
	case *amqp.ExchangeBind:
		return ch.exchangeBind(m)
	case *amqp.ExchangeUnbind:
		return ch.exchangeUnbind(m)

	case *amqp.QueueDeclare:
		return ch.queueDeclare(m)
	case *amqp.QueueBind:
		return ch.queueBind(m)
	case *amqp.QueueUnbind:
		return ch.queueUnbind(m)
	case *amqp.QueuePurge:
		return ch.queuePurge(m)
	case *amqp.QueueDelete:
		return ch.queueDelete(m)
	}
	return amqp.Errorf(amqp.CommandInvalid, "unimplemented method")
}

func (ch *channel) flow(m *amqp.ChannelFlow) error {
	if !m.Active {
		return amqp.Errorf(amqp.NotImplemented, "active=false")
	}
	ch.send(&amqp.ChannelFlowOk{Active: true})
	return nil
}

// send sends a method on this channel.
func (ch *channel) send(m amqp.Method) { ch.conn.send(ch.Number(), m) }

// answer sends m unless the client wants no answer.
func (ch *channel) answer(noWait bool, m amqp.Method) {
	if !noWait {
		ch.send(m)
	}
}

// answerUnless is answer, unless the request has failed with err. It returns err.
func (ch *channel) answerUnless(err error, noWait bool, m amqp.Method) error {
	if err == nil {
		ch.answer(noWait, m)
	}
	return err
}

// Fail implements protocol.ChannelHandler: it closes the channel with channel.close.
func (ch *channel) Fail(e *amqp.Error) {
	if ch.closing || ch.conn.phase != open || ch.conn.channel(ch.Number()) != ch {
		return
	}
	ch.logFault(e)
	ch.conn.flush()
	ch.End()
	ch.dropHeld()
	ch.dropContent()
	ch.closing = true
	ch.send(&amqp.ChannelClose{
		ReplyCode: uint16(e.Code), ReplyText: e.ReplyText(), ClassID: e.Method.Class(), MethodID: e.Method.Method(),
	})
}

// remove ends the channel and frees its number.
func (ch *channel) remove() {
	ch.Remove()
	if c := ch.conn; c.recent == ch {
		c.recent = nil
	}
}
