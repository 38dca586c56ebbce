package inspect

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
)

// Offset returns the offset of a stream's message at p. A message's sequence number is its offset plus one, so that a
// Cursor or an ID means the same as in other queues.
func Offset(p queue.Place) uint64 { return p.Seq - 1 }

func placeOf(offset uint64) queue.Place { return queue.Place{Seq: offset + 1} }

// A Bound is one end of a range of a stream. The zero Bound is the stream's own end on that side.
type Bound struct {
	offset *int64 // negative: counted back from the end, -1 is the newest message
	time   *time.Time
	first  bool // the oldest message
}

// ParseBound parses the words of x-stream-offset (first, last, next), an offset, a time in RFC 3339 format, or an age
// as in x-max-age, which counts back from now. last is the newest message. "" is the zero Bound.
func ParseBound(s string, now time.Time) (Bound, error) {
	switch s {
	case "":
		return Bound{}, nil
	case "first":
		return Bound{first: true}, nil
	case "last":
		return Bound{offset: new(int64(-1))}, nil
	case "next":
		return Bound{offset: new(int64(math.MaxInt64))}, nil
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return Bound{offset: &n}, nil
	}
	if t, ok := ParseTime(s, now); ok {
		return Bound{time: &t}, nil
	}
	return Bound{}, noPosition(s)
}

// ParseTime parses a time of RFC 3339, or an age in the units of x-max-age. Days may be written d too.
func ParseTime(s string, now time.Time) (_ time.Time, ok bool) {
	if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t, true
	}
	age, ok := term.ParseAge(strings.Replace(s, "d", "D", 1))
	return now.Add(-age), ok
}

func noPosition(s string) error {
	return fmt.Errorf("'%s' is not first, last, next, an offset, a time like 2026-12-25T14:00:00Z, "+
		"or an age like 20m (units: s, m, h, D, M, Y)", s)
}

// OffsetIn returns the offset at which a reader of the stream q begins with b: at least that of the oldest message,
// and at most that of the next one.
func (b Bound) OffsetIn(q *broker.Queue) (uint64, error) {
	c, err := Range{From: b}.Cursor(q)
	if err != nil {
		return 0, err
	}
	first, err := q.AsStream().Offset(queue.AtFirst())
	return max(first, min(Offset(c.At), c.Last)), err
}

// A Range is a part of a stream. If Until is an offset, the Range includes it. If Until is a time, the Range excludes
// it. So the ranges 14:00 to 14:20 and 14:20 to 14:40 have no message in common.
type Range struct{ From, Until Bound }

// reversed reports whether the range ends before it begins, whatever the stream contains.
func (r Range) reversed() bool {
	if from, until := r.From.offset, r.Until.offset; from != nil && until != nil {
		return (*from < 0) == (*until < 0) && *from > *until
	}
	return r.From.time != nil && r.Until.time != nil && r.From.time.After(*r.Until.time)
}

// Cursor returns a cursor for the range of the stream q. The cursor ends no later than the current end of the stream.
func (r Range) Cursor(q *broker.Queue) (*Cursor, error) {
	if r.reversed() {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "the range ends before it begins")
	}
	next, err := q.AsStream().Offset(queue.Start{})
	if err != nil {
		return nil, err
	}
	// find returns the offset at b, plus one if after is true and b is an offset.
	find := func(b Bound, after bool) (uint64, error) {
		if b.time != nil {
			return q.AsStream().Offset(queue.AtTime(*b.time))
		}
		if b.first {
			oldest, err := q.AsStream().Offset(queue.AtFirst())
			if after {
				oldest++
			}
			return oldest, err
		}
		n := min(*b.offset, int64(next))
		if n < 0 {
			n += int64(next)
		}
		if after {
			n++
		}
		return uint64(max(n, 0)), nil
	}
	from, end := uint64(0), next
	if r.From != (Bound{}) {
		from, err = find(r.From, false)
	}
	// An explicit offset is kept even if retention has removed it, so that the missing messages are reported.
	if err == nil && r.From.time == nil && (r.From.offset == nil || *r.From.offset < 0) {
		from, err = q.AsStream().Offset(queue.AtOffset(from))
	}
	if err == nil && r.Until != (Bound{}) {
		end, err = find(r.Until, true)
	}
	return &Cursor{At: placeOf(from), Last: min(end, next), Position: 1, Left: math.MaxInt}, err
}

// Offsets returns the first and the last offset that remain of a cursor in a stream. ok is false if none remains.
func (c *Cursor) Offsets() (from, until uint64, ok bool) {
	from = Offset(queue.Place{Seq: max(c.At.Seq, 1)})
	return from, c.Last - 1, from < c.Last
}

// A requester is the user of a request whose context ends with its connection.
type requester string

func (r requester) User() string { return string(r) }
func (requester) HungUp() bool   { return false }

// scan is search for a stream.
func (c *Cursor) scan(
	ctx context.Context, a broker.Access, q *broker.Queue, filter *Filter, deadline time.Time, f func(*hit) bool,
) (end bool, err error) {
	from, until, ok := c.Offsets()
	if !ok {
		return true, nil
	}
	c.At = placeOf(from)
	more, pacer := true, a.Pacer()
	ctx = fair.WithClient(ctx, requester(a.Tenant().User))
	err = q.AsStream().Scan(ctx, queue.AtOffset(from), func(r *queue.Record) bool {
		pacer.Step()
		if r.Offset > until {
			return false
		}
		place := placeOf(r.Offset)
		c.missed += int(place.Seq - c.At.Seq)
		c.At = place.Next()
		c.Position++
		if filter.selects(q, &queue.Found{Message: &r.Message}) {
			m := r.Copy()
			more = f(&hit{queue.Found{Message: m, Place: place}, r.Time})
			m.Release(1)
		}
		more = more && time.Now().Before(deadline)
		return more && r.Offset < until
	})
	switch {
	case ctx.Err() != nil:
		return false, nil
	case err != nil || c.At.Seq > c.Last:
		return err == nil, err
	case !more:
		return false, nil
	}
	return c.skipRest(q)
}

// skipRest ends a cursor whose remaining messages a scan has not found.
func (c *Cursor) skipRest(q *broker.Queue) (end bool, err error) {
	next, err := q.AsStream().Offset(queue.Start{})
	if err != nil {
		return false, err
	}
	if next < c.Last {
		return false, amqp.Errorf(amqp.NotFound, "%s has no offset %d: it was declared anew, "+
			"or this node is cut off from its leader", q.Config(), c.Last-1)
	}
	c.missed += int(c.Last + 1 - c.At.Seq)
	c.At.Seq = c.Last + 1
	return true, nil
}

// A StreamPosition identifies a message of a stream.
type StreamPosition struct {
	Offset uint64
	Time   int64 // when it was stored, Unix milliseconds
}

func (h *hit) streamPosition() StreamPosition { return StreamPosition{Offset(h.Place), h.stored} }

// ParseTarget parses the position to which a queue is rewound: anything that ParseBound accepts except "".
func ParseTarget(s string, now time.Time) (to queue.Target, err error) {
	switch b, err := ParseBound(s, now); {
	case b.first:
		return to, nil
	case err == nil && b.time != nil && !b.time.IsZero():
		return queue.Target{Time: *b.time}, nil
	case err == nil && b.offset != nil:
		return queue.Target{Offset: *b.offset}, nil
	}
	return to, noPosition(s)
}
