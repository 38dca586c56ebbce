package amqp10

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// Changes are what a shovel or a migration sets in the messages that it forwards. The values are as for Append; nil
// removes an entry or a field.
type Changes struct {
	Annotations Map              // replace the message annotations of the same names
	Properties  map[Property]any // replace fields of the properties section
	Application Map              // replace the application properties of the same names
}

// keptOfHeader is the number of fields of the header section that describe the message: durable, priority and ttl. The
// other fields describe its deliveries from one queue.
const keptOfHeader = 3

// AppendForwarded appends a message that ParseTransfer accepts, for the next hop. The result has no delivery
// annotations and no History. Apart from that, it has the bytes of every section that c does not name.
func AppendForwarded(b, message []byte, c *Changes) []byte {
	b = slices.Grow(b, len(message))
	next := func(want uint64) (v value, encoded []byte) {
		if section, _ := cutDescriptor(message); section == want {
			_, v, rest := cutSection(message)
			encoded, message = message[:len(message)-len(rest)], rest
			return v, encoded
		}
		return value{}, nil
	}
	if header, encoded := next(sectionHeader); encoded != nil {
		b = appendFields(b, sectionHeader, header, keptOfHeader, nil)
	}
	next(sectionDeliveryAnnotations)
	annotations, encoded := next(sectionAnnotations)
	b = appendChanged(b, sectionAnnotations, annotations, encoded, c.Annotations)
	if properties, encoded := next(sectionProperties); len(c.Properties) == 0 {
		b = append(b, encoded...)
	} else {
		b = appendProperties(b, properties, func(b []byte, p Property) ([]byte, bool) {
			v, ok := c.Properties[p]
			return Append(b, v), ok
		})
	}
	application, encoded := next(sectionApplication)
	return append(appendChanged(b, sectionApplication, application, encoded, c.Application), message...)
}

// A replacer appends the value that replaces a field of a list. If ok is false the field stays, and the result is not
// used.
type replacer func(b []byte, p Property) (_ []byte, ok bool)

// appendProperties appends the properties section for a list, which may be the zero value.
func appendProperties(b []byte, list value, replace replacer) []byte {
	return appendFields(b, sectionProperties, list, int(ReplyToGroupID)+1, replace)
}

// appendFields appends a section with the first n fields of a list. replace may be nil.
func appendFields(b []byte, section byte, list value, n int, replace replacer) []byte {
	b, at := begin(appendSection(b, section), codeList)
	fields := list.elements()
	for i := range Property(n) {
		var field Raw
		if fields.left > 0 {
			before := fields.rest
			fields.next()
			field = before[:len(before)-len(fields.rest)]
		}
		if replace != nil {
			if replaced, ok := replace(b, i); ok {
				b = replaced
				continue
			}
		}
		if field == nil {
			b = append(b, codeNull)
		}
		b = append(b, field...)
	}
	return end(b, at, n)
}

// appendChanged appends a section with the entries of the map old and those of added. encoded is the section of old, or
// nil.
func appendChanged(b []byte, section byte, old value, encoded []byte, added Map) []byte {
	if len(added) == 0 {
		return append(b, encoded...)
	}
	b, at := begin(appendSection(b, section), codeMap)
	b, count := appendEntries(b, old, func(name []byte) bool {
		return !slices.ContainsFunc(added, func(e Entry) bool {
			key, _ := Text(e.Key)
			return key == string(name)
		})
	})
	for _, e := range added {
		if e.Value != nil {
			b, count = Append(Append(b, e.Key), e.Value), count+2
		}
	}
	return end(b, at, count)
}

// History returns what the header section says of earlier deliveries.
func (m *Message) History() History {
	failures, _ := m.header.element(keptOfHeader + 1).unsigned()
	return History{Redelivered: !m.header.element(keptOfHeader).isTrue(), Failures: uint32(failures)}
}

// Native reports whether a message from ParseTransfer has something that RabbitMQ 4 never makes of a message of AMQP
// 0-9-1. Such a message was published over another protocol, and a reader of AMQP 0-9-1 would get only a part.
func (m *Message) Native() bool {
	if kind, _ := m.basicType.text(); string(kind) == amqp.EncodedType {
		return false // a publisher of AMQP 0-9-1 has encoded the body
	}
	section, _, rest := cutSection(m.body)
	if section != sectionData || len(rest) > 0 || m.transfer.footer != nil {
		return true
	}
	for p := range ReplyToGroupID + 1 {
		if v := m.property(p); v.code > codeNull && nativeProperty(p, v) {
			return true
		}
	}
	for s := m.annotations.elements(); s.left > 0; {
		name, _ := s.next().text()
		v := s.next()
		if !fromBroker(name) && string(name) != annotationDeaths && string(name) != annotationReceived &&
			(len(name) > amqp.ShortMax || nativeValue(v, true)) {
			return true
		}
	}
	for s := m.application.elements(); s.left > 0; {
		name, ok := s.next().short()
		if nativeValue(s.next(), false) || !ok || hasPrefix(name, annotationPrefix) {
			return true
		}
	}
	return false
}

// annotationReceived is the annotation that RabbitMQ adds if it is set to record when messages arrive.
const annotationReceived = "x-opt-rabbitmq-received-time"

// nativeProperty is Native for a field of the properties section that is not null.
func nativeProperty(p Property, v value) bool {
	switch p {
	case To, Subject, AbsoluteExpiryTime, GroupSequence, ReplyToGroupID:
		return true
	case ReplyTo:
		return !hasPrefix(v.data, "/queues/")
	case MessageID, CorrelationID:
		_, number := v.unsigned()
		return number || len(v.data) > amqp.ShortMax
	case CreationTime:
		return nativeValue(v, false)
	}
	return len(v.data) > amqp.ShortMax
}

// nativeValue is Native for a value. compound says whether arrays and tables of AMQP 0-9-1 can reach its place.
func nativeValue(v value, compound bool) bool {
	switch v.kind() {
	case codeNull, codeTrue, codeFalse, codeBoolean, codeString, codeBinary,
		codeUint0, codeSmallUint, codeSmallInt, codeSmallLong:
		return false
	case codeTimestamp:
		return int64(be.Uint64(v.data))%1000 != 0
	case codeList0, codeList, codeMap:
		for s := v.elements(); compound && s.left > 0; {
			if v.kind() == codeMap {
				s.next()
			}
			if nativeValue(s.next(), true) {
				return true
			}
		}
		return !compound
	}
	return v.code == codeUlong || sameLetters[v.code] == 0
}
