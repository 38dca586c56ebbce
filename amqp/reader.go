package amqp

import (
	"fmt"
	"strconv"
	"strings"
)

// A Reader splits the bytes that arrive on a connection into frames. Its owner reads from the socket into Space,
// reports the number of bytes with Filled, and calls Next until it returns no more frames. One goroutine uses a Reader.
//
// It reads into pooled Buffers: small ones at low load, large ones under load, and none while the connection is idle.
type Reader struct {
	buf  *Buffer
	r, w int // buf.data[r:w] has been read from the socket but not yet consumed
	size int // size of the next buffer, bytes
	want int // argument of the last call of Want

	// MaxFrame is the largest frame that Next accepts, in bytes, including header and end. Like RabbitMQ, Next allows a
	// payload of that size, which exceeds the strict limit by eight bytes.
	MaxFrame int
}

// Space returns memory to read into; it is never empty. Frames and Messages from earlier calls of Next remain valid
// only if their Buffer was retained.
func (r *Reader) Space() []byte {
	if r.buf == nil {
		r.size = max(r.size, bufferSizes[0])
		r.buf = NewBuffer(r.size)
		r.r, r.w = 0, 0
	}
	data := r.buf.Bytes()
	switch {
	case r.r == r.w && r.buf.sole():
		r.r, r.w = 0, 0
		r.buf.reset()
	case len(data)-r.w < minSpace || r.r > 0 && r.needs() > len(data)-r.r:
		r.move()
	}
	return r.buf.Bytes()[r.w:]
}

// minSpace is the least free space, in bytes, for which a read is worthwhile.
const minSpace = 512

// needs returns the size of the frame that is partly there, 0 if its header is still incomplete.
func (r *Reader) needs() int {
	if r.want > 0 {
		return r.want
	}
	if r.w-r.r < frameHead {
		return 0
	}
	p := r.buf.Bytes()[r.r:]
	size := int(p[3])<<24 | int(p[4])<<16 | int(p[5])<<8 | int(p[6])
	return size + FrameOverhead
}

// move copies the incomplete frame at the end of the buffer to a new buffer. For a frame larger than any pooled buffer
// the space grows by doubling as the data arrives. So each byte is moved only a few times, and a header that announces
// a huge frame allocates nothing by itself. The final buffer has minSpace to spare; without it the end of the frame
// would be moved once more.
func (r *Reader) move() {
	partial := r.buf.Bytes()[r.r:r.w]
	size := max(r.size, len(partial)+minSpace)
	if needs := r.needs() + minSpace; needs > size {
		size = min(needs, max(2*len(partial), bufferSizes[len(bufferSizes)-1]))
	}
	next := NewBuffer(size)
	r.w = copy(next.Bytes(), partial)
	r.r = 0
	r.buf.Release(1)
	r.buf = next
}

// Filled reports that n bytes were read into Space.
func (r *Reader) Filled(n int) {
	room := len(r.buf.Bytes()) - r.w
	r.w += n
	switch {
	case n == room && r.size < bufferSizes[len(bufferSizes)-1]:
		r.size = min(4*r.size, bufferSizes[len(bufferSizes)-1])
	case n < bufferSizes[0]/2 && r.size > bufferSizes[0]:
		r.size /= 2
	}
}

// Buffer returns the buffer that contains the last frame's payload.
func (r *Reader) Buffer() *Buffer { return r.buf }

// buffered returns the number of bytes that were read but not yet consumed.
func (r *Reader) buffered() int { return r.w - r.r }

// Peek returns the next n bytes, or nil if fewer have arrived.
func (r *Reader) Peek(n int) []byte {
	if r.w-r.r < n {
		return nil
	}
	return r.buf.Bytes()[r.r : r.r+n]
}

// Want is like Peek, for a protocol that never calls Next: if fewer than n bytes have arrived, Space makes room for
// them as they do.
func (r *Reader) Want(n int) []byte {
	r.want = n
	return r.Peek(n)
}

// Skip consumes n bytes that Peek or Want returned.
func (r *Reader) Skip(n int) { r.r += n }

// Shrink returns the buffer to the pool if everything in it was consumed. Call it before waiting for the socket.
func (r *Reader) Shrink() {
	if r.buf != nil && r.r == r.w {
		r.buf.Release(1)
		r.buf = nil
	}
}

// Footprint returns the bytes of memory that the next read keeps allocated for an incomplete frame; 0 if there is none.
func (r *Reader) Footprint() int {
	if r.r == r.w {
		return 0
	}
	return max(len(r.buf.data), min(r.needs(), bufferSizes[len(bufferSizes)-1]))
}

