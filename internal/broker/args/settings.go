package args

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// Resolved has the effective values for a queue: its arguments, combined with its policies.
type Resolved struct {
	cfg    *queue.Config
	args   amqp.Table // cfg.Args, without the arguments that the policy overrides
	policy map[string]any

	OfSession bool // the queue belongs to an MQTT session or share group: see MirrorPolicy
}

// Resolve combines the arguments of a queue with definition, the merged policies that apply to it. Both must be valid.
func Resolve(cfg *queue.Config, definition map[string]any) Resolved {
	r := Resolved{cfg: cfg, args: cfg.Args, policy: definition}
	if cfg.Type == queue.Stream {
		r.args = slices.DeleteFunc(slices.Clone(cfg.Args), func(f amqp.Field) bool {
			key := strings.TrimPrefix(f.Name, "x-")
			return definition[key] != nil && policy.Stream.Overrides(key)
		})
	}
	return r
}

// number returns a numeric setting. If both sources have it, the lower value applies, as in RabbitMQ.
func (r Resolved) number(key string) (int64, bool) {
	arg, isArg := intArg(r.args, "x-"+key)
	n, isPolicy := r.policy[key].(int64)
	switch {
	case isArg && isPolicy:
		return policy.Lower(arg, n), true
	case isArg:
		return arg, true
	}
	return n, isPolicy
}

// value returns a setting from the arguments, or else from the policies.
func (r Resolved) value(key string) any {
	if v, ok := r.args.Lookup("x-" + key); ok {
		return v
	}
	return r.policy[key]
}

// millis converts milliseconds to a Duration. Values that are too large, which policies may contain, become the
// maximum.
func millis(n int64) time.Duration {
	return time.Duration(min(n, int64(math.MaxInt64/time.Millisecond))) * time.Millisecond
}

// retry returns the settings for delaying requeued messages. RabbitMQ requires the type and the minimum delay. LavinMQ
// requires only the minimum delay, and so does Warren.
func (r Resolved) retry() (retry queue.Retry) {
	first, ok := r.number("delayed-retry-min")
	if !ok {
		return retry
	}
	switch r.value("delayed-retry-type") {
	case nil, "all":
		retry.Failed, retry.Returned = true, true
	case "failed":
		retry.Failed = true
	case "returned":
		retry.Returned = true
	}
	longest, _ := r.number("delayed-retry-max")
	retry.First, retry.Longest = millis(first), millis(longest)
	retry.Factor, _ = r.number("delayed-retry-multiplier")
	return retry
}

// Grouping returns a queue's settings for order by key.
func (r Resolved) Grouping() queue.Grouping {
	if r.cfg.Type == queue.Stream || r.cfg.SingleActive {
		return queue.Grouping{}
	}
	return r.Keys()
}

// Keys is Grouping for the choice of a partition. A single active consumer keeps a partition in order without keys, but
// the messages of a key still have to meet in one partition.
func (r Resolved) Keys() (g queue.Grouping) {
	switch key := r.value("message-group"); key {
	case nil, false, "false": // forms and command lines send booleans as strings
		return g
	case true, "true":
		g.Header = "JMSXGroupID"
	case "routing_key":
		g.RoutingKey = true
	default:
		g.Header, _ = key.(string)
	}
	n, _ := r.number("group-in-flight")
	g.InFlight, g.RetryPass = int(min(max(n, 1), math.MaxInt32)), r.value("group-retry") == "pass"
	return g
}

