package args

import (
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/queue"
)

// DeadLettersAtDeliveryLimit reports whether the queue has a delivery limit, and a dead-letter exchange for the
// messages that reach that limit.
func (r Resolved) DeadLettersAtDeliveryLimit() bool {
	set := r.Settings()
	return set.DeliveryLimit >= 0 && set.DeadLetter
}

// DeadLettersAtTTL reports whether the queue has a message TTL, and a dead-letter exchange for the expired messages.
func (r Resolved) DeadLettersAtTTL() bool {
	set := r.Settings()
	return set.TTL >= 0 && set.DeadLetter
}

// segmentBytes is RabbitMQ's default size of a stream's segments.
const segmentBytes = 500_000_000

// Segments returns the number of segments that the retained messages of a stream would fill, at least 1. A stream has
// no files of its own; the number is for tools that estimate a stream's size from its segments, as in RabbitMQ.
func (r Resolved) Segments(st *queue.Stats) int64 {
	size := r.Settings().SegmentBytes
	if size <= 0 {
		size = segmentBytes
	}
	return 1 + max(0, st.Stream.Bytes-1)/size
}

// Deduplicates reports whether the queue checks the header x-deduplication-header.
func (r Resolved) Deduplicates() bool {
	return r.Deduplication() != queue.Deduplication{}
}

// SelectorText returns the selector of a subscription as it was declared; "" if there is none.
func (r Resolved) SelectorText() string {
	return r.cfg.Args.Text(Selector)
}

// An Explanation lists the reasons for a queue's or an exchange's settings.
type Explanation struct {
	Policies []policy.Evaluation // in order of precedence
	Operator []policy.Evaluation
	Keys     []Resolution // sorted by key
}
