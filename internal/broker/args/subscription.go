package args

import (
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// Arguments of queue.declare for a subscription. They are Warren's own.
const (
	Subscribe = "x-subscribe"     // name of the stream or the super stream
	startArg  = "x-stream-offset" // as for a consumer of the stream; it counts only when the queue is created
	Selector  = "x-selector"      // a redeclaration may change it
)

// notOfSubscriptions are the arguments that need messages of the queue's own.
var notOfSubscriptions = []string{
	"x-max-priority", "x-expire-anywhere", "x-keep-acked", deduplicationArg, WindowSize, WindowTTL,
}

// Stream returns the name of the stream in the arguments of a subscription; ok is false for other arguments.
func Stream(args amqp.Table) (name string, ok bool) {
	v, _ := args.Lookup(Subscribe)
	name, ok = v.(string)
	return name, ok
}

// MayHaveBacklog reports whether a new queue with these arguments can have messages from the start.
func MayHaveBacklog(args amqp.Table) bool {
	_, subscribes := Stream(args)
	_, starts := args.Lookup(startArg)
	return subscribes && starts
}

// ParseSelector returns the selector in the arguments of a subscription; nil if there is none.
func ParseSelector(cfg *queue.Config, args amqp.Table) (*selector.Selector, error) {
	v, ok := args.Lookup(Selector)
	if !ok || v == nil {
		return nil, nil
	}
	if reason := checkString(v, args); reason != "" {
		return nil, Invalid(cfg, Selector, reason)
	}
	sel, err := selector.Parse(v.(string))
	if err != nil {
		return nil, Invalid(cfg, Selector, err.Error())
	}
	return sel, nil
}

// checkSubscription returns an error for an argument that a subscription cannot obey.
func checkSubscription(cfg *queue.Config) error {
	if cfg.Subscribed == nil {
		return nil
	}
	if reason := checkPartitioned(cfg); cfg.Subscribed.All != nil && reason != "" {
		return Invalid(cfg, Subscribe, "a subscription to a super stream "+reason)
	}
	for _, f := range cfg.Args {
		if slices.Contains(notOfSubscriptions, f.Name) || f.Name == "x-overflow" && f.Value != "drop-head" {
			return Invalid(cfg, f.Name, "a subscription has no messages of its own")
		}
	}
	_, err := ParseSelector(cfg, cfg.Args)
	return err
}

// CheckSelectorAllowed returns an error if a queue other than a subscription has a selector. This check is not part of
// Check, because stored and imported queues may have the argument. Such queues ignore it.
func CheckSelectorAllowed(cfg *queue.Config) error {
	if _, selects := cfg.Args.Lookup(Selector); selects && cfg.Subscribed == nil {
		return Invalid(cfg, Selector, "only a subscription has a selector; give it to a binding or a consumer")
	}
	return nil
}

// Start returns the position in the stream at which a new subscription begins. An age counts back from now.
func Start(cfg *queue.Config, now time.Time) (start queue.Start, err error) {
	given, ok := cfg.Args.Lookup(startArg)
	if !ok {
		return start, nil
	}
	start, ok = queue.ParseStart(given, now)
	if !ok {
		reason := fmt.Sprintf("{invalid_stream_offset_arg,{%s,%s}}", amqp.TypeName(given), term.Erlang(given))
		return start, Invalid(cfg, startArg, reason)
	}
	return start, nil
}

// StreamsMax is the most partitions of a subscription: those of the largest topic.
const StreamsMax = 2048

// NewStreams returns the partitions of the super stream called name that are not in have, up to StreamsMax in all.
func NewStreams(t *exchange.Table, name string, have []queue.Subscribed) (list []queue.Subscribed) {
	x, ok := t.Exchange(name)
	if !ok || !x.IsSuperStream() {
		return nil
	}
	seen := make(map[string]bool, len(have))
	for _, s := range have {
		seen[s.Stream] = true
	}
	for _, p := range t.Partitions(x) {
		if !seen[p.Destination] && len(seen) < StreamsMax {
			seen[p.Destination], list = true, append(list, queue.Subscribed{Stream: p.Destination})
		}
	}
	return list
}

// StreamOf returns a stream of a subscription in t.
func StreamOf(cfg *queue.Config, name string, t *exchange.Table) (*exchange.Queue, error) {
	stream, ok := t.Queue(name)
	switch {
	case !ok:
		return nil, amqp.Errorf(amqp.NotFound, "no stream '%s' in vhost '%s'", name, cfg.VHost)
	case !stream.Stream:
		return nil, Invalid(cfg, Subscribe, fmt.Sprintf("queue '%s' is not a stream", name))
	}
	return stream, nil
}

// CheckStreams returns an error if cfg is that of a subscription, and t lacks one of its streams.
func CheckStreams(cfg *queue.Config, t *exchange.Table) (err error) {
	if of := cfg.Subscribed; of != nil {
		_, err = StreamOf(cfg, of.Stream, t)
		for i := 0; i < len(of.All) && err == nil; i++ {
			_, err = StreamOf(cfg, of.All[i].Stream, t)
		}
	}
	return err
}
