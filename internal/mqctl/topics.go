package mqctl

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

const (
	topicGroup    = "Topics and groups"
	topicDefaults = "name partitions messages size in/s out/s retention"
	lagDefaults   = "name kind state members topics lag lag_time"
)

var (
	topicColumns = append(members("name partitions partitions_online replicas messages bytes compacted retention_ms "+
		"retention_bytes"), column{"size", sizeOf("bytes")}, rateIn, rateOut, column{"retention", retention})
	groupColumns = append(members("name kind type state members user lag lag_seconds dead_letters"),
		column{"topics", namesOf("topics")}, lagTime)
	lagTime = column{"lag_time", spanOf("lag_seconds", time.Second)}

	partitionsFlag = &cli.IntFlag{Name: "partitions", Usage: "`NUMBER` of partitions"}
	kindFlag       = &cli.StringFlag{Name: "kind", Usage: "the group's `KIND`, if several groups have its name"}
)

var topicVerbs = []verb{
	{name: "topic list", group: topicGroup, args: "[<column>] ...",
		about:   "Lists topics with their sizes, rates and retention",
		columns: topicColumns, defaults: topicDefaults,
		more: "A topic is a super stream, or a stream that is no partition of one.",
		run:  func(c *call) error { return c.listAt(path("topics", c.vhost)) }},
	{name: "topic describe", group: topicGroup, args: "<topic>",
		about: "Shows a topic with its partitions, settings and groups", run: describeTopic},
	{name: "topic create", group: topicGroup, args: "<topic> [<setting>] ...", about: "Creates a topic",
		more: `
A setting is NAME=VALUE, with Kafka's names. Without settings the topic keeps its records for 7 days.

    $ mqctl topic create clicks --partitions 6 retention.ms=86400000`,
		flags: []cli.Flag{partitionsFlag, &cli.IntFlag{Name: "replicas", Usage: "`NUMBER` of copies of a partition"}},
		run:   func(c *call) error { return c.changeTopic(http.MethodPut, "Creating") }},
	{name: "topic alter", group: topicGroup, args: "<topic> [<setting>] ...",
		about: "Changes the settings of a topic, or adds partitions",
		more: `
NAME= without a value restores the default. A shorter retention deletes records. With more partitions, keys move.

    $ mqctl topic alter clicks retention.ms=3600000 cleanup.policy=`,
		flags: []cli.Flag{partitionsFlag},
		run:   func(c *call) error { return c.changeTopic(http.MethodPatch, "Changing") }},
	{name: "topic search", group: topicGroup, args: "<topic>",
		about: "Prints the newest records of a topic that match",
		more: `
--from and --until take an age such as 2h, a time such as 2026-12-25T14:00:00Z, or an offset.

    $ mqctl topic search clicks --key user-17 --from 2h
    $ mqctl topic search orders --path '$.items[*].sku=a7' --json`,
		flags: append([]cli.Flag{
			&cli.IntFlag{Name: "count", Aliases: []string{"c"}, Usage: "print at most `N` records", Value: 20},
			&cli.StringFlag{Name: "until", Usage: "`END` of the range"},
		}, selectionFlags...),
		run: searchTopic},
	{name: "topic delete", group: topicGroup, args: "<topic>",
		about: "Deletes a topic with all its partitions and records", flags: []cli.Flag{yesFlag},
		run: afterConfirmation(func(c *call) error {
			c.say("Deleting topic '%s' in vhost '%s' ...", c.args[0], c.vhost)
			return c.orMissing("topic", c.args[0], c.api.Delete(c, path("topics", c.vhost, c.args[0])))
		})},
}

const retriesStay = "RocketMQ's topics %RETRY%GROUP and %DLQ%GROUP stay."

