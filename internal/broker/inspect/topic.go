package inspect

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/queue"
)

// This file searches the partitions of a topic together, newest first. A stream can only be read forwards, so each
// partition is read in windows that move backwards. The search always works on the partition that may have the newest
// of the remaining messages.

// A Record is a message of a topic.
type Record struct {
	Partition int
	StreamPosition
	Message *amqp.Message // with a reference
}

// ReleaseRecords releases the messages of some records.
func ReleaseRecords(list []Record) {
	for _, r := range list {
		if r.Message != nil {
			r.Message.Release(1)
		}
	}
}

// A TopicCursor has the offsets that a search has yet to look at, for each partition.
type TopicCursor []remainder

// A remainder is the offsets in [from, until). No message among them was stored after newest.
type remainder struct {
	from, until uint64
	newest      int64 // Unix milliseconds
}

// NewTopicCursor returns a cursor for the same range of each partition. It leaves out the partitions that are nil.
func NewTopicCursor(partitions []*broker.Queue, r Range) (TopicCursor, error) {
	c := make(TopicCursor, len(partitions))
	for i, q := range partitions {
		if q == nil {
			continue
		}
		one, err := r.Cursor(q)
		if err != nil {
			return nil, err
		}
		if from, last, ok := one.Offsets(); ok {
			c[i] = remainder{from, last + 1, math.MaxInt64}
		}
	}
	return c, nil
}

// Left returns the number of offsets that remain.
func (c TopicCursor) Left() (n uint64) {
	for _, r := range c {
		n += r.until - r.from
	}
	return n
}

