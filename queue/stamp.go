package queue

import (
	"encoding/binary"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
)

// A digest stands for an id of any length. It is the same on all nodes, and is stored.
type digest struct{ hi, lo uint64 }

func digestOf(text []byte) digest {
	h := xxh3.Hash128(text)
	return digest{h.Hi, h.Lo}
}

// headerDigest returns the digest of a header's text. If that is empty, ok is false and id is zero.
func headerDigest(headers amqp.RawTable, name string) (id digest, ok bool) {
	var scratch [amqp.TextMax]byte
	if text := headers.Text(name, scratch[:0]); len(text) > 0 {
		return digestOf(text), true
	}
	return digest{}, false
}

func (d digest) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, d.hi), d.lo)
}

func readDigest(r *amqp.Cursor) (d digest) {
	if b := r.Take(16); b != nil {
		d = digest{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	}
	return d
}

// A stamp is the annotation amqp.AnnotationIdempotencyKey, by which one queue instructs another about a message.
// Clients cannot set or see it. The queues that relay messages may have to send one again after a failure, and its
// stamp makes the destination recognise it.
type stamp struct {
	kind    stampKind
	id      digest
	scope   uint64 // names the destination's window for id
	size    int    // of that window
	expires int64  // Unix milliseconds; 0: never
}

type stampKind uint8

// The values are stored.
const (
	_ stampKind = iota // no stamp

	// For ordinary queues:
	relayed   // from an x-message-deduplication exchange
	committed // of a transaction; its publisher has its confirm, so no length limit refuses it
	abandoned // of a transaction that was given up: it is dead-lettered
	check     // a question about a transaction: only one of its id waits in a queue, and its delivery is reported

	// For the queue of transactions, which takes a message with the stamp committed as undecided:
	commits
	rollsBack
	givesUp
	received     // a check has reached a consumer
	checkpointed // the body is a checkpoint
)

// stampWindow is the most ids that a queue remembers for one scope. It has to cover those that are in flight, see
// relayMax, and those whose arrival the sender has not stored yet.
const stampWindow = 4096

// stampMax is the most bytes of an encoded stamp. In the annotation, the name of a transaction's owner may follow.
const stampMax = 48

func (st stamp) append(b []byte) []byte {
	b = binary.AppendUvarint(st.id.append(append(b, byte(st.kind))), st.scope)
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(st.size)), uint64(st.expires))
}

// put stamps m. Only m's creator may call it. by may be nil.
func (st stamp) put(m *amqp.Message, by *amqp.Annotator) {
	var scratch [stampMax]byte
	by.Set(m, amqp.AnnotationIdempotencyKey, st.append(scratch[:0]))
}

// putOwned is like put, for a message about a transaction of a user. owner is "" for a transaction without an owner.
func (st stamp) putOwned(m *amqp.Message, owner string) {
	var scratch [stampMax]byte
	m.SetAnnotations(m.Annotations().With(amqp.AnnotationIdempotencyKey, string(st.append(scratch[:0]))+owner))
}

// ownerOf returns the name that putOwned has stored in m.
func ownerOf(m *amqp.Message) string {
	_, owner := parseStamp(m)
	return strings.Clone(owner) // the name may be kept much longer than the other annotations
}

// stampOf returns m's stamp; the zero value if it has none.
func stampOf(m *amqp.Message) stamp {
	st, _ := parseStamp(m)
	return st
}

func parseStamp(m *amqp.Message) (st stamp, owner string) {
	value := m.Annotations().Get(amqp.AnnotationIdempotencyKey)
	if value == "" {
		return st, ""
	}
	var scratch [stampMax]byte
	n := copy(scratch[:], value)
	r := amqp.Cursor{Rest: scratch[:n]}
	st.kind, st.id, st.scope = stampKind(r.Octet()), readDigest(&r), r.Uvarint()
	st.size, st.expires = int(min(r.Uvarint(), stampWindow)), int64(r.Uvarint())
	if r.Bad {
		return stamp{}, ""
	}
	return st, value[n-len(r.Rest):]
}
