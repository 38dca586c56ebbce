package packet

import (
	"encoding/binary"
	"strings"
)

// The flags of a PUBLISH, beside its QoS. Spec: 3.3.1.
const (
	flagRetain = 1
	flagDup    = 8
)

// A Publish is a PUBLISH, or the will of a CONNECT.
type Publish struct {
	Topic      []byte // empty if a topic alias stands for it
	Properties Properties
	Payload    []byte
	ID         uint16 // 0 at QoS 0
	QoS        uint8
	Retain     bool
	Dup        bool
}

// Parse parses a client's PUBLISH. The error is an *Error.
func (m *Publish) Parse(p Packet, v Version) error {
	r := packetReader{rest: p.Body}
	m.QoS, m.Retain, m.Dup = p.First>>1&3, p.First&flagRetain != 0, p.First&flagDup != 0
	m.Topic, m.ID = r.binary(), 0
	switch {
	case m.QoS > 2:
		r.fail(MalformedPacket, "a PUBLISH has QoS 3")
	case m.Dup && m.QoS == 0 && v > V31: // Spec: 3.3.1.1
		r.fail(MalformedPacket, "a PUBLISH with QoS 0 has the flag DUP")
	case (len(m.Topic) > 0 || v < V5) && !IsTopic(m.Topic):
		r.failTopic(m.Topic)
	case m.QoS > 0:
		m.ID = r.packetID()
	}
	m.Properties = r.properties(v, ofPublish)
	m.Payload, r.rest = r.rest, nil
	return r.result()
}

func (r *packetReader) failTopic(topic []byte) {
	if !IsText(topic) {
		r.fail(MalformedPacket, "a topic is not UTF-8, or contains a null character")
	}
	r.fail(TopicNameInvalid, "a topic is empty, or contains a wildcard")
}

// length returns the remaining length of the packet, with a payload of the given size in place of m.Payload.
func (m *Publish) length(v Version, payload int) int {
	n := 2 + len(m.Topic) + payload
	if m.QoS > 0 {
		n += 2
	}
	if v >= V5 {
		n += varintSize(len(m.Properties)) + len(m.Properties)
	}
	return n
}

// Size returns the bytes of the whole packet, with a payload of the given size in place of m.Payload.
func (m *Publish) Size(v Version, payload int) int {
	n := m.length(v, payload)
	return 1 + varintSize(n) + n
}

// AppendHead appends the packet up to its payload. The caller then appends a payload of the given size.
func (m *Publish) AppendHead(b []byte, v Version, payload int) []byte {
	first := byte(TypePublish)<<4 | m.QoS<<1
	if m.Retain {
		first |= flagRetain
	}
	if m.Dup {
		first |= flagDup
	}
	b = AppendString(appendVarint(append(b, first), m.length(v, payload)), m.Topic)
	if m.QoS > 0 {
		b = binary.BigEndian.AppendUint16(b, m.ID)
	}
	return AppendProperties(b, v, m.Properties)
}

// ParseAck parses a PUBACK, PUBREC, PUBREL or PUBCOMP. The error is an *Error.
func ParseAck(p Packet, v Version) (id uint16, code Code, err error) {
	r := packetReader{rest: p.Body}
	id = r.packetID()
	code, _ = r.reason(p.Type(), v, ofAck)
	return id, code, r.result()
}

// reason consumes a reason code and properties. A packet may end before either.
func (r *packetReader) reason(t Type, v Version, allowed propertySet) (code Code, properties Properties) {
	if v >= V5 && len(r.rest) > 0 {
		code = Code(r.uint8())
	}
	if code != Success && strings.IndexByte(codesOf(t), byte(code)) < 0 {
		r.fail(ProtocolError, "a %s has the reason code %#x", t, code)
	}
	if len(r.rest) > 0 {
		properties = r.properties(v, allowed)
	}
	return code, properties
}

// AppendAck appends a PUBACK, PUBREC, PUBREL or PUBCOMP. Only MQTT 5 has the code.
func AppendAck(b []byte, v Version, t Type, id uint16, code Code) []byte {
	if v < V5 || code == Success {
		return append(b, t.first(), 2, byte(id>>8), byte(id))
	}
	return append(b, t.first(), 3, byte(id>>8), byte(id), byte(code))
}
