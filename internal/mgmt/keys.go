package mgmt

import (
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// The default and the maximum of count, for lists of held keys and of transactions.
const (
	countElse = 1000
	countMax  = 10_000
)

// putKeysAndIDs writes the columns about order by key and deduplication, for a queue that uses them. They are Warren's
// own.
func putKeysAndIDs(e *view.Encoder, q *broker.Queue, st *queue.Stats) {
	if g, ok := q.Grouping(); ok {
		putGrouping(e, &g)
		e.Int("keys_in_use", int64(st.Keys))
		e.Int("messages_held_back", int64(st.HeldBack)) // included in messages_ready
	}
	if q.Deduplicates() {
		e.Int("deduplication_ids", int64(st.IDs))
	}
	if st.Producers > 0 {
		e.Int("deduplication_producers", int64(st.Producers))
	}
}

func putGrouping(e *view.Encoder, g *queue.Grouping) {
	if !e.Object("message_group") {
		return
	}
	key, retry := g.Header, "hold"
	if g.RoutingKey {
		key = "routing_key"
	}
	if g.RetryPass {
		retry = "pass"
	}
	e.String("key", key)
	e.Int("in_flight", int64(g.InFlight))
	e.String("retry", retry)
	e.End()
}

// heldKeys lists the keys of a queue that have unsettled messages. Keys are parts of messages, so the user needs the
// right to read those.
func (r *request) heldKeys(q *broker.Queue) error {
	if err := r.access().MayRead(auth.Queue, q.Config().Name); err != nil {
		return err
	}
	n, err := r.number("count", countElse, 1, countMax)
	if err != nil {
		return err
	}
	var keys []queue.HeldKey
	if !q.IsStream() {
		keys, err = q.HeldKeys(int(n))
		if err != nil {
			return err
		}
	}
	name := func(k queue.HeldKey) string { return k.Key }
	return list(r, view.Source[queue.HeldKey]{Items: keys, Name: name, Put: func(e *view.Encoder, k queue.HeldKey) {
		e.String("key", k.Key)
		putTag(e, "consumer_tag", k.Consumer)
		e.Int("messages_unacknowledged", int64(k.Unsettled))
		e.Int("messages_delayed", int64(k.Retrying))
		e.Int("messages_held_back", int64(k.Waiting))
	}})
}
