package mqtt

import (
	"bytes"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/queue"
)

// A subscriber is the state of a client that has had deliveries. Out guards it.
type subscriber struct {
	inFlight inFlight          // at QoS 1
	flows    flows             // at QoS 2
	unsent   []settlement      // of deliveries for which the client sends no acknowledgement
	aliases  map[string]uint16 // toward the client, by topic
	client   string            // clientHash; "" until it is needed
	backlog  int               // deliveries from the queue for QoS 0: see keepBacklog

	screen     auth.Screen
	lastChoice choice
	properties []byte // scratch
}

// A settlement is a verdict that the reader has to pass on.
type settlement struct {
	tag     uint64
	verdict protocol.Verdict
}

// subscriber returns c.out, which it creates if necessary. Out is locked.
func (c *conn) subscriber() *subscriber {
	if c.out == nil {
		c.out = &subscriber{inFlight: newInFlight(), screen: c.Access().User.Screen(c.VHost(), c.srv.opt.Exchange)}
	}
	return c.out
}

func (s *subscriber) shrink() {
	s.inFlight.tags.shrink()
	s.lastChoice, s.properties = choice{}, nil
	if len(s.unsent) == 0 {
		s.unsent = nil
	}
}

// A choice is how a session takes the messages of one topic from one queue. Consecutive messages mostly have the same
// topic, so a subscriber keeps its last choice.
type choice struct {
	key        []byte // the routing key
	encoded    string // the annotation
	persistent bool
	consumer   *protocol.Consumer // nil if the choice is only for one message

	annotation annotation
	topic      []byte
	ids        []byte // the encoded Subscription Identifiers
	qos        uint8
	ownQueue   bool // the queue is the session's queue for QoS 1
	retain     bool
	overlaps   bool // a filter of the session's other queue matches the message
	discard    bool // the session does not want the message, or gets it from its other queue
}

// AppendDeliveries implements protocol.ChannelHandler.
func (c *conn) AppendDeliveries(consumer *protocol.Consumer, firstTag uint64, batch []queue.Delivery) {
	out := c.subscriber()
	if out.screen.Update() {
		out.lastChoice.consumer = nil
	}
	for i := range batch {
		d, tag := &batch[i], firstTag+uint64(i)
		ch := c.choose(consumer, d.Message)
		if out.backlog > 0 && consumer.Data == qos0Queue {
			out.backlog--
			ch.discard, ch.consumer = ch.discard && !ch.overlaps, nil
		}
		verdict, awaited := c.deliver(ch, d, tag)
		if !awaited && !consumer.NoAck() {
			out.unsent = append(out.unsent, settlement{tag, verdict})
		}
	}
	if len(out.unsent) > 0 {
		c.wake()
	}
}

// settleUnsent settles the deliveries for which the client sends no acknowledgement.
func (c *conn) settleUnsent() {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.out != nil {
		for _, s := range c.out.unsent {
			c.channel.Deliveries.SettleLocked(s.tag, s.verdict)
		}
		c.out.unsent = c.out.unsent[:0]
	}
}

// choose returns how the session takes a message. The result is valid until the next call.
func (c *conn) choose(consumer *protocol.Consumer, m *amqp.Message) *choice {
	ch, key, encoded := &c.out.lastChoice, m.RoutingKey(), m.Annotations().Get(amqp.AnnotationMQTT)
	if ch.consumer == consumer && ch.encoded == encoded && ch.persistent == m.Persistent && bytes.Equal(ch.key, key) {
		return ch
	}
	*ch = choice{key: append(ch.key[:0], key...), topic: ch.topic, ids: ch.ids[:0]}
	ch.encoded, ch.persistent, ch.consumer = encoded, m.Persistent, consumer
	a, how := &ch.annotation, comparison(0)
	if !a.parse(encoded) {
		a.flags, how = c.foreignQoS(consumer, m), byKey
	}
	if own := ownTopic(a, key); own != nil {
		ch.topic = append(ch.topic[:0], own...)
	} else {
		ch.topic = appendTopic(ch.topic[:0], key)
	}
	switch from := consumer.Data.(type) {
	case *subscription:
		c.chooseAmong(ch, []subscription{*from}, from.queue(), m, how)
	case queueIndex:
		ch.ownQueue = from == qos1Queue
		if a.flags&flagCopy != 0 && c.isOwn(a) {
			c.chooseCopy(ch, from, m)
		} else {
			c.chooseAmong(ch, c.subscriptions, from, m, how)
		}
	}
	ch.withhold(&c.out.screen, how)
	return ch
}

