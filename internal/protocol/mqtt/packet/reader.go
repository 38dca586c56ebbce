package packet

import (
	"bytes"
	"encoding/binary"
	"unicode/utf8"
)

// A packetReader consumes the variable part of a packet. After the first error it returns zeros.
type packetReader struct {
	rest []byte
	err  *Error
}

func (r *packetReader) fail(code Code, format string, args ...any) {
	if r.err == nil {
		r.rest, r.err = nil, Errorf(code, format, args...)
	}
}

// result returns the first error, and requires that all is consumed.
func (r *packetReader) result() error {
	if len(r.rest) > 0 {
		r.fail(MalformedPacket, "%d bytes follow the end of a packet", len(r.rest))
	}
	if r.err == nil {
		return nil
	}
	return r.err
}

func (r *packetReader) take(n int) []byte {
	if n > len(r.rest) {
		r.fail(MalformedPacket, "a packet ends in the middle of a field")
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *packetReader) uint8() uint8 {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *packetReader) uint16() uint16 {
	if b := r.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (r *packetReader) uint32() uint32 {
	if b := r.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *packetReader) varint() (n int) {
	for shift := 0; shift < 28; shift += 7 {
		b := r.uint8()
		n |= int(b&0x7f) << shift
		if b == 0 && shift > 0 { // Spec: 1.5.5
			r.fail(MalformedPacket, "a variable byte integer has more bytes than it needs")
			return 0
		}
		if b < 0x80 {
			return n
		}
	}
	r.fail(MalformedPacket, "a variable byte integer has more than four bytes")
	return 0
}

// binary returns binary data. The result is nil only after an error.
func (r *packetReader) binary() []byte { return r.take(int(r.uint16())) }

// text returns a string. The result is nil only after an error.
func (r *packetReader) text() []byte {
	b := r.binary()
	if !IsText(b) {
		r.fail(MalformedPacket, "a string is not UTF-8, or contains a null character")
		return nil
	}
	return b
}

// packetID returns a packet identifier. Spec: 2.2.1.
func (r *packetReader) packetID() uint16 {
	id := r.uint16()
	if id == 0 {
		r.fail(ProtocolError, "a packet identifier is 0")
	}
	return id
}

// IsText reports whether b may be sent as a string. Spec: 1.5.4.
func IsText(b []byte) bool {
	return len(b) <= StringMax && utf8.Valid(b) && bytes.IndexByte(b, 0) < 0
}

// IsTopic reports whether b is a topic name: a string that is not empty, and has no wildcard. Spec: 4.7.3.
func IsTopic(b []byte) bool {
	var all byte
	for _, c := range b {
		if c <= '+' && (c == '+' || c == '#' || c == 0) {
			return false
		}
		all |= c
	}
	return len(b) > 0 && len(b) <= StringMax && (all < utf8.RuneSelf || utf8.Valid(b))
}

// IsFilter reports whether the string b is a topic filter: each wildcard is a whole level, and # is the last level.
// Spec: 4.7.1.
func IsFilter(b []byte) bool {
	for i, c := range b {
		if c != '+' && c != '#' {
			continue
		}
		last := i == len(b)-1
		if i > 0 && b[i-1] != '/' || !last && (c == '#' || b[i+1] != '/') {
			return false
		}
	}
	return len(b) > 0
}
