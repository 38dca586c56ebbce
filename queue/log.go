package queue

import (
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A Log is where a queue keeps messages on disk: a *store.Queue, or in time a mirrored one. Message, Settle, SetDeliveries and
// Submit are called by the queue's runner and return at once.
type Log interface {
	// Handle sets the handler that learns whether messages are stored.
	Handle(h store.Handler, f store.Flush)
	// Last returns the highest number in use, Recovered what was there at the start.
	Last() uint64
	Recovered() store.Found

	Message(m *store.Message)
	Settle(from, to uint64)
	// SetDeliveries sets how often a message has come back. While a client has it this may be one more, see state.try.
	SetDeliveries(seq uint64, deliveries uint32)
	// Delivered notes that messages up to upTo have been at a client.
	Delivered(upTo uint64)
	Submit() (slow <-chan struct{})
	// Sync calls done, on another goroutine, when what was settled before is safe, or cannot be now.
	Sync(done func(error))

	// Read calls done, on another goroutine, with the live messages numbered from from to to, in order, as far
	// as they fit in maxBytes; at least one if any is live. ReadEach does so with those whose numbers are in
	// seqs, which rise.
	Read(from, to uint64, maxBytes int, done func([]store.Message, error))
	ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error))
	// Count returns how many messages numbered from from to to are live or on their way, and the bytes of their
	// content.
	Count(from, to uint64) (n int, bytes int64)
	// Times returns when the live messages expire, of those that do, in order. It may take long, and is not for
	// the runner.
	Times() []store.Timed
	// Priorities calls yield for each live message, with the bytes of its content, in any order; one may come
	// twice. It takes as long as Times.
	Priorities(yield func(seq uint64, priority uint8, bytes int64))
	// Origin names a message for one in another queue that takes its place. It is the zero Origin if a restart
	// of the node forgets the log.
	Origin(seq uint64) store.Origin
	// Bytes returns how much of the disk the live messages take.
	Bytes() int64
	Drop()
}

// Flags of a message in the log.
const (
	flagHidden = 1 // behind the address is what Message.Hidden returns
	flagOut    = 2 // it went to a client as soon as it came
)

// Storage is where a queue can keep messages. The zero value is nowhere: all is in memory.
type Storage struct {
	// Open opens the queue's log. It is called once, when there is something for the log.
	Open      func() Log
	Recovered bool // the log may have messages from before
	Cache     *Cache
	// Gate returns what the log speaks to in place of the queue's handler; nil: to that.
	Gate func(store.Handler) store.Handler
	// Mode is asked by the queue's runner before each batch of events, and must not wait for the queue; nil: Direct.
	Mode func() Mode
	// Claim says that clients may be given messages up to upTo soon, and returns up to where they may be by
	// now; nil: all may. It is for a queue whose Mode is Committed. What is claimed counts from the next Submit
	// of the log on. When more may go out the log says Durable.
	Claim func(upTo uint64) (granted uint64)
	// Sync takes the place of Log.Sync while Mode is Committed; nil: it does not. It calls done when what was
	// settled before is as safe as a message that is committed: every node that may serve the queue next knows
	// of it. The error may be ErrCeased. seq is a number that no message has, behind those before.
	Sync func(seq uint64, done func(error))
}

// ErrCeased is why a Storage cannot say what became of something: another node serves the queue by now.
var ErrCeased = errors.New("queue: this node does not serve the queue any more")

// A Mode is how a queue treats what comes.
type Mode uint8

const (
	// Direct is for a queue that is on one node only: a message counts as soon as it comes, and only its
	// confirm waits for the log.
	Direct Mode = iota
	// Committed is for a queue that has mirrors: every message goes through the log, and counts when the log
	// says Durable.
	Committed
	// Resting has the events wait in the inbox, until Wake has the queue ask again.
	Resting
)

// A Cache bounds the memory that the waiting messages of all queues take together. When it is full, a queue keeps only
// the messages at its head in memory.
type Cache = amqp.Budget

// find returns the position of message seq in list, which is in order; ok is false if it is not there.
func find(list []store.Message, seq uint64) (i int, ok bool) {
	return slices.BinarySearchFunc(list, seq, func(m store.Message, seq uint64) int { return cmp.Compare(m.Seq, seq) })
}

// recordOf returns what the log is to keep of m. It takes over the caller's reference.
func recordOf(m *amqp.Message, seq uint64, expires int64) store.Message {
	rec := store.Message{Seq: seq, Expires: expires, Priority: m.Priority, Address: m.Address, Props: m.Header,
		Body: m.Body, More: m.More(), Memory: m}
	if keys := m.Hidden(); len(keys) > 0 {
		rec.Address = packKeys(m.Address, keys)
		rec.Flags = flagHidden
	}
	return rec
}

// restored returns a message that was read from the log, which takes over its reference unless there is an error.
func restored(rec *store.Message) (*amqp.Message, error) {
	if rec.Err != nil {
		return nil, rec.Err
	}
	if m, ok := rec.Memory.(*amqp.Message); ok {
		return m, nil // the log is in memory and has kept the message itself
	}
	address, keys := rec.Address, []string(nil)
	if rec.Flags&flagHidden != 0 {
		address, keys = unpackKeys(address)
	}
	m, err := amqp.Restore(rec.Memory.(*amqp.Buffer), address, rec.Props, rec.Body)
	if err == nil && keys != nil {
		m.Hide(keys)
	}
	return m, err
}

// handler passes what the log says to the queue's inbox: it is called by the log's committer.
type handler struct {
	q    *Queue
	term uint32
}

// handler returns what the log speaks to.
func (q *Queue) handler() store.Handler {
	h := handler{q, q.state.term}
	if gate := q.state.depot.gate; gate != nil {
		return gate(h)
	}
	return h
}

// Durable implements store.Handler.
func (h handler) Durable(upTo uint64) {
	h.q.Post(Event{kind: kindDurable, term: h.term, seq: upTo})
}

// Failed implements store.Handler.
func (h handler) Failed(upTo uint64, err error) {
	h.q.Post(Event{kind: kindFailed, term: h.term, seq: upTo})
}
