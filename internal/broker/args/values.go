package args

import (
	"fmt"
	"math"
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

var (
	checkLimit       = integer(math.MinInt64, math.MaxInt64, "") // a negative delivery limit means no limit
	checkNonNegative = integer(0, math.MaxInt64, "")
	checkPositive    = integer(1, math.MaxInt64, "")
	checkTTL         = integer(0, amqp.MaxExpiration, "value_too_large")
	checkExpires     = integer(1, amqp.MaxExpiration, "value_too_large")
	checkMaxPriority = integer(0, 255, "max_value_exceeded")
	checkBool        = checkIs[bool]
	checkString      = checkIs[string]
)

// integer returns the check for an integer from least, which is at most 1, to most.
func integer(least, most int64, tooLarge string) func(any, amqp.Table) string {
	return func(v any, _ amqp.Table) string {
		switch n, ok := amqp.Int(v); {
		case !ok:
			return fmt.Sprintf(`"expected integer, got %s"`, amqp.TypeName(v))
		case n < least && n == 0:
			return "{value_zero,0}"
		case n < least:
			return fmt.Sprintf("{value_negative,%d}", n)
		case n > most:
			return fmt.Sprintf("{%s,%d}", tooLarge, n)
		}
		return ""
	}
}

func checkIs[T any](v any, _ amqp.Table) string {
	if _, ok := v.(T); !ok {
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
