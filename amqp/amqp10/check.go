package amqp10

import (
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// The faults of an encoded value.
var (
	errTruncated = errors.New("a value ends early")
	errExcess    = errors.New("a list, map or array has more bytes than its elements")
	errOddMap    = errors.New("a map has a key without a value")
	errDepth     = fmt.Errorf("values nest deeper than %d levels", maxDepth)
	errEmptiness = errors.New("arrays have too many elements without bytes")
)

// A codeError is a format code that does not exist. An error of one byte needs no allocation, which matters for streams
// whose messages are not AMQP 1.0.
type codeError byte

func (e codeError) Error() string { return fmt.Sprintf("%#02x is no format code", byte(e)) }

// maxDepth limits the lists, maps, arrays and descriptors around a value.
const maxDepth = 2 * amqp.MaxTableDepth

// defined tells which format codes exist. Spec: 1.6.
var defined = func() (is [256]bool) {
	for _, code := range []byte{
		codeNull, codeTrue, codeFalse, codeUint0, codeUlong0, codeList0, codeUbyte, codeByte, codeSmallUint,
		codeSmallUlong, codeSmallInt, codeSmallLong, codeBoolean, codeUshort, codeShort, codeUint, codeInt, codeFloat,
		codeChar, codeDecimal32, codeUlong, codeLong, codeDouble, codeTimestamp, codeDecimal64, codeDecimal128,
		codeUUID,
	} {
		is[code] = true
	}
	for _, code := range []byte{codeBinary, codeString, codeSymbol, codeList, codeMap, codeArray} {
		is[code], is[code|wide] = true, true
	}
	return is
}()

// simpleSizes has the size of a value with its format code, for the codes of a fixed width; shortText for a narrow
// binary, string or symbol; 0 for all other codes.
var simpleSizes = func() (sizes [256]uint8) {
	for code := codeNull; code < codeBinary; code++ {
		if defined[code] {
			sizes[code] = 1 + 1<<(code>>4-4)>>1
		}
	}
	sizes[codeBinary], sizes[codeString], sizes[codeSymbol] = shortText, shortText, shortText
	return sizes
}()

const shortText = 255

// simpleSize is the quick way through the usual values. It returns where the contents of the first value in b begin and
// end. end is 0 unless the value is valid, has no descriptor, and is of a fixed width or a short text.
func simpleSize(b []byte) (start, end int) {
	if len(b) < 2 {
		return 0, 0
	}
	start, end = 1, int(simpleSizes[b[0]])
	if end == shortText {
		start, end = 2, 2+int(b[1])
	}
	if end > len(b) {
		return 0, 0
	}
	return start, end
}

// isSimple reports whether v is valid without a checker: it has no elements, or a short list of simple values.
func (v value) isSimple() bool {
	if v.code != codeList || len(v.data) == 0 {
		return v.code < codeList && defined[v.code]
	}
	count, at := int(v.data[0]), 1
	for ; count > 0 && at < len(v.data); count-- {
		size := int(simpleSizes[v.data[at]])
		if size == shortText && at+1 < len(v.data) {
			size = 2 + int(v.data[at+1])
		} else if size == 0 || size == shortText {
			return false
		}
		at += size
	}
	return count == 0 && at == len(v.data)
}

// A checker validates encoded values, in time proportional to their bytes. It does not check that strings are UTF-8.
type checker struct {
	// An array of nulls declares any number of elements in ten bytes, and each would take memory in a decoder. empty
	// is the number of such elements that may still come.
	empty uint64

	elements uint64 // of all lists, maps and arrays so far
}

// Elements returns the number of values inside r, at all levels, up to the first fault. A decoder allocates for each.
func (r Raw) Elements() uint64 {
	c := newChecker(len(r))
	c.value(r, 0) // a decoder reports the fault
	return c.elements
}

// newChecker returns a checker for the values in size bytes.
func newChecker(size int) checker { return checker{empty: 1024 + uint64(size)} }

// value checks the first value in b, which lies depth levels deep, and returns the bytes after the value.
func (c *checker) value(b []byte, depth int) (rest []byte, err error) {
	code, b, err := c.constructor(b, depth)
	if err != nil {
		return nil, err
	}
	return c.valueAs(code, b, depth)
}

// constructor checks any descriptors at the start of b, and returns the format code behind them.
func (c *checker) constructor(b []byte, depth int) (code byte, rest []byte, err error) {
	for ; len(b) > 0 && b[0] == codeDescribed; depth++ {
		switch {
		case depth >= maxDepth:
			return 0, nil, errDepth
		case len(b) > 2 && b[1] == codeSmallUlong:
			b = b[3:]
			continue
		case len(b) < 2:
			return 0, nil, errTruncated
		}
		b, err = c.valueAs(b[1], b[2:], depth+1)
		if err != nil {
			return 0, nil, err
		}
	}
	if len(b) == 0 {
		return 0, nil, errTruncated
	}
	return b[0], b[1:], nil
}

// valueAs is value for a value whose format code is not in b.
func (c *checker) valueAs(code byte, b []byte, depth int) (rest []byte, err error) {
	if !defined[code] {
		return nil, codeError(code)
	}
	v, rest := cutAs(code, b)
	switch {
	case v.code == 0:
		return nil, errTruncated
	case code < codeList:
		return rest, nil
	case depth >= maxDepth:
		return nil, errDepth
	}
	count, elements, ok := cutSize(code, v.data)
	c.elements += count
	switch {
	case !ok:
		return nil, errTruncated
	case v.kind() == codeMap && count%2 != 0:
		return nil, errOddMap
	case v.kind() == codeArray:
		elements, err = c.array(elements, count, depth+1)
	default:
		for ; count > 0 && err == nil; count-- {
			if _, size := simpleSize(elements); size > 0 {
				elements = elements[size:]
			} else {
				elements, err = c.value(elements, depth+1)
			}
		}
	}
	if err == nil && len(elements) > 0 {
		err = errExcess
	}
	return rest, err
}

// array checks the constructor and the elements of an array.
func (c *checker) array(b []byte, count uint64, depth int) (rest []byte, err error) {
	if count == 0 && len(b) == 0 { // some encoders leave the constructor out
		return nil, nil
	}
	code, b, err := c.constructor(b, depth)
	if err == nil && code>>4 == codeNull>>4 {
		if count > c.empty {
			return nil, errEmptiness
		}
		c.empty -= count
	}
	for ; count > 0 && err == nil; count-- {
		b, err = c.valueAs(code, b, depth)
	}
	return b, err
}