var groupVerbs = []verb{
	{name: "group list", group: topicGroup, args: "[<column>] ...", about: "Lists groups of all kinds with their lag",
		columns: groupColumns, defaults: lagDefaults,
		more: `
The kinds are kafka, rocketmq, subscription, stream for an offset that is stored in a stream, and mqtt for a shared
subscription. lag_time is the age of the oldest message that the group has yet to process.`,
		run: func(c *call) error { return c.listAt(path("groups", c.vhost)) }},
	{name: "group describe", group: topicGroup, args: "<group>",
		about: "Shows a group's lag in each partition, and why it is behind",
		flags: []cli.Flag{kindFlag}, run: describeGroup},
	{name: "group reset", group: topicGroup, args: "<group> <position>",
		about: "Moves a group to another position, after a preview",
		more: `
The position is an age such as 1h, a time such as 'yesterday 14:00', an offset, first or next. Times say when the broker
has stored a record. A group of Kafka or RocketMQ must have no members. A subscription or a share group may have
consumers, but can only go back.

    $ mqctl group reset billing 1h --dry-run`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "topic", Usage: "only in this `TOPIC`"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the preview"}, yesFlag, kindFlag,
		},
		run: resetGroup},
	{name: "group delete", group: topicGroup, args: "<group>",
		about: "Deletes a group of Kafka or RocketMQ with its committed offsets",
		more:  "The group must have no members. " + retriesStay,
		flags: []cli.Flag{yesFlag, kindFlag}, run: deleteGroup},
}

func sizeOf(name string) func(object) any {
	return func(o object) any { return readableBytes(o[name]) }
}

func retention(t object) any {
	var limits []string
	if t["compacted"] == true {
		limits = append(limits, "compacted")
	}
	if t["retention_ms"] != nil {
		limits = append(limits, readableSpan(time.Duration(number(t["retention_ms"]))*time.Millisecond))
	}
	if t["retention_bytes"] != nil {
		limits = append(limits, readableBytes(t["retention_bytes"])+" a partition")
	}
	return cmp.Or(strings.Join(limits, ", "), "for ever")
}

func describeTopic(c *call) error {
	name := c.args[0]
	t, err := get[object](c, path("topics", c.vhost, name))
	if err != nil {
		return c.orMissing("topic", name, err)
	}
	return c.showSheet(t, func(s *sheet) {
		s.fact("Topic", name)
		s.fact("Records", fmt.Sprintf("%d, %s", number(t["messages"]), readableBytes(t["bytes"])))
		s.fact("Rates", fmt.Sprintf("%d/s in, %d/s out", rateIn.of(t), rateOut.of(t)))
		s.fact("Retention", retention(t))
		s.tableAt("Partitions", append(members("name state messages"), column{"leader", from("node")},
			column{"size", func(q object) any { return readableBytes(member(q, "stream.bytes")) }},
			column{"next_offset", from("stream.next_offset")}, rateIn), path("topics", c.vhost, name, "partitions"))
		s.tableAt("Groups", pick(groupColumns, lagDefaults), path("groups", c.vhost)+"?topic="+url.QueryEscape(name))
		s.table("Settings that differ from the defaults", members("name value"),
			slices.DeleteFunc(objectsOf(t["config"]), func(o object) bool { return o["default"] == true }))
		s.findings("topic", name)
	})
}

func (c *call) changeTopic(method, doing string) error {
	config, err := c.assignments(c.args[1:], func(value string) any {
		if value == "" {
			return nil
		}
		return value
	})
	if err != nil {
		return err
	}
	body := object{}
	if len(config) > 0 {
		body["config"] = config
	}
	for _, name := range []string{"partitions", "replicas"} {
		if c.flags.IsSet(name) {
			body[name] = c.flags.Int(name)
		}
	}
	if method == http.MethodPatch && len(body) == 0 {
		return c.badArguments(exitUsage, "give a setting, or --partitions")
	}
	c.say("%s topic '%s' in vhost '%s' ...", doing, c.args[0], c.vhost)
	err = c.api.Do(c, client.Request{Method: method, Path: path("topics", c.vhost, c.args[0]), In: body})
	return c.orMissing("topic", c.args[0], err)
}

func searchTopic(c *call) error {
	query, err := c.selection("until")
	if err != nil {
		return err
	}
	left, undecoded := c.flags.Int("count"), 0
	if left < 1 {
		return c.badArguments(exitUsage, "--count must be at least 1")
	}
	for more := true; more && left > 0; {
		var page struct {
			Messages  []object
			Undecoded int
			Next      string
		}
		query.Set("count", strconv.Itoa(min(left, 500)))
		if err := c.api.Get(c, path("topics", c.vhost, c.args[0], "messages")+"?"+query.Encode(), &page); err != nil {
			return c.orMissing("topic", c.args[0], err)
		}
		for _, m := range page.Messages {
			if err := c.printMessage(m); err != nil {
				return err
			}
		}
		left, undecoded, more = left-len(page.Messages), undecoded+page.Undecoded, page.Next != ""
		query.Set("next", page.Next)
	}
	if undecoded > 0 {
		c.note("--path could not look into %s that cannot be decoded.", counted(int64(undecoded), "record"))
	}
	if left == c.flags.Int("count") {
		c.note("No record matches.")
	}
	return nil
}

