// Package dispatch publishes a batch of messages straight to queues, and waits for their confirms. It is for restores,
// conversions, decisions on transactions, and moves.
//
// The package does not route, and checks no permissions.
package dispatch

import (
	"context"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A Result is the outcome of one item, over all queues that the item was sent to. The zero Result means that all these
// queues have confirmed the item.
type Result struct {
	Refused     bool          // a queue has not stored it
	Unconfirmed bool          // a queue has not answered in time, and may still store it
	Reason      queue.Refusal // for Refused, if the publish came from WithReasons and the queue gave one; else 0
}

// Failed reports whether a queue may lack the item.
func (r Result) Failed() bool { return r.Refused || r.Unconfirmed }

// A Batch has a fixed number of items, each of which may be published to any number of queues. The Batch is the
// publisher of these publishes, and the sequence number of a publish is the index of its item. One goroutine fills the
// Batch and runs it once.
type Batch struct {
	queues  []*queue.Queue
	events  map[*queue.Queue][]queue.Event
	origins []*store.Origin // by item

	mu      sync.Mutex // guards the fields below, once Run has begun
	left    int        // number of missing confirms
	awaited []int      // the same for each item
	results []Result
	done    chan struct{}
}

// New returns a Batch with the given number of items, without any publishes.
func New(items int) *Batch {
	return &Batch{
		events:  map[*queue.Queue][]queue.Event{},
		origins: make([]*store.Origin, items),
		awaited: make([]int, items),
		results: make([]Result, items),
		done:    make(chan struct{}),
	}
}

// Add adds a publish of an item to q. The event's publisher must be b or b.WithReasons, and its number the item.
func (b *Batch) Add(q *queue.Queue, item int, ev queue.Event) {
	if b.events[q] == nil {
		b.queues = append(b.queues, q)
	}
	b.events[q] = append(b.events[q], ev)
	b.left++
	b.awaited[item]++
}

// AddMove adds a publish of m, which comes from another queue. origin is the record on disk that the publish replaces.
// origin must be nil if the item goes to several queues, because the original has to stay until each queue has a copy.
func (b *Batch) AddMove(q *queue.Queue, item int, m *amqp.Message, origin *store.Origin) {
	b.origins[item] = origin
	b.Add(q, item, queue.PublishMoved(m, b, uint64(item)))
}

// Run submits the publishes, and waits until all are answered or ctx ends. It returns a Result for each item.
func (b *Batch) Run(ctx context.Context) []Result {
	if b.left == 0 {
		return b.results
	}
	f := queue.NewFlusher()
	f.Stop = ctx.Done()
	for _, q := range b.queues {
		f.Submit(q, b.events[q])
	}
	f.Close()
	select {
	case <-b.done:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	results := slices.Clone(b.results) // late answers change the original
	for i := range results {
		results[i].Unconfirmed = b.awaited[i] > 0
	}
	return results
}

// Confirmed implements queue.Publisher. It may be called after Run has returned.
func (b *Batch) Confirmed(items []uint64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, i := range items {
		b.results[i].Refused = b.results[i].Refused || !ok
		b.awaited[i]--
		b.left--
		if b.left == 0 {
			close(b.done)
		}
	}
}

// OriginOf implements queue.MovePublisher.
func (b *Batch) OriginOf(item uint64) *store.Origin { return b.origins[item] }

// WithReasons returns a publisher like b that also asks queues for the reasons of their refusals.
func (b *Batch) WithReasons() queue.MovePublisher { return withReasons{b} }

type withReasons struct{ *Batch }

// The queue finds these interfaces of a publisher by type assertions.
var (
	_ queue.MovePublisher  = (*Batch)(nil)
	_ queue.MovePublisher  = withReasons{}
	_ queue.RefusalHandler = withReasons{}
)

// Refused implements queue.RefusalHandler.
func (b withReasons) Refused(item uint64, why queue.Refusal) {
	b.mu.Lock()
	b.results[item].Reason = why
	b.mu.Unlock()
	b.Confirmed([]uint64{item}, false)
}
