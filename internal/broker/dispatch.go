package broker

import (
	"context"
	"sync"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A dispatch publishes the messages of a shipment to queues, and collects the confirms. The number of a publish is the
// index of its item.
type dispatch struct {
	items  []parcel
	queues []*queue.Queue
	events map[*queue.Queue][]queue.Event

	mu      sync.Mutex // guards the fields below, once run has begun
	left    int        // number of missing confirms
	awaited []int      // the same for each item
	refused []bool     // by item
	done    chan struct{}
}

func newDispatch(items []parcel) *dispatch {
	return &dispatch{items: items, events: map[*queue.Queue][]queue.Event{},
		awaited: make([]int, len(items)), refused: make([]bool, len(items)), done: make(chan struct{})}
}

// add adds a publish of item i.
func (d *dispatch) add(to *exchange.Queue, i int) {
	d.addEvent(to.Value.(*Queue).Queue, i, queue.PublishMoved(d.items[i].m, d, uint64(i)))
}

// addEvent is add for another kind of publish.
func (d *dispatch) addEvent(q *queue.Queue, i int, ev queue.Event) {
	if d.events[q] == nil {
		d.queues = append(d.queues, q)
	}
	d.events[q] = append(d.events[q], ev)
	d.left++
	d.awaited[i]++
}

// run submits the publishes, waits until all are answered or ctx ends, and notes the results in the items.
func (d *dispatch) run(ctx context.Context) {
	if d.left == 0 {
		return
	}
	f := queue.NewFlusher()
	f.Stop = ctx.Done()
	for _, q := range d.queues {
		f.Submit(q, d.events[q])
	}
	f.Close()
	select {
	case <-d.done:
	case <-ctx.Done():
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.items {
		p := &d.items[i]
		p.refused = p.refused || d.refused[i]
		p.unconfirmed = p.unconfirmed || d.awaited[i] > 0
	}
}

// Confirmed implements queue.Publisher. It may be called after run has returned.
func (d *dispatch) Confirmed(seqs []uint64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, i := range seqs {
		d.refused[i] = d.refused[i] || !ok
		d.awaited[i]--
		d.left--
		if d.left == 0 {
			close(d.done)
		}
	}
}

// OriginOf implements queue.Carrier.
func (d *dispatch) OriginOf(i uint64) *store.Origin {
	if p := &d.items[i]; len(p.to) == 1 {
		return p.loan.Origin
	}
	return nil // with several queues, the original must stay until all of them have a copy
}
