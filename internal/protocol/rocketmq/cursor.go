package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
	"github.com/warrenmq/warren/selector"
)

// A cursor reads one queue for the pulls of one group. A pull asks for 32 messages, and a stream has far more in one
// piece. So the cursor reads ahead, and keeps the rest for the next pull.
//
// The reader owns a cursor, except while fetch runs.
type cursor struct {
	c      *conn
	key    cursorKey
	stream *broker.Queue // nil while the topic for retries is missing
	wake   func()        // has waiting go on; any goroutine may call it

	fetcher *stream.Fetcher // nil before the first fetch
	pacer   protocol.Pacer  // guarded by Out
	timer   *time.Timer     // calls wake; nil before the first wait
	waiting *pull           // nil unless a pull waits for wake

	source groups.Filter // of filter
	filter filter

	ahead       []byte       // the encoded messages for the offsets in [from, to)
	buffer      *amqp.Buffer // of ahead, and charged to the user's buffers; nil if ahead is empty
	from, to    uint64
	fetched     bool      // since the cursor has last moved or waited
	first, end  uint64    // of the stream, at the last fetch
	notBefore   time.Time // of the next fetch: see pullDelay
	committed   int64     // by the last pull; -1: none
	charged     int       // bytes
	idleForTick bool      // no pull has come since the last tick
}

type cursorKey struct {
	group, topic string
	index        int64
}

// Limits of one fetch, in bytes.
const (
	fetchBytes = 256 << 10 // of the batches, and about that of the encoded messages
	scanMax    = 4 << 20   // of the records without compression
)

// stepsMax bounds the work of a condition in one fetch, at some milliseconds.
const stepsMax = 4 * selector.MaxSteps

// cursorOverhead is the approximate memory of a cursor with its pull, in bytes.
const cursorOverhead = 1536

// memory returns the approximate bytes of cur without what it has read ahead. A parsed condition is larger than its
// text.
func (cur *cursor) memory() int { return cursorOverhead + 32*len(cur.source.Expression) }

// moveTo drops what the cursor has read ahead.
func (cur *cursor) moveTo(offset uint64) {
	if cur.buffer != nil {
		cur.c.withhold(-len(cur.buffer.Bytes()))
		cur.buffer.Release(1)
	}
	cur.ahead, cur.buffer, cur.from, cur.to, cur.fetched = nil, nil, offset, offset, false
}

// setFilter makes a filter, which is borrowed, that of the next fetches.
func (cur *cursor) setFilter(f groups.Filter) error {
	if f == cur.source {
		return nil
	}
	parsed, err := parseFilter(f)
	if err == nil {
		cur.source, cur.filter = f, parsed
		cur.moveTo(cur.from)
	}
	return err
}

// setStream makes the cursor read another stream, as after its topic was created again. q may be nil.
func (cur *cursor) setStream(q *broker.Queue) {
	if cur.fetcher != nil {
		cur.fetcher.Close()
	}
	cur.stream, cur.fetcher, cur.first, cur.end, cur.committed = q, nil, 0, 0, -1
	cur.moveTo(0)
}

// atEnd reports whether the cursor is known to be at the end of its stream. It does not wait.
func (cur *cursor) atEnd() bool {
	b := stream.Batches{End: cur.to}
	if cur.fetcher == nil || !cur.fetcher.AtEnd(&b) {
		return false
	}
	cur.first, cur.end = b.First, b.Stable
	return true
}

// fetch reads ahead. The cursor must have no messages. fetch waits for the disk and for other nodes. After
// stream.ErrOutOfRange the cursor has the ends of the stream.
func (cur *cursor) fetch(ctx context.Context) (err error) {
	if cur.fetcher == nil {
		cur.fetcher, err = cur.stream.AsStream().OpenFetcher(cur.wake)
		if err != nil {
			return err
		}
	}
	late := cur.c.withRoom(ctx, func() (kept int) {
		// A user's idle cursors must not fill the budget.
		err = cur.read(ctx, int(min(max(cur.c.Out.BudgetRoom()/256, fetchBytes/64), fetchBytes)))
		if cur.buffer == nil {
			return 0
		}
		return len(cur.buffer.Bytes())
	})
	if err != nil {
		cur.moveTo(cur.to)
	}
	return cmp.Or(late, err)
}