// NextSize returns the size of the buffer that Space uses if no frame is incomplete, in bytes.
func (r *Reader) NextSize() int {
	if r.buf != nil {
		return len(r.buf.data)
	}
	return max(r.size, bufferSizes[0])
}

// Economize makes the next buffer as small as the frames allow, whatever the load.
func (r *Reader) Economize() {
	r.size = bufferSizes[0]
	r.Shrink()
}

// Close returns the buffer to the pool.
func (r *Reader) Close() {
	if r.buf != nil {
		r.buf.Release(1)
		r.buf = nil
	}
	r.r, r.w = 0, 0
}

// Next consumes one frame; ok is false if no complete frame has arrived. The error is a FRAME_ERROR, after which the
// Reader is unusable. A frame that is too large is refused as soon as its header has arrived.
func (r *Reader) Next() (f Frame, ok bool, err error) {
	if r.w-r.r < frameHead {
		return f, false, nil
	}
	p := r.buf.Bytes()[r.r:r.w]
	size := int(p[3])<<24 | int(p[4])<<16 | int(p[5])<<8 | int(p[6])
	if size > r.MaxFrame && r.MaxFrame > 0 {
		return f, false, r.frameError(p[0], nil, fmt.Sprintf("{frame_too_large,%d,%d}", size, r.MaxFrame-FrameOverhead))
	}
	if len(p) < size+FrameOverhead {
		return f, false, nil
	}
	if p[frameHead+size] != frameEnd {
		why := fmt.Sprintf("{invalid_frame_end_marker,%d}", p[frameHead+size])
		return f, false, r.frameError(p[0], p[frameHead:frameHead+size], why)
	}
	r.r += size + FrameOverhead
	return Frame{p[0], ChannelID(p[1])<<8 | ChannelID(p[2]), p[frameHead : frameHead+size : frameHead+size]}, true, nil
}

// PutBack inserts complete frames in front of the unconsumed data, so that Next returns them again. It copies them.
func (r *Reader) PutBack(frames []byte) {
	next := NewBuffer(len(frames) + r.buffered() + minSpace)
	n := copy(next.Bytes(), frames)
	if r.buf != nil {
		n += copy(next.Bytes()[n:], r.buf.Bytes()[r.r:r.w])
		r.buf.Release(1)
	}
	r.buf, r.r, r.w = next, 0, n
}

// WithoutChannel removes the frames of one channel from a sequence of complete frames, in place.
func WithoutChannel(frames []byte, ch ChannelID) []byte {
	out := frames[:0]
	for len(frames) > 0 {
		size := int(frames[3])<<24 | int(frames[4])<<16 | int(frames[5])<<8 | int(frames[6]) + FrameOverhead
		if ChannelID(frames[1])<<8|ChannelID(frames[2]) != ch {
			out = append(out, frames[:size]...)
		}
		frames = frames[size:]
	}
	return out
}

// frameError returns a FRAME_ERROR in RabbitMQ's wording, with the frame's type and the first octets of its payload.
func (r *Reader) frameError(kind uint8, payload []byte, reason string) *Error {
	which := "all"
	if len(payload) > 16 {
		payload, which = payload[:16], "first 16"
	}
	return Errorf(FrameError, "type %d, %s octets = <<%s>>: %s", kind, which, erlangBinary(payload), reason)
}

// Fault returns an error about f in RabbitMQ's wording: the frame's type, the first octets of its payload, then reason.
func (f Frame) Fault(code Code, reason string) *Error {
	e := new(Reader).frameError(f.Type, f.Payload, reason)
	e.Code = code
	if reason == "" {
		e.Text = strings.TrimSuffix(e.Text, ": ")
	}
	return e
}

// erlangBinary formats b like the inside of an Erlang binary: a quoted string if it is text, else numbers.
func erlangBinary(b []byte) string {
	const escaped, letters = "\"\\\b\t\n\v\f\r\x1b", `"\btnvfre`
	var text, numbers strings.Builder
	isText := len(b) > 0
	for i, c := range b {
		if at := strings.IndexByte(escaped, c); at >= 0 {
			text.WriteByte('\\')
			text.WriteByte(letters[at])
		} else {
			isText = isText && ' ' <= c && c <= '~'
			text.WriteByte(c)
		}
		if i > 0 {
			numbers.WriteByte(',')
		}
		numbers.WriteString(strconv.Itoa(int(c)))
	}
	if isText {
		return `"` + text.String() + `"`
	}
	return numbers.String()
}
