package mqctl

import (
	"fmt"
	"hash/fnv"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"
)

var listVerbs = []verb{
	{name: "list_queues", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the queues of a virtual host",
		columns: queueColumns, defaults: queueDefaults,
		more: `
Only streams have segments, offsets, retained_bytes, and retained_seconds, the age of the oldest message.
Only queues with order by key have message_group, keys_in_use and messages_held_back.
Only subscriptions have stream, offset, lag, skipped and selector; a stream has their number in subscriptions.
messages_dlx are the dead letters that wait for their destinations; messages_dlx_causes says why.
Only queues with keep-acked have messages_kept and message_bytes_kept.
A partitioned queue is one row with the totals of its partitions; the column partitions has their number.

    $ mqctl list_queues name messages_ready consumers --vhost shop`,
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "online", Usage: "only available queues"},
			&cli.BoolFlag{Name: "offline", Usage: "only queues that are unavailable because their node is down"},
			&cli.BoolFlag{Name: "local", Usage: "only queues on this node"},
		},
		run: listQueues},
	{name: "list_exchanges", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the exchanges of a virtual host",
		columns: exchangeColumns, defaults: exchangeDefaults,
		run: func(c *call) error {
			return c.listOf("Listing exchanges for vhost "+c.vhost+" ...", path("exchanges", c.vhost))
		}},
	{name: "list_bindings", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the bindings of a virtual host",
		columns: bindingColumns, defaults: bindingDefaults,
		run: func(c *call) error {
			return c.listOf("Listing bindings for vhost "+c.vhost+"...", path("bindings", c.vhost))
		}},
	{name: "list_connections", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists connections of all virtual hosts",
		columns: connectionColumns, defaults: connectionDefaults,
		more: "The pid identifies a connection for close_connection.",
		run: func(c *call) error {
			return c.listOf("Listing connections ...", "/connections")
		}},
	{name: "list_channels", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists channels of all virtual hosts",
		columns: channelColumns, defaults: channelDefaults,
		run: func(c *call) error {
			return c.listOf("Listing channels ...", "/channels")
		}},
	{name: "list_consumers", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the consumers of a virtual host",
		columns: consumerColumns, defaults: consumerDefaults,
		more: `
Consumers of streams have an offset, that of their next message, and an offset_lag: the messages from there to the end.
Consumers of AMQP 1.0 have credit in place of a prefetch_count.

    $ mqctl list_consumers queue_name consumer_tag offset offset_lag`,
		run: func(c *call) error {
			return c.listOf("Listing consumers in vhost "+c.vhost+" ...", path("consumers", c.vhost))
		}},
	{name: "list_unresponsive_queues", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists unavailable queues",
		columns: queueColumns, defaults: "name",
		more: "Queues have no process that could hang; a queue is listed if its node is down.",
		run: func(c *call) error {
			unresponsive := func(o object) bool { return !online(o) }
			return c.queues("Listing unresponsive queues for vhost "+c.vhost+" ...", unresponsive)
		}},
}

const (
	queueDefaults      = "name messages"
	exchangeDefaults   = "name type"
	bindingDefaults    = "source_name source_kind destination_name destination_kind routing_key arguments"
	connectionDefaults = "user peer_host peer_port state"
	channelDefaults    = "pid user consumer_count messages_unacknowledged"
	consumerDefaults   = "queue_name channel_pid consumer_tag ack_required prefetch_count active arguments"
)

var queueColumns = append(members(`
	name durable auto_delete exclusive type state policy operator_policy effective_policy_definition
	messages messages_ready messages_unacknowledged
	messages_ready_ram messages_unacknowledged_ram messages_ram messages_persistent message_bytes message_bytes_ready
	message_bytes_unacknowledged message_bytes_ram message_bytes_persistent head_message_timestamp
	consumers consumer_utilisation consumer_capacity exclusive_consumer_tag memory leader members online waits_for
	keys_in_use messages_held_back deduplication_ids deduplication_producers
	messages_kept message_bytes_kept selector_evaluations subscriptions
	messages_dlx message_bytes_dlx dead_letters_dropped`),
	column{"messages_dlx_causes", table("messages_dlx_causes")},
	column{"arguments", table("arguments")},
	column{"pid", func(o object) any { return pid(o, "queue", text(o, "vhost")+"\x00"+text(o, "name"), 0) }},
	column{"owner_pid", func(o object) any { return connectionPID(o, text(o, "owner_pid_details.name")) }},
	column{"exclusive_consumer_pid", func(object) any { return nil }},
	column{"slave_pids", from("slave_nodes")},
	column{"synchronised_slave_pids", from("synchronised_slave_nodes")},
	column{"disk_reads", from("message_stats.disk_reads")},
	column{"disk_writes", from("message_stats.disk_writes")},
	column{"message_group", from("message_group.key")},
	column{"duplicates", from("message_stats.duplicates")},
	column{"segments", nil},
	column{"first_offset", from("stream.first_offset")},
	column{"last_offset", from("stream.last_offset")},
	column{"next_offset", from("stream.next_offset")},
	column{"retained_bytes", from("stream.bytes")},
	column{"retained_seconds", retainedSeconds},
	column{"stream", from("subscription.stream")},
	column{"offset", from("subscription.offset")},
	column{"lag", from("subscription.lag")},
	column{"skipped", from("subscription.skipped")},
	column{"selector", from("subscription.selector")},
	column{"partitions", partitionCount},
)

var exchangeColumns = append(members(`
	name type durable auto_delete internal policy messages_delayed delayed_dropped deduplication_ids duplicates`),
	column{"arguments", table("arguments")})

