package parameter

import (
	"net/url"
	"slices"
	"strings"
)

// checkShovel returns the faults of a shovel's definition. The rules for each end depend on its protocol.
func checkShovel(name string, m map[string]any) (faults []string) {
	rules := []Rule{
		{Key: "internal", Check: Boolean},
		{Key: "internal_owner", Check: func(string, any) []string { return nil }},
		{Key: "ack-mode", Check: ackMode},
		{Key: "reconnect-delay", Check: Number},
		{Key: "src-protocol", Check: protocol},
		{Key: "dest-protocol", Check: protocol},
	}
	if m["src-protocol"] == "amqp10" {
		rules = append(rules, sourceRules10...)
	} else {
		rules = append(rules, sourceRules...)
		faults = append(faults, ends(m, "src-exchange", "src-queue", true)...)
	}
	faults = append(faults, selectorFaults(m)...)
	for _, key := range []string{"delete-after", "src-delete-after"} {
		if _, number := m[key].(int64); number && m["ack-mode"] == "no-ack" {
			faults = append(faults, "Cannot specify 'no-ack' and numerical 'delete-after'")
		}
	}
	if m["dest-protocol"] == "amqp10" {
		rules = append(rules, destinationRules10...)
	} else if s, ok := m["dest-uri"].(string); ok && (strings.HasPrefix(s, "http:") || strings.HasPrefix(s, "https:")) {
		rules = slices.Concat(rules, destinationRulesHTTP, messageRules)
		if mode, ok := m["ack-mode"]; ok && mode != "on-confirm" {
			faults = append(faults, "Cannot specify another 'ack-mode' than 'on-confirm' with a 'dest-uri' of HTTP")
		}
	} else {
		rules = slices.Concat(rules, destinationRules, messageRules)
		faults = append(faults, ends(m, "dest-exchange", "dest-queue", false)...)
	}
	return append(faults, Object(name, rules, m)...)
}

// selectorFaults returns the faults of a selector among the consumer's arguments, and the conflicts of either selector
// with other members.
func selectorFaults(m map[string]any) (faults []string) {
	given, has := m["src-selector"]
	args, _ := members(m["src-consumer-args"])
	if arg, ok := args["x-selector"]; ok {
		if has {
			return []string{"Cannot specify 'src-selector' and 'x-selector' in 'src-consumer-args'"}
		}
		given, faults = arg, isSelector("x-selector", arg)
	}
	text, _ := given.(string)
	byLength := m["src-delete-after"] == "queue-length" || m["delete-after"] == "queue-length"
	if byLength && strings.TrimSpace(text) != "" {
		// The length includes the messages that are not selected, so the shovel would not end.
		faults = append(faults, "Cannot specify a selector and 'delete-after' of 'queue-length'")
	}
	return faults
}

// ends reports a fault if an end of a shovel has both an exchange and a queue. With needed, having neither is a fault
// too.
func ends(m map[string]any, exchange, queue string, needed bool) []string {
	_, isExchange := m[exchange]
	_, isQueue := m[queue]
	switch {
	case isExchange && isQueue:
		return []string{"Cannot specify '" + exchange + "' and '" + queue + "'"}
	case needed && !isExchange && !isQueue:
		return []string{"Must specify '" + exchange + "' or '" + queue + "'"}
	}
	return nil
}

var protocol = OneOf("amqp091", "amqp10", "local") // local, since 4.2, is for queues of the same broker

var sourceRules = []Rule{
	{Key: "src-uri", Check: URIs, Required: true},
	{Key: "src-exchange", Check: String},
	{Key: "src-exchange-key", Check: String},
	{Key: "src-queue", Check: String},
	{Key: "src-queue-args", Check: known(queueArguments)},
	{Key: "src-consumer-args", Check: known([]string{
		"x-priority", "x-cancel-on-ha-failover", "x-credit", "x-stream-offset", "x-selector",
	})},
	{Key: "src-selector", Check: isSelector}, // Warren's own
	{Key: "src-predeclared", Check: Boolean}, // since 4.1
	{Key: "prefetch-count", Check: Number},
	{Key: "src-prefetch-count", Check: Number},
	{Key: "delete-after", Check: deleteAfter},
	{Key: "src-delete-after", Check: deleteAfter},
}

var destinationRules = []Rule{
	{Key: "dest-uri", Check: URIs, Required: true},
	{Key: "dest-exchange", Check: String},
	{Key: "dest-exchange-key", Check: String},
	{Key: "dest-queue", Check: String},
	{Key: "dest-queue-args", Check: known(queueArguments)},
	{Key: "dest-predeclared", Check: Boolean}, // since 4.1
}

