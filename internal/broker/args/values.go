package args

import (
	"fmt"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

// This file has the checks of single values: see queueArgument.check.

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
	if _, ok := term.ParseAge(v.(string)); !ok {
		return "invalid_max_age"
	}
	return ""
}

// checkLocator accepts any string, except for a stream: queues of the other types have been declared with other values.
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

// checkSwitch accepts a boolean, also as a string: the plugin takes any type, and a string is the default of the
// management UI's forms.
func checkSwitch(v any, args amqp.Table) string {
	if v == "true" || v == "false" {
		return ""
	}
	return checkBool(v, args)
}
