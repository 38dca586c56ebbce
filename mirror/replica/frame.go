package replica

import (
	"encoding/binary"
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A frame is a message of mirror.AppendMessage. The entries of a Ship follow. Each entry has: the distance of its index
// from the previous index, a byte with the kind and the optional fields that are present, flags, priority, [expiry],
// [deliveries], the lengths of address, properties and content, and then these three. Numbers are uvarints.
// With hasAttachment the content is the frame's next attachment, and has the length 0 in the entry.
const (
	hasExpiry     = 1
	hasDeliveries = 2
	hasAttachment = 4
	mayWait       = 8                           // store.Message.MayWait
	kindShift     = 4                           // position of the store.Kind among these flags, in bits
	entryHead     = 3 + 6*binary.MaxVarintLen64 // most bytes of an entry beside its data
)

// frameMax limits the entries of one frame, in bytes, so that they fit a pooled buffer. A single entry may be larger.
const frameMax = 192 << 10

// A payload is the entries of a Ship, encoded once for all mirrors. The zero payload is empty.
type payload struct {
	b   []byte
	buf *amqp.Buffer // where b lies, with a reference; it has the attachments

	mayWait   bool // all entries have store.Message.MayWait
	unawaited bool // all entries have store.Message.Unawaited
}

func (p payload) retain() payload {
	if p.buf != nil {
		p.buf.Retain(1)
	}
	return p
}

func (p payload) release() {
	if p.buf != nil {
		p.buf.Release(1)
	}
}

// size returns an upper bound for the bytes that m takes as an entry.
func size(m *store.Message) int { return entryHead + len(m.Address) + len(m.Props) + m.ContentSize() }

// isAttached reports whether the content of m travels as an attachment.
func isAttached(m *store.Message) bool { return amqp.IsAttached(m.BodyID, m.ContentSize()) }

// encode makes the payload of the entries after prev. Their Seq is an index.
func encode(prev mirror.Index, list []store.Message) payload {
	n, waits, unawaited := 0, true, true
	for i := range list {
		m := &list[i]
		n, waits, unawaited = n+size(m), waits && m.MayWait, unawaited && m.Unawaited
		if isAttached(m) {
			n -= m.ContentSize()
		}
	}
	buf := amqp.NewBuffer(n)
	b := buf.Bytes()[:0]
	for i := range list {
		m := &list[i]
		b = appendEntry(b, uint64(prev), m)
		if isAttached(m) {
			var memory amqp.RefCounted
			if m.Memory != nil {
				memory = m.Memory.(amqp.RefCounted)
			}
			buf.Attach(amqp.Attachment{ID: m.BodyID, Body: m.Body, More: m.More}, memory)
		}
		prev = mirror.Index(m.Seq)
	}
	return payload{b, buf, waits, unawaited}
}

func appendEntry(b []byte, prev uint64, m *store.Message) []byte {
	if m.Kind == store.KindLoss {
		m = new(store.LossAsMessage(*m))
	}
	b = binary.AppendUvarint(b, m.Seq-prev)
	shape := byte(m.Kind) << kindShift
	if m.Expires != 0 {
		shape |= hasExpiry
	}
	if m.Deliveries != 0 {
		shape |= hasDeliveries
	}
	if m.MayWait {
		shape |= mayWait
	}
	content := m.ContentSize()
	if amqp.IsAttached(m.BodyID, content) {
		shape, content = shape|hasAttachment, 0
	}
	b = append(b, shape, m.Flags&^store.FlagTransient, m.Priority)
	if m.Expires != 0 {
		b = binary.AppendUvarint(b, uint64(m.Expires))
	}
	if m.Deliveries != 0 {
		b = binary.AppendUvarint(b, uint64(m.Deliveries))
	}
	b = binary.AppendUvarint(b, uint64(len(m.Address)))
	b = binary.AppendUvarint(b, uint64(len(m.Props)))
	b = binary.AppendUvarint(b, uint64(content))
	b = append(append(b, m.Address...), m.Props...)
	if shape&hasAttachment != 0 {
		return b
	}
	return m.AppendContent(b)
}

var errEntries = errors.New("replica: malformed entries")

// parseEntries appends the entries of b to list. Their indexes must be in (prev, last]. Their data are slices of b
// and of the attachments.
func parseEntries(
	list []store.Message, b []byte, attachments []amqp.Attachment, prev, last mirror.Index,
) ([]store.Message, error) {
	c := amqp.Cursor{Rest: b}
	at := uint64(prev)
	for len(c.Rest) > 0 {
		gap, head := c.Uvarint(), c.Take(3)
		if c.Bad || gap == 0 || gap > uint64(last)-at {
			return list, errEntries
		}
		at += gap
		m := store.Message{Seq: at, Kind: store.Kind(head[0] >> kindShift), Flags: head[1], Priority: head[2]}
		m.MayWait = head[0]&mayWait != 0
		if head[0]&hasExpiry != 0 {
			m.Expires = int64(c.Uvarint())
		}
		if head[0]&hasDeliveries != 0 {
			m.Deliveries = uint32(c.Uvarint())
		}
		address, props, content := c.Uvarint(), c.Uvarint(), c.Uvarint()
		m.Address, m.Props, m.Body = c.Take(address), c.Take(props), c.Take(content)
		if head[0]&hasAttachment != 0 {
			if len(attachments) == 0 {
				return list, errEntries
			}
			m.Body, m.BodyID, attachments = attachments[0].Body, attachments[0].ID, attachments[1:]
		}
		// A mark never travels, and a loss record travels only as a message.
		if c.Bad || !m.ValidKind() || m.Kind == store.KindMark || m.Kind == store.KindLoss {
			return list, errEntries
		}
		m.DecodeLoss()
		list = append(list, m)
	}
	return list, nil
}
