package broker

import (
	"fmt"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue"
)

// queueArguments are the arguments of queue.declare that have an effect, in the order in which they are checked: the
// type, those of classic queues, the rest. Others are stored and ignored. check returns the reason for an invalid
// value, as an Erlang term for RabbitMQ's text, or "".
var queueArguments = []struct {
	name  string
	check func(v any, args amqp.Table) string
	only  string // the only type of queue that supports it; "": all
}{
	{"x-queue-type", checkType, ""},
	{"x-expires", checkExpires, ""},
	{"x-message-ttl", checkTTL, ""},
	{"x-dead-letter-exchange", checkString, ""},
	{"x-dead-letter-routing-key", checkDLKey, ""},
	{"x-max-length", checkNonNegative, ""},
	{"x-max-length-bytes", checkNonNegative, ""},
	{"x-max-priority", checkMaxPriority, "classic"},
	{"x-overflow", oneOf("invalid_overflow", "drop-head", "reject-publish", "reject-publish-dlx"), ""},
	{"x-queue-mode", oneOf(`"unsupported queue mode '%s'"`, "default", "lazy"), "classic"},
	{"x-queue-version", checkVersion, "classic"},
	{"x-single-active-consumer", checkBool, ""},
	{"x-delivery-limit", checkLimit, ""},
	{"x-delayed-retry-type", oneOf("invalid_delayed_retry_type", "disabled", "all", "failed", "returned"), ""},
	{"x-delayed-retry-min", checkTTL, ""},
	{"x-delayed-retry-max", checkTTL, ""},
	{"x-delayed-retry-multiplier", checkNonNegative, ""},
	{"x-queue-master-locator",
		oneOf(`"unsupported queue master locator '%s'"`, "min-masters", "client-local", "random"), "classic"},
	{"x-queue-leader-locator", checkString, ""},
	{"x-expire-anywhere", checkBool, ""},
	{"x-flush", oneOf("invalid_flush", "sync", "interval", "none"), ""},
	{"x-dead-letter-strategy", oneOf(`invalid_dlx_strategy`, "at-most-once", "at-least-once"), ""},
	{"x-max-in-memory-length", checkNonNegative, "quorum"},
	{"x-max-in-memory-bytes", checkNonNegative, "quorum"},
	{"x-quorum-initial-group-size", checkGroupSize, "quorum"},
	{"x-max-age", checkString, "stream"},
	{"x-stream-max-segment-size-bytes", checkNonNegative, "stream"},
	{"x-initial-cluster-size", checkGroupSize, "stream"},
}

// configure validates the arguments of a new queue, and returns the resulting configuration.
func (v *VHost) configure(s QueueSpec) (queue.Config, error) {
	cfg := configOf(v.Name, s)
	resource := cfg.String()
	if dlx, ok := s.Args.Lookup("x-dead-letter-exchange"); ok {
		if _, ok := dlx.(string); !ok {
			return cfg, amqp.Errorf(amqp.PreconditionFailed, "invalid type '%s' for arg 'x-dead-letter-exchange' in %s",
				amqp.TypeName(dlx), resource)
		}
	}
	for _, a := range queueArguments {
		val, ok := s.Args.Lookup(a.name)
		if !ok {
			continue
		}
		if a.only != "" && a.only != cfg.Type.String() {
			return cfg, amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s of queue type %s",
				a.name, resource, cfg.Type.Module())
		}
		if reason := a.check(val, s.Args); reason != "" {
			return cfg, amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", a.name, resource, reason)
		}
	}
	if cfg.Type.Replicated() {
		for _, p := range []struct {
			set  bool
			name string
		}{{s.Exclusive, "exclusive-owner"}, {!s.Durable, "non-durable"}, {s.AutoDelete, "auto-delete"}} {
			if p.set {
				return cfg, amqp.Errorf(amqp.PreconditionFailed, "invalid property '%s' for %s", p.name, resource)
			}
		}
	}
	return cfg, nil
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

func checkGroupSize(v any, args amqp.Table) string {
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
