package mqtt

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"
	"unsafe"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
)

// This file converts between the properties of MQTT 5 and the model of a message, as
// docs/reference/message-conversion.md says.

// userProperties are the flags of the properties that MQTT has only as user properties.
const userProperties = amqp.FlagContentEncoding | amqp.FlagPriority | amqp.FlagReplyTo | amqp.FlagMessageID |
	amqp.FlagType | amqp.FlagAppID

// deliveryModes has the delivery-mode for each QoS.
var deliveryModes = [...][]byte{{1}, {2}, {2}}

// appendHeader appends the content header for a PUBLISH or a will that goes to an exchange, and adds to a what the
// header cannot express. now is in Unix seconds.
func appendHeader(b []byte, p *packet.Publish, exchange string, a *annotation, now int64) []byte {
	var f amqp.Fields
	f[amqp.PropDeliveryMode] = deliveryModes[p.QoS]
	if len(p.Properties) == 0 {
		return f.AppendHeader(b, len(p.Payload))
	}
	start, complete := len(b), true // the table and other values follow start, until the header replaces them
	var names nameSet
	var response []byte
	expiry := int64(-1)
	for v := range p.Properties.All() {
		switch {
		case v.Property == packet.PayloadFormat && v.Number == 1:
			b, a.flags = amqp.AppendBodyType(b, amqp.TextBody), a.flags|flagText
		case v.Property == packet.MessageExpiry:
			expiry = min(1000*int64(v.Number), amqp.MaxExpiration)
		case v.Property == packet.ContentType && len(v.Data) <= amqp.ShortMax:
			f[amqp.PropContentType] = v.Data
		case v.Property == packet.CorrelationData && len(v.Data) <= amqp.ShortMax && amqp.IsText(v.Data):
			f[amqp.PropCorrelationID] = v.Data
		case v.Property == packet.CorrelationData:
			b = amqp.AppendCorrelation(b, v.Data)
			names.add(amqp.CorrelationHeader)
		case v.Property == packet.ResponseTopic && len(v.Data) <= topicMax:
			response, complete = v.Data, complete && !hasDot(v.Data)
		case v.Property == packet.ContentType, v.Property == packet.ResponseTopic:
			complete = false
		}
	}
	for v := range p.Properties.All() {
		switch name := amqp.StringView(v.Name); {
		case v.Property != packet.UserProperty:
		case len(name) > amqp.ShortMax || isReserved(name) || !names.add(name),
			f.Take(userProperties, v.Name, v.Data):
			complete = false
		default:
			b, complete = amqp.AppendHeaderText(b, v.Name, v.Data), complete && name != amqp.CorrelationHeader
		}
	}
	var scratch [amqp.AddressMax]byte
	var address []byte
	if response != nil {
		address = appendKey(amqp.AppendAddress(scratch[:0], exchange, ""), response)
		address[1+len(exchange)] = byte(len(response))
		b = amqp.AppendReplyTopic(b, address, exchange)
	}
	set := func(p amqp.Property, grown []byte) {
		if len(grown) > len(b) {
			f[p], b = grown[len(b):], grown
		}
	}
	if len(b) > start {
		f[amqp.PropHeaders] = b[start:]
	}
	if response != nil { // it replaces a reply address that the client has passed on as a user property
		f[amqp.PropReplyTo] = nil
		set(amqp.PropReplyTo, amqp.AppendReplyTo(b, address))
	}
	if expiry >= 0 {
		set(amqp.PropExpiration, strconv.AppendInt(b, expiry, 10))
		set(amqp.PropTimestamp, binary.BigEndian.AppendUint64(b, uint64(now)))
	}
	if !complete {
		a.fields[fieldProperties] = string(appendForwarded(nil, p.Properties))
	}
	end := len(b)
	b = f.AppendHeader(b, len(p.Payload))
	return append(b[:start], b[end:]...)
}

// isReserved reports whether a header of this name means something else than a user property.
func isReserved(name string) bool {
	return name == "CC" || name == "BCC" || name == amqp.ReplyTopicHeader || name == amqp.BodyTypeHeader
}

// A nameSet is a set of strings that allocates nothing for the first few.
type nameSet struct {
	first [16]string
	n     int
	more  map[string]bool
}

// add adds a name, and reports whether it is new.
func (s *nameSet) add(name string) bool {
	if slices.Contains(s.first[:s.n], name) {
		return false
	}
	switch {
	case s.n < len(s.first):
		s.first[s.n] = name
		s.n++
	case s.more[name]:
		return false
	case s.more == nil:
		s.more = map[string]bool{name: true}
	default:
		s.more[name] = true
	}
	return true
}

