package mqctl

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// As in RabbitMQ, these verbs draw a table with lines unless --formatter says otherwise.
var streamClientVerbs = []verb{
	{name: "list_stream_connections", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists connections of the stream protocol, of all virtual hosts",
		columns: streamConnectionColumns, defaults: "node conn_name",
		run: withPrettyTable(func(c *call) error {
			return c.listOf("Listing stream connections ...", "/stream/connections")
		})},
	{name: "list_stream_publishers", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		about:    "Lists the publishers of the stream protocol in a virtual host",
		columns:  streamPublisherColumns,
		defaults: "publisher_id stream reference messages_published messages_confirmed messages_errored",
		run: withPrettyTable(func(c *call) error {
			return c.listOf("Listing stream publishers ...", path("stream", "publishers", c.vhost))
		})},
	{name: "list_stream_consumers", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the consumers of the stream protocol in a virtual host",
		columns: streamConsumerColumns,
		defaults: "subscription_id stream messages_consumed offset offset_lag credits active " +
			"activity_status properties",
		more: `
The offset is that of the consumer's next message, and offset_lag counts the messages from there to the end. Both are 0
while a single active consumer waits. Credits are chunks.`,
		run: withPrettyTable(func(c *call) error {
			return c.listOf("Listing stream consumers ...", path("stream", "consumers", c.vhost))
		})},
	{name: "list_stream_consumer_groups", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the groups of single active consumers of streams in a virtual host",
		columns: members(groupDefaults), defaults: groupDefaults,
		more: "The partition_index is -1 unless the group reads a partition of a super stream.",
		run:  withPrettyTable(listGroups)},
	{name: "list_stream_group_consumers", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists the members of a group of single active consumers, in the order of their joining",
		columns: groupMemberColumns, defaults: "subscription_id connection_name state",
		more: `
A consumer of AMQP 0-9-1 has its tag as subscription_id.

    $ mqctl list_stream_group_consumers --stream orders --reference billing`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "stream", Usage: "`NAME` of the stream"},
			&cli.StringFlag{Name: "reference", Usage: "`NAME` of the group"},
		},
		run: withPrettyTable(listGroupMembers)},
	{name: "list_stream_tracking", tools: streamTools, group: "Monitoring", args: "<queue>",
		about: "Lists a stream's stored offsets, and the highest publishing ids of its named publishers",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "all", Usage: "both; the default"},
			&cli.BoolFlag{Name: "offset", Usage: "only offsets"},
			&cli.BoolFlag{Name: "writer", Usage: "only publishing ids"},
		},
		run: withPrettyTable(listTracking)},
	{name: "delete_tracking", tools: streamTools, group: "Queues", args: "<queue>",
		warrenOnly: true,
		about: "Deletes stored offsets and publishing ids of a stream, " +
			"or producers that another queue deduplicates",
		more: `
This frees room when the log says that a limit is reached. A consumer without its offset begins anew, and the repeats of
a publisher without its id are stored again. A queue that is no stream takes only --keep.

    $ mqctl delete_tracking events --owner reports
    $ mqctl delete_tracking events --type offset --keep 1000`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "type", Usage: "only this `TYPE`: offset or writer"},
			&cli.StringFlag{Name: "name", Usage: "only those with this `NAME`"},
			&cli.StringFlag{Name: "owner", Usage: "only the own ones of this `USER`"},
			&cli.StringFlag{Name: "keep", Usage: "spare the `N` of them that were used last; 0 spares none"},
			partitionFlag,
		},
		run: deleteTracking},
}

const (
	streamTools   = ctl | diagnostics | streams
	groupDefaults = "stream reference partition_index consumers"
)

var streamConnectionColumns = append([]column{
	{"pid", func(o object) any { return connectionPID(o, text(o, "name")) }},
	{"conn_name", from("name")},
	{"connection_state", from("state")},
	{"heartbeat", from("timeout")},
	{"client_properties", table("client_properties")},
}, members(`node user vhost auth_mechanism connected_at frame_max host port peer_host peer_port publishers subscriptions
	ssl ssl_protocol ssl_key_exchange ssl_cipher ssl_hash peer_cert_subject peer_cert_issuer peer_cert_validity`)...)

// streamUserColumns are the columns that publishers and consumers share.
var streamUserColumns = []column{
	{"stream", from("queue.name")},
	{"node", from("connection_details.node")},
	{"connection_pid", func(o object) any {
		d, _ := o["connection_details"].(object)
		return connectionPID(d, text(d, "name"))
	}},
}

var streamPublisherColumns = slices.Concat(members("publisher_id reference"), streamUserColumns, []column{
	{"messages_published", from("published")},
	{"messages_confirmed", from("confirmed")},
	{"messages_errored", from("errored")},
})

