package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// A compression is the codec of a batch's records.
type compression uint8

const (
	uncompressed compression = iota
	gzipped
	snappyBlocks // one raw block, or several in the framing of snappy-java ("xerial")
	lz4Frame
	zstdFrame
)

// WindowMax is the largest zstd window in bytes, which a decoder allocates as soon as a frame declares it. It is the
// limit that RFC 8878 recommends, and enough for the levels up to 19.
const WindowMax = 8 << 20

// An unpacker has the memory for reading one batch.
type unpacker struct {
	record Record
	out    []byte

	in       bytes.Reader
	decoders Decoders
}

var unpackers = sync.Pool{New: func() any { return new(unpacker) }}

// release returns u to the pool. One large batch must not leave its buffer to a steady flow of small batches.
func (u *unpacker) release() {
	const keptMax = 4 << 20 // bytes
	u.record = Record{}
	u.in.Reset(nil)
	if cap(u.out) > keptMax {
		u.out = nil
	}
	unpackers.Put(u)
}

// unpack returns data without compression. The result is valid until release. Between two steps take may get the bytes
// so far. Those that it does not return are left out of the result.
func (u *unpacker) unpack(c compression, data []byte, limit int, take func([]byte) []byte) (records []byte, err error) {
	u.out = u.out[:0]
	switch c {
	case uncompressed:
		return data, nil
	case snappyBlocks:
		err = u.readSnappy(data, limit)
	default:
		err = u.readStream(c, data, limit, take)
	}
	if err != nil && err != ErrTooLarge {
		err = fmt.Errorf("the records cannot be decompressed: %w", err)
	}
	return u.out, err
}

// readStream decompresses data into u.out. Memory grows with the bytes that really come out.
func (u *unpacker) readStream(c compression, data []byte, limit int, take func([]byte) []byte) error {
	const step = 256 << 10 // bytes
	if c == lz4Frame && !isPlainLZ4(data) {
		return errors.New("lz4 must be exactly one frame of independent blocks")
	}
	u.in.Reset(data)
	r, err := u.decoders.Reader(uint8(c), &u.in)
	for err == nil {
		if len(u.out) == cap(u.out) {
			u.out = slices.Grow(u.out, min(max(3*len(u.out), 64<<10), limit+1-len(u.out)))
		}
		var n int
		n, err = r.Read(u.out[len(u.out):min(len(u.out)+step, cap(u.out))])
		u.out = u.out[:len(u.out)+n]
		if len(u.out) > limit {
			return ErrTooLarge
		}
		if left := take(u.out); len(left) < len(u.out) {
			limit -= len(u.out) - len(left)
			u.out = append(u.out[:0], left...)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// isPlainLZ4 reports whether data is exactly one frame of independent blocks. The decoder accepts more than that, but
// Kafka's Java client does not, and its consumers would never get past the batch. Source: "LZ4 Frame Format".
func isPlainLZ4(data []byte) bool {
	const frameMagic, headerSize, word = "\x04\x22\x4d\x18", 7, 4
	const independent, blockChecksum, contentSize, contentChecksum = 0x20, 0x10, 0x08, 0x04
	if len(data) < headerSize || string(data[:word]) != frameMagic || data[word]&independent == 0 {
		return false
	}
	optional := func(flag byte, size int64) int64 {
		if data[word]&flag == 0 {
			return 0
		}
		return size
	}
	for at := headerSize + optional(contentSize, 2*word); at+word <= int64(len(data)); {
		size := binary.LittleEndian.Uint32(data[at:])
		if size == 0 {
			return at+word+optional(contentChecksum, word) == int64(len(data))
		}
		at += word + int64(size&^(1<<31)) + optional(blockChecksum, word) // the highest bit says "not compressed"
	}
	return false
}

// Decoders has the decoders for gzip, lz4 and zstd. It makes each when it is first needed. None has a goroutine.
type Decoders struct {
	gzip gzip.Reader
	lz4  *lz4.Reader
	zstd *zstd.Decoder
}

// Reader returns a reader that decompresses in. Kafka and the stream protocol give the codecs the same numbers.
func (d *Decoders) Reader(codec uint8, in io.Reader) (_ io.Reader, err error) {
	switch compression(codec) {
	case gzipped:
		return &d.gzip, d.gzip.Reset(in)
	case lz4Frame:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(in)
		return d.lz4, nil
	case zstdFrame:
		if d.zstd == nil {
			d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(WindowMax))
			if err != nil {
				return nil, err
			}
		}
		return d.zstd, d.zstd.Reset(in)
	}
	return nil, errors.New("unknown codec")
}

// xerialMagic begins the framing of snappy-java. Two version numbers of four bytes follow, and then blocks, each after
// its size.
const xerialMagic = "\x82SNAPPY\x00"

func (u *unpacker) readSnappy(data []byte, limit int) error {
	const versions, sizeBytes = 8, 4
	if len(data) < len(xerialMagic)+versions || string(data[:len(xerialMagic)]) != xerialMagic {
		return u.readSnappyBlock(data, limit)
	}
	for rest := data[len(xerialMagic)+versions:]; len(rest) > 0; {
		if len(rest) < sizeBytes || uint64(be.Uint32(rest)) > uint64(len(rest)-sizeBytes) {
			return io.ErrUnexpectedEOF
		}
		end := sizeBytes + int(be.Uint32(rest))
		if err := u.readSnappyBlock(rest[sizeBytes:end], limit); err != nil {
			return err
		}
		rest = rest[end:]
	}
	return nil
}

func (u *unpacker) readSnappyBlock(block []byte, limit int) error {
	const ratioMax = 32 // an element of three bytes copies at most 64
	switch size, err := snappy.DecodedLen(block); {
	case err != nil:
		return err
	case size > ratioMax*len(block):
		return snappy.ErrCorrupt
	case len(u.out)+size > limit:
		return ErrTooLarge
	default:
		had := len(u.out)
		u.out = slices.Grow(u.out, size)[:had+size]
		_, err = snappy.DecodeStrict(u.out[had:], block) // Decode accepts extensions that no Kafka client reads
		return err
	}
}
