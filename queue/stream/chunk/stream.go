package chunk

import "encoding/binary"

// A StreamEntry is an entry in Format Stream: one message, or a sub-entry batch of several. The encoding is that of the
// stream protocol's Publish and Deliver. A message is usually in the encoding of AMQP 1.0, but may be any bytes.
type StreamEntry struct {
	Batch       bool
	Compression Compression // of Data; None unless it is a batch
	Count       int         // messages, as the publisher has declared
	Unpacked    int         // bytes of Data without compression, as the publisher has declared
	// Data is the message, as a slice of the chunk. In a batch it is, without compression, one entry for each message.
	Data []byte
}

// A Compression is the codec of a sub-entry batch. The numbers 5 to 7 are for codecs of the applications' own.
type Compression uint8

// The codecs that the stream protocol defines.
const (
	None Compression = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

const (
	simpleHeader = 4  // 0:1 length:31
	batchHeader  = 11 // 1:1 compression:3 0:4 count:16 unpacked:32 length:32
)

// Parse sets e to the first entry in b, and returns the entries after it. ok is false if b is empty or ends too early.
func (e *StreamEntry) Parse(b []byte) (rest []byte, ok bool) {
	be := binary.BigEndian
	var size uint32
	switch {
	case len(b) >= simpleHeader && b[0] < 0x80:
		size, b = be.Uint32(b), b[simpleHeader:]
		e.Batch, e.Compression, e.Count, e.Unpacked = false, None, 1, int(size)
	case len(b) >= batchHeader:
		e.Batch, e.Compression = true, Compression(b[0]>>4&7)
		e.Count, e.Unpacked = int(be.Uint16(b[1:])), int(be.Uint32(b[3:]))
		size, b = be.Uint32(b[7:]), b[batchHeader:]
	default:
		return nil, false
	}
	if uint64(size) > uint64(len(b)) {
		return nil, false
	}
	e.Data = b[:size:size]
	return b[size:], true
}

// Valid reports whether e has the messages that it declares, and at least one. A compressed batch is not unpacked.
func (e *StreamEntry) Valid() bool {
	if !e.Batch || e.Compression != None {
		return e.Count > 0
	}
	var inner StreamEntry
	n := 0
	for rest, ok := e.Data, true; len(rest) > 0; n++ {
		rest, ok = inner.Parse(rest)
		if !ok || inner.Batch {
			return false
		}
	}
	return n == e.Count && n > 0
}

// An Item is an element of the stream protocol's Publish: an entry with its publishing id.
type Item struct {
	ID     uint64
	Filter []byte // filter value; empty if there is none
	Raw    []byte // encoding of the entry
	StreamEntry
}

// Parse sets it to the first item in b, and returns the items after it. filtered is true for version 2 of Publish,
// whose items have filter values. ok is false if b is empty or ends too early. The fields are slices of b.
func (it *Item) Parse(b []byte, filtered bool) (rest []byte, ok bool) {
	if len(b) < 10 {
		return nil, false
	}
	it.ID, it.Filter, b = binary.BigEndian.Uint64(b), nil, b[8:]
	if filtered {
		switch size := int(int16(binary.BigEndian.Uint16(b))); {
		case size == -1:
			b = b[2:]
		case size >= 0 && size <= len(b)-2:
			it.Filter, b = b[2:2+size], b[2+size:]
		default:
			return nil, false
		}
	}
	rest, ok = it.StreamEntry.Parse(b)
	if ok {
		it.Raw = b[:len(b)-len(rest)]
	}
	return rest, ok
}