var streamConsumerColumns = slices.Concat(members("subscription_id offset offset_lag credits active activity_status"),
	streamUserColumns, []column{{"messages_consumed", from("consumed")}, {"properties", nil}})

var groupMemberColumns = []column{
	{"subscription_id", func(o object) any {
		digits, ok := strings.CutPrefix(text(o, "consumer_tag"), "stream.subid-")
		if id, err := strconv.Atoi(digits); ok && err == nil {
			return id
		}
		return o["consumer_tag"]
	}},
	{"connection_name", from("channel_details.connection_name")},
	{"state", func(o object) any {
		if o["activity_status"] == "single_active" {
			return "active"
		}
		return "inactive"
	}},
}

// withPrettyTable makes pretty_table the default format of a verb.
func withPrettyTable(run func(*call) error) func(*call) error {
	return func(c *call) error {
		if c.flags.String("formatter") == "" {
			c.format = "pretty_table"
		}
		return run(c)
	}
}

// A groupName identifies a group of single active consumers in a vhost.
type groupName struct{ stream, reference string }

// groups returns the members of the vhost's groups, in the order of their joining.
func (c *call) groups() (map[groupName][]object, error) {
	consumers, err := get[[]object](c, path("consumers", c.vhost)+"?sort=group.joined_at")
	if err != nil && client.Refused(err) != http.StatusNotFound {
		return nil, err
	}
	all := map[groupName][]object{}
	for _, o := range consumers {
		if o["group"] != nil {
			name := groupName{text(o, "queue.name"), text(o, "group.name")}
			all[name] = append(all[name], o)
		}
	}
	return all, nil
}

func listGroups(c *call) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing stream consumer groups ...")
	all, err := c.groups()
	if err != nil {
		return err
	}
	var rows []object
	for _, name := range slices.SortedFunc(maps.Keys(all), func(a, b groupName) int {
		return cmp.Or(strings.Compare(a.stream, b.stream), strings.Compare(a.reference, b.reference))
	}) {
		rows = append(rows, object{"stream": name.stream, "reference": name.reference,
			"partition_index": member(all[name][0], "group.partition_index"), "consumers": len(all[name])})
	}
	return c.list(columns, rows)
}

func listGroupMembers(c *call) error {
	if !c.flags.IsSet("stream") || !c.flags.IsSet("reference") {
		return c.badArguments(exitUsage, "not enough arguments.")
	}
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing group consumers ...")
	all, err := c.groups()
	if err != nil {
		return err
	}
	group := all[groupName{c.flags.String("stream"), c.flags.String("reference")}]
	if group == nil {
		return failed(exitUnavailable, "The group does not exist")
	}
	return c.list(columns, group)
}

func listTracking(c *call) error {
	given := slices.DeleteFunc([]string{"all", "offset", "writer"}, func(f string) bool { return !c.flags.Bool(f) })
	if len(given) > 1 {
		return c.badArguments(exitUsage, "Specify only one of --all, --offset, --writer.")
	}
	c.say("Listing tracking information for stream %s ...", c.args[0])
	tracking, err := get[object](c, path("stream", c.vhost, c.args[0], "tracking"))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUnavailable, "The stream does not exist.")
	}
	if err != nil {
		return err
	}
	var rows [][]any
	for _, kind := range []string{"writer", "offset"} {
		if len(given) == 0 || given[0] == "all" || given[0] == kind {
			values, _ := tracking[kind+"s"].(object)
			for _, name := range slices.Sorted(maps.Keys(values)) {
				rows = append(rows, []any{kind, name, values[name]})
			}
		}
	}
	return c.rows([]string{"type", "name", "tracking_value"}, rows)
}

func deleteTracking(c *call) error {
	query := url.Values{}
	for flag, parameter := range map[string]string{"type": "type", "name": "name", "owner": "user", "keep": "keep"} {
		if c.flags.IsSet(flag) {
			query.Set(parameter, c.flags.String(flag))
		}
	}
	if !query.Has("name") && !query.Has("user") && !query.Has("keep") {
		return c.badArguments(exitUsage, "Specify --name, --owner or --keep; --keep 0 deletes all.")
	}
	c.say("Deleting tracking information of queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
	p, err := c.onePartition(c.args[0])
	if err != nil {
		return err
	}
	var did object
	target := p.in(path("queues", c.vhost, c.args[0], "tracking") + "?" + query.Encode())
	err = c.api.Do(c, client.Request{Method: http.MethodDelete, Path: target, Out: &did})
	switch status := client.Refused(err); {
	case status == http.StatusNotFound:
		return failed(exitData, "no queue '%s' in vhost '%s'", c.args[0], c.vhost)
	case status == http.StatusBadRequest:
		return failed(exitData, "%v", err)
	case err != nil:
		return err
	}
	return c.answer(counted(number(did["deleted"]), "name")+" deleted", did)
}
