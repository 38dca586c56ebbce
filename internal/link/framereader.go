package link

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
)

// A frameReader is a filter for the data from a broker. In headers of messages it replaces the type letter L by l; both
// mean a 64-bit integer. Some clients send L, such as py-amqp, which Celery uses, and brokers pass it on unchanged. The
// client library treats it as malformed and closes the connection, so a single such message would stop its link for
// good. It also shows the headers to the connection's Filter, and the sizes of messages to its limiter.
type frameReader struct {
	filter  atomic.Pointer[Filter]
	limiter atomic.Pointer[limiter]
	opened  atomic.Uint32 // channel of the latest channel.open-ok
	bodyMax uint64        // see Dialer.BodyMax
	resume  func()        // called when the limiter has kept the reader waiting
	next    func() error  // sets ready or pass; it is nextFrame, unless a frameFilter has taken over

	in    *bufio.Reader
	frame []byte // space for a frame's head, or for a whole frame
	ready []byte // part of frame that has not been read yet
	pass  int    // number of bytes after ready to pass on unchanged

	// The latest message:
	channel amqp.ChannelID
	left    uint64 // bytes of its body that are still to come
	large   bool   // the client library has yet to forget it
	skip    bool   // the limiter has not admitted it
}

const (
	readBuffer = 8 << 10 // bytes
	frameHead  = 7       // bytes: type, channel, size
	// Limit in bytes for a header that a Filter needs. It exceeds frameMax because a header cannot be split: brokers
	// pass it on as its publisher has sent it.
	filteredMax = 16 << 20
	// Size in bytes of the largest body that the client library may keep. The charge for a link's definition covers it.
	keptMax = 64 << 10
	// Limit in bytes for the size of a body in a charge, which avoids an overflow.
	chargedMax = 1 << 32
)

var (
	errTooLarge = errors.New("a message is larger than max_message_size: remove it, and restart the link")
	errSurplus  = errors.New("a message is larger than its header says")
)

func newFrameReader(in io.Reader) *frameReader {
	r := &frameReader{in: bufio.NewReaderSize(in, readBuffer), frame: make([]byte, frameHead)}
	r.next = r.nextFrame
	return r
}

// Read implements io.Reader.
func (r *frameReader) Read(b []byte) (int, error) {
	for len(r.ready) == 0 && r.pass == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	if len(r.ready) > 0 {
		n := copy(b, r.ready)
		r.ready = r.ready[n:]
		return n, nil
	}
	n, err := r.in.Read(b[:min(len(b), r.pass)])
	r.pass -= n
	return n, err
}

// nextFrame reads the start of a frame. Only frames with a content header are read completely.
func (r *frameReader) nextFrame() error {
	if r.large && r.left == 0 {
		// The library keeps a channel's latest message until the next one begins, which may be never. So a message
		// begins here. The library abandons it at the channel's next method.
		r.large = false
		r.frame = amqp.AppendMethod(r.frame[:0], r.channel, &amqp.BasicDeliver{})
		r.ready = r.frame
		return nil
	}
	r.frame = r.frame[:frameHead]
	if _, err := io.ReadFull(r.in, r.frame); err != nil {
		return err
	}
	channel := amqp.ChannelID(binary.BigEndian.Uint16(r.frame[1:]))
	size := int(binary.BigEndian.Uint32(r.frame[3:]))
	switch r.frame[0] {
	case amqp.FrameMethod:
		return r.method(channel, size)
	case amqp.FrameHeader:
		return r.header(channel, size)
	case amqp.FrameBody:
		return r.body(channel, size)
	}
	r.passOn(size)
	return nil
}

// passOn passes the present frame on unchanged. size is that of its payload, which an end octet follows.
func (r *frameReader) passOn(size int) { r.ready, r.pass = r.frame, size+1 }

// channelOpenOK is how the payload of a channel.open-ok begins: class 20, method 11.
const channelOpenOK = "\x00\x14\x00\x0b"

// method handles a frame with a method, whose head has been read.
func (r *frameReader) method(channel amqp.ChannelID, size int) error {
	id, err := r.in.Peek(min(size, len(channelOpenOK)))
	if err != nil {
		return err
	}
	if string(id) == channelOpenOK {
		r.opened.Store(uint32(channel))
	}
	r.passOn(size)
	return nil
}

// header handles a frame with a content header, whose head has been read.
func (r *frameReader) header(channel amqp.ChannelID, size int) error {
	filter := r.filter.Load()
	if size >= frameMax && filter == nil { // the library refuses it
		r.passOn(size)
		return nil
	}
	if size >= filteredMax {
		return fmt.Errorf("a message has properties of %d bytes, too many for a selector", size)
	}
	r.frame = append(r.frame, make([]byte, size+1)...)
	if _, err := io.ReadFull(r.in, r.frame[frameHead:]); err != nil {
		return err
	}
	header := r.frame[frameHead : frameHead+size]
	_, body, _ := amqp.BodySize(header) // errors are left to the library
	if r.bodyMax > 0 && body > r.bodyMax {
		return errTooLarge
	}
	err := r.admit(size, body)
	if err != nil && err != errEnded {
		return err
	}
	r.channel, r.left, r.skip = channel, body, err == errEnded
	r.large = body > keptMax && !r.skip
	if r.skip { // the library abandons the delivery at the channel's next method
		return nil
	}
	if bytes.IndexByte(header, 'L') >= 0 {
		facts, _ := amqp.ParseRawProperties(header) // errors are left to the library
		facts.Headers.NormalizeLongs()
	}
	if filter != nil {
		filter.add(header)
	}
	r.ready = r.frame
	return nil
}

// admit waits until the limiter, if there is one, admits a message with the given sizes in bytes.
func (r *frameReader) admit(header int, body uint64) error {
	in := r.limiter.Load()
	if in == nil {
		return nil
	}
	waited, err := in.admit(cost(int64(header), int64(min(body, chargedMax))))
	if waited {
		r.resume()
	}
	return err
}

// body handles a frame with a part of a body, whose head has been read.
func (r *frameReader) body(channel amqp.ChannelID, size int) error {
	if channel == r.channel && uint64(size) <= r.left {
		r.left -= uint64(size)
	} else if r.bodyMax > 0 { // such a connection has only one channel with messages
		return errSurplus
	}
	if r.skip {
		_, err := r.in.Discard(size + 1)
		return err
	}
	r.passOn(size)
	return nil
}
