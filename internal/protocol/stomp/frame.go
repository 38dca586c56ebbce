package stomp

import (
	"bytes"
	"strconv"

	"github.com/warrenmq/warren/amqp"
)

// A version is a version of STOMP. The versions differ in how they escape headers.
type version uint8

const (
	v10 version = iota
	v11
	v12
)

var versionNames = [...]string{v10: "1.0", v11: "1.1", v12: "1.2"}

func (v version) String() string { return versionNames[v] }

// The limits of a frame's head, which is its command and its headers. A message with such headers fits the default
// frame_max of AMQP 0-9-1.
const (
	headMax    = 64 << 10 // bytes
	headersMax = 256
)

// A frame is a decoded frame. Its strings and slices refer to the input or to the decoder, and are valid until the
// decoder's next call. Clone whatever is kept.
type frame struct {
	command string
	headers []header // the first of each name, without escapes
	body    []byte
	encoded []byte // the whole frame, as it has arrived
}

type header struct{ name, value string }

// lookup returns the value of the header called name.
func (f *frame) lookup(name string) (value string, ok bool) {
	for _, h := range f.headers {
		if h.name == name {
			return h.value, true
		}
	}
	return "", false
}

// get is lookup for a header whose absence is like an empty value.
func (f *frame) get(name string) string {
	value, _ := f.lookup(name)
	return value
}

// flag returns the value of a boolean header, or otherwise if the frame has no such header.
func (f *frame) flag(name string, otherwise bool) (bool, error) {
	value, ok := f.lookup(name)
	if !ok {
		return otherwise, nil
	}
	b, err := strconv.ParseBool(value)
	if err != nil {
		return false, errHeader(name, value, "true or false")
	}
	return b, nil
}

// A decoder finds the frames in a client's input. It allocates only to grow its two buffers. It remembers how far it
// has searched an incomplete frame, so its cost does not depend on the pieces in which the frame arrives.
type decoder struct {
	version version
	sizeMax int // bytes of a frame

	frame frame  // the result of decode; after an error, the headers before the fault
	text  []byte // the headers of frame that had escapes

	// of the incomplete frame, in bytes
	searched int
	head     int // with the empty line; 0 until that line has arrived
	size     int // 0 until it is known
}

// decode decodes the frame with which data begins, and reports whether that frame is complete. If not, the next call
// must have the same data, followed by more. data must not begin with the end of a line. The error is a *fault.
func (d *decoder) decode(data []byte) (complete bool, err error) {
	data = data[:min(len(data), d.sizeMax)]
	parsed := d.head == 0
	d.frame = frame{headers: d.frame.headers[:0]}
	if parsed {
		if err := d.findHead(data); err != nil || d.head == 0 {
			return false, err
		}
		if err := d.parseHead(data[:d.head]); err != nil {
			return false, err
		}
	}
	if d.size == 0 {
		if i := bytes.IndexByte(data[d.searched:], 0); i >= 0 {
			d.size = d.searched + i + 1
		}
		d.searched = len(data)
	}
	complete = d.size > 0 && d.size <= len(data)
	if !complete && len(data) < d.sizeMax {
		return false, nil
	}
	if !parsed { // the input may have moved
		d.parseHead(data[:d.head])
	}
	switch {
	case !complete:
		return false, d.errTooLarge()
	case data[d.size-1] != 0:
		return false, faultf(badFrame, "the body is longer than its content-length of %d bytes", d.size-d.head-1)
	}
	d.frame.body, d.frame.encoded = data[d.head:d.size-1], data[:d.size]
	d.searched, d.head, d.size = 0, 0, 0
	return true, nil
}

func (d *decoder) errTooLarge() error {
	return faultf(frameTooLarge, "a frame may have at most %d bytes (stomp.max_frame_size)", d.sizeMax)
}

