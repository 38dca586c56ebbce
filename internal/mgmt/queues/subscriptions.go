package queues

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// The paths and columns of subscriptions and of retained messages are Warren's own.

// writeSubscription writes the column subscription of a subscription, and the column subscriptions of a stream that has
// any. Every node knows these columns, except for the progress.
func writeSubscription(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	if n := len(q.Subscriptions()); n > 0 {
		e.Int("subscriptions", int64(n))
	}
	of := q.Config().Subscribed
	if of == nil || !e.Object("subscription") {
		return
	}
	e.String("stream", of.Stream)
	if stream, ok := q.VHost().Table().Queue(of.Stream); ok {
		if copies := r.Copies(broker.QueueOf(stream)); copies.State() == "down" {
			e.Bool("stream_down", true)
		}
	}
	e.StringOrNull("selector", q.Resolved().SelectorText())
	e.Int("start_offset", int64(of.Start))
	if s := q.StatsSnapshot().Subscription; s.Known {
		e.Int("offset", int64(s.Offset))
		e.Int("lag", int64(s.Lag()))
		e.Int("skipped", int64(s.Skipped))
	}
	e.End()
}

// writeRetained writes the columns about acknowledged messages, for a queue that retains such messages.
func writeRetained(e *view.Encoder, q *broker.Queue, st *queue.Stats) {
	if q.Resolved().KeepsAcked() {
		e.Int("messages_kept", int64(st.Kept))
		e.Int("message_bytes_kept", st.KeptBytes)
	}
}

// listSubscriptions lists the subscriptions of a stream, with the columns of queues.
func listSubscriptions(r *rest.Request, q *broker.Queue) error {
	return writeQueues(r, append([]*broker.Queue(nil), q.Subscriptions()...)) // a copy, because the list is sorted
}
