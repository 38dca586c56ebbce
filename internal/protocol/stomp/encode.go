package stomp

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// heartbeat is an encoded heart-beat.
const heartbeat = "\n"

// escapes has for each version the characters that are escaped in the value of a header. STOMP 1.0 has no escapes, but
// a line feed would begin another header. So a client of 1.0 reads \n in its place.
var escapes = [...][256]byte{
	v10: {'\n': 'n'},
	v11: {'\n': 'n', ':': 'c', '\\': '\\'},
	v12: {'\n': 'n', ':': 'c', '\\': '\\', '\r': 'r'},
}

// appendEscaped appends the value of a header, or a part of that value. s must have no zero byte.
func (v version) appendEscaped(b []byte, s string) []byte {
	table, from := &escapes[v], 0
	for i := range len(s) {
		if c := table[s[i]]; c != 0 {
			b, from = append(append(b, s[from:i]...), '\\', c), i+1
		}
	}
	return append(b, s[from:]...)
}

// appendHeader appends a header with its line feed. It appends nothing if a frame cannot have that header. Many clients
// take any zero byte in the headers for the end of the frame.
func (v version) appendHeader(b []byte, name, value string) []byte {
	if name == "" || strings.IndexByte(name, 0) >= 0 || strings.IndexByte(value, 0) >= 0 ||
		v == v10 && strings.IndexByte(name, ':') >= 0 {
		return b
	}
	b = append(v.appendEscaped(b, name), ':')
	return append(v.appendEscaped(b, value), '\n')
}

const contentLength = "\ncontent-length:"

// appendLength appends the last header of a frame with a body, and the empty line. The body and a zero byte follow.
func appendLength(b []byte, size int) []byte {
	return append(strconv.AppendInt(append(b, contentLength[1:]...), int64(size), 10), '\n', '\n')
}

// appendReceipt appends a RECEIPT.
func (v version) appendReceipt(b []byte, id string) []byte {
	return append(v.appendHeader(append(b, "RECEIPT\n"...), "receipt-id", id), '\n', 0)
}

// frameSize returns the size in bytes of the frame or heart-beat with which the broker's output begins. output must
// reach to the frame's body.
func frameSize(output []byte) int {
	if output[0] == '\n' {
		return len(heartbeat)
	}
	head, _, _ := bytes.Cut(output, []byte("\n\n"))
	length := 0
	if digits, ok := bytes.CutPrefix(head[max(bytes.LastIndexByte(head, '\n'), 0):], []byte(contentLength)); ok {
		length, _ = strconv.Atoi(amqp.StringView(digits))
	}
	return len(head) + len("\n\n") + length + 1
}
