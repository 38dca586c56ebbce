package cluster

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/warrenmq/warren/amqp"
)

// A Kind determines which component receives a frame.
type Kind uint8

const (
	heartbeat Kind = iota // heartbeat, without a body
	Consensus             // between nodes and the consensus group's leader, in addition to the group's own connections
	call                  // see calls.go
	Queue                 // publishes, deliveries and acknowledgements for queues that another node leads
	Mirror                // replication of queues
	piece                 // see attach.go, like the next two
	attach
	forget
	kinds
)

func partsSize(parts [][]byte) (bytes int) {
	for _, p := range parts {
		bytes += len(p)
	}
	return bytes
}

// A frame consists of the length of its body, its kind, and the body.
const headerSize = 5

// MaxFrame is the maximum size of a frame's body in bytes: that of the largest message that the settings allow, plus
// its metadata.
const MaxFrame = 513 << 20

// readSize is the size of a read in bytes. amqp.Buffer has a pool for this size.
const readSize = 256 << 10

func appendHeader(b []byte, k Kind, size int) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(size)), byte(k))
}

// A frameReader splits its input into frames, without copying them.
type frameReader struct {
	r     io.Reader
	limit int          // maximum size of a body, in bytes
	b     *amqp.Buffer // contains the data read; nil after close
	at    int          // start of the next frame in b
	have  int          // end of the data in b
}

func newFrameReader(r io.Reader, limit int) *frameReader {
	return &frameReader{r: r, limit: limit, b: amqp.NewBuffer(readSize)}
}

// next returns the next frame. Its body is a slice of f.b, valid until the next call, or while the caller retains f.b.
func (f *frameReader) next() (Kind, []byte, error) {
	if err := f.fill(headerSize); err != nil {
		return 0, nil, err
	}
	header := f.b.Bytes()[f.at:]
	size, kind := int(binary.BigEndian.Uint32(header)), Kind(header[4])
	switch {
	case kind >= kinds:
		return 0, nil, fmt.Errorf("unknown frame kind %d", kind)
	case size > f.limit:
		return 0, nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", size, f.limit)
	}
	if err := f.fill(headerSize + size); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return 0, nil, err
	}
	body := f.b.Bytes()[f.at+headerSize:][:size:size]
	f.at += headerSize + size
	return kind, body, nil
}

// fill reads until n bytes are available from f.at. It never overwrites data, as others may have retained the buffer.
// If there is not enough space, the start of the frame is copied to a new buffer.
func (f *frameReader) fill(n int) error {
	if f.at+n > len(f.b.Bytes()) {
		b := amqp.NewBuffer(max(n, readSize))
		f.have = copy(b.Bytes(), f.b.Bytes()[f.at:f.have])
		f.at = 0
		f.b.Release(1)
		f.b = b
	}
	for f.have-f.at < n {
		got, err := f.r.Read(f.b.Bytes()[f.have:])
		f.have += got
		if err != nil && f.have-f.at < n {
			if err == io.EOF && f.have > f.at {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

func (f *frameReader) close() {
	f.b.Release(1)
	f.b = nil
}
