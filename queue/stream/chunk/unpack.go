package chunk

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/snappy"

	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// An unpacker decompresses sub-entry batches.
type unpacker struct {
	in       bytes.Reader
	out      bufio.Reader // of limit
	message  []byte       // scratch
	limit    io.LimitedReader
	decoders recordbatch.Decoders
	snappy   *snappy.Reader // nil until it is needed
}

var unpackers = sync.Pool{New: func() any { return new(unpacker) }}

// release returns u to the pool. One large batch must not leave its buffer to a steady flow of small ones.
func (u *unpacker) release() {
	const maxKept = 4 << 20 // bytes
	u.in.Reset(nil)
	if cap(u.message) > maxKept {
		u.message = nil
	}
	unpackers.Put(u)
}

// addCompressed adds the wanted messages of a compressed batch. It returns false if the batch is corrupt, larger than
// declared, or has other messages than it declares; p is garbage then.
func (p *part) addCompressed(e *StreamEntry) (sound bool) {
	u := unpackers.Get().(*unpacker)
	defer u.release()
	u.in.Reset(e.Data)
	r, err := u.decoder(e.Compression)
	if err != nil {
		return false
	}
	u.limit = io.LimitedReader{R: r, N: int64(e.Unpacked) + 1} // the decoder must reach its end, and its checksum
	u.out.Reset(&u.limit)
	left := int64(e.Unpacked)
	for range e.Count {
		header, err := u.out.Peek(simpleHeader)
		if err != nil {
			return false
		}
		size := int64(binary.BigEndian.Uint32(header))
		left -= simpleHeader + size
		if size > math.MaxInt32 || left < 0 { // the highest bit marks a batch
			return false
		}
		if p.wants() {
			err = u.read(simpleHeader + int(size))
			if err == nil {
				p.add(u.message[simpleHeader:])
			}
		} else {
			_, err = u.out.Discard(simpleHeader + int(size))
		}
		if err != nil {
			return false
		}
	}
	_, err = u.out.ReadByte()
	return err == io.EOF
}

// read reads n bytes into u.message. Memory grows with the bytes that really come out.
func (u *unpacker) read(n int) error {
	for u.message = u.message[:0]; len(u.message) < n; {
		had := len(u.message)
		more := min(n-had, max(7*had, 64<<10))
		u.message = slices.Grow(u.message, more)[:had+more]
		if _, err := io.ReadFull(&u.out, u.message[had:]); err != nil {
			return err
		}
	}
	return nil
}

// decoder returns a reader that decompresses u.in.
func (u *unpacker) decoder(c Compression) (io.Reader, error) {
	if c != Snappy {
		return u.decoders.Reader(uint8(c), &u.in)
	}
	if u.snappy == nil {
		u.snappy = snappy.NewReader(nil)
	}
	u.snappy.Reset(&u.in)
	return u.snappy, nil
}
