package mqctl

import (
	"fmt"
	"slices"
	"time"
)

var streamVerbs = []verb{
	{name: "stream_status", tools: diagnostics | queues | streams, group: "Cluster", args: "<queue>",
		about: "Shows a stream's replicas, its retained messages, and the lag of its consumers and subscriptions",
		more: `
The offset of a replica is that of its last message, -1 if it has had none. With --formatter json, csv or erlang only
the replicas are printed; list_queues and list_consumers have the other figures.`,
		run: streamStatus},
	{name: "add_replica", tools: streams, group: "Cluster", args: "<queue> <node>",
		about: "Adds a replica of a stream on a node",
		more:  refused + placed + ".",
		run:   unsupported(placed)},
	{name: "delete_replica", tools: streams, group: "Cluster", args: "<queue> <node>",
		about: "Removes a stream's replica from a node",
		more:  refused + placed + ".",
		run:   unsupported(placed)},
}

func streamStatus(c *call) error {
	c.say("Status of stream %s on node %s ...", c.args[0], c.nodeLabel())
	q, err := get[object](c, path("queues", c.vhost, c.args[0]))
	if err != nil {
		return notFound(err)
	}
	if t := text(q, "type"); t != "stream" {
		return failed(exitUnavailable, "Cannot get stream status of a %s queue", t)
	}
	head := []string{"role", "node", "epoch", "offset", "committed_offset", "first_offset", "readers", "segments"}
	if err := c.rows(head, replicaRows(q)); err != nil || slices.Contains([]string{"json", "csv", "erlang"}, c.format) {
		return err
	}
	p := c.page()
	p.heading("Messages")
	p.items("", extentLines(q))
	p.heading("Consumers")
	var consumers []string
	for _, o := range objects(q["consumer_details"]) {
		place := fmt.Sprintf("offset: %v, lag: %v", o["offset"], o["offset_lag"])
		if o["activity_status"] == "waiting" {
			place = "waiting"
		}
		consumers = append(consumers,
			fmt.Sprintf("Tag: %v, node: %v, %s", o["consumer_tag"], member(o, "channel_details.node"), place))
	}
	slices.Sort(consumers)
	p.items("", consumers)
	if q["subscriptions"] != nil {
		lines, err := c.subscriptionLines(c.args[0])
		if err != nil {
			return err
		}
		p.heading("Subscriptions")
		p.items("", lines)
	}
	_, err = fmt.Fprint(c.out, "\n", p)
	return err
}

// replicaRows returns a row for each member of a stream. Offsets that the leader does not know are empty.
func replicaRows(q object) (rows [][]any) {
	next := map[string]any{text(q, "leader"): member(q, "stream.next_offset")}
	for _, m := range objects(q["mirror_details"]) {
		next[text(m, "node")] = m["next_offset"]
	}
	end := number(member(q, "stream.next_offset"))
	first := end - number(q["messages"])
	readers, _ := q["readers"].(object)
	for _, node := range list(q["members"]) {
		role := "replica"
		switch {
		case !slices.Contains(list(q["online"]), node):
			role = "down"
		case node == q["leader"]:
			role = "writer"
		}
		if role == "down" || next[node] == nil {
			rows = append(rows, []any{role, node, nil, nil, nil, nil, readers[node], nil})
			continue
		}
		rows = append(rows, []any{
			role, node, q["leader_epoch"], number(next[node]) - 1, end - 1, first, readers[node], q["segments"],
		})
	}
	return rows
}

// extentLines describes the messages that a stream retains.
func extentLines(q object) []string {
	s, known := q["stream"].(object)
	if !known {
		return []string{"Unknown: the stream has no leader that answers"}
	}
	lines := []string{fmt.Sprintf("Retained: %v messages, %v bytes", q["messages"], s["bytes"])}
	if s["first_offset"] != nil {
		stored := func(name string) string { return time.UnixMilli(number(s[name])).Format(time.RFC3339) }
		lines = append(lines,
			fmt.Sprintf("First: offset %v, stored at %s", s["first_offset"], stored("first_timestamp")),
			fmt.Sprintf("Last: offset %v, stored at %s", s["last_offset"], stored("last_timestamp")))
	}
	return append(lines,
		fmt.Sprintf("Next: offset %v", s["next_offset"]),
		fmt.Sprintf("Missed by consumers: %v removed by retention, %v unreadable", s["overtaken"], s["skipped"]))
}

// retainedSeconds returns the age of a stream's oldest message; nil if there is none.
func retainedSeconds(q object) any {
	at := member(q, "stream.first_timestamp")
	if at == nil {
		return nil
	}
	return max(0, int64(time.Since(time.UnixMilli(number(at))).Seconds()))
}
