package mqctl

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

var traceVerbs = []verb{
	{name: "trace start", group: "Monitoring", args: "<name>",
		about: "Starts or changes a trace, which follows messages of a virtual host",
		flags: []cli.Flag{
			&cli.StringFlag{Name: "exchanges",
				Usage: "only messages published to exchanges whose names match the `PATTERN`"},
			&cli.StringFlag{Name: "queues", Usage: "only messages that reach a queue whose name matches the `PATTERN`"},
			&cli.Float64Flag{Name: "rate",
				Usage: "`FRACTION` of these messages to follow, selected at random: 0.01 is one in a hundred",
				Value: 1},
			&cli.Int64Flag{Name: "max-messages",
				Usage: "maximum `NUMBER` of messages kept on each node; the oldest are dropped first", Value: 1000},
			&cli.StringFlag{Name: "max-payload-bytes", Value: "0",
				Usage: "`SIZE` that is kept of each body, such as 1KiB", DefaultText: "none"},
		},
		more: `The trace is active on all nodes of a cluster until 'trace stop'.

    $ mqctl trace start orders --exchanges '^orders$' --rate 0.01`,
		run: func(c *call) error {
			kept, err := term.ParseBytes(c.flags.String("max-payload-bytes"))
			if err != nil {
				return c.badArguments(exitUsage, "--max-payload-bytes: %v", err)
			}
			c.say(`Following messages for trace "%s" in vhost "%s" ...`, c.args[0], c.vhost)
			return c.inVHost(c.api.Put(c, path("traces", c.vhost, c.args[0]), object{
				"exchanges": c.flags.String("exchanges"), "queues": c.flags.String("queues"),
				"rate":         c.flags.Float64("rate"),
				"max_messages": c.flags.Int64("max-messages"), "max_payload_bytes": kept,
			}))
		}},
	{name: "trace stop", group: "Monitoring", args: "<name>", about: "Stops a trace and deletes its records",
		run: func(c *call) error {
			c.say(`Ending trace "%s" in vhost "%s" ...`, c.args[0], c.vhost)
			err := c.api.Delete(c, path("traces", c.vhost, c.args[0]))
			if client.Refused(err) == http.StatusNotFound {
				return failed(exitUnavailable, "there is no trace '%s' in vhost '%s'", c.args[0], c.vhost)
			}
			return err
		}},
	{name: "trace list", group: "Monitoring", args: "[<column>] ...", about: "Lists the traces of a virtual host",
		columns:  members("name exchanges queues rate max_messages max_bytes max_payload_bytes messages bytes"),
		defaults: "name exchanges queues rate messages",
		run: func(c *call) error {
			return c.listOf(fmt.Sprintf(`Listing traces of vhost "%s" ...`, c.vhost), path("traces", c.vhost))
		}},
	{name: "trace find", group: "Monitoring", args: "[<value>]", about: "Lists traced messages, latest first",
		flags: traceFlags,
		more: `
The value is a message ID, a correlation ID, the value of a header, or the trace ID in OpenTelemetry's header
traceparent. Without a value, all traced messages are listed.

    $ mqctl trace find 4711
    $ mqctl trace find acme --header tenant`,
		run: findTraced},
	{name: "trace show", group: "Monitoring", args: "<value>",
		about: "Shows the history of a traced message: origin, queues, consumers and outcome",
		flags: traceFlags,
		more: `
The value is the ID shown by 'trace find', or any value that 'trace find' accepts; then the latest matching message is
shown.

    $ mqctl trace show 4711`,
		run: showTraced},
}

var traceFlags = []cli.Flag{
	&cli.StringFlag{Name: "header", Usage: "search for the value in the header with this `NAME`"},
}

// traced requests traced messages.
func (c *call) traced(count string) (found []object, err error) {
	query := url.Values{"count": {count}, "header": {c.flags.String("header")}}
	if len(c.args) > 0 {
		query.Set("value", c.args[0])
	}
	answer, err := get[object](c, path("traced-messages", c.vhost)+"?"+query.Encode())
	if err != nil {
		return nil, c.inVHost(err)
	}
	c.warnSilent(answer)
	return objects(answer["messages"]), nil
}

