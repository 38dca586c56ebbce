package queue

import (
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// An Extent describes the messages that a stream retains. It has none if First equals Next.
type Extent struct {
	First, Next    uint64 // offset of the oldest message, and of the next one to be published
	Tail           uint64 // offset of the last chunk with messages; Next if there is none
	Oldest, Newest int64  // when the oldest and the newest message were stored, Unix milliseconds; 0 if there is none
	Bytes          int64  // size as counted for retention: whole messages, and some bytes for each chunk

	FirstChunk, LastChunk uint64 // numbers of the first and last record in the log; 0 if there is none
}

func extentOf(oldest, newest label, last, tail, next uint64) Extent {
	e := Extent{First: next, Next: next, Tail: next, FirstChunk: oldest.seq, LastChunk: last}
	if oldest.Offset < newest.End() {
		e.First, e.Tail, e.Oldest, e.Newest = oldest.Offset, tail, oldest.Time, newest.Time
		e.Bytes = int64(newest.Position + newest.Size - oldest.Position)
	}
	return e
}

// A Start is a place in a stream at which to begin reading. The zero Start is the next message to be published.
type Start struct {
	Kind   StartKind
	Offset uint64
	Time   int64 // Unix milliseconds
}

type StartKind uint8

const (
	StartNext StartKind = iota
	StartFirst
	StartLast
	StartOffset
	StartTime
)

// needsEnd reports whether a copy that lacks the end of the stream may give too early a place for s.
func (s Start) needsEnd() bool { return s.Kind != StartFirst && s.Kind != StartOffset }

// AtFirst returns the Start at the oldest message.
func AtFirst() Start { return Start{Kind: StartFirst} }

// AtLast returns the Start at the last chunk that has messages.
func AtLast() Start { return Start{Kind: StartLast} }

// AtOffset returns the Start at an offset, or at the oldest message if that offset is not retained.
func AtOffset(offset uint64) Start { return Start{Kind: StartOffset, Offset: offset} }

// AtTime returns the Start at the first message that was stored at t or later.
func AtTime(t time.Time) Start { return Start{Kind: StartTime, Time: t.UnixMilli()} }

// ParseStart parses a value of x-stream-offset: "first", "last", "next", an integer, an amqp.Timestamp, or an age as
// for term.ParseAge, which counts back from now.
func ParseStart(v any, now time.Time) (s Start, ok bool) {
	switch v := v.(type) {
	case amqp.Timestamp:
		return Start{Kind: StartTime, Time: int64(min(v, math.MaxInt64/1000)) * 1000}, true
	case []byte: // as RabbitMQ does for the three names
		return ParseStart(string(v), now)
	case string:
		if kind, ok := map[string]StartKind{"first": StartFirst, "last": StartLast, "next": StartNext}[v]; ok {
			return Start{Kind: kind}, true
		}
		age, ok := term.ParseAge(v)
		return AtTime(now.Add(-age)), ok
	}
	n, ok := amqp.Int(v)
	return AtOffset(uint64(max(n, 0))), ok
}

// A finder reads the committed chunks of a stream and waits for them. It is for goroutines other than the runner.
type finder struct {
	source Source
	log    Log // if not nil, a chunk of this log is passed if no copy answers for it in time
}

// read returns the first chunks in [from, to]. While no copy can answer it tries again, for a limited time.
func (f finder) read(from, to uint64, maxBytes int) (*block, error) {
	for end := time.Now().Add(LeaderTimeout * time.Millisecond); ; time.Sleep(rereadAfter * time.Millisecond) {
		var b *block
		done := make(chan error, 1)
		f.source.Read(from, to, maxBytes, func(list []store.Message, err error) {
			if err == nil {
				b = blockOf(from, to, list)
			}
			done <- err
		})
		switch err := <-done; {
		case err == nil || errors.Is(err, store.ErrClosed):
			return b, err
		case time.Now().Before(end):
		case f.log != nil:
			return &block{from: from, to: firstLive(f.log, from, to), lost: 1, awaited: true}, nil
		default:
			return nil, err
		}
	}
}

// firstLive returns the number of the first record of log in [from, to]; to if there is none.
func firstLive(log Log, from, to uint64) uint64 {
	return from + uint64(sort.Search(int(to-from), func(i int) bool {
		n, _ := log.Count(from, from+uint64(i))
		return n > 0
	}))
}

// found is a chunk that a finder has found; the zero value if there was none.
type found struct {
	label
	lost      uint64 // unreadable chunks that were passed on the way
	awaited   uint64 // number of the first of them that a node which is down may have; 0: none
	producers []chunk.Producer
	back      uint64 // like marks, from its trailer
	marks     []byte
}

// first returns the first readable chunk in [from, to].
func (f finder) first(from, to uint64) (c found, err error) {
	for from <= to && c.seq == 0 {
		b, err := f.read(from, to, 1)
		if err != nil {
			return found{}, err
		}
		if b.awaited && c.awaited == 0 {
			c.awaited = b.to
		}
		c.lost += b.lost
		if len(b.chunks) > 0 {
			t := &b.chunks[0].trailer
			c.label, c.back, c.marks = b.chunks[0].label, t.Back, slices.Clone(t.Tracking)
			c.producers, _ = chunk.ParseProducers(b.producers) // without them repeats are stored twice
		}
		from = b.to + 1
		b.release()
	}
	return c, nil
}

// search finds the place in [from, to] at which reached turns true, and returns the chunks before and after it. It
// reads one chunk for each halving of the range, so a stream needs no index besides that of the log.
func (f finder) search(from, to uint64, reached func(*chunk.Header) bool) (before, after found, err error) {
	for from <= to {
		mid := from + (to-from)/2
		c, err := f.first(mid, to)
		switch {
		case err != nil:
			return found{}, found{}, err
		case c.seq == 0:
			to = mid - 1
		case reached(&c.Header):
			after, to = c, mid-1
		default:
			before, from = c, c.seq+1
		}
	}
	return before, after, nil
}

// last returns the last readable chunk in [from, to].
func (f finder) last(from, to uint64) (c found, err error) {
	from = max(from, 1)
	if from > to {
		return c, nil
	}
	c, err = f.first(to, to)
	if err == nil && c.seq == 0 {
		awaited := c.awaited
		c, _, err = f.search(from, to, func(*chunk.Header) bool { return false })
		c.awaited = awaited
	}
	return c, err
}

// ends returns the first and the last readable chunk up to last, and the offset of the last one with messages.
func (f finder) ends(last uint64) (oldest, newest found, tail uint64, err error) {
	oldest, err = f.first(1, last)
	if err != nil || oldest.seq == 0 {
		return oldest, found{awaited: oldest.awaited}, 0, err
	}
	newest, err = f.last(oldest.seq, last)
	if err != nil || newest.Count > 0 || oldest.Offset == newest.Offset {
		return oldest, newest, newest.Offset, err
	}
	_, c, err := f.search(oldest.seq, newest.seq, func(h *chunk.Header) bool { return h.End() >= newest.Offset })
	return oldest, newest, c.Offset, err
}

// A cursor is a place in a stream: the first message with at least offset, in chunk seq or a later one.
type cursor struct{ seq, offset uint64 }

// seek returns the place of s in a stream with the given extent.
func (f finder) seek(e *Extent, s Start) (cursor, error) {
	first, end := cursor{e.FirstChunk, e.First}, cursor{e.LastChunk + 1, e.Next}
	reached := func(h *chunk.Header) bool { return h.End() > s.Offset }
	switch {
	case s.Kind == StartOffset && s.Offset >= e.Next:
		return cursor{end.seq, s.Offset}, nil
	case s.Kind == StartNext || e.First == e.Next || s.Kind == StartTime && s.Time > e.Newest:
		return end, nil
	case s.Kind == StartFirst, s.Kind == StartOffset && s.Offset <= e.First, s.Kind == StartTime && s.Time <= e.Oldest:
		return first, nil
	case s.Kind == StartLast:
		return f.seek(e, AtOffset(e.Tail))
	case s.Kind == StartTime:
		reached = func(h *chunk.Header) bool { return h.Time >= s.Time }
	}
	before, after, err := f.search(first.seq, e.LastChunk, reached)
	switch {
	case s.Kind == StartOffset:
		return cursor{max(first.seq, before.seq+1), s.Offset}, err // so that it notices if the offset is unreadable
	case after.seq == 0:
		return end, err
	}
	return cursor{after.seq, after.Offset}, err
}

// surveyPatience is how long a node with a copy of a stream waits for the serving node before it answers from the copy.
const surveyPatience = time.Second

// survey returns a stream's statistics, and a finder for its chunks. They come from the serving node, so that they
// cover all confirmed messages. If that node does not answer, they come from this node's copy, and have Away set; with
// toEnd only if that is current. The error is for the client.
func (q *Queue) survey(toEnd bool) (stats Stats, f finder, err error) {
	st, copied := q.stream(), false
	var last uint64
	look := func(int64) { // called again before each use, because the log is opened by the first message
		f.source = st.source()
		last, copied = st.committedHere()
		last, copied = max(last, st.last), copied && (!toEnd || st.copies.Current())
	}
	if !q.do(inTurn, look) {
		return stats, f, q.errGone()
	}
	var late <-chan time.Time
	if copied {
		timer := time.NewTimer(surveyPatience)
		defer timer.Stop()
		late = timer.C
	}
	w := &question{kind: rpc.Look}
	c := &call{question: w, done: make(chan ending, 1), f: func(int64) { w.stats = new(q.stats()) }}
	q.Submit([]Event{{kind: kindCall, call: c}})
	answered := false
	select {
	case <-c.done:
		answered = true
	case <-late:
	}
	switch {
	case !q.do(inTurn, look):
		return stats, f, q.errGone()
	case answered && w.stats != nil:
		return *w.stats, f, nil
	case answered && !copied && w.err != nil:
		return stats, f, w.err
	}
	oldest, newest, tail, err := f.ends(last)
	stats = Stats{Stream: extentOf(oldest.label, newest.label, last, tail, newest.End()), Consumers: q.Look().Consumers}
	stats.Away = true
	stats.Ready, stats.ReadyBytes = int(stats.Stream.Next-stats.Stream.First), stats.Stream.Bytes
	return stats, f, q.errUnreadable(err)
}

// errUnreadable turns an error of a finder into one for the client.
func (q *Queue) errUnreadable(err error) error {
	if err == nil {
		return nil
	}
	return amqp.Errorf(amqp.NotFound, "no copy of %s can be read now", &q.cfg)
}

// place returns the place of s in the stream as it is now. toEnd is as for survey.
func (q *Queue) place(s Start, toEnd bool) (at cursor, e Extent, f finder, err error) {
	stats, f, err := q.survey(toEnd)
	if err == nil {
		at, err = f.seek(&stats.Stream, s)
		err = q.errUnreadable(err)
	}
	return at, stats.Stream, f, err
}

// Offset returns the offset at which a consumer would begin with s. q must be a stream, served by any node. Offset
// waits for the disk and for other nodes; the error is for the client.
func (q *Queue) Offset(s Start) (uint64, error) {
	at, _, _, err := q.place(s, s.needsEnd())
	return at.offset, err
}

// A Record is a message of a stream, as Scan finds it. It is valid until the next one.
type Record struct {
	Offset  uint64
	Time    int64        // when it was stored, Unix milliseconds
	Message amqp.Message // a view (see amqp.Message.View) of the message as it was published
}

// Copy returns the message as a consumer gets it, with x-stream-offset. The caller must release it.
func (r *Record) Copy() *amqp.Message {
	m := r.Message
	m.Header = amqp.AppendHeaderWith(nil, m.Header, OffsetHeader, int64(r.Offset))
	return m.Clone()
}

// Scan calls yield for the messages of a stream from s on, until it returns false or has seen all that were confirmed
// at the beginning. Messages that retention removes meanwhile, and unreadable ones, are left out. q must be a stream,
// served by any node. Scan waits for the disk and for other nodes. The error is that of ctx, or one for the client.
func (q *Queue) Scan(ctx context.Context, s Start, yield func(*Record) bool) error {
	at, e, f, err := q.place(s, true)
	if err != nil {
		return err
	}
	for more := true; more && at.seq <= e.LastChunk; {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := f.read(at.seq, e.LastChunk, blockBytes)
		if err != nil {
			return q.errUnreadable(err)
		}
		more, at.seq = b.scan(at.offset, q.stream(), yield), b.to+1
		b.release()
	}
	if !q.do(inTurn, func(int64) {}) {
		return q.errGone() // its log has looked empty since then
	}
	return nil
}

// scan calls yield for the messages from an offset on, and returns false as soon as yield does. b is a block of st that
// is not in its cache.
func (b *block) scan(from uint64, st *stream, yield func(*Record) bool) bool {
	var r Record
	for i := range b.chunks {
		c := &b.chunks[i]
		for next := max(from, c.Offset); next < c.End(); {
			end := c.End()
			if c.large() {
				c.convertPart(next, st.q.cfg.Name, st.account)
				end = c.Offset + uint64(c.partEnd)
			}
			r.Offset, r.Time = c.Offset+uint64(c.partFirst), c.Time
			buf, data := c.entries(chunk.AMQP091, st.q.cfg.Name)
			var e chunk.Entry
			for rest, ok := e.Parse(data); ok; rest, ok = e.Parse(rest) {
				r.Message.View(buf, e.Address, e.Header, e.Body)
				if r.Offset >= from && !e.Absent() && !yield(&r) {
					return false
				}
				r.Offset++
			}
			c.forgetOther()
			next = end
		}
	}
	return true
}
