package mqttclient

import (
	"encoding/binary"
	"iter"
	"strings"
)

// The numbers and encodings in this file come from the specification of MQTT 5. The client shares no code with the
// broker, so a wrong number there fails a test.

// A Version is a protocol level.
type Version uint8

// MQTT 3.1, 3.1.1 and 5.
const V31, V311, V5 Version = 3, 4, 5

// A Type is the type of a packet.
type Type uint8

// Spec: 2.1.2.
const (
	TypeConnect, TypeConnack            Type = 1, 2
	TypePublish, TypePuback             Type = 3, 4
	TypePubrec, TypePubrel, TypePubcomp Type = 5, 6, 7
	TypeSubscribe, TypeSuback           Type = 8, 9
	TypeUnsubscribe, TypeUnsuback       Type = 10, 11
	TypePingresp, TypeDisconnect        Type = 13, 14
)

func (t Type) String() string {
	return strings.Fields(`RESERVED CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE
		UNSUBACK PINGREQ PINGRESP DISCONNECT AUTH`)[t]
}

// Whole packets.
const Pingreq, Pingresp = "\xc0\x00", "\xd0\x00"

// LengthMax is the largest remaining length.
const LengthMax = 1<<28 - 1

// A Code is a reason code.
type Code uint8

// Spec: 2.4.
const (
	Success                 Code = 0
	DisconnectWithWill      Code = 4
	NoMatchingSubscribers   Code = 16
	NoSubscriptionExisted   Code = 17
	MalformedPacket         Code = 129
	ProtocolError           Code = 130
	ClientIDNotValid        Code = 133
	BadUserNameOrPassword   Code = 134
	NotAuthorized           Code = 135
	ServerShuttingDown      Code = 139
	BadAuthenticationMethod Code = 140
	SessionTakenOver        Code = 142
	TopicNameInvalid        Code = 144
	PacketIDNotFound        Code = 146
	TopicAliasInvalid       Code = 148
	PacketTooLarge          Code = 149
	QuotaExceeded           Code = 151
	AdministrativeAction    Code = 152
)

// Failed reports whether c is a refusal.
func (c Code) Failed() bool { return c >= 128 }

// SubscriptionOptions are a QoS and flags.
type SubscriptionOptions uint8

// Spec: 3.8.3.1.
const NoLocal, RetainAsPublished, RetainedIfNew, RetainedNever SubscriptionOptions = 4, 8, 16, 32

// A Property identifies a property.
type Property uint8

// Spec: 2.2.2.2.
const (
	PayloadFormat     Property = 1
	MessageExpiry     Property = 2
	ContentType       Property = 3
	ResponseTopic     Property = 8
	CorrelationData   Property = 9
	SubscriptionID    Property = 11
	SessionExpiry     Property = 17
	AssignedClientID  Property = 18
	ServerKeepAlive   Property = 19
	WillDelay         Property = 24
	ReasonString      Property = 31
	ReceiveMaximum    Property = 33
	TopicAliasMaximum Property = 34
	TopicAlias        Property = 35
	UserProperty      Property = 38
	MaximumPacketSize Property = 39
)

// numberSize returns the bytes of a property's number; 0 unless it is a number of a fixed size.
func (p Property) numberSize() int {
	switch p {
	case PayloadFormat, 23, 25, 36, 37, 40, 41, 42:
		return 1
	case ServerKeepAlive, ReceiveMaximum, TopicAliasMaximum, TopicAlias:
		return 2
	case MessageExpiry, SessionExpiry, WillDelay, MaximumPacketSize:
		return 4
	}
	return 0
}

// AppendNumber appends a property whose value is a number.
func AppendNumber(b []byte, p Property, n uint32) []byte {
	if p == SubscriptionID {
		return binary.AppendUvarint(append(b, byte(p)), uint64(n))
	}
	return append(append(b, byte(p)), binary.BigEndian.AppendUint32(nil, n)[4-p.numberSize():]...)
}

// AppendData appends a property whose value is a string or binary data.
func AppendData[S string | []byte](b []byte, p Property, data S) []byte {
	return AppendString(append(b, byte(p)), data)
}

// AppendUserProperty appends a user property.
func AppendUserProperty[S string | []byte](b []byte, name, value S) []byte {
	return AppendString(AppendData(b, UserProperty, name), value)
}

// AppendString appends s behind its length.
func AppendString[S string | []byte](b []byte, s S) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// Properties are encoded properties, without their length. The methods panic if they are malformed.
type Properties []byte

// A Value is a decoded property.
type Value struct {
	Property   Property
	Number     uint32
	Name, Data []byte // Name is for a user property
}

// All yields the properties in their order.
func (p Properties) All() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		rest := p
		take := func(n int) []byte {
			taken := rest[:n]
			rest = rest[n:]
			return taken
		}
		data := func() []byte { return take(int(binary.BigEndian.Uint16(take(2)))) }
		for len(rest) > 0 {
			v := Value{Property: Property(take(1)[0])}
			switch size := v.Property.numberSize(); {
			case size > 0:
				for _, digit := range take(size) {
					v.Number = v.Number<<8 | uint32(digit)
				}
			case v.Property == SubscriptionID:
				id, n := binary.Uvarint(rest)
				v.Number, rest = uint32(id), rest[n:]
			case v.Property == UserProperty:
				v.Name, v.Data = data(), data()
			default:
				v.Data = data()
			}
			if !yield(v) {
				return
			}
		}
	}
}

// Find returns the first value of a property.
func (p Properties) Find(property Property) (Value, bool) {
	for v := range p.All() {
		if v.Property == property {
			return v, true
		}
	}
	return Value{}, false
}

// Number returns the number of a property, or absent.
func (p Properties) Number(property Property, absent uint32) uint32 {
	if v, ok := p.Find(property); ok {
		return v.Number
	}
	return absent
}

func appendProperties(b []byte, v Version, properties []byte) []byte {
	if v < V5 {
		return b
	}
	return append(binary.AppendUvarint(b, uint64(len(properties))), properties...)
}

// Packet returns a packet whose body is given. It is not for PUBLISH.
func Packet(t Type, body []byte) []byte {
	first := byte(t) << 4
	if t == TypePubrel || t == TypeSubscribe || t == TypeUnsubscribe {
		first |= 2
	}
	return append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...)
}

// Ack returns a PUBACK, PUBREC, PUBREL or PUBCOMP.
func Ack(v Version, t Type, id uint16, code Code) []byte {
	body := binary.BigEndian.AppendUint16(nil, id)
	if v >= V5 && code != Success {
		body = append(body, byte(code))
	}
	return Packet(t, body)
}

// Disconnect returns a DISCONNECT of MQTT 5.
func Disconnect(code Code, properties []byte) []byte {
	return Packet(TypeDisconnect, appendProperties([]byte{byte(code)}, V5, properties))
}

// A Publish is a PUBLISH, or a will.
type Publish struct {
	Topic       []byte
	Properties  Properties
	Payload     []byte
	ID          uint16
	QoS         uint8
	Retain, Dup bool
}

// AppendHead appends all that precedes a payload of the given size.
func (m *Publish) AppendHead(b []byte, v Version, payload int) []byte {
	first, head := byte(TypePublish)<<4|m.QoS<<1, AppendString(nil, m.Topic)
	if m.Retain {
		first |= 1
	}
	if m.Dup {
		first |= 8
	}
	if m.QoS > 0 {
		head = binary.BigEndian.AppendUint16(head, m.ID)
	}
	head = appendProperties(head, v, m.Properties)
	return append(binary.AppendUvarint(append(b, first), uint64(len(head)+payload)), head...)
}