// findHead sets d.head if data has the empty line behind the headers.
func (d *decoder) findHead(data []byte) error {
	data = data[:min(len(data), headMax)]
	from, end := d.searched, len(data)
	for at := max(from-2, 0); d.head == 0; {
		i := bytes.IndexByte(data[at:], '\n')
		if i < 0 {
			break
		}
		at += i + 1
		if rest := bytes.TrimPrefix(data[at:], []byte{'\r'}); len(rest) > 0 && rest[0] == '\n' {
			d.head = len(data) - len(rest) + 1
			end = d.head
		}
	}
	d.searched = end
	switch {
	case bytes.IndexByte(data[from:end], 0) >= 0:
		return faultf(badFrame, "a frame has a zero byte before the empty line that ends its headers")
	case d.head == 0 && end == d.sizeMax:
		return d.errTooLarge()
	case d.head == 0 && end == headMax:
		return faultf(frameTooLarge, "the headers of a frame may have at most %d bytes", headMax)
	}
	return nil
}

// parseHead sets the command and the headers of d.frame, and d.size if there is a content-length.
func (d *decoder) parseHead(head []byte) error {
	f := &d.frame
	command, head, _ := bytes.Cut(head, []byte{'\n'})
	command, crlf := bytes.CutSuffix(command, []byte{'\r'})
	f.command, d.text = amqp.StringView(command), d.text[:0]
	// Before 1.2 a carriage return is a character like any other, but some clients end all their lines with one.
	crlf = crlf || d.version == v12
	// Spec: "Value Encoding". CONNECT has no escapes, so that servers of 1.0 can read it.
	escaped := d.version != v10 && f.command != "CONNECT"
	for n := 0; len(head) > len("\r\n") || len(head) == 2 && head[0] != '\r'; n++ {
		var line []byte
		line, head, _ = bytes.Cut(head, []byte{'\n'})
		if crlf {
			line = bytes.TrimSuffix(line, []byte{'\r'})
		}
		if n == headersMax {
			return faultf(frameTooLarge, "a frame may have at most %d headers", headersMax)
		}
		if err := d.parseHeader(line, escaped); err != nil {
			return err
		}
	}
	text, ok := f.lookup("content-length")
	if !ok {
		return nil
	}
	length, err := strconv.ParseUint(text, 10, 64)
	switch {
	case err != nil:
		return errHeader("content-length", text, "a number of bytes")
	case length >= uint64(d.sizeMax-d.head):
		return d.errTooLarge()
	}
	d.size = d.head + int(length) + 1
	return nil
}

// parseHeader adds the header in a line to d.frame, unless the frame has a header of that name.
func (d *decoder) parseHeader(line []byte, escaped bool) error {
	name, value, ok := bytes.Cut(line, []byte{':'})
	if !ok || len(name) == 0 {
		return faultf(badFrame, "the line %s is not of the form name:value", quote(amqp.StringView(line)))
	}
	if escaped && bytes.IndexByte(line, '\\') >= 0 {
		plainName, nameOK := d.unescape(name)
		plainValue, valueOK := d.unescape(value)
		if nameOK && valueOK {
			name, value = plainName, plainValue
		} else if d.frame.command != "STOMP" { // Quirk: stomp.py 9.0.0 does not escape the password in that frame
			return faultf(badFrame, `the header %s has an escape other than \n, \r, \c and \\`,
				quote(amqp.StringView(line)))
		}
	}
	if _, repeated := d.frame.lookup(amqp.StringView(name)); !repeated { // Spec: "Repeated Header Entries"
		d.frame.headers = append(d.frame.headers, header{amqp.StringView(name), amqp.StringView(value)})
	}
	return nil
}

// unescaped has the characters that the escapes stand for, by the character behind the backslash.
var unescaped = [256]byte{'n': '\n', 'r': '\r', 'c': ':', '\\': '\\'}

// unescape returns s without its escapes, as a part of d.text.
func (d *decoder) unescape(s []byte) (_ []byte, ok bool) {
	start := len(d.text)
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '\\' {
			i++
			if i == len(s) || unescaped[s[i]] == 0 {
				return nil, false
			}
			c = unescaped[s[i]]
		}
		d.text = append(d.text, c)
	}
	return d.text[start:], true
}

// shrink releases the decoder's buffers, and its references to the input.
func (d *decoder) shrink() { d.frame, d.text = frame{}, nil }

// lineEnds returns the number of bytes at the start of data that are heart-beats, or other ends of lines.
func lineEnds(data []byte) (n int) {
	for n < len(data) && (data[n] == '\n' || data[n] == '\r') {
		n++
	}
	return n
}
