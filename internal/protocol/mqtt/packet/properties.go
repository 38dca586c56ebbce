package packet

import (
	"encoding/binary"
	"iter"
)

// A Property is the identifier of a property of MQTT 5. Spec: 2.2.2.2.
type Property uint8

// The properties.
const (
	PayloadFormat              Property = 0x01
	MessageExpiry              Property = 0x02
	ContentType                Property = 0x03
	ResponseTopic              Property = 0x08
	CorrelationData            Property = 0x09
	SubscriptionID             Property = 0x0B
	SessionExpiry              Property = 0x11
	AssignedClientID           Property = 0x12
	ServerKeepAlive            Property = 0x13
	AuthenticationMethod       Property = 0x15
	AuthenticationData         Property = 0x16
	RequestProblemInformation  Property = 0x17
	WillDelay                  Property = 0x18
	RequestResponseInformation Property = 0x19
	ServerReference            Property = 0x1C
	ReasonString               Property = 0x1F
	ReceiveMaximum             Property = 0x21
	TopicAliasMaximum          Property = 0x22
	TopicAlias                 Property = 0x23
	UserProperty               Property = 0x26
	MaximumPacketSize          Property = 0x27
)

// An encoding is the data type of a property.
type encoding uint8

const (
	asFlag encoding = iota + 1 // a byte that is 0 or 1
	asUint16
	asUint32
	asVarint
	asText
	asBinary
	asPair
)

var encodings = [64]encoding{
	PayloadFormat: asFlag, MessageExpiry: asUint32, ContentType: asText, ResponseTopic: asText,
	CorrelationData: asBinary, SubscriptionID: asVarint, SessionExpiry: asUint32, AssignedClientID: asText,
	ServerKeepAlive: asUint16, AuthenticationMethod: asText, AuthenticationData: asBinary,
	RequestProblemInformation: asFlag, WillDelay: asUint32, RequestResponseInformation: asFlag,
	ServerReference: asText, ReasonString: asText, ReceiveMaximum: asUint16, TopicAliasMaximum: asUint16,
	TopicAlias: asUint16, UserProperty: asPair, MaximumPacketSize: asUint32,
}

// A propertySet has a bit for each Property.
type propertySet uint64

func (s propertySet) has(p Property) bool { return s>>p&1 != 0 }

// The properties that a client may send in each packet, and those whose value must not be 0.
const (
	ofAny     propertySet = 1 << UserProperty
	ofMessage             = ofAny | 1<<PayloadFormat | 1<<MessageExpiry | 1<<ContentType | 1<<ResponseTopic |
		1<<CorrelationData
	ofPublish = ofMessage | 1<<TopicAlias
	ofWill    = ofMessage | 1<<WillDelay
	ofConnect = ofAny | 1<<SessionExpiry | 1<<AuthenticationMethod | 1<<AuthenticationData |
		1<<RequestProblemInformation | 1<<RequestResponseInformation | 1<<ReceiveMaximum | 1<<TopicAliasMaximum |
		1<<MaximumPacketSize
	ofAck        = ofAny | 1<<ReasonString
	ofSubscribe  = ofAny | 1<<SubscriptionID
	ofDisconnect = ofAck | 1<<SessionExpiry | 1<<ServerReference

	notZero propertySet = 1<<SubscriptionID | 1<<ReceiveMaximum | 1<<MaximumPacketSize
)

// A Value is one property of a packet.
type Value struct {
	Property Property
	Number   uint32 // of a flag or an integer
	Name     []byte // of a user property
	Data     []byte // of a string, of binary data, or of a user property
}

// Properties are the encoded properties of a packet, without their length.
type Properties []byte

// All yields the properties in their order, up to the first that is malformed.
func (p Properties) All() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		for r := (packetReader{rest: p}); len(r.rest) > 0; {
			if v := r.property(); r.err != nil || !yield(v) {
				return
			}
		}
	}
}

// Find returns the first property of a kind. ok is false if there is none.
func (p Properties) Find(property Property) (v Value, ok bool) {
	for v := range p.All() {
		if v.Property == property {
			return v, true
		}
	}
	return Value{}, false
}

// Number returns the value of a flag or an integer, or absent if there is no such property.
func (p Properties) Number(property Property, absent uint32) uint32 {
	if v, ok := p.Find(property); ok {
		return v.Number
	}
	return absent
}

func (r *packetReader) property() (v Value) {
	v.Property = Property(r.uint8())
	switch encodings[min(v.Property, 63)] {
	case asFlag:
		v.Number = uint32(r.uint8())
		if v.Number > 1 {
			r.fail(ProtocolError, "the property %#x is neither 0 nor 1", v.Property)
		}
	case asUint16:
		v.Number = uint32(r.uint16())
	case asUint32:
		v.Number = r.uint32()
	case asVarint:
		v.Number = uint32(r.varint())
	case asText:
		v.Data = r.text()
	case asBinary:
		v.Data = r.binary()
	case asPair:
		v.Name, v.Data = r.text(), r.text()
	default:
		r.fail(MalformedPacket, "the property %#x is unknown", v.Property)
	}
	return v
}

// properties consumes and checks the properties of a packet, if the version has properties.
func (r *packetReader) properties(version Version, allowed propertySet) Properties {
	if version < V5 {
		return nil
	}
	all := r.take(r.varint())
	var seen propertySet
	list := packetReader{rest: all}
	for len(list.rest) > 0 {
		switch v := list.property(); {
		case v.Property == SubscriptionID && allowed == ofPublish: // Spec: 3.3.4
			list.fail(ProtocolError, "a client's PUBLISH has a subscription identifier")
		case !allowed.has(v.Property): // Spec: 2.2.2.2
			list.fail(MalformedPacket, "the property %#x is not allowed in this packet", v.Property)
		case seen.has(v.Property) && v.Property != UserProperty:
			list.fail(ProtocolError, "the property %#x is repeated", v.Property)
		case notZero.has(v.Property) && v.Number == 0:
			list.fail(ProtocolError, "the property %#x is 0", v.Property)
		case v.Property == ResponseTopic && !IsTopic(v.Data):
			list.fail(ProtocolError, "the response topic is empty, or contains a wildcard")
		default:
			seen |= 1 << v.Property
		}
	}
	if seen.has(AuthenticationData) && !seen.has(AuthenticationMethod) { // Spec: 3.1.2.11.10
		list.fail(ProtocolError, "there is authentication data, but no method")
	}
	if list.err != nil {
		r.fail(list.err.Code, "%s", list.err.Text)
	}
	return all
}

// AppendNumber appends a property that is a flag or an integer.
func AppendNumber(b []byte, p Property, n uint32) []byte {
	b = append(b, byte(p))
	switch encodings[p] {
	case asFlag:
		return append(b, byte(n))
	case asUint16:
		return binary.BigEndian.AppendUint16(b, uint16(n))
	case asUint32:
		return binary.BigEndian.AppendUint32(b, n)
	}
	return appendVarint(b, int(n))
}

// AppendData appends a property that is a string or binary data.
func AppendData[S string | []byte](b []byte, p Property, data S) []byte {
	return AppendString(append(b, byte(p)), data)
}

// AppendUserProperty appends a user property.
func AppendUserProperty[S string | []byte](b []byte, name, value S) []byte {
	return AppendString(AppendString(append(b, byte(UserProperty)), name), value)
}
