package broker

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// sources are the sources of a queue's settings: its arguments and the policies. Both are valid.
type sources struct {
	args   amqp.Table
	policy map[string]any
}

// sourcesOf returns the sources for a queue to which the policy definition rules applies.
func sourcesOf(cfg *queue.Config, rules map[string]any) sources {
	if cfg.Type != queue.Stream {
		return sources{cfg.Args, rules}
	}
	return sources{slices.DeleteFunc(slices.Clone(cfg.Args), func(f amqp.Field) bool {
		key := strings.TrimPrefix(f.Name, "x-")
		return rules[key] != nil && policy.Stream.Overrides(key)
	}), rules}
}

// number returns a numeric setting. If both sources have it, the lower value applies, as in RabbitMQ.
func (s sources) number(key string) (int64, bool) {
	arg, isArg := intArg(s.args, "x-"+key)
	n, isPolicy := s.policy[key].(int64)
	switch {
	case isArg && isPolicy:
		return policy.Lower(arg, n), true
	case isArg:
		return arg, true
	}
	return n, isPolicy
}

// value returns a setting from the arguments, or else from the policies.
func (s sources) value(key string) any {
	if v, ok := s.args.Lookup("x-" + key); ok {
		return v
	}
	return s.policy[key]
}

// millis converts milliseconds to a Duration. Values that are too large, which policies may contain, become the
// maximum.
func millis(n int64) time.Duration {
	return time.Duration(min(n, int64(math.MaxInt64/time.Millisecond))) * time.Millisecond
}

// retry returns the settings for delaying requeued messages. The type and the minimum delay are required in RabbitMQ,
// but only the latter in LavinMQ.
func (s sources) retry() (r queue.Retry) {
	first, ok := s.number("delayed-retry-min")
	if !ok {
		return r
	}
	switch s.value("delayed-retry-type") {
	case nil, "all":
		r.Failed, r.Returned = true, true
	case "failed":
		r.Failed = true
	case "returned":
		r.Returned = true
	}
	longest, _ := s.number("delayed-retry-max")
	r.First, r.Longest = millis(first), millis(longest)
	r.Factor, _ = s.number("delayed-retry-multiplier")
	return r
}

// groupingOf returns a queue's settings for order by key.
func (s sources) groupingOf(cfg *queue.Config) (g queue.Grouping) {
	if cfg.Type == queue.Stream || cfg.SingleActive {
		return g
	}
	switch key := s.value("message-group"); key {
	case nil, false, "false": // forms and command lines send booleans as strings
		return g
	case true, "true":
		g.Header = "JMSXGroupID"
	case "routing_key":
		g.RoutingKey = true
	default:
		g.Header, _ = key.(string)
	}
	n, _ := s.number("group-in-flight")
	g.InFlight, g.RetryPass = int(min(max(n, 1), math.MaxInt32)), s.value("group-retry") == "pass"
	return g
}

// settings returns a queue's settings, from its arguments and the policies that apply.
func settings(cfg *queue.Config, rules map[string]any) queue.Settings {
	from := sourcesOf(cfg, rules)
	set := queue.NoSettings()
	if ms, ok := from.number("message-ttl"); ok {
		set.TTL = millis(ms)
	}
	if ms, ok := from.number("expires"); ok {
		set.Expires = millis(ms)
	}
	if n, ok := from.number("max-length"); ok {
		set.MaxLength = n
	}
	if n, ok := from.number("max-length-bytes"); ok {
		set.MaxBytes = n
	}
	if n, ok := from.number("delivery-limit"); ok {
		set.DeliveryLimit = n
	}
	if age, ok := from.value("max-age").(string); ok {
		set.MaxAge, _ = queue.ParseAge(age)
	}
	set.SegmentBytes, _ = from.number("stream-max-segment-size-bytes")
	set.Retry = from.retry()
	set.Group = from.groupingOf(cfg)
	set.Dedup = deduplication(cfg.Args, rules)
	switch from.value("overflow") {
	case "reject-publish":
		set.Overflow = queue.RejectPublish
	case "reject-publish-dlx":
		set.Overflow = queue.RejectPublishDLX
	}
	set.DLX, set.DeadLetter = from.value("dead-letter-exchange").(string)
	if cfg.Type == queue.Classic && cfg.Subscribed == nil && !set.DeadLetter {
		// RabbitMQ's classic queues ignore a policy's delivery-limit, so a policy for all queues must not discard their
		// messages.
		if _, asked := intArg(cfg.Args, "x-delivery-limit"); !asked {
			set.DeliveryLimit = -1
		}
	}
	set.DLKey, set.HasDLKey = from.value("dead-letter-routing-key").(string)
	set.AtLeastOnce = set.DeadLetter && from.value("dead-letter-strategy") == "at-least-once"
	set.ExpireAnywhere, _ = from.value("expire-anywhere").(bool)
	switch from.value("flush") {
	case "interval":
		set.Flush = store.FlushInterval
	case "none":
		set.Flush = store.FlushNone
	}
	if age, ok := from.value("keep-acked").(string); ok && cfg.Type != queue.Stream {
		set.KeepAcked, _ = queue.ParseAge(age)
	}
	set.HoldBytes, _ = from.number("subscription-hold-bytes")
	set.SharedTracking = sharesTracking(rules)
	if cfg.Subscribed != nil {
		if set.Overflow != queue.DropHead { // the policy's limits are not meant to lose messages
			set.MaxLength, set.MaxBytes, set.Overflow = -1, -1, queue.DropHead
		}
		set.ExpireAnywhere, set.Dedup, set.KeepAcked = false, queue.Deduplication{}, 0
		set.Selector, _ = selectorOf(cfg, cfg.Args)
	}
	return set
}

// DeadLetters returns the present dead-letter exchange of q and the routing key; "" means that messages keep their own.
// ok is false if there is no dead-letter exchange.
func (q *Queue) DeadLetters() (exchange, key string, ok bool) {
	from := sourcesOf(q.Config(), q.Effective().Definition)
	exchange, ok = from.value("dead-letter-exchange").(string)
	key, _ = from.value("dead-letter-routing-key").(string)
	return exchange, key, ok
}

// DeadLettersReturns reports whether q has a delivery limit, and a dead-letter exchange for the messages that reach it.
func (q *Queue) DeadLettersReturns() bool {
	set := settings(q.Config(), q.Effective().Definition)
	return set.DeliveryLimit >= 0 && set.DeadLetter
}

// segmentBytes is RabbitMQ's default size of a stream's segments.
const segmentBytes = 500_000_000

// Segments returns the number of segments that the retained messages of a stream would fill, at least 1. A stream has
// no files of its own; the figure is for tools that estimate its size from RabbitMQ's.
func (q *Queue) Segments(st *queue.Stats) int64 {
	size := settings(q.Config(), q.Effective().Definition).SegmentBytes
	if size <= 0 {
		size = segmentBytes
	}
	return 1 + max(0, st.Stream.Bytes-1)/size
}
