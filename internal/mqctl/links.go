package mqctl

import (
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var linkVerbs = []verb{
	{name: "shovel_status", tools: ctl | diagnostics, group: "Links", args: "[<column>] ...",
		about:   "Lists shovels and their state",
		columns: shovelColumns, defaults: shovelDefaults,
		more: "    $ mqctl shovel_status name state forwarded seconds_behind last_error",
		run: func(c *call) error {
			return c.listOf("Shovel status on node "+c.nodeLabel(), "/shovels")
		}},
	{name: "restart_shovel", tools: ctl, group: "Links", args: "<name>", about: "Restarts a shovel immediately",
		run: func(c *call) error {
			c.say("Restarting dynamic Shovel %s in virtual host %s on node %s", c.args[0], c.vhost, c.nodeLabel())
			return c.ofShovel(c.api.Delete(c, path("shovels", "vhost", c.vhost, c.args[0], "restart")))
		}},
	{name: "delete_shovel", tools: ctl, group: "Links", args: "<name>", about: "Deletes a shovel",
		run: func(c *call) error {
			c.say("Deleting shovel %s in vhost %s", c.args[0], c.vhost)
			return c.ofShovel(c.api.Delete(c, path("shovels", "vhost", c.vhost, c.args[0])))
		}},
	{name: "shovel check", group: "Links", args: "<definition>",
		about: "Tests a shovel definition without changing anything",
		more: checkMore + `
    $ mqctl shovel check '{"src-uri": "amqp://", "src-queue": "orders", ` +
			`"dest-uri": "amqp://hq", "dest-queue": "orders"}'`,
		run: func(c *call) error { return c.checkLink("shovel") }},
	{name: "federation check", group: "Links", args: "<definition>",
		about: "Tests links to an upstream without changing anything",
		more: checkMore + `
    $ mqctl federation check '{"uri": "amqp://hq.example.com"}'`,
		run: func(c *call) error { return c.checkLink("federation-upstream") }},
	{name: "federation_status", tools: ctl | diagnostics, group: "Links", args: "[<column>] ...",
		about:   "Lists federation links and their state",
		columns: federationColumns, defaults: federationDefaults,
		more:  "    $ mqctl federation_status exchange upstream status error --only-down",
		flags: []cli.Flag{&cli.BoolFlag{Name: "only-down", Usage: "only links that are not running"}},
		run: func(c *call) error {
			if c.flags.Bool("only-down") {
				return c.listOf("Listing federation links which are down on node "+c.nodeLabel()+"...",
					"/federation-links/state/down")
			}
			return c.listOf("Listing federation links on node "+c.nodeLabel()+"...", "/federation-links")
		}},
	{name: "restart_federation_link", tools: ctl, group: "Links", args: "<id>",
		about: "Restarts a federation link immediately",
		more:  "federation_status shows the ID of each link.",
		run: func(c *call) error {
			c.say("Restarting federation link %s on node %s", c.args[0], c.nodeLabel())
			all, err := get[[]object](c, "/federation-links")
			if err != nil {
				return err
			}
			for _, o := range all {
				if text(o, "id") == c.args[0] {
					link := path("federation-links", "vhost", text(o, "vhost"), c.args[0], text(o, "node"), "restart")
					return c.api.Delete(c, link)
				}
			}
			return failed(exitUnavailable, "Link with the given ID was not found")
		}},
}

const checkMore = "The definition has the format of set_parameter, or is the name of an existing one. " +
	"The node connects, logs in, and checks the required objects and permissions.\n"

// checkLink makes the node try a parameter, and fails if a step fails.
func (c *call) checkLink(component string) error {
	body := object{}
	if strings.HasPrefix(strings.TrimSpace(c.args[0]), "{") {
		v, err := asJSON(c.args[0])
		if err != nil {
			return err
		}
		body["value"] = v
	} else {
		p, err := get[object](c, path("parameters", component, c.vhost, c.args[0]))
		if err != nil {
			return parameter(err)
		}
		body["name"], body["value"] = c.args[0], p["value"]
	}
	var steps []object
	check := path("warren", "check", component, c.vhost)
	if err := c.inVHost(c.api.Post(c, check, body, &steps)); err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", object{"steps": steps})
	}
	failures := 0
	for _, s := range steps {
		if s["ok"] == true {
			c.print("ok      %s", text(s, "step"))
			continue
		}
		failures++
		c.print("failed  %s: %s", text(s, "step"), text(s, "reason"))
	}
	if failures > 0 {
		return failed(exitUnavailable, "%d of %d steps failed", failures, len(steps))
	}
	return nil
}

// ofShovel translates the error for a missing shovel to RabbitMQ's text.
func (c *call) ofShovel(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUnavailable,
			"Shovel with the given name was not found on the target node '%s' and / or virtual host '%s'",
			c.nodeLabel(), c.vhost)
	}
	return err
}

// linkColumns are the last columns of both shovels and federation links.
var linkColumns = append([]column{{"last_changed", lastChanged}},
	members("blocked_status blocked_reason forwarded messages_behind seconds_behind last_error last_error_at")...)

const shovelDefaults = "name vhost type state source_protocol source destination_protocol destination " +
	"blocked_status termination_reason last_changed"

var shovelColumns = slices.Concat(members("name vhost type state"), []column{
	{"source_protocol", called("src_protocol")},
	{"source", called("src_uri")},
	{"source_queue", called("src_queue")},
	{"source_exchange", called("src_exchange")},
	{"source_exchange_key", called("src_exchange_key")},
	{"source_address", called("src_address")},
	{"source_selector", called("src_selector")},
	{"destination_protocol", called("dest_protocol")},
	{"destination", called("dest_uri")},
	{"destination_queue", called("dest_queue")},
	{"destination_exchange", called("dest_exchange")},
	{"destination_exchange_key", called("dest_exchange_key")},
	{"destination_address", called("dest_address")},
	{"termination_reason", called("reason")},
}, linkColumns)

const federationDefaults = "id type vhost exchange queue upstream status blocked_status uri error last_changed"

var federationColumns = slices.Concat(members("id type vhost"), []column{
	{"exchange", called("exchange")},
	{"queue", called("queue")},
	{"upstream", nil},
	{"upstream_exchange", called("upstream_exchange")},
	{"upstream_queue", called("upstream_queue")},
	{"consumer_tag", called("consumer_tag")},
	{"selector", called("selector")},
	{"status", nil},
	{"local_connection", called("local_connection")},
	{"uri", called("uri")},
	{"error", called("error")},
}, linkColumns)

// called returns a column whose name in the API differs. Missing values are printed as empty.
func called(name string) func(object) any {
	return func(o object) any { return text(o, name) }
}

// lastChanged formats the time of a link's last change. Unlike the API, the tools print the hour with two digits.
func lastChanged(o object) any {
	day, hour, _ := strings.Cut(text(o, "timestamp"), " ")
	if len(hour) < len("00:00:00") {
		hour = "0" + hour
	}
	return day + " " + hour
}
