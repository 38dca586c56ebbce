package stomp

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
)

// scratchMax is the largest capacity of conn.scratch that is kept, in bytes.
const scratchMax = 16 << 10

// send handles SEND.
func (c *conn) send(f *frame) error {
	d, err := c.destinationOf(f)
	if err != nil {
		return err
	}
	t, err := c.transactions.of(f)
	if err != nil {
		return err
	}
	if most := c.srv.env.MaxMessageSize; int64(len(f.body)) > most {
		return amqp.Errorf(amqp.PreconditionFailed, "message size %d is larger than configured max size %d",
			len(f.body), most)
	}
	_, name := d.split()
	needsQueue := d.isQueue() && d.kind != replyQueue && !broker.IsDecision(d.address) && !protocol.IsReply(name)
	if needsQueue && d.kind == anyQueue && !c.HasQueue(name) {
		if err := c.Access().MayWrite(auth.Exchange, ""); err != nil {
			return err
		}
		if err := c.declareOnUse(name, f); err != nil {
			return err
		}
	}
	m, err := c.build(d, f)
	if err != nil {
		return err
	}
	var routing protocol.Routing
	if t != nil {
		routing, err = t.Publish(&c.channel, m)
	} else {
		routing, err = c.channel.Publisher.Transfer(m, needsQueue, true)
	}
	if err != nil {
		return err
	}
	if t == nil {
		c.published++
	}
	if needsQueue && !routing.Routed {
		return amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s'", name, c.VHost())
	}
	if id, ok := f.lookup("receipt"); ok && t != nil {
		return c.deferReceipt(t, id)
	} else if ok {
		c.answer(id, true)
	}
	return nil
}

// build returns the message of the SEND f. The address of d is at the start of c.scratch.
func (c *conn) build(d destination, f *frame) (*amqp.Message, error) {
	b, spelled := d.address, f.get("reply-to")
	var reply destination
	var scratch [amqp.AddressMax]byte
	switch {
	case strings.HasPrefix(spelled, temporaryPrefix):
		name, err := c.temporaryQueue(spelled)
		if err != nil {
			return nil, err
		}
		reply = destination{replyQueue, amqp.AppendAddress(scratch[:0], "", name)}
	case strings.HasPrefix(spelled, "/"): // if it is no destination, it stays as it is
		reply, _ = parseDestination(scratch[:0], spelled, c.srv.opt.TopicExchange)
	}
	b, err := appendContentHeader(b, f, reply.address, c.srv.opt.TopicExchange)
	if err != nil {
		return nil, err
	}
	if cap(b) <= scratchMax {
		c.scratch = b
	}
	m := c.Build(d.address, b[len(d.address):], len(f.body), func(b []byte) []byte { return append(b, f.body...) })
	if reply.address != nil && reply.kind != replyQueue && reply.kind != topic {
		m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationSTOMP, spelled))
	}
	return m, nil
}

// propertyNames has the headers that stand for the properties.
var propertyNames = [amqp.PropertyCount]string{
	amqp.PropContentType: "content-type", amqp.PropContentEncoding: "content-encoding",
	amqp.PropDeliveryMode: "persistent", amqp.PropPriority: "priority", amqp.PropCorrelationID: "correlation-id",
	amqp.PropReplyTo: "reply-to", amqp.PropExpiration: "expiration", amqp.PropMessageID: "amqp-message-id",
	amqp.PropTimestamp: "timestamp", amqp.PropType: "type", amqp.PropUserID: "user-id", amqp.PropAppID: "app-id",
}

// propertyOf returns the property that a header stands for; amqp.PropHeaders for any other header.
func propertyOf(name string) amqp.Property {
	for p := range amqp.PropertyCount {
		if propertyNames[p] == name {
			return p
		}
	}
	return amqp.PropHeaders
}

// property is propertyOf for a header of a SEND. An application may have a priority or a timestamp of its own, which is
// no number. Such a header stays a header.
func (h header) property() amqp.Property {
	p := propertyOf(h.name)
	if p == amqp.PropPriority || p == amqp.PropTimestamp {
		if n, err := strconv.ParseUint(h.value, 10, 64); err != nil || p == amqp.PropPriority && n > math.MaxUint8 {
			return amqp.PropHeaders
		}
	}
	return p
}

// isAboutFrame reports whether a header of a SEND says nothing about its message.
func isAboutFrame(name string) bool {
	return name == "destination" || name == "content-length" || name == "receipt" || name == "transaction"
}

// isText reports whether the body of a SEND is text without saying so in a content type. As in ActiveMQ, that is a body
// without a content-length.
func (f *frame) isText() bool {
	_, sized := f.lookup("content-length")
	_, typed := f.lookup("content-type")
	return !sized && !typed && len(f.body) > 0 && f.get(amqp.BodyTypeHeader) == "" && utf8.Valid(f.body)
}

// appendContentHeader appends the content header for the SEND f. reply is the address that its header reply-to stands
// for; nil if there is none.
func appendContentHeader(b []byte, f *frame, reply []byte, topicExchange string) ([]byte, error) {
	start := len(b) // the table and other values follow start, until the header replaces them
	b = amqp.AppendReplyTopic(b, reply, topicExchange)
	toTopic := len(b) > start
	b, idInHeader := amqp.AppendCorrelationText(b, bytesOf(f.get("correlation-id")))
	if f.isText() {
		b = amqp.AppendBodyType(b, amqp.UTF8Body)
	}
	for _, h := range f.headers {
		switch {
		case isAboutFrame(h.name) || h.property() != amqp.PropHeaders:
		case toTopic && h.name == amqp.ReplyTopicHeader, idInHeader && h.name == amqp.CorrelationHeader:
		case len(h.name) > nameMax:
			return nil, faultf(invalidHeader, "the header name %s has more than %d bytes", quote(h.name), nameMax)
		default:
			b = amqp.AppendHeaderText(b, bytesOf(h.name), bytesOf(h.value))
		}
	}
	var fields amqp.Fields
	if len(b) > start {
		fields[amqp.PropHeaders] = b[start:]
	}
	for _, h := range f.headers {
		p, at := h.property(), len(b)
		if p == amqp.PropHeaders || p == amqp.PropCorrelationID && idInHeader {
			continue
		}
		if p == amqp.PropReplyTo && reply != nil {
			b = amqp.AppendReplyTo(b, reply)
		}
		if len(b) == at {
			var err error
			b, err = appendProperty(b, p, h.value)
			if err != nil {
				return nil, err
			}
		}
		fields[p] = b[at:]
	}
	end := len(b)
	b = fields.AppendHeader(b, len(f.body))
	return append(b[:start], b[end:]...), nil
}

// bytesOf returns s without copying. The result must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// appendProperty appends the value of a property other than the headers.
func appendProperty(b []byte, p amqp.Property, value string) ([]byte, error) {
	var wanted string
	switch p {
	case amqp.PropDeliveryMode:
		if persistent, err := strconv.ParseBool(value); persistent {
			return append(b, 2), nil
		} else if err == nil {
			return append(b, 1), nil
		}
		wanted = "true or false"
	case amqp.PropPriority:
		n, _ := strconv.ParseUint(value, 10, 8)
		return append(b, byte(n)), nil
	case amqp.PropTimestamp:
		n, _ := strconv.ParseUint(value, 10, 64)
		return binary.BigEndian.AppendUint64(b, n), nil
	default:
		if len(value) <= nameMax {
			return append(b, value...), nil
		}
		wanted = "at most 255 bytes long"
	}
	return nil, errHeader(propertyNames[p], value, wanted)
}
