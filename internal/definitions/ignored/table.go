package ignored

import (
	"cmp"
	"slices"
	"strings"
)

// A row describes keys that have no effect for the same reason.
type row struct {
	place    Place
	keys     string // separated by white space
	promises bool   // safety, security or a limit
	why      string
	when     func(*Object) bool // nil: the keys never have an effect. Else why states the condition
}

// The values of row.promises.
const warn, silent = true, false

const (
	queueLimits = "x-message-ttl x-expires x-max-length x-max-length-bytes x-dead-letter-exchange x-delivery-limit"

	ofQueues     = "it is an argument of queues"
	oneCache     = "all queues share one limit on memory, warren.cache_bytes"
	oneStorage   = "all queues store their messages in the same way"
	exactFilters = "a chunk lists its filter values exactly"
	requeued     = "the messages of a lost client are requeued at once"
	idsFollow    = "the ids are on disk if the exchange is durable"
	haByPolicy   = "only a policy with ha-mode mirrors a classic queue"
)

var table = []row{
	{Queue, "x-max-in-memory-length x-max-in-memory-bytes", warn, oneCache, nil},
	{Queue, "x-consumer-disconnected-timeout", warn, requeued, nil},
	{Queue, "x-ha-policy x-ha-policy-params", warn, haByPolicy, nil},
	{Queue, "x-quorum-target-group-size", warn, "use the policy key target-group-size", nil},
	{Queue, "x-member-placement-tag", warn, "nodes have no tags", nil},
	{Queue, "x-cache-size x-cache-ttl", warn,
		"it is for exchanges; a queue has x-deduplication-window-size and x-deduplication-window-ttl", nil},
	{Queue, "message-ttl expires max-length max-length-bytes dead-letter-exchange delivery-limit", warn,
		"it is the key of a policy; the argument begins with x-", nil},
	{Queue, "x-cache-persistence", silent, "it is for exchanges", nil},
	{Queue, "x-queue-mode x-queue-version", silent, oneStorage, nil},
	{Queue, "x-stream-filter-size-bytes", silent, exactFilters, nil},

	{Exchange, queueLimits, warn, ofQueues, nil},
	{Exchange, "x-alternate-exchange", warn, "the argument is called alternate-exchange", nil},
	{Exchange, "x-selector", warn, "it is an argument of bindings and consumers", nil},
	{Exchange, "x-cache-size x-cache-ttl", warn, "the exchange's type is not x-message-deduplication",
		func(o *Object) bool { return o.Type != "x-message-deduplication" }},
	{Exchange, "x-cache-persistence", warn, "it is disk, and the exchange is not durable",
		func(o *Object) bool { return !o.Durable && o.text("x-cache-persistence") == "disk" }},
	{Exchange, "x-cache-persistence", silent, idsFollow, nil},

	{Binding, queueLimits, warn, ofQueues + ", and x-match does not end with -with-x",
		func(o *Object) bool { return !strings.HasSuffix(o.text("x-match"), "-with-x") }},

	{Consumer, queueLimits, warn, ofQueues, nil},
	{Consumer, "x-credit", warn, "only the prefetch of basic.qos limits deliveries", nil},
	{Consumer, "x-consumer-disconnected-timeout", warn, requeued, nil},
	{Consumer, "x-consumer-timeout", warn, "it is a string, not a number",
		func(o *Object) bool { return o.text("x-consumer-timeout") != "" }},

	{Policy, "max-in-memory-length max-in-memory-bytes", warn, oneCache, nil},
	{Policy, "consumer-disconnected-timeout", warn, requeued, nil},
	{Policy, "ha-promote-on-shutdown", warn,
		"it differs from ha-promote-on-failure, which decides for a shutdown too, and is when-synced by default",
		func(o *Object) bool {
			return o.text("ha-promote-on-shutdown") != cmp.Or(o.text("ha-promote-on-failure"), "when-synced")
		}},
	{Policy, "message-ttl expires max-length overflow delivery-limit dead-letter-exchange", warn,
		"apply-to is exchanges or streams; with this key a policy does not apply to a stream at all",
		appliesTo("exchanges", "streams")},
	{Policy, "max-length-bytes", warn, "apply-to is exchanges", appliesTo("exchanges")},
	{Policy, "max-age", warn, "it is for streams, and apply-to excludes them",
		appliesTo("exchanges", "classic_queues", "quorum_queues")},
	{Policy, "ha-mode", warn, "apply-to is exchanges or quorum_queues", appliesTo("exchanges", "quorum_queues")},
	{Policy, "target-group-size", warn, "it is for quorum queues, and apply-to excludes them",
		appliesTo("exchanges", "classic_queues", "streams")},
	{Policy, "alternate-exchange x-cache-size x-cache-ttl", warn, "it is for exchanges, and apply-to excludes them",
		appliesTo("queues", "classic_queues", "quorum_queues", "streams")},
	{Policy, "ha-sync-batch-size", silent, "mirrors are filled without blocking their queue", nil},
	{Policy, "queue-mode queue-version", silent, oneStorage, nil},
	{Policy, "stream-filter-size-bytes", silent, exactFilters, nil},
	{Policy, "x-cache-persistence", silent, idsFollow, nil},

	{Link, "internal", warn, "a shovel is not protected from deletion", nil},
	{Link, "ha-policy", warn, "it only sets x-ha-policy at the upstream, where " + haByPolicy, nil},
	{Link, "internal_owner", silent, "shovels belong to no other object", nil},
	{Link, "bind-nowait channel-use-mode", silent, "bindings are always created in batches", nil},
	{Link, "cluster_id", silent, "a shovel cannot set this property", nil},

	{URI, "cacertfile certfile keyfile verify server_name_indication", warn,
		"the URI begins with amqp, not with amqps, so the link has no TLS",
		func(o *Object) bool { return o.Type == "amqp" }},
	{URI, "depth versions ciphers crl_check", warn,
		"links use TLS 1.2 or 1.3 with the Go runtime's defaults, and check no revocation lists", nil},
	{URI, "frame_max", warn, "links always ask for frames of 128 KiB", nil},
	{URI, "customize_hostname_check fail_if_no_peer_cert", silent,
		"names are checked as for HTTPS, and a server always has a certificate", nil},
}

func appliesTo(kinds ...string) func(*Object) bool {
	return func(o *Object) bool { return slices.Contains(kinds, o.Type) }
}
