// Package wire is the encoding of RabbitMQ's stream protocol: it parses the frames of clients, and appends those of the
// server. Package rabbitstream calls it. It knows no sockets and no broker; the entries in Publish and Deliver are
// those of package chunk.
//
// Source: PROTOCOL.adoc of RabbitMQ's stream plugin, and version 3.13.7 on the wire where the two differ. A frame is
// its size in four bytes, a Key, a version, and the fields of the command. All numbers are big-endian.
package wire

// A Key identifies a command. In a response it has the bit Response.
type Key uint16

// The commands.
const (
	DeclarePublisher Key = iota + 1
	Publish
	PublishConfirm
	PublishError
	QueryPublisherSequence
	DeletePublisher
	Subscribe
	Deliver
	Credit
	StoreOffset
	QueryOffset
	Unsubscribe
	Create
	Delete
	Metadata
	MetadataUpdate
	PeerProperties
	SaslHandshake
	SaslAuthenticate
	Tune
	Open
	Close
	Heartbeat
	Route
	Partitions
	ConsumerUpdate
	ExchangeCommandVersions
	StreamStats
	CreateSuperStream
	DeleteSuperStream

	Response Key = 0x8000
)

// A Code is the result of a command.
type Code uint16

// The response codes.
const (
	OK Code = iota + 1
	StreamDoesNotExist
	SubscriptionIDAlreadyExists
	SubscriptionIDDoesNotExist
	StreamAlreadyExists
	StreamNotAvailable
	SaslMechanismNotSupported
	AuthenticationFailure
	SaslError
	SaslChallenge
	AuthenticationFailureLoopback
	VirtualHostAccessFailure
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	PublisherDoesNotExist
	NoOffset
	SaslCannotChangeMechanism
	SaslCannotChangeUsername
)

// An Offset is the place at which a subscription begins.
type Offset struct {
	Type  OffsetType
	Value uint64 // for AtOffset; for AtTimestamp, Unix milliseconds as an int64
}

// An OffsetType is a kind of Offset.
type OffsetType uint16

// The types of offsets.
const (
	None OffsetType = iota // only in the response to ConsumerUpdate: the Offset of Subscribe
	First
	Last
	Next
	AtOffset
	AtTimestamp
)

// A Property is an element of a map. The protocol gives a meaning neither to their order nor to repeated names.
type Property struct{ Name, Value string }

// Properties are a map on the wire.
type Properties []Property

// Lookup returns the value of the last property with a name; ok is false if there is none.
func (ps Properties) Lookup(name string) (value string, ok bool) {
	for _, p := range ps {
		if p.Name == name {
			value, ok = p.Value, true
		}
	}
	return value, ok
}

// Size returns the approximate memory of ps, in bytes.
func (ps Properties) Size() (n int) {
	for _, p := range ps {
		n += 32 + len(p.Name) + len(p.Value)
	}
	return n
}

// Versions are the versions of a command that a peer supports.
type Versions struct {
	Key      Key
	Min, Max uint16
}

// SizeBytes is the length of the size at the beginning of a frame, which does not count itself.
const SizeBytes = 4

// ReferenceMax is the longest name of a publisher or consumer, in bytes.
const ReferenceMax = 255
