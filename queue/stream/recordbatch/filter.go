package recordbatch

import (
	"bytes"
	"sync"

	"github.com/klauspost/compress/gzip"
)

var packers = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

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
	out, attributes := bytes.NewBuffer(bytes.Clone(b[:HeaderSize])), b.attributes()&^compressionMask
	if b.compression() == uncompressed {
		out.Write(records)
	} else { // every client reads gzip
		attributes |= uint16(gzipped)
		w := packers.Get().(*gzip.Writer)
		defer packers.Put(w)
		w.Reset(out)
		_, _ = w.Write(records) // a bytes.Buffer takes everything
		_ = w.Close()
		w.Reset(nil)
	}
	filtered = out.Bytes()
	be.PutUint16(filtered[atAttributes:], attributes)
	be.PutUint32(filtered[atCount:], uint32(count))
	filtered.seal()
	return filtered, len(records), nil
}