// withhold discards a message that a wildcard has brought from the topics of another user.
func (ch *choice) withhold(s *auth.Screen, how comparison) {
	if s.Hides(amqp.StringView(ch.topic), how != byKey) {
		ch.discard, ch.overlaps = true, false
	}
}

// foreignQoS returns the QoS of a message from another protocol. In RabbitMQ a message that is not persistent has QoS
// 0. Here it has QoS 1 wherever an unacknowledged message would be delivered again.
func (c *conn) foreignQoS(consumer *protocol.Consumer, m *amqp.Message) annotationFlags {
	if _, shared := consumer.Data.(*subscription); shared || c.persistent != nil || m.Persistent {
		return 1
	}
	return 0
}

// isOwn reports whether an annotation names this client.
func (c *conn) isOwn(a *annotation) bool {
	if a.fields[fieldClient] != "" && c.out.client == "" {
		c.out.client = clientHash(c.ClientID)
	}
	return a.fields[fieldClient] != "" && a.fields[fieldClient] == c.out.client
}

// chooseAmong completes a choice by the subscriptions. The message has come from the queue from.
func (c *conn) chooseAmong(ch *choice, all []subscription, from queueIndex, m *amqp.Message, how comparison) {
	a, name := &ch.annotation, ch.topic
	if how == byKey {
		name = ch.key
	}
	qos, matched := c.applyMatches(ch, all, name, how)
	if !matched && how == byKey {
		ch.consumer = nil // the choice depends on the headers
		cc, _ := amqp.Headers(m.Header).Value("CC")
		keys, _ := cc.(amqp.Array)
		for _, key := range keys.Strings() {
			qos, matched = c.applyMatches(ch, all, []byte(key), how)
			if matched {
				ch.topic = appendTopic(ch.topic[:0], []byte(key))
				break
			}
		}
	}
	if !matched || queueFor(qos) != from {
		// If no filter of this queue has brought the message, then a binding of an operator or an earlier filter has.
		qos, ch.discard = uint8(from), routes(all, from, m)
		ch.overlaps = matched
	}
	ch.qos = min(qos, a.flags.qos())
}

// applyMatches adds the options of the subscriptions that match name to ch, and returns their highest QoS. Spec: 3.3.4.
func (c *conn) applyMatches(ch *choice, all []subscription, name []byte, how comparison) (qos uint8, matched bool) {
	for i := range all {
		s := &all[i]
		if !match(s.topicFilter(), name, how) || s.options&packet.NoLocal != 0 && c.isOwn(&ch.annotation) {
			continue
		}
		qos, matched = max(qos, s.options.QoS()), true
		ch.retain = ch.retain || s.options&packet.RetainAsPublished != 0 && ch.annotation.flags&flagRetain != 0
		if s.id != 0 {
			ch.ids = packet.AppendNumber(ch.ids, packet.SubscriptionID, s.id)
		}
	}
	return qos, matched
}

// routes reports whether the binding of a subscription routes m to a queue.
func routes(all []subscription, to queueIndex, m *amqp.Message) bool {
	key := m.RoutingKey()
	keys := append(slices.Clip(key), m.SessionKey()...)
	for i := range all {
		if all[i].queue() != to || len(key) == 0 {
			continue
		}
		filter := mqttsession.Routed(all[i].topicFilter())
		for one := range slices.Chunk(keys, len(key)) {
			if match(filter, one, byKey|loosely) {
				return true
			}
		}
	}
	return false
}

