package link

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
)

// A letters is a filter for the data from a broker. In headers of messages it replaces the type letter L by l; both
// mean a 64-bit integer. Some clients send L, such as py-amqp, which Celery uses, and brokers pass it on unchanged. The
// client library treats it as malformed and closes the connection, so a single such message would stop its link for
// good. It also shows the headers to the connection's Sieve, if there is one.
type letters struct {
	sieve atomic.Pointer[Sieve]

	in    *bufio.Reader
	frame []byte // space for a frame's head, or for a whole frame
	ready []byte // part of frame that has not been read yet
	pass  int    // number of bytes after ready to pass on unchanged
}

const (
	lettersBuffer = 8 << 10 // bytes
	frameHead     = 7       // bytes: type, channel, size
	// Limit in bytes for a header that a Sieve needs. It exceeds frameMax because a header cannot be split: brokers
	// pass it on as its publisher has sent it.
	sievedMax = 16 << 20
)

func newLetters(in io.Reader) *letters {
	return &letters{in: bufio.NewReaderSize(in, lettersBuffer), frame: make([]byte, frameHead)}
}

// Read implements io.Reader.
func (l *letters) Read(b []byte) (int, error) {
	if len(l.ready) == 0 && l.pass == 0 {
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
	l.frame = l.frame[:frameHead]
	if _, err := io.ReadFull(l.in, l.frame); err != nil {
		return err
	}
	l.ready = l.frame
	rest := int(binary.BigEndian.Uint32(l.frame[3:])) + 1 // including the frame's end octet
	sieve := l.sieve.Load()
	if l.frame[0] != amqp.FrameHeader || rest > frameMax && sieve == nil {
		l.pass = rest
		return nil
	}
	if rest > sievedMax {
		return fmt.Errorf("a message has properties of %d bytes, too many for a selector", rest-1)
	}
	l.frame = append(l.frame, make([]byte, rest)...)
	l.ready = l.frame
	if _, err := io.ReadFull(l.in, l.frame[frameHead:]); err != nil {
		return err
	}
	header := l.frame[frameHead : frameHead+rest-1]
	if bytes.IndexByte(header, 'L') >= 0 {
		facts, _ := amqp.ParseFacts(header) // errors are left to the library
		facts.Headers.OneLong()
	}
	if sieve != nil {
		sieve.add(header)
	}
	return nil
}
