package amqp

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"strings"
)

// Annotations are data that accompanies a message to disk and to other nodes, but that is no part of its AMQP 0-9-1
// form. Each annotation has a type and a value of any bytes. A message has at most one annotation of a type, and an
// empty value is the same as none. Only the broker's code chooses types, so no data from a client can pass for an
// annotation of another type.
//
// An Annotations value is immutable and comparable, and does not refer to any Buffer. The zero value is empty.
//
// The encoding is the same in memory, on disk and between nodes: for each annotation, in ascending order of types, one
// byte for the type, a uvarint with the length of the value, and the value.
type Annotations struct{ encoded string }

// An AnnotationType says what the value of an annotation means. To add a type, add a constant: code that does not know
// a type carries its annotations along unchanged.
type AnnotationType uint8

// The values are stored. Those up to 31 are for the broker itself, and the others are for protocols.
const (
	AnnotationTrace          AnnotationType = 1 // see Message.Trace
	AnnotationUser           AnnotationType = 2 // see Message.User
	AnnotationIdempotencyKey AnnotationType = 3 // lets a queue recognise a message that another queue sends again
	AnnotationBCC            AnnotationType = 4 // routing keys, each behind a uvarint with its length
	AnnotationCommit         AnnotationType = 5 // the id of the atomic commit that has published the message
	AnnotationSessionKey     AnnotationType = 6 // see Message.SessionKey; needs versions.MQTT
	AnnotationPacket         AnnotationType = 7 // see system.Connection; needs versions.MQTT
	AnnotationPublished      AnnotationType = 8 // see trace.Stamp

	AnnotationRestored   AnnotationType = 16 // see system.RestoreDelayed; needs versions.MergedRestores
	AnnotationCheckQueue AnnotationType = 17 // the system queue for a transaction's checks; needs versions.RocketMQ

	AnnotationMQTT  AnnotationType = 32 // what AMQP has no place for; only internal/protocol/mqtt reads the value
	AnnotationSTOMP AnnotationType = 33 // the header reply-to as it was sent; only internal/protocol/stomp reads it
)

var errAnnotations = errors.New("amqp: malformed annotations")

// ParseAnnotations decodes the result of Append. It copies b.
func ParseAnnotations(b []byte) (Annotations, error) {
	a := Annotations{string(b)}
	for rest, previous := a.encoded, byte(0); rest != ""; {
		value, next, ok := cutSized(rest[1:])
		if !ok || value == "" || rest[0] <= previous {
			return Annotations{}, errAnnotations
		}
		previous, rest = rest[0], next
	}
	return a, nil
}

// cutSized splits s behind a value that begins with its length.
func cutSized(s string) (value, rest string, ok bool) {
	size, n := binary.Uvarint([]byte(s[:min(len(s), binary.MaxVarintLen32)]))
	if n <= 0 || size > uint64(len(s)-n) {
		return "", "", false
	}
	end := n + int(size)
	return s[n:end], s[end:], true
}

// appendAnnotation appends nothing for an empty value.
func appendAnnotation(b []byte, t AnnotationType, value string) []byte {
	if value == "" {
		return b
	}
	return AppendSized(append(b, byte(t)), value)
}

// Append appends the encoding of a to b.
func (a Annotations) Append(b []byte) []byte { return append(b, a.encoded...) }

// Size returns the length of a's encoding in bytes.
func (a Annotations) Size() int { return len(a.encoded) }

// all yields the annotations in ascending order of types.
func (a Annotations) all() iter.Seq2[AnnotationType, string] {
	return func(yield func(AnnotationType, string) bool) {
		for rest := a.encoded; rest != ""; {
			value, next, _ := cutSized(rest[1:])
			if !yield(AnnotationType(rest[0]), value) {
				return
			}
			rest = next
		}
	}
}

// span returns where the annotation of type t is in the encoding. If there is none, the span is empty, and is where
// such an annotation belongs.
func (a Annotations) span(t AnnotationType) (from, to int, value string) {
	for from < len(a.encoded) && a.encoded[from] <= byte(t) {
		value, rest, _ := cutSized(a.encoded[from+1:])
		to = len(a.encoded) - len(rest)
		if a.encoded[from] == byte(t) {
			return from, to, value
		}
		from = to
	}
	return from, from, ""
}

// Get returns the value of type t, or "" if there is none. The result keeps the memory of all of a allocated.
func (a Annotations) Get(t AnnotationType) string {
	_, _, value := a.span(t)
	return value
}

// With returns a with the value of type t replaced. An empty value removes the annotation. t must not be 0.
func (a Annotations) With(t AnnotationType, value string) Annotations {
	from, to, old := a.span(t)
	if value == old {
		return a
	}
	var scratch [1 + binary.MaxVarintLen64]byte
	head := scratch[:0]
	if value != "" {
		head = binary.AppendUvarint(append(head, byte(t)), uint64(len(value)))
	}
	var b strings.Builder
	b.Grow(from + len(head) + len(value) + len(a.encoded) - to)
	b.WriteString(a.encoded[:from])
	b.Write(head)
	b.WriteString(value)
	b.WriteString(a.encoded[to:])
	return Annotations{b.String()}
}

// Without returns a without the annotations of the given types.
func (a Annotations) Without(types ...AnnotationType) Annotations {
	for _, t := range types {
		a = a.With(t, "")
	}
	return a
}

// BCC returns the routing keys of the message's BCC header, which consumers must not see.
func (a Annotations) BCC() (keys []string) {
	for key, rest, ok := cutSized(a.Get(AnnotationBCC)); ok; key, rest, ok = cutSized(rest) {
		keys = append(keys, key)
	}
	return keys
}

