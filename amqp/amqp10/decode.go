package amqp10

import (
	"encoding/hex"
	"strconv"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

// A Message is a message in the encoding of AMQP 1.0, as slices of that encoding. Its methods append the parts of the
// corresponding amqp.Message.
type Message struct {
	header, annotations, properties, application value
	// Annotations that do not become headers.
	exchange, key, basicType, basicMode, basicPriority, basicExpiration value
	replyKind                                                           JMSDestination

	body     []byte // the body sections
	bodySize int    // after the conversion
	size     int    // of the whole encoding
	data     bool   // the body consists of data sections, or is a string: only their contents are stored
	plain    bool   // not AMQP 1.0: body is all the bytes
	fromJMS  bool   // it was transferred, and has the annotation of a JMS client

	transfer transferred // zero if Parse has set the Message
}

// Parse sets m to the message in b, as a stream client has published it. Bytes that are not a series of sections become
// a body without properties.
func (m *Message) Parse(b []byte) {
	*m = Message{size: len(b)}
	if !m.parseSections(b) {
		*m = Message{body: b, bodySize: len(b), plain: true}
		return
	}
	if !m.data {
		m.bodySize = len(m.body)
	}
	m.findAnnotations()
}

// findAnnotations sets the annotations that do not become headers.
func (m *Message) findAnnotations() {
	if m.annotations.code == 0 {
		return
	}
	for s := m.annotations.elements(); s.left > 0; {
		name, _ := s.next().text()
		switch v := s.next(); string(name) {
		case annotationExchange:
			m.exchange = v
		case annotationKey:
			m.key = v
		case annotationType:
			m.basicType = v
		case annotationBasic + "delivery-mode":
			m.basicMode = v
		case annotationBasic + "priority":
			m.basicPriority = v
		case annotationBasic + "expiration":
			m.basicExpiration = v
		case jmsBodyAnnotation:
			m.fromJMS = m.transfer.parsed
		case jmsReplyToAnnotation:
			m.replyKind = destinationOf(Scalar{v}.Int())
		}
	}
}

// parseSections accepts the sections in any order, as RabbitMQ does, except that the body sections must be adjacent.
func (m *Message) parseSections(b []byte) bool {
	for inBody := false; len(b) > 0; {
		section, v, rest := cutSection(b)
		isList, isMap := v.isList(), v.kind() == codeMap || v.code == codeNull
		size, wasInBody := len(b)-len(rest), inBody
		inBody = false
		switch {
		case section == sectionHeader && isList:
			m.header = v
		case section == sectionAnnotations && isMap:
			m.annotations = v
		case section == sectionProperties && isList:
			m.properties = v
		case section == sectionApplication && isMap:
			m.application = v
		case (section == sectionDeliveryAnnotations || section == sectionFooter) && isMap:
		case section == sectionData && (v.kind() == codeBinary || v.code == codeNull),
			section == sectionSequence && isList, section == sectionValue:
			if m.body == nil {
				m.body, m.data = b[:0], true
			} else if !wasInBody {
				return false
			}
			_, _, _, plain := cutHead(b) // false if the contents have a descriptor of their own
			isString := plain && v.kind() == codeString && len(m.body) == 0
			m.data = m.data && (isString || section == sectionData && !m.isString())
			m.body, m.bodySize, inBody = m.body[:len(m.body)+size], m.bodySize+len(v.data), true
		default:
			return false
		}
		b = rest
	}
	return m.size > 0
}

// sectionNames are the symbolic descriptors, which an encoder may use instead of the numbers.
var sectionNames = map[string]uint64{
	"amqp:header:list":                sectionHeader,
	"amqp:delivery-annotations:map":   sectionDeliveryAnnotations,
	"amqp:message-annotations:map":    sectionAnnotations,
	"amqp:properties:list":            sectionProperties,
	"amqp:application-properties:map": sectionApplication,
	"amqp:data:binary":                sectionData,
	"amqp:amqp-sequence:list":         sectionSequence,
	"amqp:amqp-value:*":               sectionValue,
	"amqp:footer:map":                 sectionFooter,
}

// cutSection returns the descriptor and the value of the first section in b. section is 0 if there is none.
func cutSection(b []byte) (section uint64, v value, rest []byte) {
	section, rest = cutDescriptor(b)
	v, rest = cut(rest)
	if v.code == 0 {
		return 0, v, nil
	}
	return section, v, rest
}

// cutDescriptor returns the number of the descriptor at the start of b, and the described value with all that follows.
// The number is 0 if the descriptor is missing or unknown.
func cutDescriptor(b []byte) (descriptor uint64, rest []byte) {
	switch {
	case len(b) < 3 || b[0] != codeDescribed:
		return 0, nil
	case b[1] == codeSmallUlong:
		return uint64(b[2]), b[3:]
	}
	v, rest := cutAs(b[1], b[2:])
	if v.kind() == codeSymbol {
		return descriptorOf(v.data), rest
	}
	descriptor, _ = v.unsigned()
	return descriptor, rest
}

// descriptorOf returns the number for a symbolic descriptor; 0 if it is unknown.
func descriptorOf(name []byte) uint64 {
	return sectionNames[string(name)] | uint64(compositeNames[string(name)])
}

// AppendAddress appends exchange and routing key. key is the routing key for a message whose annotations have none.
func (m *Message) AppendAddress(b []byte, key string) []byte {
	exchange, _ := m.exchange.short()
	b = appendShort(b, exchange)
	if own, ok := m.key.short(); ok {
		return appendShort(b, own)
	}
	return appendShort(b, key[:min(len(key), amqp.ShortMax)])
}

// isString reports whether the body is a value that is a string.
func (m *Message) isString() bool {
	section, _ := cutDescriptor(m.body)
	return m.data && section == sectionValue
}

// BodySize returns the number of bytes that AppendBody appends.
func (m *Message) BodySize() int { return m.bodySize }

// AppendBody appends the contents of all data sections, or a string. Other bodies stay in the encoding of AMQP 1.0.
func (m *Message) AppendBody(b []byte) []byte {
	if !m.data {
		return append(b, m.body...)
	}
	if m.transfer.parts == 1 {
		return append(b, m.body[len(m.body)-m.bodySize:]...)
	}
	for rest := m.body; len(rest) > 0; {
		var v value
		v, rest = cut(rest)
		b = append(b, v.data...)
	}
	return b
}

// A Property is a field of the properties section, by its position. Spec: 3.2.4.
type Property uint8

// The fields of the properties section.
const (
	MessageID Property = iota
	UserID
	To
	Subject
	ReplyTo
	CorrelationID
	ContentType
	ContentEncoding
	AbsoluteExpiryTime
	CreationTime
	GroupID
	GroupSequence
	ReplyToGroupID
)

// AppendHeader appends the payload of a valid content header. The payload fits in a frame of the default frame_max,
// also with x-stream-offset added. Headers that would make the payload larger are left out.
func (m *Message) AppendHeader(b []byte) []byte { return m.appendHeader(b, nil) }

// appendHeader is AppendHeader with further headers, which come first and so hide those of the same names.
func (m *Message) appendHeader(b []byte, extra amqp.RawTable) []byte {
	var w headerWriter // and then field by field: a literal is built on the stack and copied, which stalls the CPU
	w.at, w.transferred = len(b)+flagsAt, m.transfer.parsed
	w.b = append(be.AppendUint64(append(b, 0, classBasic, 0, 0), uint64(m.bodySize)), 0, 0)
	var header [3]value
	m.header.copyElements(header[:])
	durable, urgency, ttl := header[0], header[1], header[2]
	bare := extra == nil && m.annotations.code|m.properties.code|m.application.code == 0 && !m.isString()
	if m.data && bare && urgency.code|ttl.code == 0 {
		w.deliveryMode(durable, value{}) // the message has nothing else
		return w.b
	}
	var fields [GroupID + 1]value
	m.properties.copyElements(fields[:])

	var scratch [amqp.AddressMax]byte
	reply, _ := fields[ReplyTo].text()
	replyAddress, _ := ParseAddress(scratch[:0], reply, m.replyKind)

	encoded := m.isEncoded()
	if w.transferred && encoded && fields[ContentType].code <= codeNull {
		w.b = appendShort(w.set(amqp.PropContentType), encodedContentType)
	} else {
		w.text(amqp.PropContentType, fields[ContentType])
	}
	w.text(amqp.PropContentEncoding, fields[ContentEncoding])
	if !bare {
		w.headers(m, extra, &fields, replyAddress)
	}
	w.deliveryMode(durable, m.basicMode)
	if urgency.code != codeUbyte {
		urgency = m.basicPriority
	}
	if urgency.code != codeUbyte && m.fromJMS {
		urgency = value{defaultPriority, codeUbyte}
	}
	w.octet(amqp.PropPriority, urgency)
	w.id(amqp.PropCorrelationID, fields[CorrelationID])
	w.replyTo(fields[ReplyTo], replyAddress)
	if ms, ok := ttl.unsigned(); ok {
		w.number(amqp.PropExpiration, min(ms, amqp.MaxExpiration))
	} else {
		w.text(amqp.PropExpiration, m.basicExpiration)
	}
	w.id(amqp.PropMessageID, fields[MessageID])
	if v := fields[CreationTime]; v.code == codeTimestamp {
		w.b = appendSeconds(w.set(amqp.PropTimestamp), v)
	}
	if encoded {
		w.b = appendShort(w.set(amqp.PropType), amqp.EncodedType)
	} else {
		w.text(amqp.PropType, m.typeOf(fields[Subject]))
	}
	// The broker checks the user_id of a transferred message, so no value that a reader could see may be left out.
	if v := fields[UserID]; w.transferred && len(v.data) > 0 || !w.transferred && utf8.Valid(v.data) {
		w.text(amqp.PropUserID, v)
	}
	w.text(amqp.PropAppID, fields[GroupID])
	return w.b
}

// isEncoded reports whether the body stays in the encoding of AMQP 1.0.
func (m *Message) isEncoded() bool { return !m.data && !m.plain }

// typeOf returns the message's type. A subject may be meant as a routing key, so the annotation comes first.
func (m *Message) typeOf(subject value) value {
	if m.basicType.code == 0 || string(m.basicType.data) == amqp.EncodedType && subject.code > codeNull {
		return subject
	}
	return m.basicType
}

// defaultPriority is the priority of a message that names none. Spec: 3.2.1. JMS clients rely on it. For other messages
// a missing priority is the lowest, as in RabbitMQ.
var defaultPriority = []byte{4}

// A headerWriter appends the properties of a content header. They must be given in their order.
type headerWriter struct {
	b    []byte
	at   int // position of the property flags in b
	room int // bytes that the headers may still take; see spend

	derived, own int // b[derived:own] are the headers that stand for other parts of the message; see field

	transferred bool // the message has come over a link, and not from a stream client
}

// set marks a property as present, and returns the bytes to which the caller appends the property.
func (w *headerWriter) set(property amqp.Property) []byte {
	be.PutUint16(w.b[w.at:], be.Uint16(w.b[w.at:])|property.Flag())
	return w.b
}

func (w *headerWriter) text(property amqp.Property, v value) {
	if s, ok := v.short(); ok {
		w.b = appendShort(w.set(property), s)
	}
}

// deliveryMode appends the mode for the field durable; annotated if there is no such field.
func (w *headerWriter) deliveryMode(durable, annotated value) {
	switch {
	case durable.isTrue():
		w.b = append(w.set(amqp.PropDeliveryMode), 2)
	case durable.code == codeFalse, durable.code == codeBoolean:
		w.b = append(w.set(amqp.PropDeliveryMode), 1)
	default:
		w.octet(amqp.PropDeliveryMode, annotated)
	}
}

// replyTo appends the reply address. An address that Warren does not understand, which is nil, stays as it is in v.
func (w *headerWriter) replyTo(v value, address []byte) {
	if address == nil {
		w.text(amqp.PropReplyTo, v)
		return
	}
	at := len(w.b)
	if b := amqp.AppendReplyTo(append(w.b, 0), address); len(b) > at+1 {
		w.b, b[at] = b, byte(len(b)-at-1)
		w.set(amqp.PropReplyTo)
	}
}

func (w *headerWriter) octet(property amqp.Property, v value) {
	if v.code == codeUbyte {
		w.b = append(w.set(property), v.data[0])
	}
}

func (w *headerWriter) number(property amqp.Property, n uint64) {
	var digits [20]byte
	w.b = appendShort(w.set(property), strconv.AppendUint(digits[:0], n, 10))
}

// id appends a message-id or a correlation-id, unless it becomes a header.
func (w *headerWriter) id(property amqp.Property, v value) {
	if n, ok := v.unsigned(); ok {
		w.number(property, n)
	} else if v.code == codeUUID {
		w.b = appendUUID(append(w.set(property), uuidSize), v.data)
	} else if !v.isHeaderID() {
		w.text(property, v)
	}
}

// isHeaderID reports whether a message-id or a correlation-id becomes a header instead of a property.
func (v value) isHeaderID() bool { return v.kind() == codeBinary || len(v.data) > amqp.ShortMax }

// short is text for values that fit in a short string.
func (v value) short() (s []byte, ok bool) {
	if len(v.data) > amqp.ShortMax {
		return nil, false
	}
	return v.text()
}

func appendShort[T string | []byte](b []byte, s T) []byte {
	return append(append(b, byte(len(s))), s...)
}

// appendSeconds appends a timestamp. AMQP 0-9-1 has none before 1970.
func appendSeconds(b []byte, v value) []byte {
	return be.AppendUint64(b, uint64(max(int64(be.Uint64(v.data)), 0)/1000))
}

// uuidSize is the number of bytes that appendUUID appends.
const uuidSize = 45

func appendUUID(b, uuid []byte) []byte {
	b = append(b, uuidPrefix...)
	for _, n := range uuidGroups {
		b, uuid = append(hex.AppendEncode(b, uuid[:n]), '-'), uuid[n:]
	}
	return b[:len(b)-1]
}
