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
	if q.Config().Subscribed != nil && !q.IsPartitioned() { // see writePartitioned
		writeSource(r, e, q, progressOf(q))
	}
}

// writeSource writes the column subscription, with the members of progress.
func writeSource(r *rest.Request, e *view.Encoder, q *broker.Queue, progress map[string]any) {
	if !e.Object("subscription") {
		return
	}
	if of := q.Config().Subscribed; q.IsPartitioned() {
		e.String("stream", of.SuperStream)
		e.Bool("super_stream", true)
	} else {
		e.String("stream", of.Stream)
		e.Int("start_offset", int64(of.Start))
	}
	for part := range q.Parts {
		if stream := part.Stream(); stream != nil && new(r.Copies(stream)).State() == "down" {
			e.Bool("stream_down", true)
			break
		}
	}
	e.StringOrNull("selector", q.Resolved().SelectorText())
	e.Members(progress)
	e.End()
}

// progressOf returns the columns about the progress of a subscription; nil unless this node leads it.
func progressOf(q *broker.Queue) map[string]any {
	s := q.StatsSnapshot().Subscription
	if !s.Known {
		return nil
	}
	return map[string]any{"offset": int64(s.Offset), "lag": int64(s.Lag()), "skipped": int64(s.Skipped)}
}

// takeProgress removes the progress from the columns of a subscription's partitions, and returns its sums; nil if a
// partition lacks it.
func takeProgress(rows []map[string]any) map[string]any {
	sum, whole := map[string]any{}, true
	for _, row := range rows {
		whole = whole && row["lag"] != nil
		addColumns(sum, map[string]any{"lag": row["lag"], "skipped": row["skipped"]})
		for _, name := range []string{"offset", "lag", "skipped"} {
			delete(row, name)
		}
	}
	if !whole {
		return nil
	}
	return sum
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
	return WriteList(r, append([]*broker.Queue(nil), q.Subscriptions()...)) // a copy, because the list is sorted
}