// appendForwarded appends the properties that subscribers get unchanged, other than the payload format. Spec: 3.3.2.3.
func appendForwarded(b []byte, properties packet.Properties) []byte {
	for v := range properties.All() {
		switch v.Property {
		case packet.ContentType, packet.ResponseTopic, packet.CorrelationData:
			b = packet.AppendData(b, v.Property, v.Data)
		case packet.UserProperty:
			b = packet.AppendUserProperty(b, v.Name, v.Data)
		}
	}
	return b
}

// appendProperties appends the properties with which a client of MQTT 5 gets m. The client publishes to the given
// exchange. now is in Unix seconds. A client must close its connection if a string is not UTF-8, so such strings are
// left out.
func appendProperties(b []byte, m *amqp.Message, exchange string, a *annotation, now int64) []byte {
	var f amqp.Fields
	f.Parse(m.Header)
	if a.flags&flagText != 0 || f.BodyType(m) != amqp.BytesBody {
		b = packet.AppendNumber(b, packet.PayloadFormat, 1)
	}
	if left, ok := secondsLeft(&f, now); ok {
		b = packet.AppendNumber(b, packet.MessageExpiry, left)
	}
	if own := a.fields[fieldProperties]; own != "" {
		return append(b, own...)
	}
	if contentType := f[amqp.PropContentType]; contentType != nil && packet.IsText(contentType) {
		b = packet.AppendData(b, packet.ContentType, contentType)
	}
	if id, _ := f.Correlation(); id != nil && len(id) <= packet.StringMax {
		b = packet.AppendData(b, packet.CorrelationData, id)
	}
	if f[amqp.PropReplyTo] != nil || f[amqp.PropHeaders] != nil {
		b = appendResponseTopic(b, &f, exchange)
	}
	return appendUserProperties(b, &f)
}

// secondsLeft returns the Message Expiry Interval of a delivery. The timestamp counts as the time of the publish,
// unless the message would then have expired long ago. ok is false if the message has no expiration.
func secondsLeft(f *amqp.Fields, now int64) (left uint32, ok bool) {
	ms, ok := amqp.ParseExpiration(f[amqp.PropExpiration])
	seconds := (ms + 999) / 1000
	if sent := f[amqp.PropTimestamp]; sent != nil {
		if age := now - int64(binary.BigEndian.Uint64(sent)); age > 0 && age <= seconds+1 {
			seconds = max(seconds-age, 1)
		}
	}
	return uint32(seconds), ok
}

// appendResponseTopic appends the Response Topic, if there is one. It takes a reply-to that says the same out of f.
func appendResponseTopic(b []byte, f *amqp.Fields, exchange string) []byte {
	var scratch [amqp.AddressMax]byte
	key := f.ReplyTopic(scratch[:0], exchange)
	if !packet.IsTopic(key) {
		return b
	}
	b = packet.AppendData(b, packet.ResponseTopic, key)
	appendTopic(b[:len(b)-len(key)], key)
	if x, _ := amqp.SplitAddress(f.ReplyAddress(scratch[:0])); len(x) > 0 {
		f[amqp.PropReplyTo] = nil
	}
	return b
}

// appendUserProperties appends the headers, and the properties that MQTT has no place for.
func appendUserProperties(b []byte, f *amqp.Fields) []byte {
	idInHeader := f.HasCorrelationHeader()
	var scratch [amqp.TextMax]byte
	add := func(name, text []byte) {
		if packet.IsText(name) && packet.IsText(text) {
			b = packet.AppendUserProperty(b, name, text)
		}
	}
	for p := range amqp.PropertyCount {
		if userProperties&p.Flag() != 0 && f[p] != nil {
			add([]byte(p.HeaderName()), f.Text(p, scratch[:0]))
		}
	}
	for table := f.Headers(); len(table) > 0; {
		name, kind, value, rest := table.CutField()
		table = rest
		if string(name) == amqp.ReplyTopicHeader || string(name) == amqp.BodyTypeHeader ||
			idInHeader && string(name) == amqp.CorrelationHeader {
			continue
		}
		if name, text, ok := amqp.HeaderText(name, kind, value, scratch[:0]); ok {
			add(name, text)
		}
	}
	return b
}

// ownTopic returns the topic with which a message was published, if its routing key does not tell that topic. The
// result is nil for a dead letter that has got another key.
func ownTopic(a *annotation, key []byte) []byte {
	own := a.fields[fieldTopic]
	if own == "" {
		return nil
	}
	topic := unsafe.Slice(unsafe.StringData(own), len(own))
	var scratch [topicMax]byte
	if !bytes.Equal(appendKey(scratch[:0], topic), key) {
		return nil
	}
	return topic
}
