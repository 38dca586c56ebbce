package mqctl

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var vhostVerbs = []verb{
	{name: "add_vhost", tools: ctl, group: "Virtual hosts", args: "<vhost>", about: "Creates a virtual host",
		flags: vhostFlags(),
		more: `Users need permissions for it:

    $ mqctl add_vhost shop --description 'orders and stock'
    $ mqctl set_permissions --vhost shop ann '.*' '.*' '.*'`,
		run: addVHost},
	{name: "delete_vhost", tools: ctl, group: "Virtual hosts", args: "<vhost>",
		about: "Deletes a virtual host and all of its contents, including messages",
		run: func(c *call) error {
			c.say(`Deleting vhost "%s" ...`, c.args[0])
			err := c.api.Delete(c, path("vhosts", c.args[0]))
			switch client.Refused(err) {
			case http.StatusNotFound:
				return noVHost(c.args[0])
			case http.StatusPreconditionFailed:
				return failed(exitUnavailable, "Cannot delete this virtual host: it is protected from deletion. "+
					"To lift the protection, inspect and update its metadata")
			}
			return err
		}},
	{name: "enable_vhost_deletion_protection", tools: ctl, group: "Virtual hosts", args: "<vhost>",
		about: "Protects a virtual host from deletion",
		run: func(c *call) error {
			c.say(`Protecting virtual host "%s" from removal by updating its metadata...`, c.args[0])
			return c.changeVHost(c.args[0], object{"protected_from_deletion": true})
		}},
	{name: "disable_vhost_deletion_protection", tools: ctl, group: "Virtual hosts", args: "<vhost>",
		about: "Allows the deletion of a virtual host again",
		run: func(c *call) error {
			c.say(`Removing deletion protection from virtual host "%s" by updating its metadata...`, c.args[0])
			return c.changeVHost(c.args[0], object{"protected_from_deletion": false})
		}},
	{name: "update_vhost_metadata", tools: ctl, group: "Virtual hosts", args: "<vhost>",
		about: "Changes the metadata of a virtual host",
		flags: append(vhostFlags(),
			&cli.BoolFlag{Name: "protected-from-deletion",
				Usage: "protect it from deletion; =false ends the protection"}),
		more: "    $ mqctl update_vhost_metadata shop --description 'orders, stock, bills' " +
			"--default-queue-type quorum",
		run: updateVHost},
	{name: "list_vhosts", tools: ctl | diagnostics, group: "Virtual hosts", args: "[<column>] ...",
		about:   "Lists virtual hosts",
		columns: vhostColumns, defaults: "name",
		run: func(c *call) error {
			columns, err := c.choose()
			if err != nil {
				return err
			}
			c.say("Listing vhosts ...")
			hosts, err := get[[]object](c, "/vhosts")
			if err != nil {
				return err
			}
			return c.list(columns, hosts)
		}},
	{name: "set_vhost_tags", tools: ctl, group: "Virtual hosts", args: "<vhost> [<tag>] ...",
		about: "Replaces the tags of a virtual host",
		run: func(c *call) error {
			tags := c.args[1:]
			c.say(`Setting tags for virtual host "%s" to [%s] ...`, c.args[0], strings.Join(tags, ", "))
			return c.changeVHost(c.args[0], object{"tags": strings.Join(tags, ",")})
		}},
	{name: "restart_vhost", tools: ctl, group: "Virtual hosts", about: "Starts a virtual host that has failed",
		more: "Virtual hosts run as long as their node does, so this does nothing; " +
			"it exists for compatibility with scripts.",
		run: func(c *call) error {
			node, err := c.node()
			if err != nil {
				return err
			}
			c.say("Trying to restart vhost '%s' on node '%s' ...", c.vhost, node)
			if ok, err := c.exists(path("vhosts", c.vhost)); err != nil {
				return err
			} else if !ok {
				return failed(exitSoftware,
					"Failed to start vhost '%s' on node '%s'\nReason: there is no such virtual host", c.vhost, node)
			}
			c.print("Vhost '%s' is already running on node '%s'", c.vhost, node)
			return nil
		}},
	{name: "trace_on", tools: ctl, group: "Virtual hosts",
		about: "Copies every message of a virtual host to the exchange amq.rabbitmq.trace",
		more: "Copies of published messages have the routing key publish.EXCHANGE, " +
			"copies of deliveries deliver.QUEUE. This affects performance: " +
			"switch it off again with trace_off.",
		run: func(c *call) error { return c.trace(true) }},
	{name: "trace_off", tools: ctl, group: "Virtual hosts", about: "Stops the copies that trace_on started",
		run: func(c *call) error { return c.trace(false) }},

	{name: "set_vhost_limits", tools: ctl, group: "Virtual hosts", args: "<definition>",
		about: "Limits connections, channels, queues, rates and stored bytes of a virtual host",
		more: `
The limits are a JSON object, and hold for the whole cluster. Negative numbers mean no limit. The keys are
max-connections, max-channels, max-queues, max-bytes, and per second max-publish-rate, max-publish-bytes-rate and
max-deliver-rate. Clients over a rate are slowed down. Publishes over max-bytes are refused.

    $ mqctl set_vhost_limits --vhost shop '{"max-connections": 100, "max-publish-rate": 5000, "max-bytes": "10GB"}'`,
		run: func(c *call) error {
			c.say(`Setting vhost limits to "%s" for vhost "%s" ...`, c.args[0], c.vhost)
			return c.setLimits("vhost-limits", c.vhost, c.args[0])
		}},
	{name: "clear_vhost_limits", tools: ctl, group: "Virtual hosts", about: "Removes all limits of a virtual host",
		run: func(c *call) error {
			c.say(`Clearing vhost "%s" limits ...`, c.vhost)
			n, err := c.clearLimits("vhost-limits", c.vhost, "all")
			if err == nil && n == 0 {
				return errNoParameter
			}
			return err
		}},
	{name: "list_vhost_limits", tools: ctl | diagnostics, group: "Virtual hosts",
		about: "Shows the limits of a virtual host, or of all",
		flags: []cli.Flag{&cli.BoolFlag{Name: "global", Usage: "of all virtual hosts"}, usedFlag},
		run: func(c *call) error {
			if c.flags.Bool("global") {
				c.say("Listing limits for all vhosts ...")
				return c.listLimits("vhost-limits", "vhost")
			}
			c.say(`Listing limits for vhost "%s" ...`, c.vhost)
			if err := c.needVHost(c.vhost); err != nil {
				return err
			}
			return c.showLimits("vhost-limits", c.vhost, "")
		}},
	{name: "set_user_limits", tools: ctl, group: "Users", args: "<username> <definition>",
		about: "Limits connections, channels and rates of a user",
		more: `
The keys are those of set_vhost_limits, except for max-queues and max-bytes. The limits cover all virtual hosts.

    $ mqctl set_user_limits ann '{"max-connections": 10, "max-publish-rate": 1000}'`,
		run: func(c *call) error {
			c.say(`Setting user limits to "%s" for user "%s" ...`, c.args[1], c.args[0])
			if err := c.needUser(); err != nil {
				return err
			}
			return c.setLimits("user-limits", c.args[0], c.args[1])
		}},
	{name: "clear_user_limits", tools: ctl, group: "Users", args: "<username> <limit>",
		about: "Removes one limit of a user, or all",
		run: func(c *call) error {
			if c.args[1] == "all" {
				c.say(`Clearing all limits for user "%s" ...`, c.args[0])
			} else {
				c.say(`Clearing "%s" limit for user "%s" ...`, c.args[1], c.args[0])
			}
			if err := c.needUser(); err != nil {
				return err
			}
			_, err := c.clearLimits("user-limits", c.args[0], c.args[1])
			return err
		}},
	{name: "list_user_limits", tools: ctl | diagnostics, group: "Users", about: "Shows the limits of a user, or of all",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "global", Usage: "of all users"},
			&cli.StringFlag{Name: "user", Usage: "limits of the user with this `NAME`", Value: "guest"},
			usedFlag,
		},
		run: func(c *call) error {
			if c.flags.Bool("global") {
				c.say("Listing limits for all users ...")
				return c.listLimits("user-limits", "user")
			}
			c.args = []string{c.flags.String("user")}
			c.say(`Listing limits for user "%s" ...`, c.args[0])
			if err := c.needUser(); err != nil {
				return err
			}
			return c.showLimits("user-limits", c.args[0], "{}")
		}},
}

func vhostFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "description", Usage: "descriptive `TEXT`"},
		&cli.StringFlag{Name: "tags", Usage: "comma-separated `TAGS`"},
		&cli.StringFlag{Name: "default-queue-type", Usage: "default `TYPE` of new queues: classic, quorum or stream"},
	}
}

var vhostColumns = []column{
	{"name", nil},
	{"description", nil},
	{"tags", func(o object) any { return tagsOf(o["tags"]) }},
	{"default_queue_type", nil},
	{"tracing", nil},
	{"protected_from_deletion", nil},
	{"cluster_state", func(o object) any {
		states, _ := o["cluster_state"].(object)
		out := []any{}
		for node, state := range states {
			out = append(out, fmt.Sprintf("%s: %v", node, state))
		}
		return out
	}},
}

func noVHost(name string) error {
	return &failure{code: exitData, text: fmt.Sprintf("Virtual host '%s' does not exist", name)}
}

func addVHost(c *call) error {
	c.say(`Adding vhost "%s" ...`, c.args[0])
	v := object{}
	for _, name := range []string{"description", "tags"} {
		if s := c.flags.String(name); s != "" {
			v[name] = s
		}
	}
	if s := c.flags.String("default-queue-type"); s != "" {
		v["default_queue_type"] = s
	}
	return c.api.Put(c, path("vhosts", c.args[0]), v)
}

