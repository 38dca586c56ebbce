package metrics

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// progress is the part of a row about subscriptions, kept messages and selectors. Only the queues that use these
// features have series about them.
type progress struct {
	subscription queue.SubscriptionStats
	keeps        bool
	kept         int
	keptBytes    int64
	examined     uint64
}

func progressOf(q *broker.Queue, st *queue.Stats) progress {
	return progress{st.Subscription, q.KeepsAcked(), st.Kept, st.KeptBytes, st.Counters.Examined}
}

var progressFamilies = []family{
	{own: true, name: "subscription_offset", kind: gauge, noTotal: true,
		help: "Offset of a subscription's oldest unsettled message; the stream's next offset if there is none.",
		each: func(r *row) float64 { return valueIf(r.subscription.Known, r.subscription.Offset) }},
	{own: true, name: "subscription_offset_lag", kind: gauge,
		help:   "Messages from a subscription's offset to the end of its stream. The total is the highest lag.",
		summed: true, highest: true,
		each: func(r *row) float64 { return valueIf(r.subscription.Known, r.subscription.Lag()) }},
	{own: true, name: "subscription_messages_skipped_total", kind: counter,
		help: "Messages that subscriptions missed because retention had removed them, or no node could read them.",
		node: func(s *snapshot) float64 { return float64(s.queueCounters.Skipped) },
		each: func(r *row) float64 { return valueIf(r.subscription.Known, r.subscription.Skipped) }},
	{own: true, name: "queue_messages_kept", kind: gauge,
		help:   "Acknowledged messages that queues with keep-acked keep for a rewind.",
		summed: true, each: func(r *row) float64 { return valueIf(r.keeps, r.kept) }},
	{own: true, name: "queue_messages_kept_bytes", kind: gauge, help: "Size of the kept messages' bodies.",
		summed: true, each: func(r *row) float64 { return valueIf(r.keeps, r.keptBytes) }},
	{own: true, name: "queue_selector_evaluations_total", kind: counter,
		help: "Times that a consumer's selector was applied to a message.",
		node: func(s *snapshot) float64 { return float64(s.queueCounters.Examined) },
		each: func(r *row) float64 { return valueIf(r.examined > 0, r.examined) }},
}
