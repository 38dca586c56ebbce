package amqp10

import (
	"encoding/binary"
	"math"
)

// The format codes. The upper four bits of a code give the width of its value, or of its size.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBoolean    = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wide is added to the codes from codeBinary on if size and count have four bytes instead of one.
	wide = 0x10
)

// The descriptors of a message's sections, in the order of the sections.
const (
	sectionHeader = 0x70 + iota
	sectionDeliveryAnnotations
	sectionAnnotations
	sectionProperties
	sectionApplication
	sectionData
	sectionSequence
	sectionValue
	sectionFooter
)

var be = binary.BigEndian

// A value is an encoded value. The zero value stands for a missing or malformed value.
type value struct {
	data []byte // after the format code and the size
	code byte
}

// cut returns the first value in b, without any descriptor, and the remaining bytes.
func cut(b []byte) (v value, rest []byte) {
	if len(b) > 0 && b[0] != codeDescribed {
		return cutAs(b[0], b[1:])
	}
	code, b := cutConstructor(b)
	return cutAs(code, b)
}

// cutConstructor returns the format code at the start of b, or 0 if there is none. It skips descriptors.
func cutConstructor(b []byte) (code byte, rest []byte) {
	for len(b) > 1 && b[0] == codeDescribed {
		_, b = cutAs(b[1], b[2:])
	}
	if len(b) == 0 {
		return 0, nil
	}
	return b[0], b[1:]
}

// cutAs is cut for a value whose format code is not in b.
func cutAs(code byte, b []byte) (v value, rest []byte) {
	var size uint64
	switch {
	case code < codeNull:
		return value{}, nil
	case code < codeBinary:
		size = 1 << (code>>4 - 4) >> 1 // 0, 1, 2, 4, 8 or 16
	default:
		var ok bool
		size, b, ok = cutSize(code, b)
		if !ok {
			return value{}, nil
		}
	}
	if size > uint64(len(b)) {
		return value{}, nil
	}
	return value{b[:size], code}, b[size:]
}

// cutSize reads the size or the count of a value with the given format code.
func cutSize(code byte, b []byte) (n uint64, rest []byte, ok bool) {
	switch {
	case code&wide == 0 && len(b) >= 1:
		return uint64(b[0]), b[1:], true
	case len(b) >= 4:
		return uint64(be.Uint32(b)), b[4:], true
	}
	return 0, nil, false
}

// kind returns the format code of v without wide.
func (v value) kind() byte {
	if v.code >= codeBinary {
		return v.code &^ wide
	}
	return v.code
}

// text returns the bytes of a string, a symbol or a binary.
func (v value) text() (s []byte, ok bool) {
	if k := v.kind(); k == codeString || k == codeSymbol || k == codeBinary {
		return v.data, true
	}
	return nil, false
}

// unsigned returns an unsigned integer of any width.
func (v value) unsigned() (n uint64, ok bool) {
	switch v.code {
	case codeUbyte, codeUshort, codeUint0, codeSmallUint, codeUint, codeUlong0, codeSmallUlong, codeUlong:
		for _, c := range v.data {
			n = n<<8 | uint64(c)
		}
		return n, true
	}
	return 0, false
}

func (v value) isList() bool { return v.kind() == codeList || v.code == codeList0 }

func (v value) isTrue() bool { return v.code == codeTrue || v.code == codeBoolean && v.data[0] != 0 }

// A sequence reads the elements of a list or an array, or the keys and values of a map in turn.
type sequence struct {
	rest  []byte
	left  uint64 // elements, as declared
	array bool
	code  byte // of all elements of an array
}

// elements returns the elements of v; none if v is not a list, a map or an array.
func (v value) elements() (s sequence) {
	if v.code < codeList {
		return s
	}
	s.left, s.rest, _ = cutSize(v.code, v.data)
	s.array = v.kind() == codeArray
	if s.array {
		s.code, s.rest = cutConstructor(s.rest)
	}
	return s
}

// copyElements sets the start of to to the first elements of v, which is a list or the zero value.
func (v value) copyElements(to []value) {
	if v.code < codeList {
		return
	}
	var s sequence // not from elements, whose result is copied
	s.left, s.rest, _ = cutSize(v.code, v.data)
	for i := 0; s.left > 0 && i < len(to); i++ {
		e := s.next()
		to[i].data, to[i].code = e.data, e.code
	}
}

// next returns the next element. A malformed element ends the sequence.
func (s *sequence) next() (v value) {
	switch start, end := simpleSize(s.rest); {
	case s.left == 0:
		return v
	case s.array:
		v, s.rest = cutAs(s.code, s.rest)
	case end > 0:
		v, s.rest = value{s.rest[start:end], s.rest[0]}, s.rest[end:]
	default:
		v, s.rest = cut(s.rest)
	}
	s.left--
	if v.code == 0 {
		s.left = 0
	}
	return v
}

// appendText appends a binary, a string or a symbol.
func appendText[T string | []byte](b []byte, code byte, s T) []byte {
	return append(appendSize(b, code, len(s)), s...)
}

// appendSize appends the bytes before the contents of a binary, a string or a symbol.
func appendSize(b []byte, code byte, size int) []byte {
	if size <= math.MaxUint8 {
		return append(b, code, byte(size))
	}
	return be.AppendUint32(append(b, code|wide), uint32(size))
}

// wideHead is the size of a wide list or map before its elements: format code, size and count.
const wideHead = 9

// begin starts a list, a map or an array. at is for end.
func begin(b []byte, code byte) (_ []byte, at int) {
	return append(b, code|wide, 0, 0, 0, 0, 0, 0, 0, 0), len(b)
}

// end completes a list or a map with count elements, in the narrow form if they fit.
func end(b []byte, at, count int) []byte {
	elements := b[at+wideHead:]
	if len(elements) < math.MaxUint8 {
		return append(append(b[:at], b[at]&^wide, byte(1+len(elements)), byte(count)), elements...)
	}
	return endWide(b, at, count)
}

// endWide is end for the wide form.
func endWide(b []byte, at, count int) []byte {
	be.PutUint32(b[at+1:], uint32(len(b)-at-5))
	be.PutUint32(b[at+5:], uint32(count))
	return b
}
