package mqctl

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

var featureVerbs = []verb{
	{name: "list_feature_flags", tools: ctl | diagnostics, group: "Settings", args: "[<column>] ...",
		about:   "Lists RabbitMQ's feature flags",
		columns: flagColumns, defaults: "name state",
		run: func(c *call) error {
			return c.listOf("Listing feature flags ...", "/feature-flags")
		}},
	{name: "enable_feature_flag", tools: ctl, group: "Settings", args: "<flag>",
		about: "Enables one feature flag, or all",
		more:  "All flags that Warren supports are always enabled.",
		run: func(c *call) error {
			if c.args[0] == "all" {
				c.say("Enabling all feature flags ...")
				return nil
			}
			c.say(`Enabling feature flag "%s" ...`, c.args[0])
			err := c.api.Put(c, path("feature-flags", c.args[0], "enable"), object{})
			if s := client.Refused(err); s == http.StatusNotFound || s == http.StatusBadRequest {
				return failed(exitUsage, "This feature flag is not supported by node %s", c.nodeLabel())
			}
			return err
		}},

	{name: "plugins list", tools: plugins, group: "Plugins", args: "[<pattern>]", noNode: true,
		about: "Lists the RabbitMQ plugins that can be enabled",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "minimal", Aliases: []string{"m"}, Usage: "names only"},
			&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "accepted", Hidden: true},
			&cli.BoolFlag{Name: "enabled", Aliases: []string{"E"},
				Usage: "only plugins in the file of enabled plugins"},
			&cli.BoolFlag{Name: "implicitly-enabled", Aliases: []string{"e"},
				Usage: "include plugins whose features are always available"},
		},
		run: listPlugins},
	{name: "plugins is_enabled", tools: plugins, group: "Plugins", args: "<plugin> ...",
		about: "Fails unless the features of these plugins are available",
		flags: offline, run: func(c *call) error {
			f, err := c.nodeInfo()
			if err != nil {
				return err
			}
			have := list(f.node["enabled_plugins"])
			c.say("Asking node %s if plugin %s is enabled...", c.nodeLabel(), strings.Join(c.args, ", "))
			if missing := without(c.args, have); missing != nil {
				return failed(exitUnavailable,
					"Plugin %s is not enabled on node %s. Enabled plugins and dependencies: %s",
					strings.Join(missing, ", "), c.nodeLabel(), strings.Join(have, ", "))
			}
			return c.print("Plugin %s is enabled on node %s", strings.Join(c.args, ", "), c.nodeLabel())
		}},
	{name: "plugins enable", tools: plugins, group: "Plugins", args: "<plugin> ...", noNode: true,
		about: "Adds plugins to the file of enabled plugins",
		more: `
Warren loads no plugins, and only a broker that is started as rabbitmq-server reads the file. At its next start,
rabbitmq_mqtt opens port 1883, rabbitmq_stomp 61613, rabbitmq_web_mqtt 15675, rabbitmq_web_stomp 15674 and
rabbitmq_web_amqp 15678. So only rabbitmq-plugins changes the file. mqctl names the settings that open these ports.`,
		flags: offline, run: func(c *call) error {
			return c.configurePlugins("Enabling", func(now []string) []string { return append(now, c.args...) })
		}},
	{name: "plugins set", tools: plugins, group: "Plugins", args: "[<plugin>] ...", noNode: true,
		about: "Replaces the contents of the file of enabled plugins", flags: offline,
		run: func(c *call) error {
			return c.configurePlugins("Enabling", func([]string) []string { return c.args })
		}},
	{name: "plugins disable", tools: plugins, group: "Plugins", args: "[<plugin>] ...", noNode: true,
		about: "Removes plugins from the file of enabled plugins",
		more: "This does not close any ports. " +
			"The settings management.tcp.port = none and prometheus.tcp.port = none do.",
		flags: append([]cli.Flag{&cli.BoolFlag{Name: "all", Usage: "all plugins"}}, offline...),
		run: func(c *call) error {
			return c.configurePlugins("Disabling", func(now []string) []string {
				if c.flags.Bool("all") {
					return nil
				}
				return without(now, c.args)
			})
		}},
}

