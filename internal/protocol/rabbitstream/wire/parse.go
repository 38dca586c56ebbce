package wire

import (
	"encoding/binary"

	"github.com/warrenmq/warren/amqp"
)

// A Command is a frame from a client. Parse shows which fields each Key has; the others are zero.
type Command struct {
	Key         Key
	Version     uint16
	Correlation uint32

	ID         uint8  // of a publisher or a subscription
	Stream     string // or super stream
	Reference  string // name of a publisher or a consumer
	Text       string // SASL mechanism, virtual host, reason or routing key
	Code       Code
	Credit     uint16
	Offset     Offset // StoreOffset has only its Value
	Properties Properties
	Streams    []string // or partitions
	Keys       []string // binding keys
	Versions   []Versions

	FrameMax  uint32 // bytes; 0: no limit
	Heartbeat uint32 // seconds; 0: none

	Count uint32 // items that a Publish declares
	Data  []byte // these items, unchecked (see chunk.Item), or SASL's response; a slice of the frame
}

// Parse sets c to the command in frame, which is without its size. It reports false for an unknown frame: one with a
// key or a version that clients do not send, or whose fields do not fill it exactly.
func (c *Command) Parse(frame []byte) bool {
	r := frameReader{amqp.Cursor{Rest: frame}}
	*c = Command{Key: Key(r.u16()), Version: r.u16()}
	if c.Key == Tune|Response { // clients differ, and it has no correlation id either way
		c.Key = Tune
	}
	switch c.Key {
	case Publish, Credit, StoreOffset, Tune, Heartbeat:
	default:
		c.Correlation = r.u32()
	}
	known := true
	switch c.Key {
	case Publish:
		c.ID, c.Count = r.Octet(), r.u32()
		c.Data = r.Take(uint64(len(r.Rest)))
	case Credit:
		c.ID, c.Credit = r.Octet(), r.u16()
	case DeclarePublisher:
		c.ID, c.Reference, c.Stream = r.Octet(), r.string(), r.string()
	case DeletePublisher, Unsubscribe:
		c.ID = r.Octet()
	case QueryPublisherSequence, QueryOffset:
		c.Reference, c.Stream = r.string(), r.string()
	case StoreOffset:
		c.Reference, c.Stream, c.Offset.Value = r.string(), r.string(), r.u64()
	case Subscribe:
		c.ID, c.Stream, c.Offset, c.Credit = r.Octet(), r.string(), r.offset(First), r.u16()
		if len(r.Rest) > 0 {
			c.Properties = r.properties()
		}
	case ConsumerUpdate | Response:
		c.Code, c.Offset = Code(r.u16()), r.offset(None)
		if len(r.Rest) == 8 && c.Offset.Type < AtOffset { // some clients send a value with every type
			r.u64()
		}
	case Create:
		c.Stream, c.Properties = r.string(), r.properties()
	case Delete, StreamStats, Partitions, DeleteSuperStream:
		c.Stream = r.string()
	case Metadata:
		c.Streams = r.strings()
	case Route:
		c.Text, c.Stream = r.string(), r.string()
	case CreateSuperStream:
		c.Stream, c.Streams, c.Keys, c.Properties = r.string(), r.strings(), r.strings(), r.properties()
	default:
		known = c.parseConnectionCommand(&r)
	}
	return known && !r.Bad && len(r.Rest) == 0 && (c.Version == 1 || c.Version == 2 && c.Key == Publish)
}

// parseConnectionCommand reads the fields of a command that concerns no stream. It reports whether the key is known.
func (c *Command) parseConnectionCommand(r *frameReader) bool {
	switch c.Key {
	case PeerProperties:
		c.Properties = r.properties()
	case SaslAuthenticate:
		c.Text = r.string()
		if size := r.u32(); int32(size) != -1 {
			c.Data = r.Take(uint64(size))
		}
	case Tune:
		c.FrameMax, c.Heartbeat = r.u32(), r.u32()
	case Open:
		c.Text = r.string()
	case Close:
		c.Code, c.Text = Code(r.u16()), r.string()
	case Close | Response:
		c.Code = Code(r.u16())
	case ExchangeCommandVersions:
		c.Versions = list(r, func() Versions { return Versions{Key(r.u16()), r.u16(), r.u16()} })
	case SaslHandshake, Heartbeat:
	default:
		return false
	}
	return true
}

// A frameReader reads the fields of a frame. After the first fault all are zero.
type frameReader struct{ amqp.Cursor }

var zeros [8]byte

// fixed returns the next n bytes, at most 8, or zeros after a fault.
func (r *frameReader) fixed(n uint64) []byte {
	if b := r.Take(n); b != nil {
		return b
	}
	return zeros[:]
}

func (r *frameReader) u16() uint16 { return binary.BigEndian.Uint16(r.fixed(2)) }
func (r *frameReader) u32() uint32 { return binary.BigEndian.Uint32(r.fixed(4)) }
func (r *frameReader) u64() uint64 { return binary.BigEndian.Uint64(r.fixed(8)) }

func (r *frameReader) string() string { return string(r.Take(uint64(r.u16()))) }

func (r *frameReader) strings() []string { return list(r, r.string) }

func (r *frameReader) properties() Properties {
	return list(r, func() Property { return Property{r.string(), r.string()} })
}

// offset reads an Offset whose type is at least least.
func (r *frameReader) offset(least OffsetType) Offset {
	o := Offset{Type: OffsetType(r.u16())}
	r.Bad = r.Bad || o.Type < least || o.Type > AtTimestamp
	if o.Type >= AtOffset {
		o.Value = r.u64()
	}
	return o
}

// list reads a count and as many elements. It allocates only for those that are there.
func list[T any](r *frameReader, element func() T) (all []T) {
	for n := r.u32(); n > 0 && !r.Bad; n-- {
		all = append(all, element())
	}
	return all
}
