package rocketmq

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"

	"github.com/warrenmq/warren/amqp"
)

// This file has the frames, which RocketMQ calls commands: size, format and size of the header, header, body.

var be = binary.BigEndian

// Sizes in bytes.
const (
	prefixSize = 8         // of a frame before its header
	frameMax   = 16 << 20  // as in RocketMQ
	headerMax  = 256 << 10 // JSON takes up to six bytes for each byte of the properties
)

// fieldsMax is the most fields in a header. Clients send about 20.
const fieldsMax = 64

// The formats of a header.
const (
	jsonFormat   = 0
	binaryFormat = 1
)

// The bits of a header's flag.
const (
	flagAnswer = 1
	flagOneWay = 2
)

// version5 is the number of RocketMQ 5.0.0 in a header. Java sends SQL only to a broker that names a recent version.
const version5 = 413

// A call is what the answer to a request needs.
type call struct {
	code, opaque int32
	oneWay       bool
}

// A command is a parsed frame. Its slices, and the strings from its methods, are valid until the next parse.
type command struct {
	call
	isAnswer bool
	version  int32
	language string
	fields   []field
	body     []byte
	err      error // of the first field that a method has found malformed

	in      bytes.Buffer
	decoder jsontext.Decoder
	texts   []byte // the strings of a header in JSON
}

type field struct{ name, value []byte }

var commands = sync.Pool{New: func() any { return new(command) }}

// release returns r to the pool.
func (r *command) release() {
	clear(r.fields[:cap(r.fields)])
	r.body, r.in = nil, bytes.Buffer{}
	r.decoder.Reset(&r.in)
	commands.Put(r)
}

// cutPrefix returns the sizes of a frame with its prefix, and of its header.
func cutPrefix(prefix []byte) (frame, header int, err error) {
	size, header := int64(be.Uint32(prefix))+4, int(be.Uint32(prefix[4:])&0xffffff)
	switch {
	case size > frameMax:
		return 0, 0, fmt.Errorf("a frame of %d bytes is larger than %d", size, frameMax)
	case prefix[4] > binaryFormat:
		return 0, 0, fmt.Errorf("a header has the unknown format %d", prefix[4])
	case header > headerMax || int64(prefixSize+header) > size:
		return 0, 0, fmt.Errorf("a header of %d bytes is too large for its frame, or larger than %d", header, headerMax)
	}
	return int(size), header, nil
}

// parse parses a frame, or its beginning up to the end of the header. The frame must have passed cutPrefix.
func (r *command) parse(frame []byte) (err error) {
	_, size, _ := cutPrefix(frame)
	header := frame[prefixSize : prefixSize+size]
	r.call, r.version, r.language, r.fields, r.err = call{}, 0, "", r.fields[:0], nil
	r.body = frame[prefixSize+size:]
	var flag int32
	if frame[4] == jsonFormat {
		flag, err = r.parseJSON(header)
	} else {
		flag, err = r.parseBinary(header)
	}
	r.isAnswer, r.oneWay = flag&flagAnswer != 0, flag&flagOneWay != 0
	if err != nil {
		return fmt.Errorf("malformed header: %w", err)
	}
	return nil
}

var errManyFields = fmt.Errorf("it has more than %d fields", fieldsMax)

// languages has the names for the numbers in a binary header.
var languages = []string{
	"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST",
}

func (r *command) parseBinary(header []byte) (flag int32, err error) {
	const fixedSize = 13
	c := amqp.Cursor{Rest: header}
	fixed := c.Take(fixedSize)
	takeSized(&c, 4) // remark
	rest := amqp.Cursor{Rest: takeSized(&c, 4)}
	for len(rest.Rest) > 0 && !rest.Bad {
		if len(r.fields) == fieldsMax {
			return 0, errManyFields
		}
		r.fields = append(r.fields, field{takeSized(&rest, 2), takeSized(&rest, 4)})
	}
	if c.Bad || rest.Bad {
		return 0, errors.New("it ends too early")
	}
	r.code, r.version = int32(be.Uint16(fixed)), int32(be.Uint16(fixed[3:]))
	r.opaque = int32(be.Uint32(fixed[5:]))
	if int(fixed[2]) < len(languages) {
		r.language = languages[fixed[2]]
	}
	return int32(be.Uint32(fixed[9:])), nil
}

// takeSized takes some bytes that follow their length, which has a width in bytes.
func takeSized(c *amqp.Cursor, width uint64) []byte {
	var size uint64
	for _, b := range c.Take(width) {
		size = size<<8 | uint64(b)
	}
	return c.Take(size)
}

// lenientJSON accepts what RocketMQ does. Invalid UTF-8 becomes U+FFFD.
var lenientJSON = jsontext.AllowInvalidUTF8(true)

var uncheckedNames = jsontext.AllowDuplicateNames(true)

// errJSON stands for the decoder's errors, which quote their input.
var errJSON = errors.New("it is not a JSON object of the expected form")