// WithBCC returns a with the routing keys of BCC replaced.
func (a Annotations) WithBCC(keys []string) Annotations {
	var value []byte
	for _, key := range keys {
		value = AppendSized(value, key)
	}
	return a.With(AnnotationBCC, string(value))
}

// routingKeyMax is the length of the longest key that a binding can have, in bytes.
const routingKeyMax = 255

// Fit returns as much of a as fits into limit bytes, for a place with bounded room. The keys of BCC get only the room
// that the other annotations leave, and keys that are too long for a binding are always left out. Other annotations are
// left out only if they exceed the limit by themselves, so whoever sets a large value must bound it.
func (a Annotations) Fit(limit int) Annotations {
	if a.Size() <= min(limit, routingKeyMax) {
		return a
	}
	var others []byte
	for t, value := range a.all() {
		if grown := appendAnnotation(others, t, value); t != AnnotationBCC && len(grown) <= limit {
			others = grown
		}
	}
	room := limit - len(others) - (1 + uvarintSize(max(limit, 0)))
	keys := slices.DeleteFunc(a.BCC(), func(key string) bool {
		size := uvarintSize(len(key)) + len(key)
		if len(key) > routingKeyMax || size > room {
			return true
		}
		room -= size
		return false
	})
	return Annotations{string(others)}.WithBCC(keys)
}

func uvarintSize(n int) int {
	var scratch [binary.MaxVarintLen64]byte
	return binary.PutUvarint(scratch[:], uint64(n))
}

// Annotations returns the annotations of m. CopyTo and Clone keep them; Derive does not.
func (m *Message) Annotations() Annotations {
	m.check()
	return m.annotations
}

// Annotated reports whether m has any annotation. Nearly all messages have none.
func (m *Message) Annotated() bool {
	m.check()
	return m.annotations.encoded != ""
}

// SetAnnotations replaces all annotations of m. Only m's creator may call it.
func (m *Message) SetAnnotations(a Annotations) { m.annotations = a }

// SetTrace marks m as traced under the given id, by which its events are recorded. An empty id changes nothing. Only
// m's creator may call it.
func (m *Message) SetTrace(id string) {
	if id != "" {
		m.annotations = m.annotations.With(AnnotationTrace, id)
	}
}

// Trace returns the id set by SetTrace, or "" if m is not traced. For nearly all messages that costs one comparison.
func (m *Message) Trace() string {
	if !m.Annotated() {
		return ""
	}
	return m.trace()
}

// trace copies the id, because a trace keeps it much longer than the message and its other annotations.
func (m *Message) trace() string { return strings.Clone(m.annotations.Get(AnnotationTrace)) }

// SessionKey returns the annotation AnnotationSessionKey; "" if m has none. The value consists of further routing
// keys, each as long as the routing key. They count only at the topic exchange to which m was published, and only for
// the bindings of queues whose names begin with exchange.SessionQueuePrefix. No topic permission applies to them. A
// dead letter loses them.
func (m *Message) SessionKey() string {
	if m.annotations.encoded == "" {
		return ""
	}
	return m.annotations.Get(AnnotationSessionKey)
}

// BestEffort reports whether the publisher of m has asked for delivery at most once, without any promise: QoS 0.
func (m *Message) BestEffort() bool { return !m.Persistent && m.annotations.Get(AnnotationMQTT) != "" }

// A UserHash identifies a user on all nodes. It is a cryptographic hash of the name, so its length is fixed.
type UserHash [16]byte

// A UserID is a UserHash in the form of an annotation. All messages of a publisher can share its memory.
type UserID struct{ annotation Annotations }

// NewUserID returns the UserID for the name of a user.
func NewUserID(name string) UserID {
	sum := sha256.Sum256([]byte(name))
	return UserID{Annotations{}.With(AnnotationUser, string(sum[:len(UserHash{})]))}
}

// SetUser records who has published m. It does not allocate if m has no other annotations. Only m's creator may call
// it.
func (m *Message) SetUser(id UserID) {
	if m.Annotated() {
		m.annotations = m.annotations.With(AnnotationUser, id.annotation.Get(AnnotationUser))
	} else {
		m.annotations = id.annotation
	}
}

// User returns the user set by SetUser. ok is false if there is none.
func (m *Message) User() (user UserHash, ok bool) {
	value := m.annotations.Get(AnnotationUser)
	copy(user[:], value)
	return user, len(value) == len(user)
}

// An Annotator sets small annotations on many messages. It takes their memory from blocks that some dozens of messages
// share. The zero value is ready for use, by one goroutine at a time. A nil Annotator allocates for each message.
type Annotator struct{ block strings.Builder }

// Set replaces the annotation of type t in m by a copy of value. Only m's creator may call it.
func (an *Annotator) Set(m *Message, t AnnotationType, value []byte) {
	const perBlock = 32
	rest := m.annotations
	if from, to, _ := rest.span(t); an == nil || len(value) == 0 || to-from < rest.Size() {
		m.annotations = rest.With(t, string(value))
		return
	}
	var scratch [1 + binary.MaxVarintLen64]byte
	head := binary.AppendUvarint(append(scratch[:0], byte(t)), uint64(len(value)))
	if size := len(head) + len(value); an.block.Cap()-an.block.Len() < size {
		an.block.Reset()
		an.block.Grow(perBlock * size)
	}
	at := an.block.Len()
	an.block.Write(head)
	an.block.Write(value)
	m.annotations = Annotations{an.block.String()[at:]}
}
