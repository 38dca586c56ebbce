package chunk

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// ToStream appends entries of Format AMQP091 in Format Stream, one simple entry for each. It stops at a malformed one.
func ToStream(dst, entries []byte) []byte {
	var e Entry
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		at := len(dst)
		dst = amqp10.AppendMessage(append(dst, 0, 0, 0, 0), e.Address, e.Header, e.Body)
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-simpleHeader))
	}
	return dst
}

// ToAMQP091 appends entries of Format Stream in Format AMQP091, exactly one for each offset. It stops at a malformed
// one. The messages of a batch that cannot be unpacked, or is not as declared, are all Absent. stream is the routing
// key of messages that have none.
//
// The output grows with the Unpacked sizes of the entries, which can be thousands of times their own. To bound its
// memory, the caller passes only some of a chunk's entries at a time.
func ToAMQP091(dst, entries []byte, stream string) []byte {
	var e StreamEntry
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		if e.Batch {
			dst = appendBatch(dst, e, stream)
		} else {
			dst = appendConverted(dst, e.Data, stream)
		}
	}
	return dst
}

func appendBatch(dst []byte, e StreamEntry, stream string) []byte {
	if e.Compression != None {
		u := unpackers.Get().(*unpacker)
		defer u.release()
		e.Data, e.Compression = u.unpack(&e), None
	}
	if !e.Sound() {
		return append(dst, make([]byte, 3*e.Count)...) // three lengths of zero for each
	}
	return ToAMQP091(dst, e.Data, stream)
}

func appendConverted(dst, message []byte, stream string) []byte {
	var m amqp10.Message
	m.Parse(message)
	start := len(dst)
	dst = m.AppendAddress(dst, stream)
	header := len(dst)
	dst = m.AppendHeader(dst)
	lengths := make([]byte, 0, 3*binary.MaxVarintLen32)
	for _, n := range [...]int{header - start, len(dst) - header, m.BodySize()} {
		lengths = binary.AppendUvarint(lengths, uint64(n))
	}
	return m.AppendBody(slices.Insert(dst, start, lengths...))
}