func (c TopicCursor) String() string {
	var b []byte
	for _, r := range c {
		b = binary.AppendUvarint(b, r.until-r.from)
		if r.until > r.from {
			b = binary.AppendUvarint(binary.AppendUvarint(b, r.from), uint64(r.newest))
		}
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseTopicCursor parses the result of String, for a topic that has at least as many partitions now.
func ParseTopicCursor(s string, partitions int) (c TopicCursor, err error) {
	b, err := base64.RawURLEncoding.DecodeString(s)
	for in := (amqp.Cursor{Rest: b}); err == nil && len(in.Rest) > 0 && len(c) < partitions; {
		var r remainder
		if n := min(in.Uvarint(), math.MaxInt64); n > 0 {
			r.from = min(in.Uvarint(), math.MaxInt64)
			r.until, r.newest = r.from+n, int64(in.Uvarint())
		}
		c = append(c, r)
	}
	if err != nil || c.String() != s {
		return nil, errors.New("invalid value of next")
	}
	return c, nil
}

// A backwards reads one partition for SearchTopic.
type backwards struct {
	*remainder // what is not read yet
	q          *broker.Queue
	index      int
	window     uint64   // offsets of the next read
	found      []Record // read and not returned, the newest last. Message is nil where memory was short
}

// newestLeft returns the latest time at which a message that may still come was stored.
func (p *backwards) newestLeft() int64 {
	if len(p.found) > 0 {
		return p.found[len(p.found)-1].Time
	}
	return p.newest
}

// A topicSearch is one call of SearchTopic.
type topicSearch struct {
	ctx    context.Context
	access broker.Access
	filter *Filter
	room   int64 // bytes for the messages in the lists found
}

// SearchTopic returns up to n messages that match f, newest first, and advances c. It returns fewer if they exceed most
// bytes, or after a time limit. The search has ended when nothing is Left.
func SearchTopic(
	ctx context.Context, a broker.Access, partitions []*broker.Queue, c TopicCursor, f *Filter, n int, most int64,
) (list []Record, err error) {
	var all []*backwards
	for i := range c {
		if partitions[i] == nil {
			c[i] = remainder{}
		} else if err := a.MayBrowse(partitions[i]); err != nil {
			return nil, err
		}
		all = append(all, &backwards{remainder: &c[i], q: partitions[i], index: i, window: uint64(n/len(c) + 1)})
	}
	s := topicSearch{ctx, a, f, most}
	for deadline := time.Now().Add(searchTime); err == nil && len(list) < n && most > 0; {
		all = slices.DeleteFunc(all, func(p *backwards) bool { return len(p.found) == 0 && p.from == p.until })
		if len(all) == 0 {
			break
		}
		p := slices.MaxFunc(all, func(a, b *backwards) int { return cmp.Compare(a.newestLeft(), b.newestLeft()) })
		if len(p.found) == 0 {
			if time.Now().After(deadline) {
				break
			}
			err = s.readWindow(p, n-len(list))
			continue
		}
		r := p.found[len(p.found)-1]
		p.found = p.found[:len(p.found)-1]
		if r.Message == nil {
			r.Message, err = s.readAgain(p, r.Offset)
		}
		if r.Message != nil {
			list, most = append(list, r), most-int64(r.Message.Footprint())
		}
	}
	for _, p := range all {
		if len(p.found) > 0 { // the next search finds these again
			p.until, p.newest = p.found[len(p.found)-1].Offset+1, p.newestLeft()
			ReleaseRecords(p.found)
		}
	}
	if err != nil {
		ReleaseRecords(list)
		return nil, err
	}
	return list, nil
}

// windowTime is how long the read of a window should take. A window cannot be given up half way.
const windowTime = 50 * time.Millisecond

// readWindow reads the last offsets that remain of p, and keeps at most the n newest matches.
func (s *topicSearch) readWindow(p *backwards, n int) error {
	began, from := time.Now(), p.until-min(p.window, p.until-p.from)
	oldest, until := p.newest, from
	err := scanRange(s.ctx, s.access, p.q, from, p.until, func(r *queue.Record) bool {
		if until == from {
			oldest = min(oldest, r.Time)
		}
		if !s.filter.selects(p.q, &queue.Found{Message: &r.Message}) {
			return true
		}
		if len(p.found) == n { // the next window has to include this one
			if m := p.found[0].Message; m != nil {
				s.room += int64(m.Footprint())
				m.Release(1)
			}
			until, oldest, p.found = p.found[0].Offset+1, p.found[0].Time, p.found[1:]
		}
		found := Record{Partition: p.index, StreamPosition: StreamPosition{r.Offset, r.Time}}
		if s.room > 0 {
			found.Message = r.Copy()
			s.room -= int64(found.Message.Footprint())
		}
		p.found = append(p.found, found)
		return true
	})
	p.until, p.newest = until, oldest
	if time.Since(began) < windowTime {
		p.window = min(4*p.window, 1<<40) // compaction leaves wide gaps
	} else {
		p.window = p.window/2 + 1
	}
	return err
}

// readAgain returns the message at an offset; nil if it is gone.
func (s *topicSearch) readAgain(p *backwards, offset uint64) (m *amqp.Message, err error) {
	err = scanRange(s.ctx, s.access, p.q, offset, offset+1, func(r *queue.Record) bool {
		m = r.Copy()
		return false
	})
	return m, err
}

// scanRange calls f for the messages of a stream with the offsets in [from, until), until f returns false.
func scanRange(
	ctx context.Context, a broker.Access, q *broker.Queue, from, until uint64, f func(*queue.Record) bool,
) error {
	pacer := a.Pacer()
	defer pacer.Rest()
	ctx = fair.WithClient(ctx, requester(a.Tenant().User))
	return q.AsStream().Scan(ctx, queue.AtOffset(from), func(r *queue.Record) bool {
		pacer.Step()
		return r.Offset < until && f(r) && r.Offset+1 < until
	})
}

// ReadOn returns the messages of a partition from the offset next on that match f, and advances next. It returns at
// most n messages, and fewer if they exceed most bytes or after a short time.
func ReadOn(
	ctx context.Context, a broker.Access, q *broker.Queue, next *uint64, f *Filter, n int, most int64,
) (list []Record, err error) {
	if err := a.MayBrowse(q); err != nil {
		return nil, err
	}
	deadline := time.Now().Add(windowTime)
	err = scanRange(ctx, a, q, *next, math.MaxUint64, func(r *queue.Record) bool {
		*next = r.Offset + 1
		if f.selects(q, &queue.Found{Message: &r.Message}) {
			list = append(list, Record{StreamPosition: StreamPosition{r.Offset, r.Time}, Message: r.Copy()})
			most -= int64(r.Message.Footprint())
		}
		return len(list) < n && most > 0 && time.Now().Before(deadline)
	})
	return list, err
}
