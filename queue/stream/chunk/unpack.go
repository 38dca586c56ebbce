package chunk

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// maxWindow is the largest zstd window in bytes, which a decoder allocates as soon as a frame declares it. It is the
// limit that RFC 8878 recommends, and enough for the levels up to 19.
const maxWindow = 8 << 20

// An unpacker decompresses sub-entry batches. It makes each decoder when it is first needed. None has a goroutine, so
// the garbage collector takes all of an idle unpacker.
type unpacker struct {
	in      bytes.Reader
	out     bufio.Reader // of limit
	message []byte       // scratch
	limit   io.LimitedReader
	gzip    gzip.Reader
	snappy  *snappy.Reader
	lz4     *lz4.Reader
	zstd    *zstd.Decoder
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
		if size > math.MaxInt32 || left < 0 { // the highest bit tracking records a batch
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
func (u *unpacker) decoder(c Compression) (_ io.Reader, err error) {
	switch c {
	case Gzip:
		return &u.gzip, u.gzip.Reset(&u.in)
	case Snappy:
		if u.snappy == nil {
			u.snappy = snappy.NewReader(nil)
		}
		u.snappy.Reset(&u.in)
		return u.snappy, nil
	case LZ4:
		if u.lz4 == nil {
			u.lz4 = lz4.NewReader(nil)
		}
		u.lz4.Reset(&u.in)
		return u.lz4, nil
	case Zstd:
		if u.zstd == nil {
			u.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
			if err != nil {
				return nil, err
			}
		}
		return u.zstd, u.zstd.Reset(&u.in)
	}
	return nil, errors.ErrUnsupported
}
