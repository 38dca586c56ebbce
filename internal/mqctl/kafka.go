package mqctl

import (
	"fmt"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var kafkaGroupFlag = &cli.StringFlag{Name: "group", Usage: "`NAME` of the group"}

var kafkaVerbs = []verb{
	{name: "list_kafka_groups", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists Kafka's groups in a virtual host, with their lag",
		columns: members(`name type state protocol_type protocol generation user member_count partition_count topics
			lag`),
		defaults: "name state member_count topics lag",
		more: `
The user has created the group. The lag is the sum over the partitions in which the group has committed an offset. It is
empty while one of them has no leader.`,
		run: func(c *call) error {
			return c.listOf("Listing Kafka groups in vhost '"+c.vhost+"' ...", path("kafka", "groups", c.vhost))
		}},
	{name: "list_kafka_group_members", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the members of one of Kafka's groups, in the order of their joining",
		columns:    append(members("id instance_id client_id host leader"), column{"assignment", assignedPartitions}),
		defaults:   "client_id host assignment",
		more: `
A classic group has assignments only while it is stable. Each is a topic and the number of a partition.

    $ mqctl list_kafka_group_members --group billing`,
		flags: []cli.Flag{kafkaGroupFlag},
		run:   func(c *call) error { return c.listOfKafkaGroup("members") }},
	{name: "list_kafka_group_offsets", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the committed offset and the lag of one of Kafka's groups, for each partition",
		columns:    members("topic partition stream offset end_offset lag member_id client_id host"),
		defaults:   "topic partition offset end_offset lag client_id",
		more: `
The offset is that of the group's next record, and end_offset is the offset that the partition's next record will get.

    $ mqctl list_kafka_group_offsets --group billing`,
		flags: []cli.Flag{kafkaGroupFlag},
		run:   func(c *call) error { return c.listOfKafkaGroup("partitions") }},
	{name: "delete_kafka_group", tools: streamTools, group: "Queues", args: "<group>",
		warrenOnly: true,
		about:      "Deletes one of Kafka's groups with its committed offsets",
		more: `
The group must have no members. Its next consumers begin where their setting auto.offset.reset says.`,
		run: deleteKafkaGroup},
	{name: "list_kafka_transactions", tools: streamTools, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the open transactions of Kafka's producers in a virtual host, oldest first",
		columns: append(members("id user state streams"),
			column{"age_seconds", func(o object) any { return number(o["age"]) / 1000 }},
			column{"timeout_seconds", func(o object) any { return number(o["timeout"]) / 1000 }}),
		defaults: "id user state age_seconds streams",
		more:     "Readers of the streams get no message that is younger than an open transaction.",
		run: func(c *call) error {
			return c.listOf("Listing open Kafka transactions in vhost '"+c.vhost+"' ...",
				path("kafka", "transactions", c.vhost))
		}},
	{name: "abort_kafka_transaction", tools: streamTools, group: "Queues", args: "<id>",
		warrenOnly: true,
		about:      "Aborts the open transaction of a transactional id",
		more:       "Its records are never delivered, and its offsets are not committed. Its producer gets an error.",
		run:        abortKafkaTransaction},
}

func assignedPartitions(o object) any {
	all, _ := o["assignment"].([]any)
	names := make([]any, len(all))
	for i, p := range all {
		p, _ := p.(object)
		names[i] = fmt.Sprintf("%s:%d", text(p, "topic"), number(p["partition"]))
	}
	return names
}

// listOfKafkaGroup prints one of the lists in the group that the option --group names.
func (c *call) listOfKafkaGroup(list string) error {
	name := c.flags.String("group")
	if name == "" {
		return c.badArguments(exitUsage, "Specify the group with --group.")
	}
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing %s of Kafka group '%s' in vhost '%s' ...", list, name, c.vhost)
	group, err := get[object](c, path("kafka", "groups", c.vhost, name))
	if err != nil {
		return c.kafkaGroupError(name, err)
	}
	all, _ := group[list].([]any)
	rows := make([]object, len(all))
	for i := range all {
		rows[i], _ = all[i].(object)
	}
	return c.list(columns, rows)
}

func deleteKafkaGroup(c *call) error {
	name := c.args[0]
	if name == "" { // the path would be that of the list
		return c.badArguments(exitUsage, "The name of the group is empty.")
	}
	c.say("Deleting Kafka group '%s' in vhost '%s' ...", name, c.vhost)
	return c.kafkaGroupError(name, c.api.Delete(c, path("kafka", "groups", c.vhost, name)))
}

func (c *call) kafkaGroupError(name string, err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, "no Kafka group '%s' in vhost '%s'", name, c.vhost)
	}
	return err
}

func abortKafkaTransaction(c *call) error {
	id := c.args[0]
	if id == "" {
		return c.badArguments(exitUsage, "The transactional id is empty.")
	}
	c.say("Aborting the Kafka transaction of '%s' in vhost '%s' ...", id, c.vhost)
	err := c.api.Delete(c, path("kafka", "transactions", c.vhost, id))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, "the transactional id '%s' has no open transaction in vhost '%s'", id, c.vhost)
	}
	return err
}
