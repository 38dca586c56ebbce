package broker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue"
)

// A typeSet is a set of queue types, a bit for each.
type typeSet uint8

const (
	ofClassic typeSet = 1 << queue.Classic
	ofQuorum  typeSet = 1 << queue.Quorum
	ofStream  typeSet = 1 << queue.Stream
	ofAll     typeSet = 1<<queue.Types - 1
	notStream         = ofAll &^ ofStream
)

func (s typeSet) has(t queue.Type) bool { return s&(1<<t) != 0 }

// A queueArgument is an argument of queue.declare that has an effect.
type queueArgument struct {
	name string
	// check returns the reason for an invalid value, as an Erlang term for RabbitMQ's text, or "".
	check func(v any, args amqp.Table) string
	types typeSet // those that support it; the others refuse it
}

// queueArguments are in the order in which they are checked and compared. Other arguments are stored and ignored.
var queueArguments = []queueArgument{
	{"x-queue-type", checkType, ofAll},
	{"x-expires", checkExpires, notStream},
	{"x-message-ttl", checkTTL, notStream},
	{"x-dead-letter-exchange", checkString, notStream},
	{"x-dead-letter-routing-key", checkDLKey, notStream},
	{"x-max-length", checkNonNegative, notStream},
	{"x-max-length-bytes", checkNonNegative, ofAll},
	{"x-max-priority", checkMaxPriority, ofClassic},
	{"x-overflow", oneOf("invalid_overflow", "drop-head", "reject-publish", "reject-publish-dlx"), notStream},
	{"x-queue-mode", oneOf(`"unsupported queue mode '%s'"`, "default", "lazy"), ofClassic},
	{"x-queue-version", checkVersion, ofClassic},
	{"x-single-active-consumer", checkBool, notStream},
	{"x-delivery-limit", checkLimit, notStream},
	{"x-delayed-retry-type", oneOf("invalid_delayed_retry_type", "disabled", "all", "failed", "returned"), notStream},
	{"x-delayed-retry-min", checkTTL, notStream},
	{"x-delayed-retry-max", checkTTL, notStream},
	{"x-delayed-retry-multiplier", checkNonNegative, notStream},
	{"x-queue-master-locator",
		oneOf(`"unsupported queue master locator '%s'"`, "min-masters", "client-local", "random"), ofClassic},
	{"x-max-age", checkAge, ofStream},
	{"x-stream-max-segment-size-bytes", checkNonNegative, ofStream},
	{"x-initial-cluster-size", checkPositive, ofStream},
	{"x-queue-leader-locator", checkLocator, ofAll},
	{"x-expire-anywhere", checkBool, notStream},
	{"x-message-group", checkGroup, notStream},
	{"x-group-in-flight", checkPositive, notStream},
	{"x-group-retry", oneOf("invalid_group_retry", "hold", "pass"), notStream},
	{deduplicationArg, checkSwitch, notStream},
	{windowSizeArg, checkPositive, notStream},
	{windowTTLArg, checkExpires, notStream},
	{subscribeArg, checkString, notStream},
	{"x-keep-acked", checkAge, notStream},
	{"x-subscription-hold-bytes", checkNonNegative, ofStream},
	{"x-flush", oneOf("invalid_flush", "sync", "interval", "none"), ofAll},
	{"x-dead-letter-strategy", oneOf(`invalid_dlx_strategy`, "at-most-once", "at-least-once"), notStream},
	{"x-max-in-memory-length", checkNonNegative, ofQuorum},
	{"x-max-in-memory-bytes", checkNonNegative, ofQuorum},
	{"x-quorum-initial-group-size", checkPositive, ofQuorum},
}

// configure validates the declaration of a new queue, and returns the resulting configuration. Of several faults it
// reports the one that RabbitMQ does.
func (v *VHost) configure(s QueueSpec) (queue.Config, error) {
	cfg := configOf(v.Name, s)
	if cfg.Type == queue.Stream && s.Generated {
		return cfg, amqp.Errorf(amqp.PreconditionFailed, "Cannot declare a server-named queue for type %s",
			cfg.Type.Module())
	}
	return cfg, cmp.Or(checkArguments(&cfg), checkProperties(&cfg), checkStreamSizes(&cfg), checkSubscription(&cfg))
}

