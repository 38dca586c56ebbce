package chunk

import (
	"encoding/binary"
	"math"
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

// MessageOverhead is the approximate memory that a converted message needs besides its own bytes.
const MessageOverhead = 256

// ConvertedSize returns the approximate memory that the entries of a chunk need in Format AMQP091, in bytes. It can be
// thousands of times their own size.
func ConvertedSize(h *Header, entries []byte) (n int) {
	if h.Count == 0 {
		return 0
	}
	if h.Format != Stream {
		return max(len(entries), int(h.Unpacked)) + int(h.Count)*MessageOverhead
	}
	var e StreamEntry
	for rest, ok := e.Parse(entries); ok; rest, ok = e.Parse(rest) {
		n += max(e.Unpacked, len(e.Data)) + e.Count*MessageOverhead
	}
	return n
}

// A Conversion says how the messages of stream clients and Kafka clients become entries of Format AMQP091.
type Conversion struct {
	Stream string // the routing key of messages that have none
	// Sections makes valid messages of AMQP 1.0 keep their sections, see amqp.FlagSections. Such a message may be
	// stored or sent to another node only if the cluster allows AMQP 1.0.
	Sections bool
}

// ToAMQP091 appends entries of another format in Format AMQP091, exactly one for each offset. It stops at a malformed
// one. The messages of a batch that cannot be unpacked, or is not as declared, are all Absent.
//
// The output grows with the ConvertedSize of the entries. PartToAMQP091 bounds it.
func ToAMQP091(dst []byte, from Format, entries []byte, how Conversion) []byte {
	dst, _ = PartToAMQP091(dst, from, entries, how, 0, math.MaxInt)
	return dst
}

// PartToAMQP091 is ToAMQP091 for some of the messages, and returns their number. It leaves out the first skip, and
// stops after the message with which the part reaches a weight of maxBytes. Besides the part it needs memory for one
// message or one record batch, and a decoder. A compressed batch is always read to its end, where its checksum is.
func PartToAMQP091(dst []byte, from Format, entries []byte, how Conversion, skip, maxBytes int) (_ []byte, count int) {
	p := part{dst: dst, how: how, skip: skip, room: maxBytes}
	switch from {
	case Kafka:
		p.addBatches(entries)
	case Compacted:
		p.addRuns(entries)
	case Stream:
		p.addEntries(entries)
	}
	return p.dst, p.count
}

// A part collects converted messages.
type part struct {
	dst   []byte
	how   Conversion
	skip  int // messages that are still to be left out
	room  int // bytes of weight that may still be added
	count int // messages in dst
}

// wants reports whether the next message belongs to the part. If it is before the part, it counts as left out.
func (p *part) wants() bool {
	if p.skip > 0 {
		p.skip--
		return false
	}
	return p.room > 0
}

func (p *part) add(message []byte) {
	had := len(p.dst)
	p.dst = appendConverted(p.dst, message, p.how)
	p.added(had)
}

// added counts the message that follows the first had bytes of dst.
func (p *part) added(had int) {
	p.room -= len(p.dst) - had + MessageOverhead
	p.count++
}

// absentSize is the size of an Absent entry: three lengths of zero.
const absentSize = 3

// addAbsent passes n offsets that have no messages. A part that is full takes none of them.
func (p *part) addAbsent(n int) {
	skipped := min(n, p.skip)
	p.skip, n = p.skip-skipped, n-skipped
	if p.room > 0 {
		p.dst, p.count = append(p.dst, make([]byte, absentSize*n)...), p.count+n
	}
}

func (p *part) addEntries(entries []byte) {
	var e StreamEntry
	for rest, ok := e.Parse(entries); ok && p.room > 0; rest, ok = e.Parse(rest) {
		switch before := *p; {
		case e.Count <= p.skip:
			p.skip -= e.Count
		case !e.Batch:
			p.add(e.Data)
		case e.Compression == None && e.Valid():
			p.addEntries(e.Data)
		case e.Compression == None || !p.addCompressed(&e):
			*p = before
			p.addAbsent(e.Count)
		}
	}
}

func appendConverted(dst, message []byte, how Conversion) []byte {
	var m amqp10.Message
	if how.Sections {
		how.Sections = m.ParseWithSections(message)
	} else {
		m.Parse(message)
	}
	start := len(dst)
	dst = m.AppendAddress(dst, how.Stream)
	header := len(dst)
	if how.Sections {
		dst = m.AppendStoredHeader(dst, nil)
	} else {
		dst = m.AppendHeader(dst)
	}
	lengths := make([]byte, 0, 3*binary.MaxVarintLen32)
	for _, n := range [...]int{header - start, len(dst) - header, m.BodySize()} {
		lengths = binary.AppendUvarint(lengths, uint64(n))
	}
	return m.AppendBody(slices.Insert(dst, start, lengths...))
}
