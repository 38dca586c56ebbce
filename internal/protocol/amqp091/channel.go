package amqp091

import (
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/socket"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// A channel is one channel of a connection. It is a queue.Session to the queues that it consumes from and a
// queue.Publisher to those that it publishes to in confirm mode.
type channel struct {
	// immutable
	id   amqp.ChannelID
	conn *conn

	// owned by the reader
	closing   bool // channel.close was sent; everything but the answer is ignored
	content   content
	lastQueue string   // last queue declared; an empty queue name refers to it
	joined    queueSet // queues that may have consumers or unacknowledged deliveries of this channel
	tx        *tx
	publishes uint64 // in confirm mode: the number of the last publish
	pipeline  pipeline
	registers []uint32 // number of destination queues for each publish since the last flush
	published int64    // publishes since the last flush
	dropped   int64    // how many of those were dropped as unroutable

	// changed by the reader with conn.Out locked; the reader may read them without the lock
	mode     mode
	prefetch int // for future consumers; 0: no limit

	// guarded by conn.Out
	ended     bool
	tags      amqp.DeliveryTag // last tag assigned
	unacked   unacked
	shared    shared
	copies    *copies              // nil unless the client is in this process and has consumed
	consumers map[string]*consumer // by tag
	timeouts  []time.Duration      // distinct timeouts that consumers have requested
	reply     *consumer            // consumer of amq.rabbitmq.reply-to
	confirms  confirms
	watch     stopwatch
	counts    counts
	held      struct{ publishes, settles int } // held by the open transaction
	numbers   *stats.Member                    // nil until something was counted
}

// A mode is the publishing mode of a channel, set by confirm.select or tx.select.
type mode uint8

const (
	plain mode = iota
	confirming
	transactional
)

// A consumer is a client's subscription.
type consumer struct {
	queue.Consumer
	queue *broker.Queue // nil for direct replies
	head  amqp.DeliverHead
	name  string // the direct reply name

	stream  bool   // queue is a stream
	timeout uint16 // acknowledgement timeout: 1 + an index into channel.timeouts; 0: the queue's timeout
}

// become changes the channel's mode.
func (ch *channel) become(m mode) {
	ch.conn.Out.Lock()
	ch.mode = m
	ch.conn.Out.Unlock()
}

func newChannel(c *conn, id amqp.ChannelID) *channel {
	return &channel{id: id, conn: c}
}

// frame handles one frame of the channel. An *amqp.Error with a soft code closes the channel; any other error closes
// the connection.
func (ch *channel) frame(f amqp.Frame) error {
	if ch.closing {
		if f.Type == amqp.FrameMethod {
			switch amqp.PeekMethod(f.Payload) {
			case amqp.IDChannelCloseOk:
				ch.forget()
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
		return ch.settle(id, tag, multiple, requeue)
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
	var e *amqp.Error
	if errors.As(err, &e) && e.Method == 0 {
		return &amqp.Error{Code: e.Code, Text: e.Text, Soft: e.Soft, Method: m.ID()}
	}
	return err
}

// method dispatches a method to its handler.
func (ch *channel) method(m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ChannelClose:
		ch.end()
		// Free the channel before answering: a client that has the answer may open another channel at once, on any
		// connection, even if a limit allows only one.
		ch.forget()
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
		return ch.confirmSelect(m)
	case *amqp.TxSelect:
		return ch.txSelect()
	case *amqp.TxCommit:
		return ch.txCommit()
	case *amqp.TxRollback:
		return ch.txRollback()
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
func (ch *channel) send(m amqp.Method) { ch.conn.send(ch.id, m) }

// answer sends m unless the client wants no answer.
func (ch *channel) answer(noWait bool, m amqp.Method) {
	if !noWait {
		ch.send(m)
	}
}

// answerAhead sends the answer m ahead of the deliveries that effect triggers, because some clients take the next
// method for their answer. m is written only after the effect has been submitted to the queues, so another connection
// that acts on the answer is ordered after the effect.
func (ch *channel) answerAhead(m amqp.Method, effect func()) {
	c := ch.conn
	c.flush() // may wait for the disk; the steps below only wait for a queue that is paused or on another node
	c.Out.Cork()
	defer c.Out.Uncork()
	ch.send(m)
	effect()
	c.flush()
}

// fail closes the channel with channel.close.
func (ch *channel) fail(e *amqp.Error) {
	if ch.closing || ch.conn.phase != open || ch.conn.channels[ch.id] != ch {
		return
	}
	ch.logFault(e)
	ch.conn.flush()
	ch.end()
	ch.dropContent()
	ch.closing = true
	ch.send(&amqp.ChannelClose{
		ReplyCode: uint16(e.Code), ReplyText: e.ReplyText(), ClassID: e.Method.Class(), MethodID: e.Method.Method(),
	})
}

// forget frees the channel's number.
func (ch *channel) forget() {
	c := ch.conn
	c.srv.channels.Add(-1)
	c.srv.opt.Broker.CloseChannels(c.user.UserName, 1)
	c.Out.Lock()
	delete(c.channels, ch.id)
	c.memory.Shrink(channelOverhead)
	c.closed.add(&ch.counts)
	past := ch.numbers
	c.Out.Unlock()
	c.forgetNumbers(past)
	if c.recent == ch {
		c.recent = nil
	}
}

// end releases everything that the channel holds: consumers are cancelled, unacknowledged deliveries are requeued, and
// an open transaction is rolled back. It may be called twice.
func (ch *channel) end() {
	out := &ch.conn.Out
	out.Lock()
	if ch.ended {
		out.Unlock()
		return
	}
	if ch.confirms.due() && !out.Dead() { // send the confirms that are due before the close
		ch.appendConfirms()
		out.Wake()
	}
	ch.ended = true
	ch.conn.srv.opt.Broker.Count(stats.ChannelsClosed, 1)
	consumers := ch.consumers
	ch.consumers = nil
	for _, c := range consumers {
		ch.conn.memory.Shrink(c.footprint())
	}
	reply := ch.reply // ch.reply stays set for requests that are still in transit: see closingDrain
	ch.unacked = unacked{}
	if ch.copies != nil {
		ch.releaseCopies()
	}
	ch.shared.line = transport.WaitList{}
	ch.confirms = confirms{}
	out.Unlock()
	if reply != nil {
		ch.conn.srv.opt.Broker.CloseReply(reply.name)
	}
	if c := ch.conn; c.held != nil {
		c.held.forget(c, ch.id)
	}
	if ch.tx != nil {
		ch.dropTx()
	}
	for _, c := range consumers {
		ch.tellConsumerGone(c, false)
	}
	leave := (*queue.Queue).Leave
	select {
	case <-ch.conn.ShuttingDown():
		leave = (*queue.Queue).Release
	default:
	}
	if ch.conn.InProcess() {
		leave = (*queue.Queue).Release
	}
	for q := range ch.joined.queues {
		if last := leave(q.Queue, ch); last {
			ch.conn.vhost.Unused(q)
		}
	}
	ch.joined = queueSet{}
	ch.conn.srv.opt.Broker.EmitChannel(ch.conn, int(ch.id), false)
}

// join records that the channel has to leave q when it ends.
func (ch *channel) join(q *broker.Queue) { ch.joined.add(ch.conn.vhost, ch.conn, q) }
