package policy

import (
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// A key is a setting that a policy's definition may contain.
type key struct {
	valid    func(v any) bool
	errText  string // text of the error for an invalid value, printed after the value
	operator bool   // allowed in operator policies too
}

// DeclareMismatch is the key that says whether a queue accepts declarations that differ from it.
const DeclareMismatch = "declare-mismatch"

// keys are the settings that are validated independently. Those that depend on each other are in federationKeys and
// mirrorKeys.
//
// A policy with a new key does not apply to streams, unless the key is in streamKeys or toleratedKeys too.
var keys = map[string]key{
	"alternate-exchange":      {is[string], "is not a valid alternate exchange name", false},
	"dead-letter-exchange":    {is[string], "is not a valid dead letter exchange name", false},
	"dead-letter-routing-key": {is[string], "is not a valid dead letter routing key", false},
	"dead-letter-strategy":    {word("at-most-once", "at-least-once"), "is not a valid dead letter strategy", false},
	"message-ttl":             {atLeast(0), "is not a valid message TTL", true},
	"expires":                 {atLeast(1), "is not a valid queue expiry", true},
	"max-length":              {atLeast(0), "is not a valid maximum length", true},
	"max-length-bytes":        {atLeast(0), "is not a valid maximum length in bytes", true},
	// A quirk of RabbitMQ: the error for a length speaks of bytes.
	"max-in-memory-length": {atLeast(0), "is not a valid maximum memory in bytes", true},
	"max-in-memory-bytes":  {atLeast(0), "is not a valid maximum memory in bytes", true},
	"overflow": {word("drop-head", "reject-publish", "reject-publish-dlx"),
		"is not a valid overflow value", true},
	"delivery-limit": {is[int64], "is not a valid delivery limit", true},
	"queue-mode":     {word("default", "lazy"), "is not a valid queue-mode value", false},
	"queue-version":  {between(1, 2), "is not a valid queue-version value", true},
	"queue-master-locator": {word("min-masters", "client-local", "random"),
		"invalid queue-master-locator value", false},
	"queue-leader-locator": {word("client-local", "balanced", "random", "least-leaders"),
		"is not a valid queue leader locator value", false},
	"max-age":                       {age, "is not a valid max age", false},
	"stream-max-segment-size-bytes": {between(0, MaxSegmentSize), "is not a valid segment size", false},
	"stream-filter-size-bytes": {between(MinFilterSize, MaxFilterSize),
		"is not a valid filter size. Valid range is 16-255", false},
	"initial-cluster-size":          {atLeast(0), "is not a valid cluster size", false},
	"target-group-size":             {atLeast(1), "is not a valid target group size", true},
	"consumer-timeout":              {atLeast(0), "is not a valid consumer timeout", true},
	"consumer-disconnected-timeout": {atLeast(0), "is not a valid consumer disconnected timeout", false},
	"delayed-retry-type": {word("disabled", "all", "failed", "returned"),
		"is not a valid delayed retry type", true},
	"delayed-retry-min":        {atLeast(0), "is not a valid delay", true},
	"delayed-retry-max":        {atLeast(0), "is not a valid delay", true},
	"delayed-retry-multiplier": {atLeast(0), "is not a valid multiplier", true},

	// Warren's own keys
	"flush":           {word("sync", "interval", "none"), "is not a valid flush value", true},
	"expire-anywhere": {is[bool], "is not true or false", true},
	"min-in-sync":     {atLeast(1), "is not a valid number of mirrors in sync", true},
	"ha-disk-sync":    {word("preferred", "required"), "is not a valid ha-disk-sync value", true},

	"max-deliver-rate": {atLeast(1), "is not a valid number of deliveries a second", true},
	DeclareMismatch:    {word("accept", "refuse"), "is not a valid declare-mismatch value", false},

	"message-group":   {group, "is not true, false or the name of a header", false},
	"group-in-flight": {atLeast(1), "is not a valid number of messages in flight", false},
	"group-retry":     {word("hold", "pass"), "is not a valid group-retry value", false},

	"keep-acked":              {age, "is not a valid age, such as 24h", false},
	"subscription-hold-bytes": {atLeast(0), "is not a valid size in bytes", false},
	"shared-tracking":         {is[bool], "is not true or false", false},

	// those of the plugin rabbitmq-message-deduplication, which have a prefix
	"x-message-deduplication": {is[bool], "is not true or false", false},
	"x-cache-size":            {atLeast(1), "is not a valid cache size", false},
	"x-cache-ttl":             {atLeast(1), "is not a valid cache TTL", false},
	"x-cache-persistence":     {word("memory", "disk"), "is not a valid cache persistence", false},

	"super-stream-routing": {word("key", "hash", "kafka"), "is not a valid super-stream-routing value", false},
}

// Keys returns the sorted names of all settings that a policy's definition may contain.
func Keys() []string {
	return slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Keys(keys)), mirrorKeys, federationKeys)))
}

