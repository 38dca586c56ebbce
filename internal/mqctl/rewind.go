package mqctl

import (
	"fmt"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var rewindVerbs = []verb{
	{name: "rewind_queue", tools: ctl | queues, group: "Queues", args: "<queue>",
		warrenOnly: true,
		about:      "Makes acknowledged messages come again, in a subscription or a queue with keep-acked",
		more: `
Consumers may stay attached. In a subscription an offset is one of its stream; in another queue it counts the kept
messages from 0. A negative offset counts from the end: -1 is the newest message. Times are written as for
replay_stream.

    $ mqctl rewind_queue billing --to 20m --dry-run
    $ mqctl rewind_queue billing --to 2026-12-25T14:00:00Z`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "to",
				Usage: "`POSITION`: first, last, an offset, a time, or an age like 20m"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only count the messages that would come again"},
			partitionFlag,
		},
		run: rewindQueue},
	{name: "list_selectors", tools: ctl | diagnostics, group: "Queues", args: "<queue> [<column>] ...",
		warrenOnly: true,
		about:      "Lists the selectors of a queue's consumers, with their cost",
		columns:    members(selectorDefaults), defaults: selectorDefaults,
		more: `
A selector has looked at some messages (examined), has found some that wait for its consumers (matches), and has yet to
look at others (unexamined). The consumers of a stream are not listed: see list_consumers.`,
		flags: []cli.Flag{partitionFilterFlag},
		run:   listSelectors},
}

const selectorDefaults = "selector consumers examined matches unexamined"

func listSelectors(c *call) error {
	name := c.args[0]
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing selectors of queue '%s' in vhost '%s' ...", name, c.vhost)
	all, err := c.fromPartitions(name, path("queues", c.vhost, name, "selectors"))
	if err != nil {
		return err
	}
	return c.list(columns, merged(all, []string{"selector"}, joins{
		"consumers": larger, // a consumer joins each partition
		"examined":  plus, "matches": plus, "unexamined": plus,
	}))
}

func rewindQueue(c *call) error {
	name, to, dry := c.args[0], c.flags.String("to"), c.flags.Bool("dry-run")
	if to == "" {
		return c.badArguments(exitUsage, "--to is missing: first, an offset, a time or an age")
	}
	to, _ = bounds(to, "", time.Now())
	come := "would come"
	if !dry {
		c.say("Rewinding queue '%s' in vhost '%s' ...", name, c.vhost)
		come = "will come"
	}
	p, err := c.onePartition(name)
	if err != nil {
		return err
	}
	var did object
	err = c.api.Post(c, p.in(path("queues", c.vhost, name, "rewind")), object{"to": to, "dry_run": dry}, &did)
	if r := client.Refused(err); r == http.StatusNotFound && err.Error() == "Not Found" {
		return failed(exitData, "no queue '%s' in vhost '%s'", name, c.vhost)
	} else if r == http.StatusBadRequest {
		return failed(exitData, "%v", err)
	} else if err != nil {
		return err
	}
	sentence := fmt.Sprintf("%s %s again", counted(number(did["messages"]), "message"), come)
	if offset := did["offset"]; offset != nil {
		sentence += fmt.Sprintf(", from offset %v on", offset)
	}
	if gone := number(did["gone"]); gone > 0 {
		sentence += fmt.Sprintf("; the stream no longer has the %s before that", counted(gone, "message"))
	}
	return c.answer(sentence, did)
}

// counted returns a number with a noun, in the plural if necessary.
func counted(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// subscriptionLines describes the subscriptions of a stream.
func (c *call) subscriptionLines(stream string) (lines []string, err error) {
	all, err := get[[]object](c, path("queues", c.vhost, stream, "subscriptions")+"?columns=name,subscription")
	for _, q := range all {
		place := "its leader does not answer"
		if s, _ := q["subscription"].(object); s["offset"] != nil {
			place = fmt.Sprintf("offset: %v, lag: %v, skipped: %v", s["offset"], s["lag"], s["skipped"])
		}
		lines = append(lines, fmt.Sprintf("Name: %v, %s", q["name"], place))
	}
	return lines, err
}
