package amqp

import (
	"bytes"
	"unicode/utf8"
)

// This file is the one model of a message. Each protocol translates between its own conventions and these functions,
// and knows no other protocol. docs/reference/message-conversion.md has the translations.
//
// The model is stored in the address and the content header of AMQP 0-9-1, so it is complete wherever a message goes,
// and a client that passes a message on with its headers passes all of it on.
//
//	field          stored as                                  read by                   written by
//	destination    Message.Address                            SplitAddress              AppendAddress
//	reply address  reply-to; ReplyTopicHeader                 ReplyAddress, ReplyTopic  AppendReplyTo, AppendReplyTopic
//	key            KeyHeader, or else the first routing key   KeyOf                     AppendKey
//	kind of body   BodyTypeHeader                             BodyType                  AppendBodyType
//	type           type; TypeHeader if the body is encoded    Type
//	correlation    correlation-id, or else CorrelationHeader  Correlation               AppendCorrelation
//	expiry         expiration                                 ParseExpiration

// The headers of the model. The first two have RabbitMQ's names.
const (
	ReplyTopicHeader  = "x-reply-to-topic" // the routing key of a reply address that is a topic
	CorrelationHeader = "x-correlation-id" // a correlation id that is binary, or longer than ShortMax
	KeyHeader         = "x-kafka-key"      // a string or a byte array; void for a message without a key
	BodyTypeHeader    = "x-body-type"      // a BodyType
	TypeHeader        = "x-message-type"   // the type, if the property has EncodedType

	// EncodedType is the type property of a message whose body consists of sections of AMQP 1.0, as in RabbitMQ.
	EncodedType = "amqp-1.0"
)

// ReplyAddress appends the Message.Address to which a reply has to go. The result is nil if the message has no reply
// address, or has a reply-to that is neither the name of a queue nor a valid path.
func (f *Fields) ReplyAddress(b []byte) []byte {
	switch to := f[PropReplyTo]; {
	case IsPath(to):
		b, _ = ParsePath(b, to)
		return b
	case len(to) > 0:
		return append(append(b, 0, byte(len(to))), to...)
	}
	key := f.replyTopicHeader()
	if key == nil {
		return nil
	}
	return append(append(appendShortstr(b, TopicExchange), byte(len(key))), key...)
}

// ReplyTopic is ReplyAddress for a reader that can publish only to one exchange. It returns the routing key there, as
// a slice of scratch or of the message; nil if there is none. A requester may name a topic for such readers beside its
// queue for all others.
func (f *Fields) ReplyTopic(scratch []byte, exchange string) []byte {
	if address, form := ParsePath(scratch, f[PropReplyTo]); form == PathKey {
		if x, key := SplitAddress(address); string(x) == exchange && len(key) > 0 {
			return key
		}
		return nil
	}
	return f.replyTopicHeader()
}

func (f *Fields) replyTopicHeader() []byte {
	if kind, key, _ := f.Headers().Lookup(ReplyTopicHeader); kind == 'S' && len(key) > 0 && len(key) <= ShortMax {
		return key
	}
	return nil
}

// AppendReplyTo appends the value of the property reply-to for a reply address: the name of a queue, or else a path. It
// appends nothing if that value would exceed ShortMax. The default exchange delivers to both, see ResolveReply.
func AppendReplyTo(b, address []byte) []byte {
	exchange, key := SplitAddress(address)
	if len(exchange) == 0 && !IsPath(key) {
		return append(b, key...)
	}
	if path := AppendPath(b, exchange, key); len(path)-len(b) <= ShortMax {
		return path
	}
	return b
}

// AppendReplyTopic appends ReplyTopicHeader to a table if a reply address is a routing key of the given topic exchange.
// RabbitMQ's users look for a topic there, and the header has room for a key whose path is too long for reply-to.
func AppendReplyTopic(table, address []byte, topicExchange string) []byte {
	if exchange, key := SplitAddress(address); string(exchange) == topicExchange && len(key) > 0 {
		return AppendField(table, ReplyTopicHeader, 'S', key)
	}
	return table
}

// MayBeReplyPath reports whether a routing key begins like a path from AppendReplyTo.
func MayBeReplyPath(key []byte) bool {
	// Quirk: Spring AMQP takes all before the first slash of a reply-to for the exchange, and drops that slash.
	return bytes.HasPrefix(bytes.TrimPrefix(key, []byte("/")), []byte(exchangesPrefix[1:])) ||
		bytes.HasPrefix(key, []byte(queuesPrefix+"%2F"))
}

// ResolveReply returns the address for a routing key of the default exchange that is a path from AppendReplyTo, and
// otherwise nil. A client of AMQP 0-9-1 answers by publishing there with the reply-to of the request.
func ResolveReply(key []byte) []byte {
	if !MayBeReplyPath(key) {
		return nil
	}
	if !IsPath(key) {
		key = append([]byte("/"), key...)
	}
	address, _ := ParsePath(nil, key)
	return address
}

