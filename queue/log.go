package queue

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// A Log stores a queue's messages: a *store.Queue on disk, or a log in memory or with mirrors. Message, Settle,
// SetDeliveries, Submit, Read and ReadEach are called by the queue's runner and return at once.
type Log interface {
	// Handle sets the handler that is notified whether messages are stored.
	Handle(h store.Handler, f store.Flush)
	// Last returns the highest sequence number in use; Recovered describes the log's contents at the start.
	Last() uint64
	Recovered() store.Found

	Message(m *store.Message)
	Settle(from, to uint64)
	// SetDeliveries sets how often a message was requeued, as a deliveryCount. While a client has the message the count
	// may be one higher, see state.countAttempt.
	SetDeliveries(seq uint64, deliveries uint32)
	// Delivered records that messages up to upTo have been delivered to a client.
	Delivered(upTo uint64)
	Submit() (slow <-chan struct{})
	// Sync calls done, on another goroutine, when earlier settlements are durable, or with an error if that fails.
	Sync(done func(error))

	// Read calls done, on another goroutine, with the live messages in the range [from, to], in order. Read reads as
	// many messages as fit in maxBytes, and at least one if any is live. ReadEach does the same for the numbers in
	// seqs, which are ascending. A read waits for a record that any copy may still have, and returns a record of
	// store.KindLoss in place of a lost one. An error means that the log has ended.
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
	ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error))
	// Count returns the number of messages in the range [from, to] that are live or still being written, and the size
	// of their content in bytes.
	Count(from, to uint64) (n int, bytes int64)
	// Times returns the expiry times of the live messages that have one, in order of their numbers. Times may be slow,
	// so the runner must not call Times.
	Times() []store.Timed
	// Priorities calls yield for each live message, with the size of its content, in any order; a message may be
	// reported twice. Priorities is as slow as Times.
	Priorities(yield func(seq uint64, priority uint8, bytes int64))
	// Origin returns a reference to a message, for a message in another queue that replaces it. The result is the zero
	// Origin if the log does not survive a restart of the node.
	Origin(seq uint64) store.Origin
	// Bytes returns the disk space used by the live messages.
	Bytes() int64
	Drop()
}

// A TenantLog is a Log that shares a disk with the logs of other vhosts.
type TenantLog interface {
	// SetTenant is store.Queue.SetTenant.
	SetTenant(*store.Tenant)
}

var _ TenantLog = (*store.Queue)(nil)

// A StickyFailureLog can fail all records after a failed record until ClearFailure is called, like store.Queue. A
// stream or a queue with ids finds these methods of its log by a type assertion.
type StickyFailureLog interface {
	SetStickyFailure()
	ClearFailure()
}

var _ StickyFailureLog = (*store.Queue)(nil)

// CommitsFirst reports whether a record's message is committed before its delivery. The next leader may confirm such a
// record if it finds the record in the log.
func CommitsFirst(m *store.Message) bool { return m.Flags&record.FlagCommitFirst != 0 }

// Storage describes where a queue can store messages. With the zero value all messages stay in memory.
type Storage struct {
	// Open opens the queue's log. Open is called once, when the log is first needed.
	Open      func() Log
	Recovered bool // the log may already have messages
	// Stalled reports whether a read of the log waits for a disk that returns errors. New then returns before the
	// recovery has ended, and events wait in the inbox. Stalled may be nil.
	Stalled func() bool

	OnDisk bool // the log releases the memory of a message when it has written it
	Cache  *Cache
	// Mode is called by the queue's runner before each batch of events, and must not wait for the queue. nil means
	// Direct.
	Mode func() Mode
	// Interrupted reports whether the end of the leadership or a shutdown may have failed a read of the log. A recovery
	// then proves nothing: its engine must report no loss, and the queue does not lead. Interrupted may be nil.
	Interrupted func() bool
	// RaiseWatermark raises the delivery watermark: the messages up to upTo may be delivered soon. The result is the
	// committed watermark, which is the highest number that may be delivered now. A new watermark takes effect with the
	// log's next Submit, and the log calls Durable when the watermark is committed. RaiseWatermark is used only while
	// Mode is Committed. If RaiseWatermark is nil, all messages may be delivered.
	RaiseWatermark func(upTo uint64) (committed uint64)
	// Sync, if not nil, replaces Log.Sync while Mode is Committed. Sync calls done when earlier settlements are as safe
	// as a committed message: every node that may lead the queue next has them. The error may be ErrNotLeader. seq is
	// higher than the numbers of all earlier messages, and no message uses it.
	Sync func(seq uint64, done func(error))
}

// ErrNotLeader means that a Storage cannot report an outcome, because another node leads the queue by now.
var ErrNotLeader = errors.New("queue: this node does not serve the queue any more")

// A Mode determines how a queue processes events.
type Mode uint8

const (
	// Direct is for a queue on a single node: a message enters the queue at once, and only its confirm waits for the
	// log.
	Direct Mode = iota
	// Committed is for a queue with mirrors: every message goes through the log, and enters the queue when the log
	// calls Durable.
	Committed
	// Paused: events wait in the inbox until Wake makes the queue call Storage.Mode again.
	Paused
)

// A Cache limits the total memory of the waiting messages of all queues. When the Cache is full, a queue keeps only the
// messages at its head in memory.
type Cache = amqp.Budget

// handler posts the log's reports to the queue's inbox. The log's committer calls the handler.
type handler struct {
	q        *Queue
	term     uint32
	recovery *recovery // may be nil
}

var _ store.EagerHandler = handler{}

// handler returns the handler for the queue's log.
func (q *Queue) handler() store.Handler { return handler{q: q, term: q.state.term} }

// Durable implements store.Handler.
func (h handler) Durable(upTo uint64) {
	h.q.Post(Event{kind: kindDurable, term: h.term, seq: upTo})
}

// DurableIdle implements store.EagerHandler: the caller may run an idle queue for this one event, and write the
// confirms.
func (h handler) DurableIdle(upTo uint64) {
	h.q.enterBriefly(Event{kind: kindDurable, term: h.term, seq: upTo}, true).Run()
}

// Failed implements store.Handler.
func (h handler) Failed(upTo uint64, err error) {
	h.q.Post(Event{kind: kindFailed, term: h.term, seq: upTo})
}

// postRead passes the result of a read to the runner, which calls use. If the queue is gone, list is released instead.
func (q *Queue) postRead(list []store.Message, use func(now int64)) {
	q.post(inTurn, use, func() { store.ReleaseAll(list) })
}