// warnSilent prints the nodes that did not contribute to an answer.
func (c *call) warnSilent(answer object) {
	if silent := list(answer["silent_nodes"]); len(silent) > 0 {
		fmt.Fprintf(c.err, "No answer from %s: what happened there is missing\n", strings.Join(silent, ", "))
	}
}

func findTraced(c *call) error {
	c.say(`Listing messages that were followed in vhost "%s" ...`, c.vhost)
	found, err := c.traced("1000")
	if err != nil {
		return err
	}
	return c.list([]column{
		{"id", nil}, {"published", func(o object) any { return formatMicros(o["at_us"]) }},
		{"exchange", nil}, {"routing_key", nil}, {"message_id", nil}, {"correlation_id", nil},
		{"queues", func(o object) any { return strings.Join(queueStates(o), ", ") }},
	}, found)
}

// queueStates returns the queues of a message, with its state in each.
func queueStates(o object) (out []string) {
	for _, q := range objects(o["queues"]) {
		out = append(out, text(q, "name")+": "+text(q, "state"))
	}
	return out
}

func formatMicros(us any) string {
	return time.UnixMicro(number(us)).Format("2006-01-02 15:04:05.000000")
}

func showTraced(c *call) error {
	id := c.args[0]
	m, err := get[object](c, path("traced-messages", c.vhost, id))
	if c.flags.IsSet("header") || client.Refused(err) == http.StatusNotFound {
		found, err := c.traced("1")
		if err != nil {
			return err
		}
		if len(found) == 0 {
			return failed(exitUnavailable, "no message was followed that '%s' finds in vhost '%s'", id, c.vhost)
		}
		m, err = get[object](c, path("traced-messages", c.vhost, text(found[0], "id")))
		if err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", m)
	}
	c.warnSilent(m)
	p := c.page()
	p.heading("Message")
	for _, f := range []struct{ title, member string }{
		{"Message id", "message_id"},
		{"Correlation id", "correlation_id"},
		{"Id in the trace", "id"},
		{"Bytes", "payload_bytes"},
	} {
		if s := text(m, f.member); s != "" {
			p.line("%s: %s", f.title, s)
		}
	}
	p.heading("Queues")
	p.items("", queueStates(m))
	p.heading("What happened")
	steps := objects(m["steps"])
	for _, s := range steps {
		after := float64(number(s["at_us"])-number(steps[0]["at_us"])) / 1000
		p.line("%s  %+12.3f ms  %s", formatMicros(s["at_us"]), after, describeStep(s))
	}
	if missing := text(m, "steps_missing"); missing != "0" {
		p.line("(%s more in between are not kept)", missing)
	}
	_, err = fmt.Fprint(c.out, p)
	return err
}

// describeStep describes a step in words.
func describeStep(s object) string {
	who := cmp.Or(text(s, "user_provided_name"), text(s, "connection")) + ", user " + text(s, "user")
	to := "no queue"
	if queues := list(s["queues"]); len(queues) > 0 {
		to = strings.Join(queues, ", ")
	}
	if s["delayed"] == true {
		to = "wait there"
	}
	if what := text(s, "awaits"); what != "" {
		to = "await " + what
	}
	exchange := "exchange '" + text(s, "exchange") + "'"
	line := ""
	switch what := text(s, "what"); what {
	case "published":
		line = fmt.Sprintf("published to %s with key '%s', to %s (by %s)", exchange, text(s, "routing_key"), to, who)
	case "routed":
		line = fmt.Sprintf("routed by %s with key '%s', to %s", exchange, text(s, "routing_key"), to)
	case "delivered":
		line = fmt.Sprintf("delivered from %s (to %s)", text(s, "queue"), who)
	case "moved":
		line = "moved from " + text(s, "queue")
	case "duplicate":
		line = "left out as a duplicate by " + cmp.Or(text(s, "queue"), exchange)
	case "maxlen", "delivery_limit", "undecided":
		line = fmt.Sprintf("dropped from %s: %s", text(s, "queue"), what)
	case "deleted":
		line = "gone with " + text(s, "queue") + ", which was deleted"
	default:
		line = what + " in " + text(s, "queue")
	}
	return line + " on " + text(s, "node")
}