// checkArguments returns an error for an invalid value, or else for the first argument that is for other types.
func checkArguments(cfg *queue.Config) error {
	if dlx, ok := cfg.Args.Lookup("x-dead-letter-exchange"); ok {
		if _, ok := dlx.(string); !ok {
			return amqp.Errorf(amqp.PreconditionFailed, "invalid type '%s' for arg 'x-dead-letter-exchange' in %s",
				amqp.TypeName(dlx), cfg)
		}
	}
	for _, a := range queueArguments {
		if val, ok := cfg.Args.Lookup(a.name); ok && a.types.has(cfg.Type) {
			if reason := a.check(val, cfg.Args); reason != "" {
				return errArgument(cfg, a.name, reason)
			}
		}
	}
	for _, f := range cfg.Args {
		foreign := func(a queueArgument) bool { return a.name == f.Name && !a.types.has(cfg.Type) }
		if slices.ContainsFunc(queueArguments, foreign) {
			return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s of queue type %s",
				f.Name, cfg, cfg.Type.Module())
		}
	}
	return nil
}

// checkProperties returns an error for a replicated queue that would not outlive its clients or its nodes.
func checkProperties(cfg *queue.Config) error {
	var name string
	switch {
	case !cfg.Type.Replicated():
		return nil
	case cfg.AutoDelete:
		name = "auto-delete"
	case cfg.Exclusive:
		name = "exclusive-owner"
	case !cfg.Durable:
		name = "non-durable"
	default:
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, "invalid property '%s' for %s", name, cfg)
}

// checkStreamSizes returns an error for a size of a stream's segments or filters that is out of range. The filter size
// is not among queueArguments: other types ignore it, and a redeclaration may change it.
func checkStreamSizes(cfg *queue.Config) error {
	const segment, filter = "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes"
	if cfg.Type != queue.Stream {
		return nil
	}
	if n, _ := intArg(cfg.Args, segment); n > policy.MaxSegmentSize {
		return amqp.Errorf(amqp.PreconditionFailed, "Exceeded max value for %s", segment)
	}
	if v, ok := cfg.Args.Lookup(filter); ok {
		if n, _ := amqp.Int(v); n < policy.MinFilterSize || n > policy.MaxFilterSize {
			return amqp.Errorf(amqp.PreconditionFailed, "Invalid value for  %s", filter) // RabbitMQ's two blanks
		}
	}
	return nil
}

// configOf returns the configuration for arguments, without validating them.
func configOf(vhost string, s QueueSpec) queue.Config {
	cfg := queue.Config{
		VHost: vhost, Name: s.Name, Durable: s.Durable, AutoDelete: s.AutoDelete, Exclusive: s.Exclusive,
		Args: s.Args, SingleActive: boolArg(s.Args, "x-single-active-consumer"),
	}
	if t, _ := s.Args.Lookup("x-queue-type"); t != nil {
		name, _ := t.(string)
		cfg.Type, _ = queue.TypeNamed(name)
	}
	if n, ok := intArg(s.Args, "x-max-priority"); ok {
		cfg.MaxPriority = uint8(n)
	}
	if stream, _ := streamArg(s.Args); s.Subscribes {
		cfg.Subscribed = &queue.Subscribed{Stream: stream, Start: s.Start}
	}
	return cfg
}

func intArg(args amqp.Table, name string) (int64, bool) {
	v, _ := args.Lookup(name)
	return amqp.Int(v)
}

func boolArg(args amqp.Table, name string) bool {
	v, _ := args.Lookup(name)
	b, _ := v.(bool)
	return b
}

func checkInt(v any) string {
	if _, ok := amqp.Int(v); !ok {
		return fmt.Sprintf(`"expected integer, got %s"`, amqp.TypeName(v))
	}
	return ""
}

func checkNonNegative(v any, _ amqp.Table) string {
	if reason := checkInt(v); reason != "" {
		return reason
	}
	if n, _ := amqp.Int(v); n < 0 {
		return fmt.Sprintf("{value_negative,%d}", n)
	}
	return ""
}

// checkLimit accepts negative delivery limits too, which mean no limit.
func checkLimit(v any, _ amqp.Table) string { return checkInt(v) }

