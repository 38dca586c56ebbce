package mqctl

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var policyVerbs = []verb{
	{name: "set_policy", tools: ctl, group: "Policies", args: "<name> <pattern> <definition>", flags: policyFlags,
		about: "Creates or changes a policy: settings for all queues and exchanges whose names match a pattern",
		more: `
Only one policy applies to each queue: the matching one with the highest priority. It takes effect immediately, also
on existing queues. 'policy explain' shows the effective policy of a queue.

    $ mqctl set_policy short-lived '^tmp\.' '{"message-ttl": 60000, "expires": 3600000}' ` +
			`--apply-to queues --priority 1`,
		run: func(c *call) error { return c.setPolicy("Setting policy", "policies") }},
	{name: "clear_policy", tools: ctl, group: "Policies", args: "<name>", about: "Removes a policy",
		run: func(c *call) error {
			c.say(`Clearing policy "%s" on vhost "%s" ...`, c.args[0], c.vhost)
			return parameter(c.api.Delete(c, path("policies", c.vhost, c.args[0])))
		}},
	{name: "list_policies", tools: ctl | diagnostics, group: "Policies", about: "Lists the policies of a virtual host",
		run: func(c *call) error {
			c.say(`Listing policies for vhost "%s" ...`, c.vhost)
			return c.listPolicies("policies")
		}},
	{name: "policy explain", group: "Policies", args: "<queue>",
		about: "Shows which policy applies to a queue and why, and the origin of each setting",
		flags: []cli.Flag{&cli.BoolFlag{Name: "exchange", Usage: "explain an exchange instead of a queue"}},
		more:  "    $ mqctl policy explain orders --vhost shop",
		run:   explain},
	{name: "set_operator_policy", tools: ctl, group: "Policies", args: "<name> <pattern> <definition>",
		flags: policyFlags,
		about: "Creates or changes an operator policy, which limits other policies and queue arguments",
		more:  `    $ mqctl set_operator_policy at-most '.*' '{"max-length": 1000000}' --apply-to queues`,
		run:   func(c *call) error { return c.setPolicy("Setting operator policy override", "operator-policies") }},
	{name: "clear_operator_policy", tools: ctl, group: "Policies", args: "<name>", about: "Removes an operator policy",
		run: func(c *call) error {
			c.say(`Clearing operator policy "%s" on vhost "%s" ...`, c.args[0], c.vhost)
			return parameter(c.api.Delete(c, path("operator-policies", c.vhost, c.args[0])))
		}},
	{name: "list_operator_policies", tools: ctl | diagnostics, group: "Policies",
		about: "Lists the operator policies of a virtual host",
		run: func(c *call) error {
			c.say(`Listing operator policy overrides for vhost "%s" ...`, c.vhost)
			return c.listPolicies("operator-policies")
		}},
}

// explain lists the policies that apply to a queue or an exchange, and the effect of each setting.
func explain(c *call) error {
	kind := "queue"
	if c.flags.Bool("exchange") {
		kind = "exchange"
	}
	x, err := get[object](c, path("warren", "explain", kind+"s", c.vhost, c.args[0]))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUnavailable, "there is no %s '%s' in vhost '%s'", kind, c.args[0], c.vhost)
	}
	if err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", x)
	}
	p := c.page()
	for _, list := range []struct{ title, member string }{
		{"Policies", "policies"}, {"Operator policies", "operator_policies"},
	} {
		p.heading(list.title)
		var lines []string
		for _, v := range objects(x[list.member]) {
			effect := "does not apply"
			if v["holds"] == true {
				effect = "applies"
			}
			lines = append(lines, fmt.Sprintf("%s %s: %s", text(v, "name"), effect, text(v, "why")))
		}
		p.items("", lines)
	}
	p.heading("Settings")
	var lines []string
	for _, s := range objects(x["settings"]) {
		var sources []string
		for _, source := range []string{"argument", "policy", "operator_policy"} {
			if s[source] != nil {
				sources = append(sources, strings.ReplaceAll(source, "_", " ")+": "+compact(s[source]))
			}
		}
		value := "ignored"
		if s["value"] != nil {
			value = compact(s["value"])
		}
		line := fmt.Sprintf("%s is %s: %s", text(s, "key"), value, text(s, "why"))
		if len(sources) > 0 { // an argument may be void
			line += " (" + strings.Join(sources, ", ") + ")"
		}
		lines = append(lines, line)
	}
	p.items("", lines)
	_, err = fmt.Fprint(c.out, p)
	return err
}

func objects(v any) (out []object) {
	items, _ := v.([]any)
	for _, i := range items {
		if o, ok := i.(object); ok {
			out = append(out, o)
		}
	}
	return out
}

var policyFlags = []cli.Flag{
	&cli.IntFlag{Name: "priority",
		Usage: "priority; of several matching policies, the one with the highest `NUMBER` applies"},
	&cli.StringFlag{Name: "apply-to", Usage: "`TYPE` of objects: queues, exchanges or all", Value: "all"},
}

