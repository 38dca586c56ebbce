package packet

import (
	"encoding/binary"
	"fmt"
)

// A Version is the protocol level of a CONNECT.
type Version uint8

// The versions.
const (
	V31  Version = 3
	V311 Version = 4
	V5   Version = 5
)

// A Type is the upper half of a packet's first byte. Spec: 2.1.2.
type Type uint8

// The types of packets.
const (
	TypeConnect Type = iota + 1
	TypeConnack
	TypePublish
	TypePuback
	TypePubrec
	TypePubrel
	TypePubcomp
	TypeSubscribe
	TypeSuback
	TypeUnsubscribe
	TypeUnsuback
	TypePingreq
	TypePingresp
	TypeDisconnect
	TypeAuth
)

var typeNames = [...]string{
	"the reserved type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE",
	"SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

// String returns the name of the type in the specification.
func (t Type) String() string { return typeNames[t&0xf] }

// first returns the first byte of a packet other than PUBLISH. Spec: 2.1.3.
func (t Type) first() byte {
	if t == TypePubrel || t == TypeSubscribe || t == TypeUnsubscribe {
		return byte(t)<<4 | 2
	}
	return byte(t) << 4
}

// The packets that have no variable part.
const (
	Pingreq  = "\xc0\x00"
	Pingresp = "\xd0\x00"
)

// LengthMax is the greatest value of a Variable Byte Integer, and so the most bytes behind a fixed header.
const LengthMax = 1<<28 - 1

// A Code is a reason code of MQTT 5. Spec: 2.4.
type Code uint8

// The reason codes that Warren uses. Success is also the grant of QoS 0, and a normal disconnection.
const (
	Success               Code = 0x00
	DisconnectWithWill    Code = 0x04
	NoMatchingSubscribers Code = 0x10
	NoSubscriptionExisted Code = 0x11

	UnspecifiedError        Code = 0x80
	MalformedPacket         Code = 0x81
	ProtocolError           Code = 0x82
	ImplementationSpecific  Code = 0x83
	UnsupportedVersion      Code = 0x84
	ClientIDNotValid        Code = 0x85
	BadUserNameOrPassword   Code = 0x86
	NotAuthorized           Code = 0x87
	ServerUnavailable       Code = 0x88
	ServerShuttingDown      Code = 0x8B
	BadAuthenticationMethod Code = 0x8C
	SessionTakenOver        Code = 0x8E
	TopicFilterInvalid      Code = 0x8F
	TopicNameInvalid        Code = 0x90
	PacketIDNotFound        Code = 0x92
	ReceiveMaximumExceeded  Code = 0x93
	TopicAliasInvalid       Code = 0x94
	PacketTooLarge          Code = 0x95
	QuotaExceeded           Code = 0x97
	AdministrativeAction    Code = 0x98
	MaximumConnectTime      Code = 0xA0
)

// codesOf returns the reason codes that a packet may have. Spec: 3.4.2.1, 3.5.2.1, 3.6.2.1, 3.7.2.1 and 3.14.2.1.
func codesOf(t Type) string {
	switch t {
	case TypePuback, TypePubrec:
		return "\x00\x10\x80\x83\x87\x90\x91\x97\x99"
	case TypePubrel, TypePubcomp:
		return "\x00\x92"
	}
	return "\x00\x04\x80\x81\x82\x83\x87\x89\x8b\x8c\x8d\x8e\x8f\x90\x93\x94\x95\x96\x97\x98\x99\x9a\x9b\x9c\x9d\x9e" +
		"\x9f\xa0\xa1\xa2"
}

// Failed reports whether c is an error.
func (c Code) Failed() bool { return c >= UnspecifiedError }

// An Error is a reason code for the client, with a text for people.
type Error struct {
	Code Code
	Text string
}

// Errorf returns an *Error.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// Error returns the text.
func (e *Error) Error() string { return e.Text }

// HeaderMax is the most bytes of a fixed header.
const HeaderMax = 5

// Measure returns the bytes of the fixed header at the start of b, and those of the whole packet. Both are 0 if the
// fixed header is incomplete. Spec: 1.5.5.
func Measure(b []byte) (header, size int, err error) {
	for i := 1; i < min(len(b), HeaderMax); i++ {
		size |= int(b[i]&0x7f) << (7 * (i - 1))
		if b[i] < 0x80 {
			return i + 1, i + 1 + size, nil
		}
	}
	if len(b) >= HeaderMax {
		return 0, 0, Errorf(MalformedPacket, "the remaining length has more than four bytes")
	}
	return 0, 0, nil
}

// A Packet is a complete packet whose variable part is not parsed yet.
type Packet struct {
	First byte   // the type and the flags
	Body  []byte // all behind the fixed header

	padded bool // the remaining length has more bytes than it needs
}

// Split returns the packet in raw, whose fixed header has the size that Measure has returned. The result refers to raw.
func Split(raw []byte, header int) Packet {
	return Packet{First: raw[0], Body: raw[header:], padded: header > 2 && raw[header-1] == 0}
}

// Type returns the type of p.
func (p Packet) Type() Type { return Type(p.First >> 4) }

// CheckHeader returns an *Error if the fixed header is malformed. Publish.Parse checks the flags of a PUBLISH.
func (p Packet) CheckHeader(v Version) error {
	first := p.First
	if v == V31 { // that version marks each repeated packet
		first &^= flagDup
	}
	switch t := p.Type(); {
	case p.padded && v >= V5: // Spec: 1.5.5. Earlier versions have no such rule
		return Errorf(MalformedPacket, "the remaining length has more bytes than it needs")
	case t == 0: // Spec: 2.1.2
		return Errorf(MalformedPacket, "a packet has %s", t)
	case t != TypePublish && first != t.first(): // Spec: 2.1.3
		return Errorf(MalformedPacket, "%s has the flags %#x", p.Type(), p.First&0xf)
	}
	return nil
}

// Append appends a packet other than PUBLISH, whose variable part consists of parts.
func Append(b []byte, t Type, parts ...[]byte) []byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	b = appendVarint(append(b, t.first()), size)
	for _, part := range parts {
		b = append(b, part...)
	}
	return b
}

func appendVarint(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func varintSize(n int) (size int) {
	for size = 1; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

// StringMax is the most bytes of a string, and of binary data.
const StringMax = 1<<16 - 1

// AppendString appends a string or binary data of at most StringMax bytes, behind its length.
func AppendString[S string | []byte](b []byte, s S) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// AppendProperties appends encoded properties behind their length, if the version has properties.
func AppendProperties(b []byte, v Version, properties []byte) []byte {
	if v < V5 {
		return b
	}
	return append(appendVarint(b, len(properties)), properties...)
}
