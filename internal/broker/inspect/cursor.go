package inspect

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// An ID identifies one message of a queue. The place alone is not enough. A place is reused if the queue is deleted and
// declared again, or if transient messages are lost in a restart. So the ID includes a checksum of the message.
type ID struct {
	Place queue.Place
	Sum   uint32
}

func (id ID) String() string { return fmt.Sprintf("%d-%d-%08x", id.Place.Level, id.Place.Seq, id.Sum) }

// ParseID parses the result of String.
func ParseID(s string) (id ID, err error) {
	_, err = fmt.Sscanf(s, "%d-%d-%x", &id.Place.Level, &id.Place.Seq, &id.Sum)
	if err != nil || id.String() != s {
		return id, fmt.Errorf("invalid message ID '%s'", s)
	}
	return id, nil
}

// Cursor returns a cursor that covers only the message's place.
func (id ID) Cursor() *Cursor { return &Cursor{At: id.Place, Last: id.Place.Seq} }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func idOf(f *hit) ID {
	m := f.Message
	sum := crc32.Checksum(m.Address, castagnoli)
	sum = crc32.Update(sum, castagnoli, m.Header)
	sum = crc32.Update(sum, castagnoli, m.Body)
	for _, part := range m.More() {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return ID{f.Place, sum}
}

// A Cursor is a position in a queue for reading its messages without consuming them. A Cursor excludes messages that
// arrived after its creation.
type Cursor struct {
	At       queue.Place // place of the next message
	Last     uint64      // sequence number of the last message to include
	Position int         // number of the next message, from 1; earlier messages may have been consumed
	Left     int         // number of messages that are still wanted

	missed int // offsets of a stream that were passed, but had no message any more; not part of String
}

func (c *Cursor) String() string {
	return fmt.Sprintf("%d-%d-%d-%d-%d", c.At.Level, c.At.Seq, c.Last, c.Position, c.Left)
}

// ParseCursor parses the result of String.
func ParseCursor(s string) (*Cursor, error) {
	c := new(Cursor)
	_, err := fmt.Sscanf(s, "%d-%d-%d-%d-%d", &c.At.Level, &c.At.Seq, &c.Last, &c.Position, &c.Left)
	if err != nil || c.String() != s {
		return nil, fmt.Errorf("invalid value of next: '%s'", s)
	}
	return c, nil
}

// NewCursor returns a cursor that begins with the message at the given position, from 1.
func NewCursor(q *broker.Queue, position int) (*Cursor, error) {
	if q.IsStream() {
		c, err := Range{}.Cursor(q)
		if err == nil {
			c.At.Seq, c.Position = c.At.Seq+uint64(position-1), position
		}
		return c, err
	}
	c := &Cursor{Position: position, Left: math.MaxInt}
	var ok bool
	var err error
	c.At, c.Last, ok, err = q.At(position - 1)
	if !ok {
		c.At, c.Last = queue.Front, 0 // an empty range
	}
	return c, err
}

const (
	searchCount = 1000            // messages per batch
	searchBytes = 4 << 20         // bytes per batch
	searchTime  = 2 * time.Second // time limit after which a partial answer is returned
)

// A hit is a message that a search has found.
type hit struct {
	queue.Found
	stored int64 // in a stream: when it was stored, Unix milliseconds
}

// search calls f for each message of q from c on that matches filter, and advances c. It stops when f returns false or
// ctx has ended, or after a batch if the deadline has passed. f must retain the messages that it keeps. end reports
// that there are no more messages.
func (c *Cursor) search(
	ctx context.Context, a broker.Access, q *broker.Queue, filter *Filter, batchSize int, deadline time.Time,
	f func(*hit) bool,
) (end bool, err error) {
	if q.IsStream() {
		return c.scan(ctx, a, q, filter, deadline, f)
	}
	var h hit
	pacer := a.Pacer()
	only := q.Selector() // a subscription also lists the messages that it will skip later
	for ctx.Err() == nil {
		pacer.Rest()
		list, err := q.Browse(c.At, c.Last, batchSize, searchBytes)
		if err != nil || len(list) == 0 {
			return true, err
		}
		for i := range list {
			if ctx.Err() != nil {
				break
			}
			pacer.Step()
			c.At = list[i].Place.Next()
			c.Position++
			m := list[i].Message
			result, _ := only.Evaluate(&selector.Message{Address: m.Address, Header: m.Header}, selector.MaxSteps)
			if result == selector.Rejected || !filter.selects(q, &list[i]) {
				continue
			}
			if !filter.all() && !m.Dense() {
				// Otherwise each of a few scattered matches would retain a whole read from the disk.
				list[i].Message = m.Clone()
				m.Release(1)
			}
			h.Found = list[i]
			if !f(&h) {
				queue.ReleaseFound(list)
				return false, nil
			}
		}
		queue.ReleaseFound(list)
		if time.Now().After(deadline) {
			break
		}
	}
	return false, nil
}