func age(v any) bool {
	s, _ := v.(string)
	_, ok := term.ParseAge(s)
	return ok
}

// group accepts a boolean, or the name of a header.
func group(v any) bool {
	name, _ := v.(string)
	return is[bool](v) || name != "" && len(name) <= 255
}

// is accepts each value of a type.
func is[T any](v any) bool {
	_, ok := v.(T)
	return ok
}

func atLeast(low int64) func(any) bool {
	return func(v any) bool { n, ok := v.(int64); return ok && n >= low }
}

func between(low, high int64) func(any) bool {
	return func(v any) bool { n, ok := v.(int64); return ok && n >= low && n <= high }
}

func word(words ...string) func(any) bool {
	return func(v any) bool { s, ok := v.(string); return ok && slices.Contains(words, s) }
}

// checkDefinition returns the first fault, as RabbitMQ does.
func checkDefinition(v any, operator bool) []string {
	d, ok := v.(map[string]any)
	if !ok {
		return checkDictionary(v)
	}
	if len(d) == 0 {
		return []string{"no policy provided"}
	}
	grouped, unknown := make(map[string]any), make(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(d)) {
		k, ok := keys[name]
		switch {
		case ok && (k.operator || !operator):
			if !k.valid(d[name]) {
				return []string{term.JSONErlang(d[name]) + " " + k.errText}
			}
		case slices.Contains(operatorMirrorKeys, name),
			!operator && (slices.Contains(mirrorKeys, name) || slices.Contains(federationKeys, name)):
			grouped[name] = d[name]
		default:
			unknown[name] = d[name]
		}
	}
	for _, check := range []func(map[string]any) string{checkFederation, checkMirrors} {
		if fault := check(grouped); fault != "" {
			return []string{fault}
		}
	}
	if len(unknown) > 0 {
		return []string{term.Pairs(unknown) + " are not recognised policy settings"}
	}
	return nil
}

var federationKeys = []string{"federation-upstream", "federation-upstream-pattern", "federation-upstream-set"}

func checkFederation(d map[string]any) string {
	var last string
	for _, name := range federationKeys {
		v, ok := d[name]
		if !ok {
			continue
		}
		if last != "" {
			return "cannot specify federation-upstream, federation-upstream-set or federation-upstream-pattern together"
		}
		last = name
		s, ok := v.(string)
		if !ok {
			what := map[string]string{
				"federation-upstream":         "upstream",
				"federation-upstream-set":     "upstream set",
				"federation-upstream-pattern": "upstream pattern",
			}
			return fmt.Sprintf("%s is not a valid federation %s name", term.JSONErlang(v), what[name])
		}
		if name == "federation-upstream-pattern" {
			re, err := pattern.Compile(s)
			if err != nil {
				return fmt.Sprintf("could not compile pattern %s to a regular expression. Error: %v", s, err)
			}
			if !re.Countable() {
				return name + " is too long for its steps to be counted: use an upstream set"
			}
		}
	}
	return ""
}
