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

// A letters is a filter for the data from a broker. In headers of messages it replaces the type letter L by l; both
// mean a 64-bit integer. Some clients send L, such as py-amqp, which Celery uses, and brokers pass it on unchanged. The
// client library treats it as malformed and closes the connection, so a single such message would stop its link for
// good. It also shows the headers to the connection's Sieve, and the sizes of messages to its intake.
type letters struct {
	sieve   atomic.Pointer[Sieve]
	intake  atomic.Pointer[intake]
	opened  atomic.Uint32 // channel of the latest channel.open-ok
	bodyMax uint64        // see Dialer.BodyMax
	resume  func()        // called when the intake has kept the reader waiting

	in    *bufio.Reader
	frame []byte // space for a frame's head, or for a whole frame
	ready []byte // part of frame that has not been read yet
	pass  int    // number of bytes after ready to pass on unchanged

	// The latest message:
	channel amqp.ChannelID
	left    uint64 // bytes of its body that are still to come
	large   bool   // the client library has yet to forget it
	skip    bool   // the intake has not admitted it
}

const (
	lettersBuffer = 8 << 10 // bytes
	frameHead     = 7       // bytes: type, channel, size
	// Limit in bytes for a header that a Sieve needs. It exceeds frameMax because a header cannot be split: brokers
	// pass it on as its publisher has sent it.
	sievedMax = 16 << 20
	// Size in bytes of the largest body that the client library may keep. The charge for a link's definition covers it.
	keptMax = 64 << 10
	// Limit in bytes for the size of a body in a charge, which avoids an overflow.
	chargedMax = 1 << 32
)

var (
	errTooLarge = errors.New("a message is larger than max_message_size: remove it, and restart the link")
	errSurplus  = errors.New("a message is larger than its header says")
)

func newLetters(in io.Reader) *letters {
	return &letters{in: bufio.NewReaderSize(in, lettersBuffer), frame: make([]byte, frameHead)}
}

// Read implements io.Reader.
func (l *letters) Read(b []byte) (int, error) {
	for len(l.ready) == 0 && l.pass == 0 {
		if err := l.next(); err != nil {
			return 0, err
		}
	}
	if len(l.ready) > 0 {
		n := copy(b, l.ready)
		l.ready = l.ready[n:]
		return n, nil
	}
	n, err := l.in.Read(b[:min(len(b), l.pass)])
	l.pass -= n
	return n, err
}

// next reads the start of a frame. Only frames with a content header are read completely.
func (l *letters) next() error {
	if l.large && l.left == 0 {
		// The library keeps a channel's latest message until the next one begins, which may be never. So a message
		// begins here. The library abandons it at the channel's next method.
		l.large = false
		l.frame = amqp.AppendMethod(l.frame[:0], l.channel, &amqp.BasicDeliver{})
		l.ready = l.frame
		return nil
	}
	l.frame = l.frame[:frameHead]
	if _, err := io.ReadFull(l.in, l.frame); err != nil {
		return err
	}
	channel := amqp.ChannelID(binary.BigEndian.Uint16(l.frame[1:]))
	size := int(binary.BigEndian.Uint32(l.frame[3:]))
	switch l.frame[0] {
	case amqp.FrameMethod:
		return l.method(channel, size)
	case amqp.FrameHeader:
		return l.header(channel, size)
	case amqp.FrameBody:
		return l.body(channel, size)
	}
	l.passOn(size)
	return nil
}

// passOn passes the present frame on unchanged. size is that of its payload, which an end octet follows.
func (l *letters) passOn(size int) { l.ready, l.pass = l.frame, size+1 }

// channelOpenOK is how the payload of a channel.open-ok begins: class 20, method 11.
const channelOpenOK = "\x00\x14\x00\x0b"

// method handles a frame with a method, whose head has been read.
func (l *letters) method(channel amqp.ChannelID, size int) error {
	id, err := l.in.Peek(min(size, len(channelOpenOK)))
	if err != nil {
		return err
	}
	if string(id) == channelOpenOK {
		l.opened.Store(uint32(channel))
	}
	l.passOn(size)
	return nil
}

// header handles a frame with a content header, whose head has been read.
func (l *letters) header(channel amqp.ChannelID, size int) error {
	sieve := l.sieve.Load()
	if size >= frameMax && sieve == nil { // the library refuses it
		l.passOn(size)
		return nil
	}
	if size >= sievedMax {
		return fmt.Errorf("a message has properties of %d bytes, too many for a selector", size)
	}
	l.frame = append(l.frame, make([]byte, size+1)...)
	if _, err := io.ReadFull(l.in, l.frame[frameHead:]); err != nil {
		return err
	}
	header := l.frame[frameHead : frameHead+size]
	_, body, _ := amqp.BodySize(header) // errors are left to the library
	if l.bodyMax > 0 && body > l.bodyMax {
		return errTooLarge
	}
	err := l.admit(size, body)
	if err != nil && err != errEnded {
		return err
	}
	l.channel, l.left, l.skip = channel, body, err == errEnded
	l.large = body > keptMax && !l.skip
	if l.skip { // the library abandons the delivery at the channel's next method
		return nil
	}
	if bytes.IndexByte(header, 'L') >= 0 {
		facts, _ := amqp.ParseFacts(header) // errors are left to the library
		facts.Headers.OneLong()
	}
	if sieve != nil {
		sieve.add(header)
	}
	l.ready = l.frame
	return nil
}

// admit waits until the intake, if there is one, admits a message with the given sizes in bytes.
func (l *letters) admit(header int, body uint64) error {
	in := l.intake.Load()
	if in == nil {
		return nil
	}
	waited, err := in.admit(cost(int64(header), int64(min(body, chargedMax))))
	if waited {
		l.resume()
	}
	return err
}

// body handles a frame with a part of a body, whose head has been read.
func (l *letters) body(channel amqp.ChannelID, size int) error {
	if channel == l.channel && uint64(size) <= l.left {
		l.left -= uint64(size)
	} else if l.bodyMax > 0 { // such a connection has only one channel with messages
		return errSurplus
	}
	if l.skip {
		_, err := l.in.Discard(size + 1)
		return err
	}
	l.passOn(size)
	return nil
}
