package mqtt

import (
	"bytes"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// publishOverhead is the most bytes of a PUBLISH beside its payload, if the broker accepts the packet.
const publishOverhead = 64 << 10

// receiveMax is the broker's Receive Maximum. Some clients ignore the value, so it is high, and is enforced only for
// QoS 2. TCP slows other publishes down.
const receiveMax = 1<<15 - 1

// A publisher is the state of a client that publishes. The reader owns it.
type publisher struct {
	held       protocol.Held[[]byte] // whole packets. All packets other than PUBLISH overtake them
	scratch    []byte                // for the address and the content header
	aliases    map[uint16][]byte     // the client's topic aliases
	unreleased *idSet                // packet identifiers of QoS 2, from the PUBLISH to the PUBREL; may be nil
	qos2       *state.QoS2Sender     // nil until a persistent session needs it
	marks      map[uint16]mark       // of retained messages with QoS 2, by packet identifier
	client     string                // clientHash if a subscription has No Local, else ""
	hadRefusal bool                  // the persistent session has its refusalEntry

	// Most messages of a client have the same annotation, and share its memory.
	last        annotation
	lastEncoded amqp.Annotations
}

// Approximate bytes of memory.
const (
	aliasOverhead = 64 + topicMax
	idSetOverhead = 9 << 10
)

// publisher returns c.in, which it creates if necessary.
func (c *conn) publisher() *publisher {
	if c.in == nil {
		c.in = new(publisher)
		c.noteNoLocal()
	}
	return c.in
}

// noteNoLocal makes the client's messages recognisable if one of its subscriptions has No Local.
func (c *conn) noteNoLocal() {
	noLocal := func(s subscription) bool { return s.options&packet.NoLocal != 0 }
	if c.in != nil && c.in.client == "" && slices.ContainsFunc(c.subscriptions, noLocal) {
		c.in.client = clientHash(c.ClientID)
	}
}

// publish handles a PUBLISH. raw is the whole packet.
func (c *conn) publish(p packet.Packet, raw []byte) error {
	var m packet.Publish
	if err := m.Parse(p, c.version); err != nil {
		return err
	}
	in := c.publisher()
	if in.held.Len() == 0 {
		if err := c.accept(&m); err != protocol.ErrHold {
			return err
		}
	}
	in.held.Add(&c.Session, bytes.Clone(raw), len(raw))
	return nil
}

// RetryHeld implements protocol.Handler.
func (c *conn) RetryHeld() {
	var err error
	if c.in != nil && c.phase != closed {
		c.in.held.Retry(&c.Session, func(raw []byte) bool {
			if err != nil {
				return false
			}
			var m packet.Publish
			header, _, _ := packet.Measure(raw)
			m.Parse(packet.Split(raw, header), c.version) // it has succeeded before
			err = c.accept(&m)
			return err != protocol.ErrHold
		})
	}
	if err != nil && err != protocol.ErrHold {
		c.fail(err)
	}
	c.catchUp() // the copies of retained messages may have waited too
}

// largePacket is the size in bytes above which a PUBLISH may be left in the socket instead of being held.
const largePacket = 64 << 10

// defersPublish reports whether the input begins with a part of a large PUBLISH that would be held, and for which there
// is no room. If that PUBLISH were read, each connection could hold a whole message during an alarm or under a rate.
func (c *conn) defersPublish() bool {
	head := c.In.Peek(packet.HeaderMax)
	if c.phase != open || head == nil || packet.Type(head[0]>>4) != packet.TypePublish {
		return false
	}
	_, size, _ := packet.Measure(head)
	if size <= largePacket || c.MayHold(size) || c.HasHungUp() {
		return false
	}
	return c.publisher().held.Len() > 0 || c.channel.Publisher.Admit(0, size) == protocol.ErrHold
}

// accept publishes a message, or refuses it. The error is protocol.ErrHold, or ends the connection.
func (c *conn) accept(p *packet.Publish) error {
	in := c.publisher()
	if c.version >= packet.V5 {
		if err := c.applyAlias(p); err != nil {
			return err
		}
	}
	a := answer{action: [...]action{noAction, sendPuback, sendPubrec}[p.QoS], id: p.ID}
	if p.QoS == 2 && in.unreleased.has(p.ID) {
		c.expect(a)
		return nil
	}
	if p.QoS > 0 && c.version >= packet.V5 && in.unreleased != nil && in.unreleased.n >= receiveMax {
		return packet.Errorf(packet.ReceiveMaximumExceeded, "%d messages wait for their PUBREL", receiveMax)
	}
	err := c.checkMessage(p)
	if err == nil {
		err = c.mayUse(auth.Write, amqp.StringView(p.Topic))
	}
	if err == nil {
		err = c.route(p, &a)
	}
	if err != nil {
		return c.refuse(a, err)
	}
	if p.QoS == 2 {
		c.markUnreleased(p.ID)
	}
	if a.confirms > 0 {
		c.expect(a)
	}
	return nil
}

// applyAlias defines the topic alias of p, or replaces the alias by its topic. Spec: 3.3.2.3.4.
func (c *conn) applyAlias(p *packet.Publish) error {
	v, ok := p.Properties.Find(packet.TopicAlias)
	alias, in := uint16(v.Number), c.in
	switch known := in.aliases[alias]; {
	case ok && (alias == 0 || alias > c.srv.opt.TopicAliasMaximum):
		return packet.Errorf(packet.TopicAliasInvalid, "the topic alias %d is out of range", alias)
	case len(p.Topic) == 0 && known == nil:
		return packet.Errorf(packet.ProtocolError, "a PUBLISH has neither a topic nor a known topic alias")
	case len(p.Topic) == 0:
		p.Topic = known
	case ok:
		if known == nil {
			c.ChargeMemory(aliasOverhead)
		}
		// A topic that is too long is refused each time, and its first bytes are enough for that.
		container.Put(&in.aliases, alias, append(known[:0], p.Topic[:min(len(p.Topic), topicMax+1)]...))
	}
	return nil
}

// checkMessage returns an error if a PUBLISH or a will exceeds a limit.
func (c *conn) checkMessage(p *packet.Publish) error {
	switch most := c.srv.env.MaxMessageSize; {
	case len(p.Topic) > topicMax:
		return packet.Errorf(packet.TopicNameInvalid, "a topic has at most %d bytes", topicMax)
	case len(p.Properties) > propertiesMax:
		return packet.Errorf(packet.QuotaExceeded, "the properties of a message have at most %d bytes", propertiesMax)
	case int64(len(p.Payload)) > most:
		return packet.Errorf(packet.PacketTooLarge, "a payload has %d bytes; the limit is %d", len(p.Payload), most)
	}
	return nil
}

// annotationFor returns the part of p's annotation that does not depend on its properties. The result borrows the
// topic.
func annotationFor(p *packet.Publish) annotation {
	a := annotation{flags: annotationFlags(p.QoS)}
	if p.Retain {
		a.flags |= flagRetain
	}
	if hasDot(p.Topic) {
		a.fields[fieldTopic] = amqp.StringView(p.Topic)
	}
	return a
}

// encode returns the annotations of a message that is about to be routed.
func (a *annotation) encode() amqp.Annotations {
	var scratch [64]byte
	all := amqp.Annotations{}.With(amqp.AnnotationMQTT, string(a.append(scratch[:0])))
	if topic := a.fields[fieldTopic]; topic != "" {
		all = all.With(amqp.AnnotationSessionKey, strings.Join(sessionKeys(topic), ""))
	}
	return all
}

func (c *conn) appendAddress(b, topic []byte) []byte {
	return appendKey(append(append(b, c.srv.exchange...), byte(len(topic))), topic)
}

// build makes the message for a PUBLISH. The message is valid until the next Flush.
func (c *conn) build(p *packet.Publish) *amqp.Message {
	in, a := c.in, annotationFor(p)
	a.fields[fieldClient] = in.client
	if p.QoS == 2 {
		a.fields[fieldMessageID] = newMessageID()
	}
	in.scratch = c.appendAddress(in.scratch[:0], p.Topic)
	address := len(in.scratch)
	in.scratch = appendHeader(in.scratch, p, c.srv.opt.Exchange, &a, int64(c.Seconds()))
	m := c.Build(in.scratch[:address], in.scratch[address:], len(p.Payload), func(b []byte) []byte {
		return append(b, p.Payload...)
	})
	if !a.equals(&in.last) || in.lastEncoded.Size() == 0 {
		in.last, in.lastEncoded = annotation{}, a.encode()
		in.last.parse(in.lastEncoded.Get(amqp.AnnotationMQTT))
	}
	m.SetAnnotations(in.lastEncoded)
	return m
}

// route publishes a message, and retains it if the client asks for that. It completes a.
func (c *conn) route(p *packet.Publish, a *answer) (err error) {
	first, repeated := c.wasRetained(p)
	if repeated && !first.routed { // a later subscriber has had the message as a retained message
		a.code = packet.NoMatchingSubscribers
		return c.putMark(p.ID, first, a)
	}
	if p.QoS == 2 && p.Retain && len(p.Payload) > 0 && !repeated { // a refusal after the routing would break "once"
		c.Flush()
		if err := state.CheckRetain(c.Access(), string(p.Topic), c.build(p)); err != nil {
			return err
		}
	}
	m := c.build(p)
	var to protocol.Routing
	if p.QoS == 2 {
		to, err = c.publishOnce(m, p.ID)
	} else {
		to, err = c.channel.Publisher.Transfer(m, false, p.QoS == 1)
	}
	if err != nil {
		return err
	}
	a.confirms = min(p.QoS, 1)
	if !to.Routed {
		a.code = packet.NoMatchingSubscribers
	}
	if p.Retain && !repeated && to.Permitted {
		c.retain(p, m, to.Routed, a)
	}
	return nil
}

// refuse answers a PUBLISH with an error, if the version and the QoS allow that. Otherwise it returns the error.
func (c *conn) refuse(a answer, err error) error {
	if err == protocol.ErrHold || c.version < packet.V5 || a.action == noAction || c.Transient(err) {
		return err
	}
	a.code = reasonOf(err).Code
	if a.code == packet.PacketTooLarge {
		return err // only a DISCONNECT has this code
	}
	c.warn("a publish is refused", err)
	if a.action == sendPubrec {
		return c.refuseID(a.id, a.code)
	}
	c.expect(a)
	return nil
}

// refusedOnce handles the negative confirm of a message with QoS 2.
func (c *conn) refusedOnce(id uint16, outcome protocol.Outcome) {
	if c.phase == closed {
		return
	}
	c.unmarkUnreleased(id)
	switch {
	case c.persistent != nil && outcome == protocol.Failed:
		c.failStore()
	case c.version < packet.V5:
		c.fail(errNotPublished(outcome))
	default: // also after Failed: some queues may have the message, and would not recognise it in a new session
		if err := c.refuseID(id, packet.QuotaExceeded); err != nil {
			c.fail(err)
		}
	}
}

// refusalEntry is the name of the entry which says that a persistent session has had a negative PUBREC.
const refusalEntry = "refusal"

// refuseID sends a negative PUBREC.
func (c *conn) refuseID(id uint16, code packet.Code) error {
	a := answer{action: sendRefusal, id: id, code: code}
	if in := c.publisher(); c.persistent != nil && !in.hadRefusal {
		if err := c.putEntry(refusalEntry, nil, &a); err != nil {
			return err
		}
		in.hadRefusal = true
	}
	return c.releaseID(a)
}

// pubrel handles a PUBREL. Paho sends one after a refusal too, perhaps in its next connection, and reports only the
// code of the PUBCOMP. MQTT.js fails a publish at that code, also when it has only repeated its PUBREL. So an unknown
// identifier counts as a repetition until the session has had a refusal. Spec: 3.7.2.1.
func (c *conn) pubrel(id uint16) error {
	a := answer{action: sendPubcomp, id: id}
	if !c.unmarkUnreleased(id) && (c.persistent == nil || c.in.hadRefusal) {
		a.code = packet.PacketIDNotFound
	}
	return c.releaseID(a)
}

// releaseID carries out an answer after which the client may use the packet identifier for another message.
func (c *conn) releaseID(a answer) error {
	if c.persistent != nil {
		c.release(a.id)
		a.confirms++
		if err := c.deleteMark(a.id, &a); err != nil {
			a.outcome = protocol.Failed
		}
	}
	c.expect(a)
	return nil
}

// An idSet is a set of packet identifiers. Its size is fixed, so a client that never releases any costs no more.
type idSet struct {
	bits [1 << 16 / 64]uint64
	n    int
}

// has reports whether s, which may be nil, contains id.
func (s *idSet) has(id uint16) bool { return s != nil && s.bits[id/64]&(1<<(id%64)) != 0 }

// markUnreleased adds an identifier that is not in use.
func (c *conn) markUnreleased(id uint16) {
	if c.in.unreleased == nil {
		c.in.unreleased = new(idSet)
		c.ChargeMemory(idSetOverhead)
	}
	c.in.unreleased.bits[id/64] |= 1 << (id % 64)
	c.in.unreleased.n++
}

// unmarkUnreleased reports whether the identifier was in use.
func (c *conn) unmarkUnreleased(id uint16) bool {
	s := c.publisher().unreleased
	if !s.has(id) {
		return false
	}
	s.bits[id/64] &^= 1 << (id % 64)
	s.n--
	return true
}

// shrinkPublisher releases the memory that an idle publisher does not need.
func (c *conn) shrinkPublisher() {
	c.in.scratch = nil
	if len(c.in.marks) == 0 {
		c.in.marks = nil
	}
	if s := c.in.unreleased; s != nil && s.n == 0 {
		c.in.unreleased = nil
		c.ChargeMemory(-idSetOverhead)
	}
}
