package amqp

import (
	"encoding/binary"
	"unsafe"
)

// A Cursor reads fields of Warren's own encodings, on disk and between nodes. The first fault sets Bad, and all later
// fields are zero.
type Cursor struct {
	Rest []byte // bytes after the last field
	Bad  bool   // the bytes ended early, or a number was malformed
}

// Take returns the next n bytes, which are not copied.
func (c *Cursor) Take(n uint64) []byte {
	if c.Bad || n > uint64(len(c.Rest)) {
		c.Bad = true
		return nil
	}
	b := c.Rest[:n:n]
	c.Rest = c.Rest[n:]
	return b
}

// Octet returns the next byte.
func (c *Cursor) Octet() byte {
	if b := c.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// Uvarint returns the next number, as binary.AppendUvarint writes it.
func (c *Cursor) Uvarint() uint64 {
	n, size := binary.Uvarint(c.Rest)
	if c.Bad || size <= 0 {
		c.Bad = true
		return 0
	}
	c.Rest = c.Rest[size:]
	return n
}

// Varint returns the next signed number, as binary.AppendVarint writes it.
func (c *Cursor) Varint() int64 {
	n := c.Uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// AppendUvarints appends numbers for Cursor.Uvarint.
func AppendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// AppendSized appends value behind a uvarint with its length.
func AppendSized[T ~string | ~[]byte](b []byte, value T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// StringView returns b as a string without copying it. The string is valid as long as b does not change.
func StringView(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