var (
	errNoTopic  = errors.New("its routing key is empty, is not UTF-8, or contains + or #")
	errTooLarge = errors.New("it exceeds the client's Maximum Packet Size")
)

// deliver sends a message, unless the choice discards it. If the client's acknowledgement is not awaited, the caller
// must settle the delivery with the verdict.
func (c *conn) deliver(ch *choice, d *queue.Delivery, tag uint64) (verdict protocol.Verdict, awaited bool) {
	out, m, a := c.out, d.Message, &ch.annotation
	var e *flow
	if id := a.fields[fieldMessageID]; ch.ownQueue && len(id) == len(messageID{}) {
		e = out.flows.byMessage[messageID([]byte(id))]
	}
	if ch.ownQueue && e == nil && !d.Redelivered {
		c.endRedeliveries()
	}
	if e != nil && !c.redelivered(e, tag) {
		return 0, true
	}
	if ch.discard && e == nil {
		return protocol.Ack, false
	}
	if c.replay != nil && a.flags&(flagRetain|flagCopy) == flagRetain {
		c.sawLive(ch.topic, m)
	}
	p := packet.Publish{Topic: ch.topic, QoS: ch.qos, Retain: ch.retain, Dup: d.Redelivered && ch.qos == 1}
	if e != nil {
		p.QoS, p.ID, p.Dup = 2, e.id, true
	}
	if c.version >= packet.V5 {
		out.properties = append(out.properties[:0], ch.ids...)
		out.properties = appendProperties(out.properties, m, c.srv.opt.Exchange, a, int64(c.Seconds()))
		p.Properties = out.properties
	}
	if err := c.check(&p, m); err != nil {
		c.warn("a message is rejected, because MQTT cannot deliver it", err)
		if e != nil {
			c.abandon(e)
		}
		return protocol.Reject, false
	}
	switch {
	case p.QoS == 1:
		p.ID = out.inFlight.add(tag, int(c.window))
	case p.QoS == 2 && e == nil:
		e = out.flows.begin(a.fields[fieldMessageID], tag, d.Redelivered)
		p.ID = e.id
		if c.persistent != nil {
			c.holdUntilSaved(e, m.AppendBody(p.AppendHead(nil, c.version, m.Size)))
			return 0, true
		}
	}
	if c.aliasMax > 0 {
		c.useAlias(&p, m.Size)
	}
	c.Out.Buf = p.AppendHead(c.Out.Buf, c.version, m.Size)
	c.Out.AppendBody(m)
	return protocol.Ack, p.QoS > 0
}

// check returns an error if the client would have to close its connection because of p.
func (c *conn) check(p *packet.Publish, m *amqp.Message) error {
	switch {
	case c.out.lastChoice.encoded == "" && !packet.IsTopic(p.Topic):
		return errNoTopic
	case p.Size(c.version, m.Size) > int(c.sendMax):
		return errTooLarge
	}
	return nil
}

// useAlias gives p a topic alias. The first topics get the aliases, and keep them.
func (c *conn) useAlias(p *packet.Publish, payload int) {
	const growth = 5 // bytes of the property, and of two longer lengths
	out := c.out
	alias, known := out.aliases[string(p.Topic)]
	if !known && len(out.aliases) >= int(c.aliasMax) || p.Size(c.version, payload)+growth > int(c.sendMax) {
		return
	}
	if known {
		p.Topic = nil
	} else {
		alias = uint16(len(out.aliases) + 1)
		container.Put(&out.aliases, string(p.Topic), alias)
		c.ChargeMemoryLocked(aliasOverhead)
	}
	out.properties = packet.AppendNumber(out.properties, packet.TopicAlias, uint32(alias))
	p.Properties = out.properties
}