// groupPath returns the path of the group in the first argument.
func (c *call) groupPath() (string, error) {
	name := c.args[0]
	all, err := get[[]object](c, path("groups", c.vhost)+"?columns=name,kind")
	var kinds []string
	for _, g := range all {
		if g["name"] == name && cmp.Or(c.flags.String("kind"), text(g, "kind")) == g["kind"] {
			kinds = append(kinds, text(g, "kind"))
		}
	}
	switch {
	case err != nil:
		return "", c.orMissing("", "", err)
	case len(kinds) == 0: // or its node has just failed, which only a request for the group itself finds out
		return path("groups", c.vhost, cmp.Or(c.flags.String("kind"), "kafka"), name), nil
	case len(kinds) > 1:
		return "", failed(exitData, "several groups are called '%s': add --kind %s", name, strings.Join(kinds, " or "))
	}
	return path("groups", c.vhost, kinds[0], name), nil
}

func describeGroup(c *call) error {
	where, err := c.groupPath()
	if err != nil {
		return err
	}
	g, err := get[object](c, where)
	if err != nil {
		return c.orMissing("group", c.args[0], err)
	}
	return c.showSheet(g, func(s *sheet) {
		s.fact("Group", fmt.Sprintf("%s (%s)", text(g, "name"), strings.TrimSpace(text(g, "kind")+" "+text(g, "type"))))
		s.fact("State", fmt.Sprintf("%s, %s", text(g, "state"), counted(number(g["members"]), "member")))
		s.fact("Lag", cmp.Or(g["lag"], any("unknown: a partition has no leader")))
		s.fact("Lag in time", lagTime.of(g))
		if g["dead_letters"] != nil {
			s.fact("Dead letters", fmt.Sprintf("%d in topic %s", number(g["dead_letters"]), g["dead_letter_topic"]))
		}
		s.fact("Created by", g["user"])
		s.table("Partitions", append(members("topic partition offset lag"), lagTime, column{"client", nil}),
			objectsOf(g["partitions"]))
		if g["queue"] != nil {
			s.findings("queue", text(g, "queue"))
		} else {
			s.findings("group", text(g, "name"))
		}
	})
}

func deleteGroup(c *call) error {
	name := c.args[0]
	where, err := c.groupPath()
	if err != nil {
		return err
	}
	var notes []string
	if where == path("groups", c.vhost, "rocketmq", name) {
		notes = append(notes, strings.ReplaceAll(retriesStay, "GROUP", escaped(name)))
	}
	return afterConfirmation(func(c *call) error {
		c.say("Deleting group '%s' in vhost '%s' ...", name, c.vhost)
		return c.orMissing("group", name, c.api.Delete(c, where))
	}, notes...)(c)
}

func resetGroup(c *call) error {
	where, err := c.groupPath()
	if err != nil {
		return err
	}
	to, _ := bounds(c.args[1], "", time.Now())
	body, result := object{"to": to, "topic": c.flags.String("topic"), "dry_run": true}, object{}
	show := func() error {
		if err := c.api.Post(c, where+"/reset", body, &result); err != nil {
			return c.orMissing("group", c.args[0], err)
		}
		return c.showSheet(result, func(s *sheet) {
			s.failure = s.list(members("topic partition offset new_offset"), objectsOf(result["partitions"]))
			s.fact("Read again", counted(number(result["repeated"]), "message"))
			s.fact("Skipped", counted(number(result["skipped"]), "message"))
		})
	}
	if c.flags.Bool("dry-run") {
		return show()
	}
	if !c.flags.Bool("yes") {
		if err := show(); err != nil {
			return err
		}
		if err := c.confirm("Reset the group?", "it moves the group"); err != nil {
			return err
		}
	}
	body["dry_run"] = false
	if c.flags.Bool("yes") {
		return show()
	}
	return c.api.Post(c, where+"/reset", body, nil)
}