func updateVHost(c *call) error {
	change := object{}
	for _, name := range []string{"description", "tags", "default-queue-type"} {
		if c.flags.IsSet(name) {
			change[strings.ReplaceAll(name, "-", "_")] = c.flags.String(name)
		}
	}
	if c.flags.IsSet("protected-from-deletion") {
		change["protected_from_deletion"] = c.flags.Bool("protected-from-deletion")
	}
	if len(change) == 0 {
		return c.badArguments(exitUsage, "not enough arguments.")
	}
	c.say(`Updating metadata of vhost "%s" ...`, c.args[0])
	return c.changeVHost(c.args[0], change)
}

// changeVHost changes some properties of a vhost and preserves the others.
func (c *call) changeVHost(name string, change object) error {
	v, err := get[object](c, path("vhosts", name))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, `Virtual host "%s" does not exist`, name)
	}
	if err != nil {
		return err
	}
	put := object{"tags": strings.Join(tagsOf(v["tags"]), ",")}
	for _, name := range []string{"description", "tracing", "default_queue_type", "protected_from_deletion"} {
		if v[name] != nil && v[name] != "undefined" {
			put[name] = v[name]
		}
	}
	maps.Copy(put, change)
	return c.api.Put(c, path("vhosts", name), put)
}

func (c *call) trace(on bool) error {
	doing, done := "Starting", "enabled"
	if !on {
		doing, done = "Stopping", "disabled"
	}
	c.say(`%s tracing for vhost "%s" ...`, doing, c.vhost)
	if err := c.changeVHost(c.vhost, object{"tracing": on}); err != nil {
		return err
	}
	c.say("Trace %s for vhost %s", done, c.vhost)
	return nil
}

// needUser fails if the user named by the first argument does not exist, with the exit code that RabbitMQ's tools use
// in commands about limits.
func (c *call) needUser() error {
	_, err := get[object](c, path("users", c.args[0]))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUnavailable, `User "%s" does not exist`, c.args[0])
	}
	return err
}

// setLimits sets several limits. The API accepts only one at a time.
func (c *call) setLimits(kind, owner, definition string) error {
	v, err := asJSON(definition)
	if err != nil {
		return err
	}
	limits, ok := v.(object)
	if !ok {
		return failed(exitUnavailable, `limits are a JSON object such as {"max-connections": 100}`)
	}
	if kind == "vhost-limits" {
		if err := c.needVHost(owner); err != nil {
			return err
		}
	}
	for name, value := range limits {
		if err := c.api.Put(c, path(kind, owner, name), object{"value": value}); err != nil {
			return err
		}
	}
	return nil
}

// limitsOf returns the users or vhosts that have limits, with the limits.
func (c *call) limitsOf(kind, owner string) ([]object, error) {
	return get[[]object](c, path(kind, owner))
}

func (c *call) clearLimits(kind, owner, which string) (cleared int, err error) {
	have, err := c.limitsOf(kind, owner)
	if err != nil {
		return 0, err
	}
	for _, o := range have {
		limits, _ := o["value"].(object)
		for name := range limits {
			if which != "all" && which != name {
				continue
			}
			if err := c.api.Delete(c, path(kind, owner, name)); err != nil {
				return cleared, err
			}
			cleared++
		}
	}
	return cleared, nil
}

func (c *call) showLimits(kind, owner, none string) error {
	if c.showsUse() {
		return c.listUse(kind, path(kind, owner))
	}
	have, err := c.limitsOf(kind, owner)
	if err != nil {
		return err
	}
	if len(have) == 0 {
		c.print("%s", none)
		return nil
	}
	c.print("%s", compact(have[0]["value"]))
	return nil
}

var usedFlag = &cli.BoolFlag{Name: "used", Usage: "a row for each limit, with its use; the default at a terminal"}

// showsUse reports whether to list the use of limits. Scripts get RabbitMQ's output unless they ask.
func (c *call) showsUse() bool { return c.human || c.flags.Bool("used") }

// listUse prints a row for each limit in the API's list at a path. kind is vhost-limits or user-limits.
func (c *call) listUse(kind, at string) error {
	have, err := get[[]object](c, at+"?used=true")
	if err != nil {
		return err
	}
	owner := strings.TrimSuffix(kind, "-limits")
	var rows [][]any
	for _, o := range have {
		limits, _ := o["value"].(object)
		used, shown := o["used"].(object)
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			if number(limits[name]) >= 0 { // else there is no limit
				var use any = "" // only a monitoring user sees the use of other users
				if shown {
					use = number(used[name])
				}
				rows = append(rows, []any{o[owner], name, limits[name], use})
			}
		}
	}
	return c.rows([]string{owner, "limit", "value", "used"}, rows)
}

func (c *call) listLimits(kind, owner string) error {
	if c.showsUse() {
		return c.listUse(kind, "/"+kind)
	}
	have, err := get[[]object](c, "/"+kind)
	if err != nil {
		return err
	}
	return c.list([]column{{owner, nil}, {"limits", inJSON("value")}}, have)
}

// inJSON returns a column that prints a member as JSON.
func inJSON(name string) func(object) any {
	return func(o object) any {
		if n, ok := o[name].(json.Number); ok {
			return n.String()
		}
		return compact(o[name])
	}
}
