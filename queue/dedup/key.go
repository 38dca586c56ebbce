package dedup

import (
	"encoding/binary"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
)

// A Digest stands for an id of any length. It is the same on all nodes, and is stored.
type Digest struct{ Hi, Lo uint64 }

// DigestOf returns the digest of a text.
func DigestOf(text []byte) Digest {
	h := xxh3.Hash128(text)
	return Digest{h.Hi, h.Lo}
}

// headerDigest returns the digest of a header's text. If that is empty, ok is false and id is zero.
func headerDigest(headers amqp.RawTable, name string) (id Digest, ok bool) {
	var scratch [amqp.TextMax]byte
	if text := headers.Text(name, scratch[:0]); len(text) > 0 {
		return DigestOf(text), true
	}
	return Digest{}, false
}

// Append appends the 16 bytes of d.
func (d Digest) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, d.Hi), d.Lo)
}

// ReadDigest is the reverse of Digest.Append.
func ReadDigest(r *amqp.Cursor) (d Digest) {
	if b := r.Take(16); b != nil {
		d = Digest{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	}
	return d
}

// A Key is the annotation amqp.AnnotationIdempotencyKey, by which a system queue instructs another queue about a
// message. Clients cannot set or see it. A system queue may have to send a message again after a failure, and the key
// makes the destination recognise that message.
type Key struct {
	Kind    Kind
	ID      Digest
	Scope   uint64 // names the destination's window for ID
	Size    int    // of that window
	Expires int64  // Unix milliseconds; 0: never
}

// A Kind is the purpose of a message with a Key.
type Kind uint8

// The values are stored.
const (
	_ Kind = iota // no key

	// For ordinary queues:

	Forwarded     // from an x-message-deduplication exchange
	Transactional // of a committed transaction; its publisher has its confirm, so no length limit refuses it
	Abandoned     // of a transaction that was given up: it is dead-lettered
	Check         // a question about a transaction: only one with its ID waits in a queue, and its delivery is reported

	// For the queue of transactions, to which a Transactional message is a prepared message:

	Commit
	Rollback
	GiveUp
	CheckReceipt // a check has reached a consumer
	Checkpoint   // the body is a checkpoint
	End          // the publisher of an atomic commit knows its outcome; needs versions.AMQP10

	// The rest needs versions.MQTT. For ordinary queues:

	Direct // straight from a publisher with QoS 2; the scope stands for the publisher's node

	// For the queue of MQTT's QoS 2, to which a Transactional message is a publish:

	Attach
	Probe
	Release
	Session // the body is the state of a session
)

// KeyWindow is the most keys that a queue remembers for one scope. It has to cover the messages that are in flight, and
// those whose arrival the sender has not stored yet.
const KeyWindow = 4096

// keyMax is the most bytes of an encoded Key. In the annotation, the name of a transaction's owner may follow.
const keyMax = 48

func (k Key) append(b []byte) []byte {
	b = binary.AppendUvarint(k.ID.Append(append(b, byte(k.Kind))), k.Scope)
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(k.Size)), uint64(k.Expires))
}

// Put gives m the key k. Only m's creator may call it. by may be nil.
func (k Key) Put(m *amqp.Message, by *amqp.Annotator) {
	var scratch [keyMax]byte
	by.Set(m, amqp.AnnotationIdempotencyKey, k.append(scratch[:0]))
}

// PutOwned is like Put, for a message about a transaction of a user. owner is "" for a transaction without an owner.
func (k Key) PutOwned(m *amqp.Message, owner string) {
	var scratch [keyMax]byte
	m.SetAnnotations(m.Annotations().With(amqp.AnnotationIdempotencyKey, string(k.append(scratch[:0]))+owner))
}

// OwnerOf returns the name that PutOwned has stored in m.
func OwnerOf(m *amqp.Message) string {
	_, owner := parseKey(m)
	return strings.Clone(owner) // the name may be kept much longer than the other annotations
}

// KeyOf returns m's key; the zero value if it has none.
func KeyOf(m *amqp.Message) Key {
	k, _ := parseKey(m)
	return k
}

func parseKey(m *amqp.Message) (k Key, owner string) {
	value := m.Annotations().Get(amqp.AnnotationIdempotencyKey)
	if value == "" {
		return k, ""
	}
	var scratch [keyMax]byte
	n := copy(scratch[:], value)
	r := amqp.Cursor{Rest: scratch[:n]}
	k.Kind, k.ID, k.Scope = Kind(r.Octet()), ReadDigest(&r), r.Uvarint()
	k.Size, k.Expires = int(min(r.Uvarint(), KeyWindow)), int64(r.Uvarint())
	if r.Bad {
		return Key{}, ""
	}
	return k, value[n-len(r.Rest):]
}
