package args

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/policy"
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

// Supplied is the argument that lists the arguments which the broker has chosen for a queue, and not its client.
const Supplied = "x-supplied-arguments"

// Supports reports whether a queue of a type may have the argument called name.
func Supports(t queue.Type, name string) bool {
	return !slices.ContainsFunc(queueArguments, func(a queueArgument) bool { return a.name == name && !a.types.has(t) })
}

// A queueArgument is an argument of queue.declare that has an effect.
type queueArgument struct {
	name string
	// check returns the reason for an invalid value, as an Erlang term for RabbitMQ's text, or "".
	check func(v any, args amqp.Table) string
	types typeSet // the types that support the argument; other types refuse it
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
	{WindowSize, checkPositive, notStream},
	{WindowTTL, checkExpires, notStream},
	{Subscribe, checkString, notStream},
	{"x-keep-acked", checkAge, notStream},
	{"x-subscription-hold-bytes", checkNonNegative, ofStream},
	{Compact, checkBool, ofStream},
	{"x-flush", oneOf("invalid_flush", "sync", "interval", "none"), ofAll},
	{"x-dead-letter-strategy", oneOf(`invalid_dlx_strategy`, "at-most-once", "at-least-once"), notStream},
	{"x-max-in-memory-length", checkNonNegative, ofQuorum},
	{"x-max-in-memory-bytes", checkNonNegative, ofQuorum},
	{"x-quorum-initial-group-size", checkPositive, ofQuorum},
	{Partitions, func(any, amqp.Table) string { return "" }, ofAll}, // see CheckPartitions
}

// Derive sets the fields of cfg that follow from cfg.Args alone. It does not validate the arguments.
func Derive(cfg *queue.Config) {
	cfg.SingleActive = boolArg(cfg.Args, "x-single-active-consumer")
	if t, _ := cfg.Args.Lookup("x-queue-type"); t != nil {
		name, _ := t.(string)
		cfg.Type, _ = queue.TypeNamed(name)
	}
	if n, ok := intArg(cfg.Args, "x-max-priority"); ok {
		cfg.MaxPriority = uint8(n)
	}
}

// Check validates the declaration of a new queue, after Derive. If there are several faults, Check reports the same
// fault as RabbitMQ.
func Check(cfg *queue.Config) error {
	return cmp.Or(checkArguments(cfg), CheckProperties(cfg), checkStreamSizes(cfg), checkSubscription(cfg))
}

// CheckType returns an error if x-queue-type names a type that this version does not have.
func CheckType(cfg *queue.Config) error {
	if typ, ok := cfg.Args.Lookup("x-queue-type"); ok {
		if reason := checkType(typ, cfg.Args); reason != "" {
			return Invalid(cfg, "x-queue-type", reason)
		}
	}
	return nil
}

// Invalid returns the client's error for the argument called name.
func Invalid(cfg *queue.Config, name, reason string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", name, cfg, reason)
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
				return Invalid(cfg, a.name, reason)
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

// CheckProperties returns an error for a replicated queue that would not outlive its clients or its nodes.
func CheckProperties(cfg *queue.Config) error {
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
// is not among queueArguments: other types ignore the filter size, and a redeclaration may change it.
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
