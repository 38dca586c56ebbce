package recordbatch

import (
	"encoding/binary"
	"errors"
	"math"
)

// A Record is one record of a batch. Its slices are valid only during the call that has got the Record.
type Record struct {
	Delta      int    // its offset minus that of the batch
	Time       int64  // Unix milliseconds; -1: none
	Key, Value []byte // nil is null, which differs from empty
	Headers    Headers

	raw []byte // the whole encoding
}

// Headers are the encoded headers of a record. Their names may repeat.
type Headers []byte

// Cut returns the first header, and the headers after it. value is nil for null. ok is false at the end.
func (h Headers) Cut() (name, value []byte, rest Headers, ok bool) {
	name, b, okName := cutBytes(h)
	value, b, okValue := cutBytes(b)
	return name, value, b, okName && okValue && name != nil
}

// cutNumber returns the zigzag varint at the beginning of b, and the bytes after it.
func cutNumber(b []byte) (n int64, rest []byte, ok bool) {
	if len(b) > 0 && b[0] < 0x80 {
		return int64(b[0]>>1) ^ -int64(b[0]&1), b[1:], true
	}
	n, size := binary.Varint(b)
	if size <= 0 {
		return 0, nil, false
	}
	return n, b[size:], true
}

// cutInt is cutNumber for a field of 32 bits. Clients fail at an encoding of more than five bytes.
func cutInt(b []byte) (n int64, rest []byte, ok bool) {
	n, rest, ok = cutNumber(b)
	return n, rest, ok && len(b)-len(rest) <= binary.MaxVarintLen32
}

// cutBytes returns the bytes that follow their length; nil for the length -1.
func cutBytes(b []byte) (field, rest []byte, ok bool) {
	switch n, b, ok := cutInt(b); {
	case !ok || n < -1 || n > int64(len(b)):
		return nil, nil, false
	case n == -1:
		return nil, b, true
	default:
		return b[:n:n], b[n:], true
	}
}

// parse sets r to the first record in b, and returns the records after it. r.Time is relative to the batch's first
// time.
func (r *Record) parse(b []byte) (rest []byte, ok bool) {
	body, rest, ok := cutBytes(b)
	if !ok || len(body) == 0 {
		return nil, false
	}
	r.raw = b[:len(b)-len(rest)]
	time, body, okTime := cutNumber(body[1:]) // after the attributes, which are unused
	delta, body, okDelta := cutInt(body)
	key, body, okKey := cutBytes(body)
	value, body, okValue := cutBytes(body)
	count, body, okCount := cutInt(body)
	r.Time, r.Delta, r.Key, r.Value, r.Headers = time, int(delta), key, value, body
	ok = okTime && okDelta && okKey && okValue && okCount && delta >= 0
	for h := r.Headers; ok && len(h) > 0; count-- {
		_, _, h, ok = h.Cut()
	}
	return rest, ok && count == 0
}

// UnpackedMax is the most bytes of a batch's records without compression.
const UnpackedMax = 64 << 20

// Errors of Check and Each.
var (
	ErrCorrupt  = errors.New("the record batch is corrupt: its checksum or its length is wrong")
	ErrTooLarge = errors.New("the records of the batch are too large without compression")

	errFormat     = errors.New("only record batches of format 2 are supported")
	errOneBatch   = errors.New("a partition of a request must have exactly one record batch")
	errBaseOffset = errors.New("the base offset of a new record batch must be 0")
	errControl    = errors.New("only the broker writes control batches and delete horizons")
	errSequence   = errors.New("a record batch of an idempotent producer needs an id, an epoch and a sequence number")
	errCount      = errors.New("the record batch has other records than it declares")
	errRecord     = errors.New("a record is malformed")
)

// Size returns the bytes of r without compression.
func (r *Record) Size() int { return len(r.raw) }

// Each calls f for each record, until f returns false. Each unpacks the whole batch first, which takes up to
// UnpackedMax bytes of memory.
func (b Batch) Each(f func(*Record) bool) error {
	_, err := b.walk(UnpackedMax, b.attributes()&logAppendTime != 0, nil, f)
	return err
}

