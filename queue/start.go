package queue

import (
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// An Extent describes the messages that a stream retains. The stream has no messages if First equals Next.
type Extent struct {
	First, Next    uint64 // offset of the oldest message, and of the next one to be published
	Tail           uint64 // offset of the last chunk with messages; Next if there is none
	Oldest, Newest int64  // when the oldest and the newest message were stored, Unix milliseconds; 0 if there is none
	Bytes          int64  // size as counted for retention: whole messages, and some bytes for each chunk

	FirstChunk, LastChunk uint64 // numbers of the first and last chunk; 0 if there is none. A base begins at 1
	Manifest              uint64 `json:",omitempty"` // see chunk.Header
	Unstable, LastList    uint64 `json:",omitempty"` // see chunk.Transactions
}

// Stable returns the offset before which all transactions have ended. It may be below First.
func (e *Extent) Stable() uint64 { return e.Next - e.Unstable }

// A Start is a place in a stream at which to begin reading. The zero Start is the next message to be published.
type Start struct {
	Kind   StartKind
	Offset uint64
	Time   int64 // Unix milliseconds
}

// A StartKind tells how a Start is given.
type StartKind uint8

// The kinds of Start.
const (
	StartNext   StartKind = iota // the next message to be published
	StartFirst                   // see AtFirst
	StartLast                    // see AtLast
	StartOffset                  // see AtOffset
	StartTime                    // see AtTime
)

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

// A Record is a message of a stream, as Upstream.Scan finds it. A Record is valid until the next Record.
type Record struct {
	Offset  uint64
	Time    int64        // when it was stored, Unix milliseconds
	Message amqp.Message // a view (see amqp.Message.View) of the message as it was published
}

// Copy returns the message as a consumer gets it, with x-stream-offset. The caller must release the copy.
func (r *Record) Copy() *amqp.Message {
	m := r.Message
	m.Header = amqp.AppendHeaderWith(nil, m.Header, OffsetHeader, int64(r.Offset))
	return m.Clone()
}
