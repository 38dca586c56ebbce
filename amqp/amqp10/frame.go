package amqp10

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// The protocol headers, with which both peers begin each layer. Spec: 2.2 and 5.3.1.
const (
	ProtocolHeader = "AMQP\x00\x01\x00\x00"
	SASLHeader     = "AMQP\x03\x01\x00\x00"
)

// The types of frames.
const (
	FrameAMQP = 0
	FrameSASL = 1
)

const (
	// FrameOverhead is the size of a frame's header without extensions, in bytes.
	FrameOverhead = 8
	// FrameMinSize is the least limit of frames that a peer may set, in bytes. Spec: 2.7.1.
	FrameMinSize = 512
	// EmptyFrame keeps an idle connection open. Spec: 2.4.5.
	EmptyFrame = "\x00\x00\x00\x08\x02\x00\x00\x00"
)

// A Frame is a slice of a read buffer. Spec: 2.3.
type Frame struct {
	Type    uint8
	Channel uint16
	Body    []byte // a performative, and the payload of a transfer; empty in an EmptyFrame
}

// NextFrame consumes the next frame of in, which may have at most limit bytes. ok is false if the frame is incomplete.
// After an error no further frame can be found.
func NextFrame(in *amqp.ReadBuffer, limit int) (f Frame, ok bool, err error) {
	head := in.Want(FrameOverhead)
	if head == nil {
		return f, false, nil
	}
	size, offset := uint64(be.Uint32(head)), 4*uint64(head[4])
	switch {
	case size > uint64(limit):
		return f, false, fmt.Errorf("a frame of %d bytes is larger than the maximum of %d", size, limit)
	case offset < FrameOverhead || offset > size:
		return f, false, fmt.Errorf("a frame of %d bytes has its body at byte %d", size, offset)
	}
	b := in.Want(int(size))
	if b == nil {
		return f, false, nil
	}
	in.Skip(len(b))
	return Frame{Type: b[5], Channel: be.Uint16(b[6:]), Body: b[offset:len(b):len(b)]}, true, nil
}

// BeginFrame appends the header of a frame. The caller appends the body, and then sets the size with SetFrameSize.
func BeginFrame(b []byte, typ uint8, channel uint16) []byte {
	return append(b, 0, 0, 0, 0, FrameOverhead/4, typ, byte(channel>>8), byte(channel))
}

// SetFrameSize sets the size of the frame at the start of b, in bytes with its header.
func SetFrameSize(b []byte, size int) { be.PutUint32(b, uint32(size)) }

// AppendFrame appends a frame without a payload.
func AppendFrame(b []byte, typ uint8, channel uint16, performative Composite) []byte {
	at := len(b)
	b = performative.Append(BeginFrame(b, typ, channel))
	SetFrameSize(b[at:], len(b)-at)
	return b
}
