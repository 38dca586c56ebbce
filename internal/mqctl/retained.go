package mqctl

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var retainedVerbs = []verb{
	{name: "list_retained", tools: ctl | diagnostics, group: "Queues", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the retained MQTT messages of a virtual host, sorted by topic",
		columns: append(members("topic payload payload_encoding payload_bytes exchange routing_key"),
			column{"expires_in_seconds", secondsToExpiry}),
		defaults: "topic payload_bytes expires_in_seconds",
		more: `
The list has only the messages that the user could receive. As in MQTT, a filter that begins with a wildcard does not
match the topics that begin with $.

    $ mqctl list_retained --filter 'sensors/+/state' topic payload`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "filter", Value: "#", Usage: "only the topics that match the MQTT `FILTER`"},
			&cli.IntFlag{Name: "count", Value: 1000, Usage: "list at most `N` messages"},
		},
		run: listRetained},
	{name: "clear_retained", tools: ctl, group: "Queues", args: "<filter>",
		warrenOnly: true,
		about:      "Removes the retained MQTT messages whose topics match a filter",
		more: `
Subscribers get no message. The command fails if it has to keep a message, because the user may not publish to its
topic.

    $ mqctl clear_retained 'sensors/#'`,
		run: clearRetained},
}

func secondsToExpiry(o object) any {
	if o["expires_at"] == nil {
		return nil
	}
	return max(number(o["expires_at"])-time.Now().UnixMilli(), 0) / 1000
}

func (c *call) retainedPath(filter string) string {
	return path("retained-messages", c.vhost) + "?filter=" + url.QueryEscape(filter)
}

func listRetained(c *call) error {
	const pageMax = 500 // messages
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing retained messages in vhost '%s' ...", c.vhost)
	where := c.retainedPath(c.flags.String("filter"))
	if !slices.ContainsFunc(columns, func(col column) bool { return col.name == "payload" }) {
		where += "&truncate=0"
	}
	var all []object
	for next, count := "", c.flags.Int("count"); len(all) < count; {
		var page struct {
			Messages []object
			Next     string
		}
		more := fmt.Sprintf("&count=%d&next=%s", min(count-len(all), pageMax), url.QueryEscape(next))
		if err := c.api.Get(c, where+more, &page); err != nil {
			return notFound(err)
		}
		all, next = append(all, page.Messages...), page.Next
		if next == "" {
			return c.list(columns, all)
		}
	}
	defer c.say("More messages follow: raise --count, or use --filter.")
	return c.list(columns, all)
}

func clearRetained(c *call) error {
	c.say("Clearing retained messages that match '%s' in vhost '%s' ...", c.args[0], c.vhost)
	var answer struct{ Cleared, Forbidden int }
	err := c.api.Do(c, client.Request{Method: http.MethodDelete, Path: c.retainedPath(c.args[0]), Out: &answer})
	if err != nil {
		return notFound(err)
	}
	c.say("Messages cleared: %d", answer.Cleared)
	if answer.Forbidden > 0 {
		return failed(exitNoPerm, "%d messages are kept, because the user may not publish to their topics",
			answer.Forbidden)
	}
	return nil
}
