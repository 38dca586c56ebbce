package recordbatch

import "encoding/binary"

// A Builder appends one batch without compression and without a producer to a buffer.
type Builder struct {
	buf    []byte
	start  int    // of the batch in buf
	offset uint64 // of the batch
	count  int

	firstTime, maxTime int64
}

// Begin begins a batch with a base offset, at the end of buf.
func Begin(buf []byte, offset uint64) Builder {
	var header [HeaderSize]byte
	return Builder{buf: append(buf, header[:]...), start: len(buf), offset: offset, firstTime: -1, maxTime: -1}
}

// AppendHeader appends one header of a record. A nil value is null.
func AppendHeader(h Headers, name string, value []byte) Headers {
	return appendBytes(append(binary.AppendVarint(h, int64(len(name))), name...), value)
}

func appendBytes(b, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(b, -1)
	}
	return append(binary.AppendVarint(b, int64(len(field))), field...)
}

// sizeOf returns the bytes that appendBytes appends for field.
func sizeOf(field []byte) int {
	var scratch [binary.MaxVarintLen64]byte
	return binary.PutVarint(scratch[:], int64(len(field))) + len(field)
}

// Add adds a record. The Deltas must ascend.
func (w *Builder) Add(r *Record) {
	if w.count == 0 {
		w.firstTime = r.Time
	}
	w.count++
	w.maxTime = max(w.maxTime, r.Time)
	var headers int64
	for _, _, rest, ok := r.Headers.Cut(); ok; _, _, rest, ok = rest.Cut() {
		headers++
	}
	var headRoom [1 + 2*binary.MaxVarintLen64]byte
	var countRoom [binary.MaxVarintLen64]byte
	head := binary.AppendVarint(binary.AppendVarint(headRoom[:1], r.Time-w.firstTime), int64(r.Delta))
	count := binary.AppendVarint(countRoom[:0], headers)
	size := len(head) + sizeOf(r.Key) + sizeOf(r.Value) + len(count) + len(r.Headers)
	b := append(binary.AppendVarint(w.buf, int64(size)), head...)
	b = appendBytes(appendBytes(b, r.Key), r.Value)
	w.buf = append(append(b, count...), r.Headers...)
}

// End returns the buffer with the batch, which spans the offsets before end.
func (w *Builder) End(end uint64) []byte {
	b := Batch(w.buf[w.start:])
	b.Place(w.offset)
	b[atMagic] = magic
	be.PutUint32(b[atLastDelta:], uint32(end-1-w.offset))
	be.PutUint64(b[atFirstTime:], uint64(w.firstTime))
	be.PutUint64(b[atMaxTime:], uint64(w.maxTime))
	for i := atProducerID; i < atCount; i++ {
		b[i] = 0xff // -1 for the producer, its epoch and its sequence number
	}
	be.PutUint32(b[atCount:], uint32(w.count))
	b.seal()
	return w.buf
}

// EndCopy is End for a batch that KeepsOffsets. The Builder must have begun with an empty buffer. codec is as in the
// attributes of a batch.
func (w *Builder) EndCopy(end uint64, codec uint8) Batch {
	b := Batch(w.End(end))
	if c := compression(codec); c != uncompressed && c <= zstdFrame {
		b = c.appendPacked(b[:HeaderSize:HeaderSize], b[HeaderSize:])
		be.PutUint16(b[atAttributes:], uint16(c))
	}
	be.PutUint32(b[atSequence:], 1<<32+copied)
	b.seal()
	return b
}

// Marker returns the control batch that ends a producer's transaction, with the offset 0. now is Unix milliseconds.
// Source: Kafka's documentation, "Control Batches".
func Marker(producer int64, epoch int16, commit bool, now int64) Batch {
	key, value := make([]byte, 4), make([]byte, 6) // version and type; version and the coordinator's epoch
	if commit {
		key[3] = 1
	}
	w := Begin(nil, 0)
	w.Add(&Record{Time: now, Key: key, Value: value})
	b := Batch(w.End(1))
	be.PutUint16(b[atAttributes:], transactional|control)
	be.PutUint64(b[atProducerID:], uint64(producer))
	be.PutUint16(b[atEpoch:], uint16(epoch))
	b.seal()
	return b
}
