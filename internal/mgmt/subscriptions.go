package mgmt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// Subscriptions, selectors of consumers, and rewinding. All of their paths and columns are Warren's own.

// putSubscription writes the column subscription of a subscription, and the column subscriptions of a stream that has
// any. Every node knows them, except for the progress.
func putSubscription(e *view.Encoder, q *broker.Queue) {
	if n := len(q.Subscriptions()); n > 0 {
		e.Int("subscriptions", int64(n))
	}
	of := q.Config().Subscribed
	if of == nil || !e.Object("subscription") {
		return
	}
	e.String("stream", of.Stream)
	putTag(e, "selector", q.SelectorText())
	e.Int("start_offset", int64(of.Start))
	if s := q.Look().Subscription; s.Known {
		e.Int("offset", int64(s.Offset))
		e.Int("lag", int64(s.Lag()))
		e.Int("skipped", int64(s.Skipped))
	}
	e.End()
}

// putKept writes the columns about acknowledged messages, for a queue that keeps them.
func putKept(e *view.Encoder, q *broker.Queue, st *queue.Stats) {
	if q.KeepsAcked() {
		e.Int("messages_kept", int64(st.Kept))
		e.Int("message_bytes_kept", st.KeptBytes)
	}
}

// subscriptions lists the subscriptions of a stream, with the columns of queues.
func (r *request) subscriptions() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	return r.listQueues(append([]*broker.Queue(nil), q.Subscriptions()...)) // a copy, because the list is sorted
}

// selectors lists the selectors of a queue's consumers, with their cost.
func (r *request) selectors(q *broker.Queue) (err error) {
	var all []queue.Selection
	if !q.IsStream() {
		all, err = q.Selections()
		if err != nil {
			return err
		}
	}
	return list(r, view.Source[queue.Selection]{
		Items: all,
		Name:  func(s queue.Selection) string { return s.Selector },
		Put: func(e *view.Encoder, s queue.Selection) {
			e.String("selector", s.Selector)
			e.Int("consumers", int64(s.Consumers))
			e.Int("examined", int64(s.Examined))
			e.Int("matches", int64(s.Matches))
			e.Int("unexamined", int64(s.Ahead))
		},
	})
}

// rewind makes settled messages of a queue ready again, or with dry_run only counts them.
func (r *request) rewind(q *broker.Queue) error {
	if r.URL.RawQuery != "" { // the import has ?dry_run=true, and ignoring it here would rewind for real
		return badRequest("to and dry_run belong in the body, not in the query")
	}
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.only("to", "dry_run")
	to, dry := b.target("to"), b.bool("dry_run", false)
	if b.err != nil {
		return b.err
	}
	ctx, done := r.whileWanted()
	defer done()
	did, err := r.access().Rewind(ctx, q.Config().Name, to, dry)
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) {
		e.Int("messages", int64(did.Messages))
		e.Bool("dry_run", dry)
		if q.Config().Subscribed != nil {
			e.Int("offset", int64(did.From))
			e.Int("gone", int64(did.Gone))
		}
	})
}

// target parses the place to which a queue is rewound. It has no default.
func (b *body) target(name string) (to queue.Target) {
	switch v := b.members[name].(type) {
	case int64:
		to.Offset = v
	case string:
		var err error
		to, err = inspect.ParseTarget(v, clock.Now())
		if err != nil {
			b.fail("%s: %v", name, err)
		}
	default:
		b.fail("%s must be a whole number, or a string with first, an offset, a time or an age", name)
	}
	return to
}
