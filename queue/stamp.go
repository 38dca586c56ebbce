package queue

import (
	"encoding/base64"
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

// A stamp is hidden data by which one queue instructs another about a message: see amqp.Message.Stamp. Clients cannot
// set or see it. The queues that relay messages may have to send one again after a failure, and its stamp makes the
// destination recognise it.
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

// put stamps m. Only m's maker may call it. by may be nil.
func (st stamp) put(m *amqp.Message, by *amqp.Stamper) {
	var scratch [stampMax]byte
	var text [stampMax * 4 / 3]byte
	b := binary.AppendUvarint(st.id.append(append(scratch[:0], byte(st.kind))), st.scope)
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(st.size)), uint64(st.expires))
	by.Stamp(m, base64.RawStdEncoding.AppendEncode(text[:0], b))
}

const stampMax = 48 // bytes, before base64

// ownerMark separates a stamp from the name of the user who owns the message's transaction. It is no digit of base64.
const ownerMark = ":"

// putOwned is like put, for a message about a transaction of a user. owner is "" for a transaction without an owner.
func (st stamp) putOwned(m *amqp.Message, owner string) {
	st.put(m, nil)
	if owner != "" {
		text := base64.RawStdEncoding.AppendEncode([]byte(m.Stamp()+ownerMark), []byte(owner)) // a stamp is UTF-8
		(*amqp.Stamper)(nil).Stamp(m, text)
	}
}

// ownerOf returns the name that putOwned has stored in m.
func ownerOf(m *amqp.Message) string {
	_, text, _ := strings.Cut(m.Stamp(), ownerMark)
	owner, _ := base64.RawStdEncoding.DecodeString(text)
	return string(owner)
}

// stampOf returns m's stamp; the zero value if it has none.
func stampOf(m *amqp.Message) (st stamp) {
	text, _, _ := strings.Cut(m.Stamp(), ownerMark)
	if text == "" {
		return st
	}
	var scratch [stampMax]byte
	if base64.RawStdEncoding.DecodedLen(len(text)) > len(scratch) {
		return st
	}
	n, err := base64.RawStdEncoding.Decode(scratch[:], []byte(text))
	r := amqp.Cursor{Rest: scratch[:n]}
	st.kind, st.id, st.scope = stampKind(r.Octet()), readDigest(&r), r.Uvarint()
	st.size, st.expires = int(min(r.Uvarint(), stampWindow)), int64(r.Uvarint())
	if err != nil || r.Bad {
		return stamp{}
	}
	return st
}