// Settings returns the settings for the queue.
func (r Resolved) Settings() queue.Settings {
	set := queue.NoSettings()
	r.setLimits(&set)
	r.setDeadLetters(&set)
	if r.cfg.Type == queue.Stream {
		r.setTopic(&set)
	}
	set.Retry = r.retry()
	set.Group = r.Grouping()
	set.Dedup = r.Deduplication()
	set.ExpireAnywhere, _ = r.value("expire-anywhere").(bool)
	switch r.value("flush") {
	case "interval":
		set.Flush = store.FlushInterval
	case "none":
		set.Flush = store.FlushNone
	}
	if age, ok := r.value("keep-acked").(string); ok && r.cfg.Type != queue.Stream {
		set.KeepAcked, _ = term.ParseAge(age)
	}
	set.BestEffort = strings.HasPrefix(r.cfg.Name, exchange.SessionQueuePrefix)
	set.SharedTracking = SharesTracking(r.policy)
	if r.cfg.Subscribed != nil {
		if set.Overflow != queue.DropHead { // the policy's limits are not meant to lose messages
			set.MaxLength, set.MaxBytes, set.Overflow = -1, -1, queue.DropHead
		}
		set.ExpireAnywhere, set.Dedup, set.KeepAcked = false, queue.Deduplication{}, 0
		set.Selector, _ = ParseSelector(r.cfg, r.cfg.Args)
	}
	return set
}

// setLimits sets the limits on time and size, and what happens when the queue is full.
func (r Resolved) setLimits(set *queue.Settings) {
	if ms, ok := r.number("message-ttl"); ok {
		set.TTL = millis(ms)
	}
	if ms, ok := r.number("expires"); ok && r.cfg.Partitions == 0 { // one idle partition must not end the queue
		set.Expires = millis(ms)
	}
	if n, ok := r.number("max-length"); ok {
		set.MaxLength = n
	}
	if n, ok := r.number("max-length-bytes"); ok {
		set.MaxBytes = n
	}
	if age, ok := r.value("max-age").(string); ok {
		set.MaxAge, _ = term.ParseAge(age)
	}
	set.SegmentBytes, _ = r.number("stream-max-segment-size-bytes")
	set.HoldBytes, _ = r.number("subscription-hold-bytes")
	switch r.value("overflow") {
	case "reject-publish":
		set.Overflow = queue.RejectPublish
	case "reject-publish-dlx":
		set.Overflow = queue.RejectPublishDLX
	}
}

// setDeadLetters sets the dead-letter exchange and the delivery limit.
func (r Resolved) setDeadLetters(set *queue.Settings) {
	set.DLX, set.DeadLetter = r.value("dead-letter-exchange").(string)
	set.DLKey, set.HasDLKey = r.value("dead-letter-routing-key").(string)
	set.AtLeastOnce = set.DeadLetter && r.value("dead-letter-strategy") == "at-least-once"
	if n, ok := r.number("delivery-limit"); ok {
		set.DeliveryLimit = n
	}
	if r.cfg.Type == queue.Classic && r.cfg.Subscribed == nil && !set.DeadLetter {
		// RabbitMQ's classic queues ignore a policy's delivery-limit, so a policy for all queues must not discard their
		// messages.
		if _, declared := intArg(r.cfg.Args, "x-delivery-limit"); !declared {
			set.DeliveryLimit = -1
		}
	}
}

// DeadLetterTarget returns the dead-letter exchange and the routing key; "" means that messages keep their own key. ok
// is false if there is no dead-letter exchange.
func (r Resolved) DeadLetterTarget() (exchange, key string, ok bool) {
	exchange, ok = r.value("dead-letter-exchange").(string)
	key, _ = r.value("dead-letter-routing-key").(string)
	return exchange, key, ok
}

// KeepsAcked reports whether the queue retains acknowledged messages, see queue.Settings.KeepAcked.
func (r Resolved) KeepsAcked() bool {
	return r.cfg.Type != queue.Stream && r.cfg.Subscribed == nil && r.value("keep-acked") != nil
}

// ConsumerTimeout returns the queue's own time for acknowledging deliveries; 0 means no limit. ok is false if the queue
// has no timeout of its own. As in RabbitMQ the argument may have any integer value.
func (r Resolved) ConsumerTimeout() (t time.Duration, ok bool) {
	ms, ok := r.number("consumer-timeout")
	return millis(max(ms, 0)), ok
}

// SharesTracking reports whether the merged policies of a stream trust all users with its shared tracking records.
func SharesTracking(definition map[string]any) bool { return definition["shared-tracking"] == true }