func (c *call) setPolicy(doing, kind string) error {
	name, pattern, definition := c.args[0], c.args[1], c.args[2]
	priority := c.flags.Int("priority")
	c.say(`%s "%s" for pattern "%s" to "%s" with priority "%d" for vhost "%s" ...`,
		doing, name, pattern, definition, priority, c.vhost)
	v, err := asJSON(definition)
	if err != nil {
		return err
	}
	policy := object{"pattern": pattern, "definition": v, "priority": priority, "apply-to": c.flags.String("apply-to")}
	if err := c.api.Put(c, path(kind, c.vhost, name), policy); err != nil {
		return c.inVHost(err)
	}
	// The counts show a misspelt pattern, or a stronger policy. The policy is set even if they are not available.
	var preview object
	if c.human && c.api.Post(c, path("warren", "preview", kind, c.vhost, name), policy, &preview) == nil {
		c.say("Existing queues and exchanges: the policy matches %d, and applies to %d of them.",
			number(preview["matches"]), number(preview["holds"]))
	}
	return nil
}

func (c *call) listPolicies(kind string) error {
	all, err := get[[]object](c, path(kind, c.vhost))
	if err != nil {
		return c.inVHost(err)
	}
	columns := append(members("vhost name pattern apply-to"),
		column{"definition", inJSON("definition")}, column{"priority", nil})
	return c.list(columns, all)
}

// inVHost returns an error about the vhost if that is the reason why an object was not found.
func (c *call) inVHost(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		if missing := c.needVHost(c.vhost); missing != nil {
			return missing
		}
	}
	return err
}

var errNoParameter = failed(exitUnavailable, "Parameter does not exist")

// parameter translates the error for a parameter that does not exist to RabbitMQ's text.
func parameter(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return errNoParameter
	}
	return err
}

var parameterVerbs = []verb{
	{name: "set_parameter", tools: ctl, group: "Parameters", args: "<component> <name> <value>",
		about: "Sets a runtime parameter, such as a shovel or a federation upstream",
		more:  `    $ mqctl set_parameter federation-upstream hq '{"uri": "amqp://hq.example.com"}'`,
		run: func(c *call) error {
			c.say(`Setting runtime parameter "%s" for component "%s" to "%s" in vhost "%s" ...`,
				c.args[1], c.args[0], maskedJSON(c.args[2]), c.vhost)
			v, err := asJSON(c.args[2])
			if err != nil {
				return err
			}
			return c.inVHost(c.api.Put(c, path("parameters", c.args[0], c.vhost, c.args[1]), object{"value": v}))
		}},
	{name: "clear_parameter", tools: ctl, group: "Parameters", args: "<component> <name>",
		about: "Removes a runtime parameter",
		run: func(c *call) error {
			c.say(`Clearing runtime parameter "%s" for component "%s" on vhost "%s" ...`, c.args[1], c.args[0], c.vhost)
			return parameter(c.api.Delete(c, path("parameters", c.args[0], c.vhost, c.args[1])))
		}},
	{name: "list_parameters", tools: ctl | diagnostics, group: "Parameters",
		about: "Lists the runtime parameters of a virtual host",
		run: func(c *call) error {
			c.say(`Listing runtime parameters for vhost "%s" ...`, c.vhost)
			return c.listInVHost("/parameters", append(members("component name"), column{"value", maskedValue}))
		}},
	{name: "set_global_parameter", tools: ctl, group: "Parameters", args: "<name> <value>",
		about: "Sets a runtime parameter that belongs to no virtual host",
		run: func(c *call) error {
			c.say(`Setting global runtime parameter "%s" to "%s" ...`, c.args[0], maskedJSON(c.args[1]))
			v, err := asJSON(c.args[1])
			if err != nil {
				return err
			}
			return c.api.Put(c, path("global-parameters", c.args[0]), object{"value": v})
		}},
	{name: "clear_global_parameter", tools: ctl, group: "Parameters", args: "<name>",
		about: "Removes a global runtime parameter",
		run: func(c *call) error {
			c.say(`Clearing global runtime parameter "%s" ...`, c.args[0])
			return parameter(c.api.Delete(c, path("global-parameters", c.args[0])))
		}},
	{name: "list_global_parameters", tools: ctl | diagnostics, group: "Parameters",
		about: "Lists the global runtime parameters",
		run: func(c *call) error {
			c.say("Listing global runtime parameters ...")
			all, err := get[[]object](c, "/global-parameters")
			if err != nil {
				return err
			}
			return c.list([]column{{"name", nil}, {"value", maskedValue}}, all)
		}},
}

// members returns columns for the members with the given names.
func members(names string) []column {
	var out []column
	for name := range strings.FieldsSeq(names) {
		out = append(out, column{name, nil})
	}
	return out
}
