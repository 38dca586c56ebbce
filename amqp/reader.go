package amqp

import (
	"fmt"
	"strconv"
	"strings"
)

// NextFrame consumes one frame from r; ok is false if no complete frame has arrived. The error is a FRAME_ERROR, after
// which the rest of the input is unusable.
//
// maxFrame is the largest frame in bytes, including header and end; 0 means no limit. Like RabbitMQ, NextFrame allows a
// payload of that size, which exceeds the strict limit by eight bytes. A frame that is too large is refused as soon as
// its header has arrived.
func NextFrame(r *ReadBuffer, maxFrame int) (f Frame, ok bool, err error) {
	r.want = 0
	if r.w-r.r < frameHead {
		return f, false, nil
	}
	p := r.buf.Bytes()[r.r:r.w]
	size := int(p[3])<<24 | int(p[4])<<16 | int(p[5])<<8 | int(p[6])
	if size > maxFrame && maxFrame > 0 {
		return f, false, frameError(p[0], nil, fmt.Sprintf("{frame_too_large,%d,%d}", size, maxFrame-FrameOverhead))
	}
	if len(p) < size+FrameOverhead {
		r.want = size + FrameOverhead
		return f, false, nil
	}
	if p[frameHead+size] != frameEnd {
		why := fmt.Sprintf("{invalid_frame_end_marker,%d}", p[frameHead+size])
		return f, false, frameError(p[0], p[frameHead:frameHead+size], why)
	}
	r.r += size + FrameOverhead
	return Frame{p[0], ChannelID(p[1])<<8 | ChannelID(p[2]), p[frameHead : frameHead+size : frameHead+size]}, true, nil
}

// FirstFrame returns the first of a sequence of complete frames. It checks nothing.
func FirstFrame(frames []byte) Frame {
	size := int(frames[3])<<24 | int(frames[4])<<16 | int(frames[5])<<8 | int(frames[6])
	return Frame{frames[0], ChannelID(frames[1])<<8 | ChannelID(frames[2]), frames[frameHead : frameHead+size]}
}

// WithoutChannel removes the frames of one channel from a sequence of complete frames, in place.
func WithoutChannel(frames []byte, ch ChannelID) []byte {
	out := frames[:0]
	for len(frames) > 0 {
		f := FirstFrame(frames)
		size := len(f.Payload) + FrameOverhead
		if f.Channel != ch {
			out = append(out, frames[:size]...)
		}
		frames = frames[size:]
	}
	return out
}

// frameError returns a FRAME_ERROR in RabbitMQ's wording, with the frame's type and the first octets of its payload.
func frameError(kind uint8, payload []byte, reason string) *Error {
	which := "all"
	if len(payload) > 16 {
		payload, which = payload[:16], "first 16"
	}
	return Errorf(FrameError, "type %d, %s octets = <<%s>>: %s", kind, which, erlangBinary(payload), reason)
}

// Fault returns an error about f in RabbitMQ's wording: the frame's type, the first octets of its payload, then reason.
func (f Frame) Fault(code Code, reason string) *Error {
	e := frameError(f.Type, f.Payload, reason)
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
