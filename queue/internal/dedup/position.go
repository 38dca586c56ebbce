package dedup

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"unsafe"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// The position of an id is the number of its message in the log. The queue reads that message before it confirms a
// duplicate. A window has the position of each id. A producer has no entry for each message, so it has spans instead.

// Locate returns a range of the log that includes the first copy of a message. seen is false if the message is no
// duplicate. The range is zero for a sequence number that never had a message.
func (x *Index) Locate(now int64, id *IDs) (at seqset.Range, seen bool) {
	var e *windowEntry
	if id.has&byKey != 0 {
		e = x.window(id.Key.Scope).current(now, id.Key.ID)
	}
	if e == nil && id.has&byWindow != 0 {
		e = x.window(ownScope).current(now, id.header.id)
	}
	if e == nil && id.has&byQueued != 0 {
		e = x.queued.current(now, id.header.id)
	}
	if e != nil {
		return x.positionOf(e), true
	}
	if id.has&bySequence == 0 {
		return at, false
	}
	p := x.producer(id.producer)
	if !p.has(id.sequence) {
		p = x.producers[id.unowned] // no publish adds to the numbers from before producers had users
		if !p.has(id.sequence) {
			return at, false
		}
	}
	for _, s := range p.spans {
		if s.sequences.From <= id.sequence && id.sequence <= s.sequences.To {
			at = hull(cmp.Or(at, s.positions), s.positions)
		}
	}
	return at, true
}

// LocateKey is like Locate, for an idempotency key. The range is zero if the key is unknown.
func (x *Index) LocateKey(now int64, scope uint64, id Digest) (at seqset.Range) {
	if e := x.window(scope).current(now, id); e != nil {
		return x.positionOf(e)
	}
	return at
}

func (x *Index) positionOf(e *windowEntry) seqset.Range {
	return seqset.Range{From: max(e.seq, 1), To: cmp.Or(e.seq, x.loaded)}
}

// LacksPositions reports whether Load has read ids without positions, as earlier versions write them.
func (x *Index) LacksPositions() bool { return x.lacksPositions }

// A span bounds the sequence numbers and the positions of some messages of a producer. Each message is in some span.
type span struct{ sequences, positions seqset.Range }

const (
	spanBytes    = int(unsafe.Sizeof(span{}))
	spanLength   = 64 // positions up to which the newest span grows
	spansMin     = 2  // for each producer
	spansMax     = 32
	spansOfIndex = 32 << 10 // are divided among the producers, within these bounds
)

func spanOf(sequence, position uint64) span {
	return span{seqset.Range{From: sequence, To: sequence}, seqset.Range{From: position, To: position}}
}

func hull(a, b seqset.Range) seqset.Range {
	return seqset.Range{From: min(a.From, b.From), To: max(a.To, b.To)}
}

func (s span) with(other span) span {
	return span{hull(s.sequences, other.sequences), hull(s.positions, other.positions)}
}

// addSpan adds the newest span of p.
func (x *Index) addSpan(p *producer, s span) {
	had := len(p.spans)
	if had > 0 && s.positions.To < p.spans[had-1].positions.From+spanLength {
		p.spans[had-1] = p.spans[had-1].with(s)
		return
	}
	for most := min(max(spansOfIndex/len(x.producers), spansMin), spansMax); len(p.spans) >= most; {
		p.mergeSpans(s.positions.To)
	}
	p.spans = append(p.spans, s)
	x.spans += len(p.spans) - had
}

// mergeSpans merges the two neighbours that are shortest in relation to their distance from the position end. So the
// read for a duplicate grows with the age of its first copy, and a prompt retry is cheap.
func (p *producer) mergeSpans(end uint64) {
	best, least := 0, math.Inf(1)
	for i := range len(p.spans) - 1 {
		both := hull(p.spans[i].positions, p.spans[i+1].positions)
		if cost := float64(both.To-both.From) / float64(max(end, both.To)-both.To+1); cost < least {
			best, least = i, cost
		}
	}
	p.spans[best] = p.spans[best].with(p.spans[best+1])
	p.spans = slices.Delete(p.spans, best+1, best+2)
}

// A positionWriter builds the items of an entryPositions.
type positionWriter struct {
	items []byte
	last  uint64 // a position is stored as its difference from the position before
}

func (w *positionWriter) position(seq uint64) {
	difference := int64(seq - w.last)
	w.items, w.last = binary.AppendVarint(w.items, difference), seq
}

func (w *positionWriter) spans(list ...span) {
	w.items = binary.AppendUvarint(w.items, uint64(len(list)))
	for _, s := range list {
		w.position(s.positions.From)
		w.position(s.positions.To)
		w.items = binary.AppendUvarint(w.items, s.sequences.From)
		w.items = binary.AppendUvarint(w.items, s.sequences.To-s.sequences.From)
	}
}

// A positionReader reads the items of a positionWriter. The zero value is for a record without positions.
type positionReader struct {
	amqp.Cursor
	last uint64
}

// position returns the next position; 0 if there is none.
func (r *positionReader) position() uint64 {
	zigzag := r.Uvarint()
	r.last += zigzag>>1 ^ -(zigzag & 1)
	if r.Bad || r.last > seqset.Max {
		return 0
	}
	return r.last
}

// spans appends the next spans to list. It appends unknown if the record lacks them.
func (r *positionReader) spans(list []span, unknown span) []span {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		at := seqset.Range{From: r.position(), To: r.position()}
		from, more := r.Uvarint(), r.Uvarint()
		list = append(list, span{seqset.Range{From: from, To: from + more}, at})
	}
	if r.Bad {
		return append(list, unknown)
	}
	return list
}
