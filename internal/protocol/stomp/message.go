package stomp

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

// AppendDeliveries implements protocol.ChannelHandler.
func (c *conn) AppendDeliveries(consumer *protocol.Consumer, firstTag uint64, batch []queue.Delivery) {
	s, out, v, topics := consumer.Data.(*subscription), &c.Out, c.version, c.srv.opt.TopicExchange
	if s.mode != ackAuto {
		s.unsettled.add(firstTag, len(batch))
	}
	for i := range batch {
		m := batch[i].Message
		b := append(out.Buf, s.prefix...)
		idAt := len(b) - len(s.prefix) + s.idAt
		b = append(strconv.AppendUint(b, firstTag+uint64(i), 10), '\n')
		if id := b[idAt:]; s.mode != ackAuto && v == v12 {
			b = append(append(b, "ack:"...), id...)
		}
		x, key := amqp.SplitAddress(m.Address)
		if string(x) == exchange.Migrated && s.binding.Source != "" { // clients dispatch by the destination
			x = []byte(s.binding.Source)
		}
		b = v.appendDestination(append(b, "destination:"...), x, key, topics)
		b = append(strconv.AppendBool(append(b, "\nredelivered:"...), batch[i].Redelivered), '\n')
		out.Buf = appendLength(v.appendProperties(b, m, topics), m.Size)
		out.AppendBody(m)
		out.Buf = append(out.Buf, 0)
	}
}

// appendProperties appends the headers for the content header of m.
func (v version) appendProperties(b []byte, m *amqp.Message, topicExchange string) []byte {
	var f amqp.Fields
	f.Parse(m.Header)
	var scratch [amqp.TextMax]byte
	idInHeader := f.HasCorrelationHeader()
	if idInHeader {
		f[amqp.PropCorrelationID] = f.Text(amqp.PropCorrelationID, nil)
	}
	for p := range amqp.PropertyCount {
		switch value := f[p]; {
		case value == nil, p == amqp.PropHeaders, p == amqp.PropReplyTo:
		case p == amqp.PropDeliveryMode:
			if value[0] == 2 {
				b = append(b, "persistent:true\n"...)
			}
		case p == amqp.PropPriority:
			b = append(strconv.AppendUint(append(b, "priority:"...), uint64(value[0]), 10), '\n')
		case p == amqp.PropTimestamp:
			b = append(strconv.AppendUint(append(b, "timestamp:"...), binary.BigEndian.Uint64(value), 10), '\n')
		default:
			b = v.appendHeader(b, propertyNames[p], amqp.StringView(value))
		}
	}
	if f[amqp.PropReplyTo] == nil && f[amqp.PropHeaders] == nil {
		return b
	}
	before := len(b)
	b, toExchange := v.appendReplyTo(b, &f, m.Annotations().Get(amqp.AnnotationSTOMP), topicExchange)
	replies := len(b) > before
	for table := f.Headers(); len(table) > 0; {
		name, kind, value, rest := table.CutField()
		table = rest
		name, text, ok := amqp.HeaderText(name, kind, value, scratch[:0])
		switch name := amqp.StringView(name); {
		case !ok || kind == 'V' && len(text) == 0 || isTaken(name, &f):
		case replies && name == "reply-to", toExchange && name == amqp.ReplyTopicHeader:
		case idInHeader && name == amqp.CorrelationHeader:
		default:
			b = v.appendHeader(b, name, amqp.StringView(text))
		}
	}
	return b
}

// appendReplyTo appends the header reply-to, which is a destination, and reports whether that is an exchange. spelled
// is the header as a client of STOMP has sent it, or "". A queue has several destinations, and only some declare it.
func (v version) appendReplyTo(b []byte, f *amqp.Fields, spelled, topicExchange string) (_ []byte, toExchange bool) {
	var scratch, other [amqp.AddressMax]byte
	address := f.ReplyAddress(scratch[:0])
	exchange, key := amqp.SplitAddress(address)
	if spelled != "" {
		d, err := parseDestination(other[:0], spelled, topicExchange)
		if err == nil && bytes.Equal(d.address, address) {
			return v.appendHeader(b, "reply-to", spelled), len(exchange) > 0
		}
	}
	switch to := f[amqp.PropReplyTo]; {
	case len(exchange) > 0:
		return append(v.appendDestination(append(b, "reply-to:"...), exchange, key, topicExchange), '\n'), true
	case address != nil && bytes.IndexByte(key, 0) < 0:
		b = append(v.appendEscaped(append(b, "reply-to:"+replyPrefix...), amqp.StringView(key)), '\n')
	case address == nil && len(to) > 0: // it may mean something to the application
		b = v.appendHeader(b, "reply-to", amqp.StringView(to))
	}
	return b, false
}

// isTaken reports whether a message's header must be left out, because its name has a meaning in a MESSAGE. Otherwise a
// publisher could choose the frame's length, or pose as another user.
func isTaken(name string, f *amqp.Fields) bool {
	switch name {
	case "destination", "content-length", "subscription", "message-id", "ack", "redelivered", "user-id", "persistent":
		return true
	}
	p := propertyOf(name)
	return p != amqp.PropHeaders && f[p] != nil
}