var offline = []cli.Flag{
	&cli.BoolFlag{Name: "offline", Usage: "accepted", Hidden: true},
	&cli.BoolFlag{Name: "online", Usage: "accepted", Hidden: true},
}

var flagColumns = members("name state desc doc_url provided_by stability")

func without(names, others []string) (out []string) {
	for _, n := range names {
		if !slices.Contains(others, n) {
			out = append(out, n)
		}
	}
	return out
}

func listPlugins(c *call) error {
	pattern := ".*"
	if len(c.args) > 0 {
		pattern = c.args[0]
	}
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return c.badArguments(exitData, "Bad argument: %v", err)
	}
	enabled, err := c.here.EnabledPlugins()
	if err != nil {
		return err
	}
	c.say(`Listing plugins with pattern "%s" ...`, pattern)
	status := "* = running on " + c.here.Node
	api, err := c.connect()
	runs := err == nil
	if runs {
		api.Close()
	} else {
		status = "[failed to contact " + c.here.Node + " - status not shown]"
	}
	all, width := rabbitmq.AllPlugins(), 0
	for _, n := range enabled {
		if !slices.Contains(all, n) {
			all = append(all, n)
		}
	}
	var lines, names []string
	objects := []object{}
	for _, n := range all {
		width = max(width, len(n))
	}
	for _, n := range all {
		built, how, mark, running := slices.Contains(rabbitmq.BuiltinPlugins, n), "not_enabled", " ", " "
		switch {
		case slices.Contains(enabled, n):
			how, mark = "enabled", "E"
		case c.flags.Bool("enabled"), c.flags.Bool("implicitly-enabled") && !built:
			continue
		case built:
			how, mark = "implicit", "e"
		}
		if !wanted.MatchString(n) {
			continue
		}
		if runs && built {
			running = "*"
		}
		names = append(names, n)
		lines = append(lines, fmt.Sprintf("[%s%s] %-*s %s", mark, running, width, n, compatibleVersion))
		objects = append(objects, object{
			"name": n, "enabled": how, "running": runs && built,
			"version": compatibleVersion, "running_version": compatibleVersion,
		})
	}
	switch {
	case c.format == "json":
		return c.answer("", object{"format": "normal", "plugins": objects})
	case c.flags.Bool("minimal"):
		lines = names
	default:
		c.print(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: %s\n |/", status)
	}
	if lines == nil {
		return nil
	}
	return c.print("%s", strings.Join(lines, "\n"))
}

// configurePlugins changes the file of enabled plugins.
func (c *call) configurePlugins(doing string, change func(now []string) []string) error {
	if hasOwnName(c.program) { // the file may belong to a RabbitMQ on this machine
		var settings []string
		for _, p := range rabbitmq.PortsOf(change(nil)) {
			settings = append(settings, p.Key+" = "+p.Value)
		}
		if settings == nil {
			return failed(exitUsage, "Warren loads no plugins; what it has is always on, and settings open its ports")
		}
		return failed(exitUsage, "Warren loads no plugins; add '%s' to its settings, and restart it",
			strings.Join(settings, "' and '"))
	}
	if c.flags.Bool("all") {
		c.say("%s ALL plugins on node %s", doing, c.here.Node)
	} else {
		c.say("%s plugins on node %s:\n%s", doing, c.here.Node, erlang(strings.Join(c.args, "\n")))
	}
	now, err := c.here.EnabledPlugins()
	if err != nil {
		return err
	}
	next := change(now)
	if unknown := rabbitmq.UnknownPlugins(without(next, now)); len(unknown) > 0 {
		return failed(exitSoftware, "{:plugins_not_found, [:%s]}", strings.Join(unknown, ", :"))
	}
	if err := c.here.EnablePlugins(next); err != nil {
		return failed(exitSoftware, "%v", err)
	}
	c.say("The following plugins have been configured:\n  %s", erlang(strings.Join(next, "\n  ")))
	sameKey := func(a, b rabbitmq.Port) bool { return a.Key == b.Key }
	if !slices.EqualFunc(rabbitmq.PortsOf(now), rabbitmq.PortsOf(next), sameKey) {
		c.say("Ports open and close at the node's next start.")
	}
	return nil
}