// KeyOf returns the key of a message, by which a topic chooses its partition and compacts; nil if it has none. The
// result is a slice of routingKey or of headers.
//
// Without KeyHeader the key is the routing key with which the message was published, also after it has been
// dead-lettered with another. A routing key of the default exchange is no key, because it is the name of a queue.
func KeyOf[T string | []byte](exchange T, routingKey []byte, headers RawTable) []byte {
	switch kind, key, _ := headers.Lookup(KeyHeader); kind {
	case 'S', 'x':
		return key
	case 'V':
		return nil
	}
	named := len(exchange) > 0
	if death := firstDeath(headers); death != nil {
		_, from, _ := death.Lookup("exchange")
		_, keys, _ := death.Lookup("routing-keys")
		_, routingKey, _ = CutValue(keys)
		named = len(from) > 0
	}
	if !named || len(routingKey) == 0 {
		return nil
	}
	return routingKey
}

// firstDeath returns the entry of x-death for the first time that a message was dead-lettered; nil if there is none.
func firstDeath(headers RawTable) RawTable {
	kind, deaths, _ := headers.Lookup("x-death")
	if kind != 'A' {
		return nil
	}
	_, queue, _ := headers.Lookup("x-first-death-queue")
	_, reason, _ := headers.Lookup("x-first-death-reason")
	for len(deaths) > 0 {
		kind, death, rest := CutValue(deaths)
		deaths = rest
		_, q, _ := RawTable(death).Lookup("queue")
		_, r, _ := RawTable(death).Lookup("reason")
		if kind == 'F' && bytes.Equal(q, queue) && bytes.Equal(r, reason) {
			return death
		}
	}
	return nil
}

// AppendKey appends KeyHeader to a table. A nil key stands for none. The message then keeps its key, or its lack of
// one, whatever address it gets.
func AppendKey(table, key []byte) []byte {
	switch {
	case key == nil:
		return AppendField(table, KeyHeader, 'V', key)
	case IsText(key):
		return AppendField(table, KeyHeader, 'S', key)
	}
	return AppendField(table, KeyHeader, 'x', key)
}

// AppendHeaderWithKey appends the payload of a valid content header, with the KeyHeader of AppendKey.
func AppendHeaderWithKey(b, header, key []byte) []byte {
	return appendHeaderWith(b, header, KeyHeader, AppendKey(nil, key)[1+len(KeyHeader):], nil)
}

// A BodyType says whether a body is text.
type BodyType string

// The types of bodies.
const (
	BytesBody BodyType = ""
	TextBody  BodyType = "text"  // the sender has said so
	UTF8Body  BodyType = "utf-8" // the sender has said nothing, which means text by its protocol's convention
)

// BodyType returns the type of the body of m, whose fields f has. The body is checked too, because a client may have
// replaced the body and kept the headers.
func (f *Fields) BodyType(m *Message) BodyType {
	_, value, _ := f.Headers().Lookup(BodyTypeHeader)
	for _, t := range [...]BodyType{TextBody, UTF8Body} {
		if string(value) == string(t) && utf8.Valid(m.WholeBody()) {
			return t
		}
	}
	return BytesBody
}

// AppendBodyType appends BodyTypeHeader to the table of a message whose body is text.
func AppendBodyType(table []byte, t BodyType) []byte {
	return AppendField(table, BodyTypeHeader, 'S', string(t))
}

// WholeBody returns the body of m in one piece, which is a copy if the body has several parts.
func (m *Message) WholeBody() []byte {
	if m.Contiguous() {
		return m.Body
	}
	return m.AppendBody(make([]byte, 0, m.Size))
}

// Type returns the type that the application has given the message; nil if there is none.
func (f *Fields) Type() []byte {
	if string(f[PropType]) != EncodedType {
		return f[PropType]
	}
	if kind, value, _ := f.Headers().Lookup(TypeHeader); kind == 'S' {
		return value
	}
	return nil
}

// Correlation returns the correlation id; nil if there is none. A CorrelationHeader with a short text is no id, but
// some application's own header.
func (f *Fields) Correlation() (id []byte, binary bool) {
	if id := f[PropCorrelationID]; id != nil {
		return id, false
	}
	switch kind, id, _ := f.Headers().Lookup(CorrelationHeader); {
	case kind == 'x', kind == 'S' && !IsText(id):
		return id, true
	case kind == 'S' && len(id) > ShortMax:
		return id, false
	}
	return nil, false
}

// HasCorrelationHeader reports whether the correlation id is in CorrelationHeader.
func (f *Fields) HasCorrelationHeader() bool {
	id, _ := f.Correlation()
	return id != nil && f[PropCorrelationID] == nil
}

// AppendCorrelation appends CorrelationHeader to a table, for an id that is binary or longer than ShortMax.
func AppendCorrelation(table, id []byte) []byte {
	if len(id) > ShortMax && IsText(id) {
		return AppendField(table, CorrelationHeader, 'S', id)
	}
	return AppendField(table, CorrelationHeader, 'x', id)
}

// IsText reports whether s is UTF-8 without a NUL, which every protocol can have as a string.
func IsText(s []byte) bool {
	for i, c := range s { // most strings are short and ASCII, and need no call
		if c == 0 || c >= utf8.RuneSelf || i == 32 {
			return utf8.Valid(s[i:]) && bytes.IndexByte(s[i:], 0) < 0
		}
	}
	return true
}
