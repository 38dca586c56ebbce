package queue

import (
	"context"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
)

// OffsetHeader is the header with the offset of a stream's message, and the argument of basic.consume for the Start.
const OffsetHeader = "x-stream-offset"

// PartitionHeader names the stream in what a subscription delivers from a partition of a super stream. It is Warren's
// own.
const PartitionHeader = "x-stream-partition"

// GroupArgument is the argument of basic.consume that names the group of a stream's consumer. It is Warren's own.
const GroupArgument = "x-stream-group"

// Upstream is implemented by an Engine that subscriptions can read: that of a stream. Any goroutine may call the
// methods, on any node.
type Upstream interface {
	// OpenTail returns a reader for a subscription, which counts as a consumer of the stream from then on. OpenTail
	// does not block.
	OpenTail(subscription *Queue) TailReader
	// Offset returns the offset at which a consumer would begin with s. Offset waits for the disk and for other nodes.
	// The error is for the client.
	Offset(s Start) (uint64, error)
	// Scan calls yield for the messages from s on, until yield returns false. Scan blocks like Offset.
	Scan(ctx context.Context, s Start, yield func(*Record) bool) error
}

// A TailReader connects one subscription to the tail cache that its stream has on this node. The subscription calls the
// methods on its own runner, so many subscriptions do not queue up at the stream's runner. Only Prime and FindReuse
// block, and need another goroutine. Before Prime has succeeded, only Close and Closed may be called.
type TailReader interface {
	// Prime makes State cover all messages that were confirmed so far. Prime waits for the stream's leader. Without a
	// leader sure is false, because a copy may not know that its last chunks are committed. Prime then fails unless the
	// copy reaches the offset seen.
	Prime(seen uint64) (sure bool, err error)
	// State returns the present state of the cache.
	State() TailState
	// Await makes the next change of the state cause a batch of the subscription, which has seen the given
	// TailState.Version.
	Await(version uint64)
	// SetNear tells whether the subscription is about to read the newest messages. If so, the stream decodes new
	// messages before they leave memory.
	SetNear(near bool)

	// Cached returns the page with an offset, which the caller must release; nil if the page is not in memory.
	Cached(offset uint64) *Page
	// Fetch reads the page with an offset, and calls done on another goroutine. done must release the page, which is
	// nil if the cache or the store is closed. While no copy of the stream can answer, Fetch tries again.
	Fetch(offset uint64, done func(*Page))

	// FindReuse looks for a message that is younger than one of the watermarks allows. If there is one, the cache drops
	// its pages. before is a State from before the call.
	FindReuse(watermarks []Watermark, before TailState) Reuse

	// Close ends the reader. Any goroutine may call Close and Closed, any number of times.
	Close()
	Closed() bool
}

// A TailState describes the messages that a TailReader can get.
type TailState struct {
	First, Next   uint64    // offset of the oldest message, and after the newest that is stable
	Newest        int64     // no message was stored later, Unix milliseconds
	AverageSize   int64     // of recent bodies, in bytes
	Version       uint64    // changes with First, Next and LeaderChanges
	Epoch         uint32    // changes when the stream has lost committed messages
	Kept          uint64    // offset of the first message that was lost then
	LeaderChanges uint32    // counts the times that the stream has got or lost a leader
	Former        Watermark // end of the stream at the last such time; the pages may have these messages
}

// A Reuse is the result of TailReader.FindReuse.
type Reuse struct {
	Found bool
	From  uint64 // first offset that was used again, if Found
	Sure  bool   // if none was found, there is none
}

// A Page is consecutive messages of a stream as subscriptions deliver them: with OffsetHeader. The messages are decoded
// once, and all subscriptions on the node share them. A page does not change once it is shared. The zero Page has no
// reference yet.
type Page struct {
	First, End uint64      // offset of the first message, and after the last
	Entries    []PageEntry // one for each offset; nil if the stream has none of the messages
	refs       atomic.Int32
}

// A PageEntry is one message of a Page.
type PageEntry struct {
	Message *amqp.Message // the page has a reference; nil if the message is unreadable
	Time    int64         // when the message was stored, Unix milliseconds
	Hidden  bool          // nothing is lost: the offset has a marker or an aborted message, or was a gap in its batch
}

// Covers reports whether an offset is in the range of p.
func (p *Page) Covers(offset uint64) bool { return p.First <= offset && offset < p.End }

func (p *Page) entry(offset uint64) PageEntry {
	if p.Entries == nil {
		return PageEntry{}
	}
	return p.Entries[offset-p.First]
}

// Retain adds a reference.
func (p *Page) Retain() { p.refs.Add(1) }

// Release drops a reference; the last one releases the messages. p may be nil.
func (p *Page) Release() {
	if p == nil || p.refs.Add(-1) > 0 {
		return
	}
	for _, e := range p.Entries {
		if e.Message != nil {
			e.Message.Release(1)
		}
	}
}
