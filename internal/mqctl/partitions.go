package mqctl

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var partitionVerbs = []verb{
	{name: "list_partitions", tools: ctl | diagnostics | queues, group: "Queues", args: "<queue> [<column>] ...",
		warrenOnly: true,
		about:      "Lists the partitions of a queue with x-partitions, or of a subscription to a super stream",
		columns: members(`partition node state leader members online mirrors_behind
			messages messages_ready messages_unacknowledged message_bytes oldest_message_age
			stream offset lag skipped`),
		defaults: "partition node state messages",
		more: `
A partition whose leader does not answer has no counts. Only a subscription has stream, offset, lag and skipped.

    $ mqctl list_partitions orders partition node online messages_ready`,
		run: listPartitions},
}

var (
	// partitionFlag is for the commands that use call.onePartition.
	partitionFlag = &cli.StringFlag{Name: "partition",
		Usage: "the partition with this `INDEX`, from 0; required for a partitioned queue"}

	// partitionFilterFlag is for the commands that cover all partitions by default.
	partitionFilterFlag = &cli.StringFlag{Name: "partition",
		Usage: "only the partition with this `INDEX`, from 0, instead of all partitions"}
)

func listPartitions(c *call) error {
	name := c.args[0]
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing partitions of queue '%s' in vhost '%s' ...", name, c.vhost)
	q, err := get[object](c, path("queues", c.vhost, name)+"?columns=partitions")
	if err != nil {
		return notFound(err)
	}
	if q["partitions"] == nil {
		return failed(exitUnavailable, "queue '%s' in vhost '%s' has no partitions", name, c.vhost)
	}
	return c.list(columns, objects(q["partitions"]))
}

// partitionCount returns the number of a queue's partitions; nil if the queue is not partitioned.
func partitionCount(q object) any {
	if q["partitions"] == nil {
		return nil
	}
	return len(objects(q["partitions"]))
}

// A partition is the index of a partition, as the API takes it. It is "" for a queue that is not partitioned.
type partition string

// in adds p to the query of an API path.
func (p partition) in(where string) string {
	switch {
	case p == "":
		return where
	case strings.Contains(where, "?"):
		return where + "&partition=" + url.QueryEscape(string(p))
	}
	return where + "?partition=" + url.QueryEscape(string(p))
}

// partitions returns the partition that --partition names, or else all partitions of a queue. The result is never
// empty. A missing queue is no error here, because each command has its own text for a missing queue.
func (c *call) partitions(queue string) (all []partition, err error) {
	if c.flags.IsSet("partition") {
		return []partition{partition(c.flags.String("partition"))}, nil
	}
	q, err := get[object](c, path("queues", c.vhost, queue)+"?columns=partitions.partition")
	if err != nil && client.Refused(err) != http.StatusNotFound {
		return nil, err
	}
	for _, p := range objects(q["partitions"]) {
		all = append(all, partition(text(p, "partition")))
	}
	if all == nil {
		return []partition{""}, nil
	}
	return all, nil
}

// onePartition is partitions for a command that cannot cover several partitions.
func (c *call) onePartition(queue string) (partition, error) {
	all, err := c.partitions(queue)
	if err != nil {
		return "", err
	}
	if len(all) > 1 {
		return "", failed(exitUsage, "queue '%s' in vhost '%s' is partitioned: choose --partition from 0 to %d",
			queue, c.vhost, len(all)-1)
	}
	return all[0], nil
}

// fromPartitions joins the lists that the API returns for where in the partitions of a queue. Each object gets the
// member partition.
func (c *call) fromPartitions(queue, where string) (all []object, err error) {
	parts, err := c.partitions(queue)
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		some, err := get[[]object](c, p.in(where))
		if err != nil {
			return nil, notFound(err)
		}
		for _, o := range some {
			if p != "" {
				o["partition"] = number(p)
			}
		}
		all = append(all, some...)
	}
	return all, nil
}