// walk implements Each, and returns the bytes that it has unpacked, even after an error. With appendTime all records
// have the batch's MaxTime. With pace, f gets the records while they are unpacked, and each replaces the one before. So
// a large batch needs no large buffer, whose allocation would stop the collector and with it the whole node.
func (b Batch) walk(limit int, appendTime bool, pace func(), f func(*Record) bool) (size int, err error) {
	u := unpackers.Get().(*unpacker)
	defer u.release()
	r, first, more, broken := &u.record, int64(be.Uint64(b[atFirstTime:])), true, false
	visit := func(records []byte) (left []byte) {
		for more && !broken && len(records) > 0 {
			rest, ok := r.parse(records)
			if !ok {
				_, _, broken = cutBytes(records) // or else incomplete
				break
			}
			r.Time += first
			if appendTime {
				r.Time = b.MaxTime()
			}
			size += len(records) - len(rest)
			more, records = f(r), rest
		}
		return records
	}
	records, err := u.unpack(b.compression(), b[HeaderSize:], limit, func(records []byte) []byte {
		if pace == nil {
			return records
		}
		pace()
		return visit(records)
	})
	if err == nil {
		records = visit(records)
	}
	if err == nil && more && len(records) > 0 {
		err = errRecord
	}
	return size + len(records), err
}

// A Summary describes the records of a valid batch.
type Summary struct {
	Unpacked         int   // bytes of all records without compression; after an error, of those unpacked so far
	Largest          int   // bytes of the largest record
	MinTime, MaxTime int64 // Unix milliseconds; MinTime leaves out records without a time
	Keyless          bool  // some record's key is null
}

// Check returns data as a Batch if it is exactly one valid batch, as a producer sends it. limit
// is the most bytes that compressed records may unpack to, and bounds the memory of the call. pace is called
// between the steps of unpacking, and may be nil. The error is for the client.
func Check(data []byte, limit int, pace func()) (Batch, Summary, error) {
	s := Summary{MinTime: math.MaxInt64, MaxTime: -1}
	b, err := checkHeader(data)
	if err != nil {
		return nil, s, err
	}
	n, inOrder, last, span := 0, true, -1, int(b.End()-b.Offset())
	s.Unpacked, err = b.walk(limit, false, pace, func(r *Record) bool {
		inOrder, last = r.Delta > last && r.Delta < span, r.Delta
		n++
		s.Largest, s.MaxTime, s.Keyless = max(s.Largest, len(r.raw)), max(s.MaxTime, r.Time), s.Keyless || r.Key == nil
		if r.Time != -1 {
			s.MinTime = min(s.MinTime, r.Time)
		}
		return inOrder
	})
	if err == nil && (!inOrder || n != b.Count()) {
		err = errCount
	}
	return b, s, err
}

func checkHeader(data []byte) (Batch, error) {
	if len(data) == 0 {
		return nil, errOneBatch
	}
	if len(data) > atMagic && data[atMagic] != magic {
		return nil, errFormat
	}
	b, rest, ok := Cut(data)
	if !ok || be.Uint32(b[atCRC:]) != b.checksum() {
		return nil, ErrCorrupt
	}
	switch id, epoch, sequence := b.Producer(); {
	case len(rest) > 0:
		return nil, errOneBatch
	case b.Offset() != 0 && !b.KeepsOffsets(), b.Offset() > math.MaxInt64/2:
		return nil, errBaseOffset
	case b.attributes()&(control|deleteHorizon) != 0:
		return nil, errControl
	case id >= 0 && (epoch < 0 || sequence < 0), id < 0 && b.IsTransactional():
		return nil, errSequence
	case b.KeepsOffsets() && b.End()-b.Offset() > SpanMax,
		!b.KeepsOffsets() && (b.Count() <= 0 || b.End() != uint64(b.Count())):
		return nil, errCount
	}
	return b, nil
}
