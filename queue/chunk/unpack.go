package chunk

import (
	"bytes"
	"errors"
	"io"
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
	in     bytes.Reader
	out    bytes.Buffer
	limit  io.LimitedReader
	gzip   gzip.Reader
	snappy *snappy.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

var unpackers = sync.Pool{New: func() any { return new(unpacker) }}

// release returns u to the pool. One large batch must not leave its buffer to a steady flow of small ones.
func (u *unpacker) release() {
	const maxKept = 4 << 20 // bytes
	if u.in.Reset(nil); u.out.Cap() > maxKept {
		u.out = bytes.Buffer{}
	}
	unpackers.Put(u)
}

// unpack returns the Data of e without compression, valid until release; nil if it is corrupt or larger than
// declared. Memory grows with the bytes that really come out.
func (u *unpacker) unpack(e *StreamEntry) []byte {
	u.in.Reset(e.Data)
	r, err := u.decoder(e.Compression)
	if err != nil {
		return nil
	}
	u.out.Reset()
	u.limit = io.LimitedReader{R: r, N: int64(e.Unpacked) + 1} // the decoder must reach its end, and its checksum
	if _, err := u.out.ReadFrom(&u.limit); err != nil || u.limit.N == 0 {
		return nil
	}
	return u.out.Bytes()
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