func checkTTL(v any, args amqp.Table) string {
	if reason := checkNonNegative(v, args); reason != "" {
		return reason
	}
	if n, _ := amqp.Int(v); n > amqp.MaxExpiration {
		return fmt.Sprintf("{value_too_large,%d}", n)
	}
	return ""
}

func checkExpires(v any, args amqp.Table) string {
	if n, ok := amqp.Int(v); ok && n == 0 {
		return "{value_zero,0}"
	}
	return checkTTL(v, args)
}

func checkPositive(v any, args amqp.Table) string {
	if n, ok := amqp.Int(v); ok && n == 0 {
		return "{value_zero,0}"
	}
	return checkNonNegative(v, args)
}

func checkMaxPriority(v any, args amqp.Table) string {
	if reason := checkNonNegative(v, args); reason != "" {
		return reason
	}
	if n, _ := amqp.Int(v); n > 255 {
		return fmt.Sprintf("{max_value_exceeded,%d}", n)
	}
	return ""
}

func checkBool(v any, _ amqp.Table) string {
	if _, ok := v.(bool); !ok {
		return fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v))
	}
	return ""
}

func checkString(v any, _ amqp.Table) string {
	if _, ok := v.(string); !ok {
		return fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v))
	}
	return ""
}

// checkGroup accepts a boolean, or the name of a header.
func checkGroup(v any, args amqp.Table) string {
	if name, ok := v.(string); ok && (name == "" || len(name) > 255) {
		return "invalid_header_name"
	} else if ok {
		return ""
	}
	return checkBool(v, args)
}

func checkDLKey(v any, args amqp.Table) string {
	if reason := checkString(v, args); reason != "" {
		return reason
	}
	if _, ok := args.Lookup("x-dead-letter-exchange"); !ok {
		return "routing_key_but_no_dlx_defined"
	}
	return ""
}

func oneOf(otherwise string, values ...string) func(any, amqp.Table) string {
	return func(v any, args amqp.Table) string {
		if reason := checkString(v, args); reason != "" {
			return reason
		}
		for _, ok := range values {
			if v == ok {
				return ""
			}
		}
		return strings.Replace(otherwise, "%s", v.(string), 1)
	}
}

func checkVersion(v any, args amqp.Table) string {
	if reason := checkNonNegative(v, args); reason != "" {
		return reason
	}
	if n, _ := amqp.Int(v); n != 1 && n != 2 {
		return fmt.Sprintf(`"unsupported queue version '%d'"`, n)
	}
	return ""
}

func checkAge(v any, args amqp.Table) string {
	if reason := checkString(v, args); reason != "" {
		return reason
	}
	if _, ok := queue.ParseAge(v.(string)); !ok {
		return "invalid_max_age"
	}
	return ""
}

// checkLocator accepts any string, except for a stream: queues of the other types exist with other words.
func checkLocator(v any, args amqp.Table) string {
	if typ, _ := args.Lookup("x-queue-type"); typ != queue.Stream.String() {
		return checkString(v, args)
	}
	return oneOf("invalid_queue_locator_arg", "client-local", "balanced", "least-leaders", "random")(v, args)
}

func checkType(v any, args amqp.Table) string {
	if reason := checkString(v, args); reason != "" {
		return reason
	}
	if _, ok := queue.TypeNamed(v.(string)); !ok {
		return fmt.Sprintf(`"unsupported queue type '%s'"`, v)
	}
	return ""
}

// sameField returns an error if a flag differs from that of the existing object.
func sameField(resource, name string, current, received bool) error {
	if current == received {
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, "inequivalent arg '%s' for %s: received '%t' but current is '%t'",
		name, resource, received, current)
}

// sameArgument returns an error if an argument differs from that of the existing object.
func sameArgument(resource, name string, current, received amqp.Table) error {
	if name == "x-queue-type" { // a missing type means classic
		cur, hasCur := current.Lookup(name)
		rec, hasRec := received.Lookup(name)
		if !hasCur && rec == "classic" || !hasRec && cur == "classic" {
			return nil
		}
	}
	if how := term.Inequivalent(name, current, received); how != "" {
		return amqp.Errorf(amqp.PreconditionFailed, "inequivalent arg '%s' for %s: %s", name, resource, how)
	}
	return nil
}