func (r *command) parseJSON(header []byte) (flag int32, err error) {
	r.in, r.texts = *bytes.NewBuffer(header), r.texts[:0]
	r.decoder.Reset(&r.in, lenientJSON, uncheckedNames)
	err = r.eachMember(func(name []byte) error {
		if string(name) == "extFields" && r.decoder.PeekKind() == '{' {
			return r.eachMember(r.addField)
		}
		value, err := r.readText()
		var number *int32
		switch string(name) {
		case "code":
			number = &r.code
		case "opaque":
			number = &r.opaque
		case "version":
			number = &r.version
		case "flag":
			number = &flag
		case "language":
			r.language = amqp.StringView(value)
		}
		if number != nil {
			n, malformed := strconv.ParseInt(amqp.StringView(value), 10, 32)
			if malformed != nil {
				return errJSON
			}
			*number = int32(n)
		}
		return err
	})
	return flag, err
}

// eachMember reads an object. take has to read the value of each member.
func (r *command) eachMember(take func(name []byte) error) error {
	if begin, _ := r.decoder.ReadToken(); begin.Kind() != '{' {
		return errJSON
	}
	for r.decoder.PeekKind() != '}' {
		name, err := r.readText()
		if err == nil {
			err = take(name)
		}
		if err != nil {
			return err
		}
	}
	if _, err := r.decoder.ReadToken(); err != nil {
		return errJSON
	}
	return nil
}

func (r *command) addField(name []byte) error {
	if len(r.fields) == fieldsMax {
		return errManyFields
	}
	value, err := r.readText()
	r.fields = append(r.fields, field{name, value})
	return err
}

// readText returns the contents of a string, nothing for null, and any other value as it is written. C++ writes some
// fields as numbers.
func (r *command) readText() ([]byte, error) {
	value, err := r.decoder.ReadValue()
	start := len(r.texts)
	switch {
	case err != nil:
		return nil, errJSON
	case value.Kind() == '"':
		r.texts, _ = jsontext.AppendUnquote(r.texts, value) // see lenientJSON
	case value.Kind() != 'n':
		r.texts = append(r.texts, value...)
	}
	return r.texts[start:len(r.texts):len(r.texts)], nil
}

// bytes returns a field; nil if it is missing.
func (r *command) bytes(name string) []byte {
	for i := range r.fields {
		if string(r.fields[i].name) == name {
			return r.fields[i].value
		}
	}
	return nil
}

// text returns a field; "" if it is missing.
func (r *command) text(name string) string { return amqp.StringView(r.bytes(name)) }

// required stands for the default of a field that has none.
const required = math.MinInt64

// number returns a field, or the default if it is missing.
func (r *command) number(name string, otherwise int64) int64 {
	text := r.text(name)
	if text == "" && otherwise != required {
		return otherwise
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil && r.err == nil {
		r.err = refusef(invalidParameter, "the field '%s' must be a whole number", name)
	}
	return n
}

// A pair is a field of a header that the broker sends.
type pair struct {
	name, text string
	number     int64
	isNumber   bool
}

func text(name, value string) pair         { return pair{name: name, text: value} }
func number(name string, value int64) pair { return pair{name: name, number: value, isNumber: true} }

// A header is that of a frame that the broker sends. Clients read JSON, whatever format they write.
type header struct {
	code, opaque, flag int32
	remark             string
}

// appendFrame appends a frame.
func (h header) appendFrame(b, body []byte, fields ...pair) []byte {
	return append(h.appendHead(b, len(body), fields...), body...)
}

// appendHead appends a frame without its body.
func (h header) appendHead(b []byte, bodySize int, fields ...pair) []byte {
	start := len(b)
	b = strconv.AppendInt(append(append(b, make([]byte, prefixSize)...), `{"code":`...), int64(h.code), 10)
	b = strconv.AppendInt(append(b, `,"language":"JAVA","version":`...), version5, 10)
	b = strconv.AppendInt(append(b, `,"opaque":`...), int64(h.opaque), 10)
	b = strconv.AppendInt(append(b, `,"flag":`...), int64(h.flag), 10)
	if h.remark != "" {
		b = appendQuoted(append(b, `,"remark":`...), h.remark)
	}
	b = append(b, `,"extFields":{`...)
	for i, f := range fields {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(b, '"'), f.name...), `":`...)
		if f.isNumber {
			b = append(strconv.AppendInt(append(b, '"'), f.number, 10), '"')
		} else {
			b = appendQuoted(b, f.text)
		}
	}
	b = append(b, "}}"...)
	be.PutUint32(b[start+4:], uint32(len(b)-start-prefixSize))
	be.PutUint32(b[start:], uint32(len(b)-start-4+bodySize))
	return b
}

// appendQuoted appends a string of JSON. Invalid UTF-8 becomes U+FFFD.
func appendQuoted(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s)
	return b
}