// read implements fetch, for about limit bytes.
func (cur *cursor) read(ctx context.Context, limit int) error {
	batches := stream.Batches{End: cur.to}
	defer batches.Release()
	err := cur.fetcher.Fetch(ctx, stream.FetchLimit{Bytes: limit, AtLeast: true}, &batches)
	if err != nil && batches.Bytes == 0 && !errors.Is(err, stream.ErrOutOfRange) {
		return err
	}
	cur.first, cur.end, cur.fetched = batches.First, batches.Stable, true
	if batches.Bytes == 0 { // otherwise the next fetch gets the error
		return err
	}
	var m message
	match, scanned, end := matcher{filter: cur.filter}, 0, batches.End
	at := place{topic: cur.key.topic, index: int32(cur.key.index), stream: cur.stream.Number(), host: cur.c.host}
	err = eachRecord(ctx, cur.stream, &batches, cur.to, func(offset uint64, r *recordbatch.Record) bool {
		if len(cur.ahead) >= 2*limit || scanned >= scanMax || match.steps >= stepsMax {
			end = offset
			return false
		}
		m.fromRecord(r)
		scanned += r.Size()
		if match.passes(m.properties) {
			at.offset, at.time = offset, r.Time
			cur.add(&m, &at, batches.Bytes)
		}
		return true
	})
	if err == nil {
		cur.to = end
	}
	return err
}

// add adds a message to those that are read ahead. hint is a guess at the bytes of all of them.
func (cur *cursor) add(m *message, at *place, hint int) {
	const fixedSize = 91
	if need := len(cur.ahead) + fixedSize + len(at.topic) + len(m.properties) + len(m.body); need > cap(cur.ahead) {
		grown := amqp.NewBuffer(max(need, 2*len(cur.ahead), min(hint+hint/4, 2*fetchBytes)))
		cur.ahead = append(grown.Bytes()[:0], cur.ahead...)
		if cur.buffer != nil {
			cur.buffer.Release(1)
		}
		cur.buffer = grown
	}
	cur.ahead = m.appendEncoded(cur.ahead, at)
}

// peek returns the first messages that are read ahead, at least one, and the offset behind them.
func (cur *cursor) peek(countMax, bytesMax int64) (messages []byte, count int, next uint64) {
	size := 0
	for ; size < len(cur.ahead); count++ {
		more := int(be.Uint32(cur.ahead[size:]))
		if count > 0 && (int64(count) >= countMax || int64(size+more) > bytesMax) {
			return cur.ahead[:size], count, be.Uint64(cur.ahead[size+queueOffsetAt:])
		}
		size += more
	}
	return cur.ahead, count, cur.to
}

// pass moves the cursor behind the result of peek.
func (cur *cursor) pass(messages []byte, next uint64) {
	cur.ahead, cur.from = cur.ahead[len(messages):], next
	if len(cur.ahead) == 0 {
		cur.moveTo(next)
	}
}

// eachRecord passes the records from an offset on to f, until f returns false. Compressed batches take a turn.
func eachRecord(
	ctx context.Context, q *broker.Queue, batches *stream.Batches, from uint64,
	f func(offset uint64, r *recordbatch.Record) bool,
) (err error) {
	more := true
	read := func(b recordbatch.Batch) (bytes int) {
		err = b.Each(func(r *recordbatch.Record) bool {
			if offset := b.Offset() + uint64(r.Delta); offset >= from {
				more = f(offset, r)
			}
			bytes += r.Size()
			return more
		})
		return bytes
	}
	for _, part := range batches.Parts {
		for b, rest, ok := recordbatch.Cut(part.Data); ok && more && err == nil; b, rest, ok = recordbatch.Cut(rest) {
			switch {
			case b.IsControl():
			case !b.IsCompressed():
				read(b)
			default:
				if late := q.VHost().Options().Account.Unpack(ctx, true, func() int { return read(b) }); late != nil {
					return late
				}
			}
		}
	}
	return err
}
