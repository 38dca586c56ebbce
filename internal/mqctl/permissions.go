package mqctl

import (
	"net/http"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var permissionVerbs = []verb{
	{name: "set_permissions", tools: ctl, group: "Access control", args: "<username> <configure> <write> <read>",
		about: "Sets a user's permissions to configure, write and read in a virtual host",
		more: `Each permission is a regular expression for names of queues and exchanges; an empty one matches none.

    $ mqctl set_permissions --vhost shop ann '^ann\.' '.*' '.*'`,
		run: func(c *call) error {
			c.say(`Setting permissions for user "%s" in vhost "%s" ...`, c.args[0], c.vhost)
			return c.grant(c.api.Put(c, path("permissions", c.vhost, c.args[0]),
				object{"configure": c.args[1], "write": c.args[2], "read": c.args[3]}))
		}},
	{name: "clear_permissions", tools: ctl, group: "Access control", args: "<username>",
		about: "Removes a user's permissions in a virtual host",
		run: func(c *call) error {
			c.say(`Clearing permissions for user "%s" in vhost "%s" ...`, c.args[0], c.vhost)
			return unlessGone(c.api.Delete(c, path("permissions", c.vhost, c.args[0])))
		}},
	{name: "list_permissions", tools: ctl | diagnostics, group: "Access control",
		about: "Lists the permissions in a virtual host",
		run: func(c *call) error {
			c.say(`Listing permissions for vhost "%s" ...`, c.vhost)
			return c.listInVHost("/permissions", members("user configure write read"))
		}},
	{name: "list_user_permissions", tools: ctl | diagnostics, group: "Access control", args: "<username>",
		about: "Lists a user's permissions in all virtual hosts",
		run: func(c *call) error {
			c.say(`Listing permissions for user "%s" ...`, c.args[0])
			return c.listOfUser("permissions", "vhost configure write read")
		}},
	{name: "set_topic_permissions", tools: ctl, group: "Access control", args: "<username> <exchange> <write> <read>",
		about: "Sets the routing keys that a user may publish and bind with on a topic exchange",
		more: `The regular expressions may contain {username}, {vhost} and, for MQTT, {client_id}.

    $ mqctl set_topic_permissions ann amq.topic '^{username}\.' '.*'`,
		run: func(c *call) error {
			c.say(`Setting topic permissions on "%s" for user "%s" in vhost "%s" ...`, c.args[1], c.args[0], c.vhost)
			return c.grant(c.api.Put(c, path("topic-permissions", c.vhost, c.args[0]),
				object{"exchange": c.args[1], "write": c.args[2], "read": c.args[3]}))
		}},
	{name: "clear_topic_permissions", tools: ctl, group: "Access control", args: "<username> [<exchange>]",
		about: "Removes a user's topic permissions for one exchange, or for all",
		run: func(c *call) error {
			where := path("topic-permissions", c.vhost, c.args[0])
			if len(c.args) > 1 {
				c.say(`Clearing topic permissions on "%s" for user "%s" in vhost "%s" ...`,
					c.args[1], c.args[0], c.vhost)
				where += path(c.args[1])
			} else {
				c.say(`Clearing topic permissions for user "%s" in vhost "%s" ...`, c.args[0], c.vhost)
			}
			return unlessGone(c.grant(c.api.Delete(c, where)))
		}},
	{name: "list_topic_permissions", tools: ctl | diagnostics, group: "Access control",
		about: "Lists topic permissions in a virtual host",
		run: func(c *call) error {
			c.say(`Listing topic permissions for vhost "%s" ...`, c.vhost)
			return c.listInVHost("/topic-permissions", members("user exchange write read"))
		}},
	{name: "list_user_topic_permissions", tools: ctl | diagnostics, group: "Access control", args: "<username>",
		about: "Lists a user's topic permissions in all virtual hosts",
		run: func(c *call) error {
			c.say(`Listing topic permissions for user "%s" ...`, c.args[0])
			c.noHeader = true // a quirk
			return c.listOfUser("topic-permissions", "vhost exchange write read")
		}},
}

// grant translates the error of a change of permissions to the text of RabbitMQ's tools: the vhost or the user does not
// exist.
func (c *call) grant(err error) error {
	if status := client.Refused(err); status != http.StatusNotFound && status != http.StatusBadRequest {
		return err
	}
	if ok, e := c.exists(path("vhosts", c.vhost)); e == nil && !ok {
		return failed(exitUnavailable, "Virtual host %s does not exist", c.vhost)
	}
	if ok, e := c.exists(path("users", c.args[0])); e == nil && !ok {
		return failed(exitNoUser, "User %s does not exist", c.args[0])
	}
	return err
}

// listInVHost lists the objects of one kind in the vhost.
func (c *call) listInVHost(kind string, columns []column) error {
	if err := c.needVHost(c.vhost); err != nil {
		return err
	}
	all, err := get[[]object](c, kind)
	if err != nil {
		return err
	}
	var here []object
	for _, o := range all {
		if o["vhost"] == c.vhost {
			here = append(here, o)
		}
	}
	return c.list(columns, here)
}

func (c *call) listOfUser(kind, columns string) error {
	all, err := get[[]object](c, path("users", c.args[0], kind))
	if err != nil {
		return c.user(err)
	}
	return c.list(members(columns), all)
}