var bindingColumns = []column{
	{"source_name", from("source")},
	{"source_kind", func(object) any { return "exchange" }},
	{"destination_name", from("destination")},
	{"destination_kind", from("destination_type")},
	{"routing_key", nil},
	{"arguments", table("arguments")},
}

var connectionColumns = append([]column{
	{"pid", func(o object) any { return connectionPID(o, text(o, "name")) }},
	{"protocol", protocolTerm},
	{"client_properties", table("client_properties")},
}, members(`name port host peer_port peer_host ssl ssl_protocol ssl_key_exchange ssl_cipher ssl_hash
	peer_cert_subject peer_cert_issuer peer_cert_validity state channels auth_mechanism user vhost
	timeout frame_max channel_max recv_oct recv_cnt send_oct send_cnt send_pend connected_at container_id`)...)

var channelColumns = append([]column{
	{"pid", channelPID},
	{"connection", func(o object) any { return connectionPID(o, text(o, "connection_details.name")) }},
	{"global_prefetch_count", nil},
}, members(`name number user vhost transactional confirm consumer_count messages_unacknowledged
	messages_uncommitted acks_uncommitted messages_unconfirmed prefetch_count`)...)

var consumerColumns = append([]column{
	{"queue_name", from("queue.name")},
	{"channel_pid", func(o object) any {
		d, _ := o["channel_details"].(object)
		connection := object{"name": d["connection_name"]}
		return channelPID(object{"node": d["node"], "number": d["number"], "connection_details": connection})
	}},
	{"arguments", table("arguments")},
}, members("consumer_tag ack_required prefetch_count credit active activity_status offset offset_lag")...)

// table returns a column for an AMQP table, which the API may send as [] if it is empty.
func table(name string) func(object) any {
	return func(o object) any {
		t, _ := o[name].(object)
		return arguments(t)
	}
}

// pid returns a made-up Erlang process identifier, <node.N.N.N>, for the columns in which RabbitMQ prints a process.
// Scripts only pass the identifier back to close_connection.
func pid(o object, kind, name string, number int) string {
	h := fnv.New64a()
	h.Write([]byte(kind + "\x00" + name))
	sum := h.Sum64()
	return fmt.Sprintf("<%s.%d.%d.%d>", text(o, "node"), uint32(sum>>32), uint32(sum), number)
}

// connectionPID returns nil if there is no connection.
func connectionPID(o object, name string) any {
	if name == "" {
		return nil
	}
	return pid(o, "connection", name, 0)
}

func channelPID(o object) any {
	var number int
	fmt.Sscan(text(o, "number"), &number)
	return pid(o, "connection", text(o, "connection_details.name"), number)
}

// listOf prints the list that the API returns for where. As in RabbitMQ's tools, the list is empty if the vhost does
// not exist.
func (c *call) listOf(title, where string) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("%s", title)
	objects, err := get[[]object](c, where)
	if err := c.emptyUnlessOwnName(err); err != nil {
		return err
	}
	return c.list(columns, objects)
}

func listQueues(c *call) error {
	timeout := 60.0
	if t := c.flags.Float64("timeout"); t > 0 {
		timeout = t
	}
	title := "Listing queues for vhost " + c.vhost + " ..."
	if !c.human {
		title = fmt.Sprintf("Timeout: %.1f seconds ...\n%s", timeout, title)
	}
	var node string
	if c.flags.Bool("local") {
		var err error
		node, err = c.node()
		if err != nil {
			return err
		}
	}
	return c.queues(title, func(o object) bool {
		if node != "" && o["node"] != node {
			return false
		}
		return !(c.flags.Bool("online") && !online(o) || c.flags.Bool("offline") && online(o))
	})
}

func online(o object) bool {
	return o["state"] != "down" && o["state"] != "stopped" && o["state"] != "crashed"
}

// queues lists the queues for which keep returns true. It requests only the columns that are printed, since a vhost may
// have very many queues.
func (c *call) queues(title string, keep func(object) bool) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("%s", title)
	wanted := []string{"vhost", "name", "state", "node"}
	for _, col := range columns {
		if member, ok := queueMembers[col.name]; ok {
			wanted = append(wanted, member)
		} else if col.of == nil {
			wanted = append(wanted, col.name)
		}
	}
	all, err := get[[]object](c, path("queues", c.vhost)+"?columns="+url.QueryEscape(strings.Join(wanted, ",")))
	if err := c.emptyUnlessOwnName(err); err != nil {
		return err
	}
	some := all[:0]
	for _, o := range all {
		if keep(o) {
			some = append(some, o)
		}
	}
	return c.list(columns, some)
}

// queueMembers maps columns to the members of the API's objects that they are computed from, where the names differ.
var queueMembers = map[string]string{
	"arguments": "arguments", "owner_pid": "owner_pid_details",
	"slave_pids": "slave_nodes", "synchronised_slave_pids": "synchronised_slave_nodes",
	"disk_reads": "message_stats.disk_reads", "disk_writes": "message_stats.disk_writes",
	"first_offset": "stream", "last_offset": "stream", "next_offset": "stream",
	"retained_bytes": "stream", "retained_seconds": "stream",
	"message_group": "message_group.key", "duplicates": "message_stats.duplicates",
	"stream": "subscription", "offset": "subscription", "lag": "subscription", "skipped": "subscription",
	"selector": "subscription", "messages_dlx_causes": "messages_dlx_causes", "partitions": "partitions.partition",
}
