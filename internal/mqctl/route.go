package mqctl

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var routeVerbs = []verb{
	{name: "route explain", group: "Monitoring", args: "<exchange> <routing_key>",
		about: "Shows to which queues a message would be routed, and by which bindings, without publishing it",
		flags: []cli.Flag{
			&cli.StringFlag{Name: "headers", Usage: "the message's `HEADERS`, a JSON object"},
			&cli.StringFlag{Name: "properties", Usage: "its other `PROPERTIES`, a JSON object"},
		},
		more: `
The default exchange is amq.default. The headers CC and BCC are evaluated, and x-delay for exchanges of type
x-delayed-message.

    $ mqctl route explain shop order.new --headers '{"region": "eu"}'`,
		run: explainRoute},
}

// explainRoute prints where a message would go.
func explainRoute(c *call) error {
	properties := object{}
	for _, name := range []string{"properties", "headers"} {
		s := c.flags.String(name)
		if s == "" {
			continue
		}
		v, err := asJSON(s)
		if err != nil {
			return err
		}
		o, ok := v.(object)
		switch {
		case !ok:
			return c.badArguments(exitUsage, "--%s is not a JSON object", name)
		case name == "headers":
			properties["headers"] = o
		default:
			properties = o
		}
	}
	x := c.args[0]
	if x == "" {
		x = "amq.default"
	}
	var w object
	message := object{"routing_key": c.args[1], "properties": properties}
	err := c.api.Post(c, path("exchanges", c.vhost, x, "route"), message, &w)
	if client.Refused(err) == http.StatusNotFound {
		if missing := c.needVHost(c.vhost); missing != nil {
			return missing
		}
		return failed(exitUnavailable, "there is no exchange '%s' in vhost '%s'", c.args[0], c.vhost)
	}
	if err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", w)
	}
	p := c.page()
	p.heading("Queues")
	var lines []string
	for _, q := range objects(w["queues"]) {
		lines = append(lines, text(q, "name")+qualifiers(q))
	}
	if left := number(w["queue_count"]) - int64(len(lines)); left > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", left))
	}
	p.items("", lines)
	p.heading("Route")
	lines = nil
	for _, s := range objects(w["steps"]) {
		name := text(s, "exchange")
		if name == "" {
			name = "(default exchange)"
		}
		lines = append(lines, fmt.Sprintf("%s (%s)%s: %s", name, text(s, "type"), qualifiers(s), describeOutcome(s)))
	}
	p.items("", lines)
	_, err = fmt.Fprint(c.out, p)
	return err
}

// qualifiers returns the delay of a queue or step, and "perhaps" if it is not certain to be reached.
func qualifiers(o object) string {
	out := ""
	if ms := number(o["delay"]); ms > 0 {
		out += fmt.Sprintf(", after %d ms", ms)
	}
	if o["certain"] == false {
		out += ", perhaps"
	}
	return out
}

// describeOutcome describes what an exchange does with the message.
func describeOutcome(s object) string {
	switch text(s, "outcome") {
	case "alternate":
		return "no binding matches, so it goes to the alternate exchange " + text(s, "alternate_exchange")
	case "unmatched":
		if x := text(s, "alternate_exchange"); x != "" {
			return "no binding matches, and there is no alternate exchange " + x
		}
		return "no binding matches"
	case "kept":
		return "it stays here, as it was where the bindings lead"
	}
	var by []string
	for _, b := range objects(s["bindings"]) {
		line := text(b, "destination_type") + " " + text(b, "destination")
		if key := text(b, "routing_key"); key != "" {
			line += " by " + compact(key)
		}
		if args, _ := b["arguments"].(object); len(args) > 0 {
			line += " by " + compact(args)
		}
		by = append(by, line)
	}
	out := strings.Join(by, ", ")
	switch text(s, "picks") {
	case "random":
		return fmt.Sprintf("to any one of %d: %s", number(s["picks_from"]), out)
	case "hash":
		return fmt.Sprintf("of %d its hash picks %s", number(s["picks_from"]), out)
	}
	return "to " + out
}
