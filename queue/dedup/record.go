package dedup

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A record is a sequence of entries, each of which begins with its kind. Numbers are uvarints. The values are stored.
const (
	entrySnapshot   = iota + 1 // first in a record: forget everything
	entryScope                 // scope and size of the window for the following ids
	entryID                    // a digest and its expiry
	entrySeen                  // a producer's key, a sequence number, and the count of further numbers
	entryRefused               // the same
	entryRemaining             // the number of a message, and the queues that lack it with the length in front
	entryAttachment            // any bytes with the length in front

)

// deltaKeptMax is the size in bytes up to which an encoder keeps the buffer of a delta for the next record.
const deltaKeptMax = 64 << 10

// An encoder builds the next record.
type encoder struct {
	body []byte

	scope  uint64 // of the last entryScope in body, if scoped
	scoped bool

	// Consecutive sequence numbers of one producer share an entry, which is not in body yet if running is true.
	producer Digest
	run      seqset.Range
	running  bool
}

func (e *encoder) empty() bool { return len(e.body) == 0 && !e.running }

func (e *encoder) id(scope uint64, size int, id knownID) {
	if !e.scoped || e.scope != scope {
		e.scope, e.scoped = scope, true
		e.body = binary.AppendUvarint(binary.AppendUvarint(append(e.body, entryScope), scope), uint64(size))
	}
	e.body = binary.AppendUvarint(id.id.Append(append(e.body, entryID)), uint64(id.expires))
}

func (e *encoder) sequence(producer Digest, n uint64) {
	if e.running && e.producer == producer && e.run.To+1 == n {
		e.run.To = n
		return
	}
	e.endRun()
	e.producer, e.run, e.running = producer, seqset.Range{From: n, To: n}, true
}

func (e *encoder) endRun() {
	if e.running {
		e.sequences(entrySeen, e.producer, e.run)
		e.running = false
	}
}

func (e *encoder) sequences(kind byte, producer Digest, r seqset.Range) {
	e.body = binary.AppendUvarint(binary.AppendUvarint(producer.Append(append(e.body, kind)), r.From), r.To-r.From)
}

func (e *encoder) remaining(seq uint64, queues string) {
	e.body = binary.AppendUvarint(append(e.body, entryRemaining), seq)
	e.body = append(binary.AppendUvarint(e.body, uint64(len(queues))), queues...)
}

func (e *encoder) attachment(data []byte) {
	if len(data) > 0 {
		e.body = append(binary.AppendUvarint(append(e.body, entryAttachment), uint64(len(data))), data...)
	}
}

// Changes implements changelog.State.
func (x *Index) Changes(_ int64, snapshot bool) []byte {
	e := &x.delta
	e.endRun()
	if snapshot {
		x.encodeSnapshot()
	}
	body := e.body
	*e = encoder{body: body[:0]}
	if snapshot || cap(body) > deltaKeptMax {
		*e = encoder{}
	}
	return body
}

// encodeSnapshot replaces the changes for the next record by the whole state.
func (x *Index) encodeSnapshot() {
	e := &x.delta
	*e = encoder{body: append(e.body[:0], entrySnapshot)}
	for _, w := range x.windows {
		for entry := range w.all() {
			if x.Tentative == nil || !x.Tentative(entry.seq) {
				e.id(w.scope, w.size, entry.knownID)
			}
		}
	}
	for _, key := range x.producersByAge() {
		for _, r := range x.producers[key].seen {
			e.sequences(entrySeen, key, r)
		}
		for _, r := range x.producers[key].refused {
			e.sequences(entryRefused, key, r)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(x.remaining)) {
		e.remaining(seq, x.remaining[seq])
	}
	if x.Attachment != nil {
		e.attachment(x.Attachment())
	}
}

// Replay implements changelog.State. It stops at the first entry that is not valid.
func (x *Index) Replay(now int64, body []byte) {
	var scope, size uint64
	for r := (&amqp.Cursor{Rest: body}); !r.Bad; {
		switch kind := r.Octet(); kind {
		case entrySnapshot:
			x.windows, x.remaining, x.attachments = nil, nil, nil
			clear(x.producers)
			x.weight, x.latest = 0, nil
		case entryScope:
			scope, size = r.Uvarint(), min(r.Uvarint(), WindowMax)
		case entryID:
			if id := (knownID{ReadDigest(r), int64(r.Uvarint())}); !r.Bad && !id.expired(now) {
				x.addToWindow(now, scope, int(size), id, 0, false)
			}
		case entrySeen, entryRefused:
			key, from, more := ReadDigest(r), r.Uvarint(), r.Uvarint()
			if !r.Bad && from <= seqset.Max && more <= seqset.Max-from {
				x.markSequences(key, from, from+more, kind == entrySeen)
			}
		case entryRemaining:
			if seq, queues := r.Uvarint(), r.Take(r.Uvarint()); !r.Bad {
				x.setRemaining(seq, string(queues))
			}
		case entryAttachment:
			if data := r.Take(r.Uvarint()); !r.Bad {
				x.attachments = append(x.attachments, slices.Clone(data))
			}
		default:
			return
		}
	}
}
