package recordbatch

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Filter returns b with only the records that satisfy keep; nil if there are none. The result spans the same offsets,
// and is b itself if all records stay. unpacked is the size of its records without compression. Filter needs up to
// twice UnpackedMax bytes of memory.
func (b Batch) Filter(keep func(*Record) bool) (filtered Batch, unpacked int, err error) {
	var records []byte
	count := 0
	err = b.Each(func(r *Record) bool {
		if keep(r) {
			records, count = append(records, r.raw...), count+1
		}
		return true
	})
	switch {
	case err != nil || count == 0:
		return nil, 0, err
	case count == b.Count():
		return b, len(records), nil
	}
	filtered = b.compression().appendPacked(bytes.Clone(b[:HeaderSize]), records)
	be.PutUint32(filtered[atCount:], uint32(count))
	filtered.seal()
	return filtered, len(records), nil
}

type encoder interface {
	io.WriteCloser
	Reset(io.Writer)
}

// The options are constants, so they cause no errors.
var encoders = [...]sync.Pool{
	gzipped: {New: func() any { return gzip.NewWriter(nil) }},
	lz4Frame: {New: func() any {
		w := lz4.NewWriter(nil)
		_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)) // as Kafka writes frames
		return w
	}},
	zstdFrame: {New: func() any {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(WindowMax))
		return w
	}},
}

// appendPacked appends records in the compression c. A batch keeps its codec, because another codec may have a smaller
// window, and would then take many times the room.
func (c compression) appendPacked(dst, records []byte) []byte {
	switch c {
	case uncompressed:
		return append(dst, records...)
	case snappyBlocks:
		const versions, blockBytes = "\x00\x00\x00\x01\x00\x00\x00\x01", 64 << 10
		dst = append(dst, xerialMagic+versions...)
		for part := range slices.Chunk(records, blockBytes) {
			block := snappy.Encode(nil, part)
			dst = append(be.AppendUint32(dst, uint32(len(block))), block...)
		}
		return dst
	}
	out, w := bytes.NewBuffer(dst), encoders[c].Get().(encoder)
	defer encoders[c].Put(w)
	w.Reset(out)
	_, _ = w.Write(records) // a bytes.Buffer takes everything
	_ = w.Close()
	w.Reset(io.Discard)
	return out.Bytes()
}