// messageRules are the rules for changes to messages on their way to a destination of AMQP 0-9-1 or HTTP.
var messageRules = []Rule{
	{Key: "add-forward-headers", Check: Boolean},
	{Key: "add-timestamp-header", Check: Boolean},
	{Key: "dest-add-forward-headers", Check: Boolean},
	{Key: "dest-add-timestamp-header", Check: Boolean},
	{Key: "publish-properties", Check: properties},
	{Key: "dest-publish-properties", Check: properties},
}

var sourceRules10 = []Rule{
	{Key: "src-uri", Check: URIs, Required: true},
	{Key: "src-address", Check: String, Required: true},
	{Key: "src-selector", Check: isSelector},                              // Warren's own
	{Key: "src-consumer-args", Check: known([]string{"x-stream-offset"})}, // the same
	{Key: "src-prefetch-count", Check: Number},
	{Key: "src-delete-after", Check: deleteAfter},
}

var destinationRules10 = []Rule{
	{Key: "dest-uri", Check: URIs, Required: true},
	{Key: "dest-address", Check: String, Required: true},
	{Key: "dest-add-forward-headers", Check: Boolean},
	{Key: "dest-add-timestamp-header", Check: Boolean},
	{Key: "dest-application-properties", Check: strs},
	{Key: "dest-message-annotations", Check: strs},
	{Key: "dest-properties", Check: strs},
}

// destinationRulesHTTP are the rules for a URL to which messages are posted, an extension of Warren's.
var destinationRulesHTTP = []Rule{
	{Key: "dest-uri", Check: oneURL, Required: true},
	{Key: "dest-timeout", Check: Number}, // as in LavinMQ
}

func oneURL(key string, v any) []string {
	s, _ := v.(string)
	if u, err := url.Parse(s); err != nil || u.Hostname() == "" {
		// The text leaves out the URL, which may contain a password.
		return []string{key + " is not a valid URL; what is special in a user's name or password is written as %XX"}
	}
	return nil
}

func deleteAfter(key string, v any) []string {
	if n, ok := v.(int64); ok && n >= 0 || v == "never" || v == "queue-length" {
		return nil
	}
	return wrong(key, `a number greater than or equal to 0, "never" or "queue-length"`, v)
}

// propertyRules are the rules for a message's properties.
var propertyRules = []Rule{
	{Key: "content_type", Check: String},
	{Key: "content_encoding", Check: String},
	{Key: "delivery_mode", Check: Number},
	{Key: "priority", Check: Number},
	{Key: "correlation_id", Check: String},
	{Key: "reply_to", Check: String},
	{Key: "expiration", Check: String},
	{Key: "message_id", Check: String},
	{Key: "timestamp", Check: Number},
	{Key: "type", Check: String},
	{Key: "user_id", Check: String},
	{Key: "app_id", Check: String},
	{Key: "cluster_id", Check: String},
}

func properties(key string, v any) []string {
	m, ok := members(v)
	if !ok {
		return notAList(key, v)
	}
	return Object(key, propertyRules, m)
}

// queueArguments are the arguments that RabbitMQ or Warren supports. Package broker/args knows Warren's, but cannot be
// imported here; its TestShovelsAcceptAllArguments keeps this list complete.
var queueArguments = strings.Fields(`
	x-expires x-message-ttl x-dead-letter-exchange x-dead-letter-routing-key x-dead-letter-strategy
	x-max-length x-max-length-bytes x-max-in-memory-length x-max-in-memory-bytes x-max-priority
	x-overflow x-queue-mode x-queue-version x-single-active-consumer x-queue-type
	x-quorum-initial-group-size x-delivery-limit x-queue-master-locator x-queue-leader-locator
	x-max-age x-stream-max-segment-size-bytes x-stream-filter-size-bytes x-initial-cluster-size
	x-consumer-timeout x-expire-anywhere x-flush x-keep-acked x-partitions
	x-delayed-retry-type x-delayed-retry-min x-delayed-retry-max x-delayed-retry-multiplier
	x-message-group x-group-in-flight x-group-retry
	x-message-deduplication x-deduplication-window-size x-deduplication-window-ttl
	x-subscribe x-stream-offset x-selector x-subscription-hold-bytes x-compact x-topic-config x-kafka-topic`)

// known accepts an object with members of the given names. Their values are checked by the other broker.
func known(names []string) func(string, any) []string {
	var rules []Rule
	for _, name := range names {
		rules = append(rules, Rule{Key: name, Check: func(string, any) []string { return nil }})
	}
	return func(key string, v any) []string {
		m, ok := members(v)
		if !ok {
			return notAList(key, v)
		}
		return Object(key, rules, m)
	}
}

// strs accepts an object of strings.
func strs(key string, v any) (faults []string) {
	m, ok := members(v)
	if !ok {
		return notAList(key, v)
	}
	for name, v := range m {
		faults = append(faults, String(name, v)...)
	}
	slices.Sort(faults)
	return faults
}
