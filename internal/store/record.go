package store

import (
	"encoding/binary"
	"hash/crc32"
)

// A record is a header of 40 bytes and a body, padded to 8 bytes.
//
//	 0  marker   uint32  the low half of the segment's salt
//	 4  crc      uint32  CRC32C of bytes 8 to 39, seeded with the high half of the salt
//	 8  body     uint32  bytes of body
//	12  bodyCRC  uint32  CRC32C of the body
//	16  queue    uint64
//	24  seq      uint64  of the message, or the first number of the first pair
//	32  type     uint8   low 3 bits: record type; then hasID, hasExpiry, hasDeliveries, hasOrigin, afterSync
//	33  priority uint8
//	34  address  uint16  bytes of the body's first part
//	36  props    uint32  low 24 bits: bytes of its second part; high 8: the queue's flags
//
// The header has its own checksum, so that a record with a damaged body still identifies its queue and the start of the
// next record. The body of a message consists of the kind, epoch and index (uint8, uint32, uint64), expiry (int64),
// delivery count (uint32) and origin (two uint64), each only if its bit is set in the type, then the address, the
// properties and the content. With typeReference a reference takes the place of the content: see body.go. The body of a
// settlement consists of pairs of uint64: the first and last settled number, or 0 and the highest delivered number.
// Delivery counts are pairs of seq and count.
const (
	recordHeader = 40
	recordAlign  = 8

	typeHole      = 0 // in footers only: bytes that hold no record
	typeMessage   = 1
	typeSettle    = 2
	typeCounts    = 3
	typeDrop      = 4
	typeBody      = 5 // content that messages refer to; it has no queue, and its bodyCRC is 0
	typeReference = 6 // a message whose content is in a body record
	typeID        = 7 // in footers only: the kind and the ID of the next message
	typeMask      = 0x07

	hasID         = 0x08
	hasExpiry     = 0x10
	hasDeliveries = 0x20
	hasOrigin     = 0x40
	afterSync     = 0x80 // all earlier records of the segment were synced before this record was written

	idSize   = 1 + 4 + 8
	maxProps = 1<<24 - 1
	pairsMax = 4096 // limit on the pairs in one record
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type header struct {
	body, bodyCRC uint32
	queue, seq    uint64
	typ, priority uint8
	flags         uint8
	address       uint16
	props         uint32
}

// size returns the record's size without padding.
func (h *header) size() int { return recordHeader + int(h.body) }

func (h *header) isMessage() bool   { return h.typ&typeMask == typeMessage || h.isReference() }
func (h *header) isReference() bool { return h.typ&typeMask == typeReference }

// padded rounds n up to a multiple of recordAlign.
func padded(n int) int { return (n + recordAlign - 1) &^ (recordAlign - 1) }

// prefix returns how many bytes of a message's body precede its address.
func (h *header) prefix() int {
	n := 0
	if h.typ&hasID != 0 {
		n += idSize
	}
	if h.typ&hasExpiry != 0 {
		n += 8
	}
	if h.typ&hasDeliveries != 0 {
		n += 4
	}
	if h.typ&hasOrigin != 0 {
		n += 16
	}
	return n
}

func (h *header) put(b []byte, salt uint64) {
	le := binary.LittleEndian
	le.PutUint32(b[8:], h.body)
	le.PutUint32(b[12:], h.bodyCRC)
	le.PutUint64(b[16:], h.queue)
	le.PutUint64(b[24:], h.seq)
	b[32], b[33] = h.typ, h.priority
	le.PutUint16(b[34:], h.address)
	le.PutUint32(b[36:], h.props|uint32(h.flags)<<24)
	setSalt(b, salt)
}

// setSalt sets the marker and checksum of an encoded header for the file with the given salt.
func setSalt(b []byte, salt uint64) {
	le := binary.LittleEndian
	le.PutUint32(b, uint32(salt))
	le.PutUint32(b[4:], crc32.Update(uint32(salt>>32), castagnoli, b[8:recordHeader]))
}

// parse decodes a header. ok is false if the header is invalid, or does not belong to the file with the given salt.
func (h *header) parse(b []byte, salt uint64) (ok bool) {
	le := binary.LittleEndian
	if len(b) < recordHeader || le.Uint32(b) != uint32(salt) ||
		le.Uint32(b[4:]) != crc32.Update(uint32(salt>>32), castagnoli, b[8:recordHeader]) {
		return false
	}
	h.body, h.bodyCRC = le.Uint32(b[8:]), le.Uint32(b[12:])
	h.queue, h.seq = le.Uint64(b[16:]), le.Uint64(b[24:])
	h.typ, h.priority = b[32], b[33]
	h.address = le.Uint16(b[34:])
	h.props, h.flags = le.Uint32(b[36:])&maxProps, b[39]
	switch h.typ & typeMask {
	case typeMessage:
		return uint64(h.prefix())+uint64(h.address)+uint64(h.props) <= uint64(h.body)
	case typeReference:
		return uint64(h.prefix())+uint64(h.address)+uint64(h.props)+referenceSize <= uint64(h.body)
	case typeBody:
		return true
	case typeSettle, typeCounts:
		return h.body%16 == 0
	case typeDrop:
		return h.body == 0
	}
	return false
}

// message decodes the body of a message record into m. The parts of m are slices of body. If the record has a
// reference, m gets a BodyID and no Body.
func (h *header) message(body []byte, m *Message) {
	h.fields(body, m)
	m.decodeKind(h.head())
}

// fields is like message, but leaves the fields as they are stored.
func (h *header) fields(body []byte, m *Message) {
	le := binary.LittleEndian
	*m = Message{Seq: h.seq, Priority: h.priority, Flags: h.flags}
	if h.typ&hasID != 0 {
		m.Kind, m.ID, body = Kind(body[0]), EntryID{le.Uint32(body[1:]), le.Uint64(body[5:])}, body[idSize:]
	}
	if h.typ&hasExpiry != 0 {
		m.Expires, body = int64(le.Uint64(body)), body[8:]
	}
	if h.typ&hasDeliveries != 0 {
		m.Deliveries, body = le.Uint32(body), body[4:]
	}
	if h.typ&hasOrigin != 0 {
		m.Origin, body = Origin{le.Uint64(body), le.Uint64(body[8:])}, body[16:]
	}
	m.Address, body = body[:h.address:h.address], body[h.address:]
	m.Props, m.Body = body[:h.props:h.props], body[h.props:]
	if h.isReference() {
		_, m.BodyID = parseReference(m.Body)
		m.Body = nil
	}
}

// head returns how many bytes of a message's body precede its content.
func (h *header) head() int { return h.prefix() + int(h.address) + int(h.props) }

// describe fills a zero header for m's record, except for the checksum of its body, and calls e.setFields.
func (h *header) describe(queue uint64, m *Message, e *entry) {
	e.setFields(m)
	h.queue, h.seq, h.typ, h.priority, h.flags = queue, m.Seq, typeMessage, m.Priority, e.flags
	h.address, h.props = uint16(len(m.Address)), uint32(len(m.Props))
	if e.hasID() {
		h.typ |= hasID
	}
	if e.expires != 0 {
		h.typ |= hasExpiry
	}
	if e.deliveries != 0 {
		h.typ |= hasDeliveries
	}
	if m.Origin != (Origin{}) || m.resemblesChangelog() {
		h.typ |= hasOrigin
	}
	if m.BodyID != 0 {
		h.typ = h.typ&^typeMask | typeReference
		h.body = uint32(h.head() + referenceSize)
	} else {
		h.body = uint32(h.head() + m.ContentSize())
	}
}

// appendPrefix appends the optional fields that h announces. They precede the address in the record's body.
func (h *header) appendPrefix(b []byte, e *entry, origin Origin) []byte {
	le := binary.LittleEndian
	if h.typ&hasID != 0 {
		b = le.AppendUint64(le.AppendUint32(append(b, byte(e.kind)), e.id.Epoch), e.id.Index)
	}
	if h.typ&hasExpiry != 0 {
		b = le.AppendUint64(b, uint64(e.expires))
	}
	if h.typ&hasDeliveries != 0 {
		b = le.AppendUint32(b, e.deliveries)
	}
	if h.typ&hasOrigin != 0 {
		b = le.AppendUint64(le.AppendUint64(b, origin.Queue), origin.Seq)
	}
	return b
}

// payload returns the total size of m's parts.
func (m *Message) payload() int { return len(m.Address) + len(m.Props) + m.ContentSize() }

// ContentSize returns the bytes of Body and More.
func (m *Message) ContentSize() int {
	n := len(m.Body)
	for _, p := range m.More {
		n += len(p)
	}
	return n
}

// contentCRC returns crc, updated with m's body.
func (m *Message) contentCRC(crc uint32) uint32 {
	crc = crc32.Update(crc, castagnoli, m.Body)
	for _, p := range m.More {
		crc = crc32.Update(crc, castagnoli, p)
	}
	return crc
}

// layout returns the layout of m's record, which h describes.
func (h *header) layout(m *Message) layout {
	if h.isReference() {
		return sharedLayout(reference{size: uint32(m.ContentSize())})
	}
	return layout(h.head())
}

// recordSize returns the size of m's record without padding.
func recordSize(m *Message) int {
	var h header
	h.describe(0, m, new(entry))
	return h.size()
}

// appendPairs appends a record of pairs: settled ranges or delivery counts.
func appendPairs(b []byte, salt, queue uint64, typ uint8, pairs []Range) []byte {
	at := len(b)
	b = append(b, make([]byte, recordHeader)...)
	for _, p := range pairs {
		b = binary.LittleEndian.AppendUint64(b, p.From)
		b = binary.LittleEndian.AppendUint64(b, p.To)
	}
	body := b[at+recordHeader:]
	h := header{
		queue: queue, typ: typ, body: uint32(len(body)), bodyCRC: crc32.Checksum(body, castagnoli),
	}
	if len(pairs) > 0 {
		h.seq = pairs[0].From
	}
	h.put(b[at:], salt)
	return b
}

// pairs decodes the body of a record of pairs, and appends them to dst.
func pairs(dst []Range, body []byte) []Range {
	for ; len(body) >= 16; body = body[16:] {
		dst = append(dst, Range{From: binary.LittleEndian.Uint64(body), To: binary.LittleEndian.Uint64(body[8:])})
	}
	return dst
}
