package metrics

// Only the queues that use subscriptions, kept messages or selectors have series about these features.

func subscribes(r *row) bool { return r.stats.Subscription.Known }

func keepsAcked(r *row) bool { return r.queue.Resolved().KeepsAcked() }

var progressFamilies = []family{
	{own: true, name: "subscription_offset", kind: Gauge, noTotal: true,
		help: "Offset of a subscription's oldest unsettled message; the stream's next offset if there is none.",
		only: subscribes, each: func(r *row) float64 { return float64(r.stats.Subscription.Offset) }},
	{own: true, name: "subscription_offset_lag", kind: Gauge,
		help:   "Messages from a subscription's offset to the end of its stream. The total is the highest lag.",
		summed: true, highest: true,
		only: subscribes, each: func(r *row) float64 { return float64(r.stats.Subscription.Lag()) }},
	{own: true, name: "subscription_messages_skipped_total", kind: Counter,
		help: "Messages that subscriptions missed because retention had removed them, or no node could read them.",
		node: func(s *snapshot) float64 { return float64(s.rare.SubscriptionSkipped) },
		only: subscribes, each: func(r *row) float64 { return float64(r.stats.Subscription.Skipped) }},
	{own: true, name: "queue_messages_kept", kind: Gauge,
		help:   "Acknowledged messages that queues with keep-acked keep for a rewind.",
		summed: true, only: keepsAcked, each: func(r *row) float64 { return float64(r.stats.Kept) }},
	{own: true, name: "queue_messages_kept_bytes", kind: Gauge, help: "Size of the kept messages' bodies.",
		summed: true, only: keepsAcked, each: func(r *row) float64 { return float64(r.stats.KeptBytes) }},
	{own: true, name: "queue_selector_evaluations_total", kind: Counter,
		help: "Times that a consumer's selector was applied to a message.",
		node: func(s *snapshot) float64 { return float64(s.rare.Examined) },
		only: func(r *row) bool { return r.stats.Counters.Examined > 0 },
		each: func(r *row) float64 { return float64(r.stats.Counters.Examined) }},
}
