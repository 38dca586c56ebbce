package amqp1

import (
	"bytes"
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

// outgoing is the state of a link on which the client receives.
type outgoing struct {
	// immutable once the link is in its session
	source    sourceKind
	settled   bool   // deliveries are sent settled
	sizeMax   uint64 // bytes of a message
	tag       string // of the consumer
	filter    []byte // encoded; see broker.LinkInfo
	replyName string // see reply.Registry.Open
	receiver  amqp10.Receiver

	// guarded by Out
	credit protocol.Credit
	count  uint32 // delivery-count

	// owned by the reader
	request
	pending [][]byte // encoded messages that wait for credit: answers of the management node, or a browser's
	browser *browser
}

// A sourceKind is where the messages of an outgoing link come from.
type sourceKind uint8

const (
	fromQueue sourceKind = iota
	fromBrowser
	fromReplies
	fromManagement
)

// receiverFlow handles a flow from the client's receiver. Spec: 2.6.7.
func (l *link) receiverFlow(p *amqp10.Flow) {
	o, out := l.out, &l.session.conn.Out
	if p.Properties != nil {
		properties, _ := amqp10.Decode(p.Properties)
		if m, _ := properties.(amqp10.Map); m.Get("txn-id") != nil {
			l.fail(faultf(notImplemented, "transactional acquisition is not supported"))
			return
		}
	}
	if p.LinkCredit.Set {
		out.Lock()
		inTransit := int32(o.count - p.DeliveryCount.Or(0))
		o.credit.Set(int64(p.LinkCredit.Value) - int64(inTransit))
		out.Unlock()
	}
	o.request.renew(p)
	l.serve()
}

// AppendDeliveries implements protocol.ChannelHandler.
func (s *session) AppendDeliveries(c *protocol.Consumer, firstTag uint64, batch []queue.Delivery) {
	l := c.Data.(*link)
	for i := range batch {
		d := &batch[i]
		history := amqp10.History{Redelivered: d.Redelivered, Failures: d.Failures}
		l.appendDelivery(firstTag+uint64(i), d.Message, history)
	}
}

// AppendCancel implements protocol.ChannelHandler.
func (s *session) AppendCancel(c *protocol.Consumer) {
	l := c.Data.(*link)
	s.conn.Interrupt(func() {
		l.fail(faultf(resourceDeleted, "the queue of %s in vhost '%s' was deleted", l.address, s.conn.VHost()))
	})
}

// A replyLink is a link that receives direct replies.
type replyLink link

// Reply implements broker.Replier. Replies are at most once: a client without credit loses them.
func (r *replyLink) Reply(m *amqp.Message) {
	l := (*link)(r)
	s, out := l.session, &l.session.conn.Out
	out.Lock()
	defer out.Unlock()
	if !out.Dead() && out.TakesReply(m.Size) && s.Window() > 0 && l.out.credit.Take() {
		out.Prepare()
		l.appendDelivery(s.Deliveries.NextTag(), m, amqp10.History{})
		out.Wake()
	}
}

// enqueue adds an encoded message to those that wait for credit.
func (l *link) enqueue(message []byte) {
	l.out.pending = append(l.out.pending, message)
	l.session.conn.ChargeMemory(int64(cap(message)))
}

// sendPending sends as many waiting messages as the credit allows.
func (l *link) sendPending() {
	o, c := l.out, l.session.conn
	c.Out.Lock()
	defer c.Out.Unlock()
	for len(o.pending) > 0 && o.credit.Take() {
		l.appendEncoded(o.pending[0])
		if o.source == fromManagement {
			l.session.countRequest()
		}
		c.ChargeMemoryLocked(-int64(cap(o.pending[0])))
		o.pending[0], o.pending = nil, o.pending[1:]
	}
}

// stopOutgoing is the part of link.stop for an outgoing link.
func (l *link) stopOutgoing() {
	o, c := l.out, l.session.conn
	c.Out.Lock()
	o.credit.Set(0)
	for _, message := range o.pending {
		c.ChargeMemoryLocked(-int64(cap(message)))
	}
	c.Out.Unlock()
	o.pending = nil
	if o.replyName != "" {
		c.srv.service.Broker.Replies.Close(o.replyName)
	}
	if o.browser != nil {
		c.browsers.open--
	}
}

// disposition handles the client's disposition. The broker settles the client's own messages first, so only a
// receiver's disposition has an effect.
func (s *session) disposition(body []byte) error {
	var p amqp10.Disposition
	if _, err := p.Decode(body); err != nil {
		return err
	}
	if isSender(p.Role) {
		return nil
	}
	c, outcome, id := s.conn, p.State, transactionOf(p.State)
	if id != 0 {
		var state amqp10.TransactionalState
		state.Decode(p.State) // after an error the transaction is unknown
		outcome = state.Outcome
	}
	how, terminal, err := settlementOf(outcome)
	t, last := c.transactions[id], p.Last.Or(p.First)
	switch {
	case err != nil:
	case id != 0 && t == nil:
		err = errUnknownTransaction
	case (uint64(last-p.First)+1)*uint64(len(how.Annotations)) > rangeAnnotationsMax:
		err = faultf(limitExceeded, "one disposition may add at most %d bytes of annotations to all its messages",
			rangeAnnotationsMax)
	}
	if err != nil {
		// A disposition belongs to no link. The end of the session requeues the messages.
		c.doom(id, err)
		s.fail(err)
		return nil
	}
	if !terminal && !p.Settled {
		return nil
	}
	firstTag, lastTag := s.tagsOf(p.First, last)
	if how.Verdict == protocol.Reject && outcome.Type() == amqp10.TypeModified {
		s.logUndeliverable(firstTag)
	}
	if t != nil {
		// The client may not have seen a detach yet. Its message comes again, so a commit would process it twice.
		if n := t.Settle(&s.Channel, firstTag, lastTag, how); firstTag <= s.requeuedUpTo && firstTag+n <= lastTag {
			c.doom(id, errRequeued)
		}
	} else {
		s.Deliveries.SettleRange(firstTag, lastTag, how)
	}
	if !p.Settled {
		c.Out.Lock()
		defer c.Out.Unlock()
		c.PrepareAnswer()
		s.appendDisposition(roleSender, p.First, last, p.State)
	}
	return nil
}

// logUndeliverable reports the outcome modified with undeliverable-here. Unlike rejected it is mostly the choice of a
// library, whose application never learns of the message.
func (s *session) logUndeliverable(tag uint64) {
	const text = "a receiver has called a message undeliverable: it is dropped, unless its queue has dead letters"
	c := s.conn
	c.Out.Lock()
	q, _ := s.Deliveries.Origin(tag)
	c.Out.Unlock()
	if q != nil && c.ShouldLog(text+q.Config().Name) {
		c.Log(slog.LevelWarn, text, "queue", q.Config().Name)
	}
}

// tagsOf returns the delivery tags of the channel for a range of delivery-ids, which are serial numbers of 32 bits.
func (s *session) tagsOf(first, last uint32) (firstTag, lastTag uint64) {
	s.conn.Out.Lock()
	newest := s.Deliveries.LastTag()
	s.conn.Out.Unlock()
	from := int64(newest) - int64(int32(uint32(newest-1)-first))
	to := from + int64(int32(last-first))
	return uint64(max(from, 1)), uint64(max(to, 0))
}

// Limits for the annotations of the outcome modified, in bytes. Each message of a range gets a copy, perhaps on another
// node.
const (
	annotationsMax      = 16 << 10
	rangeAnnotationsMax = 4 << 20
)

// settlementOf returns the meaning of a delivery's state. terminal is false if the state is no outcome; a delivery that
// is settled in such a state is released. Spec: 3.4.
func settlementOf(state amqp10.Raw) (how protocol.Settlement, terminal bool, err error) {
	switch state.Type() {
	case amqp10.TypeAccepted:
		return protocol.Settlement{Verdict: protocol.Ack}, true, nil
	case amqp10.TypeRejected:
		return protocol.Settlement{Verdict: protocol.Reject}, true, nil
	case amqp10.TypeReleased:
		return protocol.Settlement{Verdict: protocol.Release}, true, nil
	case amqp10.TypeModified:
		how, err = modification(state)
		return how, true, err
	case amqp10.TypeReceived:
	default:
		if state != nil {
			return how, false, faultf(invalidField, "a disposition has a state that is unknown")
		}
	}
	return protocol.Settlement{Verdict: protocol.Release}, false, nil
}

// modification returns the meaning of the outcome modified.
func modification(state amqp10.Raw) (how protocol.Settlement, err error) {
	var m amqp10.Modified
	if _, err := m.Decode(state); err != nil {
		return how, faultf(decodeError, "%v", err)
	}
	switch {
	case m.UndeliverableHere:
		how.Verdict = protocol.Reject
	case m.DeliveryFailed:
		how.Verdict = protocol.RejectRequeue
	default:
		how.Verdict = protocol.Return
	}
	if len(m.MessageAnnotations) <= len("\xc1\x01\x00") { // null, or an empty map
		return how, nil
	}
	if len(m.MessageAnnotations) > annotationsMax {
		return how, faultf(invalidField, "the annotations of modified may have at most %d bytes", annotationsMax)
	}
	if err := amqp10.CheckAnnotations(m.MessageAnnotations); err != nil {
		return how, faultf(invalidField, "the outcome modified: %v", err)
	}
	how.Annotations = bytes.Clone(m.MessageAnnotations)
	return how, nil
}
