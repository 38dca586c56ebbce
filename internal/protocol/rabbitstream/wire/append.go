package wire

import (
	"encoding/binary"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Frame is a frame of the server that is being appended to a buffer. Each method appends a field; End returns the
// buffer.
type Frame struct {
	b  []byte
	at int // of the frame's size in b
}

// Begin begins a frame of version 1 at the end of b.
func Begin(b []byte, key Key) Frame { return begin(b, key, 1) }

func begin(b []byte, key Key, version uint16) Frame {
	return Frame{b, len(b)}.U32(0).U16(uint16(key)).U16(version)
}

// Respond begins the response to c at the end of b, with a code.
func Respond(b []byte, c *Command, code Code) Frame {
	return Begin(b, c.Key|Response).U32(c.Correlation).Code(code)
}

// U8 appends a number of one byte. U16, U32 and U64 append longer ones.
func (f Frame) U8(n uint8) Frame { return Frame{append(f.b, n), f.at} }

// U16 is like U8.
func (f Frame) U16(n uint16) Frame { return Frame{binary.BigEndian.AppendUint16(f.b, n), f.at} }

// U32 is like U8.
func (f Frame) U32(n uint32) Frame { return Frame{binary.BigEndian.AppendUint32(f.b, n), f.at} }

// U64 is like U8.
func (f Frame) U64(n uint64) Frame { return Frame{binary.BigEndian.AppendUint64(f.b, n), f.at} }

// Code appends a response code.
func (f Frame) Code(c Code) Frame { return f.U16(uint16(c)) }

// Count appends the number of elements of a list, which the caller appends next.
func (f Frame) Count(n int) Frame { return f.U32(uint32(n)) }

// Text appends a string of at most 65,535 bytes.
func (f Frame) Text(s string) Frame { return Frame{append(f.U16(uint16(len(s))).b, s...), f.at} }

// Texts appends a list of strings.
func (f Frame) Texts(list []string) Frame {
	f = f.Count(len(list))
	for _, s := range list {
		f = f.Text(s)
	}
	return f
}

// Properties appends a map.
func (f Frame) Properties(ps Properties) Frame {
	f = f.Count(len(ps))
	for _, p := range ps {
		f = f.Text(p.Name).Text(p.Value)
	}
	return f
}

// End completes the frame, and returns the buffer.
func (f Frame) End() []byte { return f.endWith(0) }

// endWith is End for a frame to which the caller adds more bytes.
func (f Frame) endWith(more int) []byte {
	binary.BigEndian.PutUint32(f.b[f.at:], uint32(len(f.b)-f.at-SizeBytes+more))
	return f.b
}

// AppendDeliver appends a Deliver without its end: size bytes of entries, which the caller must send next. committed is
// the offset of the stream's last chunk; version 1 does not have it.
func AppendDeliver(b []byte, version uint16, subscription uint8, committed uint64, h *chunk.Header, size int) []byte {
	const (
		magic        = 0x50 // and version 0
		userMessages = 0    // the only type of chunk that clients get
		epoch        = 1    // a chunk does not record its leader, and clients do not use it
	)
	f := begin(b, Deliver, version).U8(subscription)
	if version == 2 {
		f = f.U64(committed)
	}
	f = f.U8(magic).U8(userMessages).U16(h.Entries).U32(h.Count).U64(uint64(h.Time)).U64(epoch).U64(h.Offset)
	// The sizes of the trailer and the Bloom filter, which are never sent, and three reserved bytes.
	return f.U32(h.CRC).U32(uint32(size)).U32(0).U32(0).endWith(size)
}
