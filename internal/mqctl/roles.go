package mqctl

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mqctl/role"
)

var roleFlags = []cli.Flag{
	&cli.StringFlag{Name: "role", Usage: "`ROLE`: " + strings.Join(role.Names, ", ")},
	&cli.StringSliceFlag{Name: "topic", Usage: "`NAME` of a topic; for a device, a filter of MQTT. May be repeated"},
	&cli.StringSliceFlag{Name: "group",
		Usage: "`NAME` of a group of RocketMQ, or a shared one of Kafka. May be repeated"},
	&cli.StringSliceFlag{Name: "queue", Usage: "`NAME` of a queue. May be repeated"},
	&cli.StringSliceFlag{Name: "exchange", Usage: "`NAME` of an exchange. May be repeated"},
	clientIDFlag,
	&cli.BoolFlag{Name: "read-only", Usage: "a device may subscribe, but not publish"},
}

var clientIDFlag = &cli.StringFlag{Name: "client-id", Usage: "`ID` of an MQTT client", DefaultText: "the user's name"}

const rolesHelp = `
A role becomes ordinary permissions in the vhost of -p:

    app        everything in the vhost
    producer   publishes to its --topic, --queue or --exchange
    consumer   reads its --topic or --queue, and binds that queue to its --exchange
    device     an MQTT client with the user's name as its client id, and the topics devices/NAME/# or its --topic
    monitor    sees the web pages and the statistics, but no message
    admin      everything, also users and the cluster
`

var roleVerbs = []verb{
	{name: "user add", group: "Users", args: "<username> [<password>]", about: "Creates a user with a role",
		more: rolesHelp + `
If no password is given, it is read from standard input.

    $ mqctl user add meter7 --role device
    $ mqctl user add shop s3cret --role producer --topic orders`,
		flags: roleFlags, run: addUserWithRole},
	{name: "user grant", group: "Users", args: "<username>", about: "Adds a role to what a user may do",
		more: rolesHelp + `
To take rights away, run 'mqctl clear_permissions' and grant the remaining roles again.

    $ mqctl user grant shop --role consumer --queue invoices`,
		flags: roleFlags, run: func(c *call) error {
			more, err := c.roleRights()
			if err != nil {
				return err
			}
			return c.grantRights(more)
		}},
	{name: "user describe", group: "Users", args: "<username>", about: "Shows what a user may do, and its clients",
		run: describeUser},
	{name: "user can", group: "Users", args: "<username> <action> <destination>",
		about: "Says whether a user may do something, or else why not; exits with 77 for no",
		more: `
The action is publish, consume or configure. The destination is a topic, a queue, an exchange or a topic of MQTT, as for
'mqctl pub'. This works for the users of any back end; 'mqctl explain_access' has the details.

    $ mqctl user can shop publish orders
    $ mqctl user can meter7 consume 'devices/meter7/#'`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "key", Usage: "the routing `KEY`, for a topic exchange"},
			&cli.StringFlag{Name: "group", Usage: "`NAME` of the consumer group, for a topic"}, clientIDFlag,
		},
		run: userCan},
}

// roleRights returns the rights of the role in the options.
func (c *call) roleRights() (role.Rights, error) {
	f := c.flags
	if !f.IsSet("role") {
		return role.Rights{}, c.badArguments(exitUsage, "--role is missing: %s", strings.Join(role.Names, ", "))
	}
	rights, err := role.Role{
		Name: f.String("role"), Topics: f.StringSlice("topic"), Groups: f.StringSlice("group"),
		Queues: f.StringSlice("queue"), Exchanges: f.StringSlice("exchange"), ClientID: f.String("client-id"),
		ReadOnly: f.Bool("read-only"),
	}.Rights(c.args[0])
	if err != nil {
		return rights, c.badArguments(exitUsage, "%v", err)
	}
	return rights, c.needVHost(c.vhost)
}

func addUserWithRole(c *call) error {
	if !slices.ContainsFunc(roleFlags, func(f cli.Flag) bool { return c.flags.IsSet(f.Names()[0]) }) {
		if err := c.createUser(); err != nil {
			return err
		}
		c.say("The user may do nothing yet. 'mqctl help user grant' lists the roles.")
		return nil
	}
	rights, err := c.roleRights()
	if err == nil {
		err = c.createUser()
	}
	if err != nil {
		return err
	}
	return c.grantRights(rights)
}

// rightsOf returns the rights of the user in the first argument, by vhost, and that user.
func (c *call) rightsOf() (map[string]role.Rights, object, error) {
	user, err := get[object](c, path("users", c.args[0]))
	if err != nil {
		return nil, nil, c.user(err)
	}
	type entry struct {
		role.Permission
		VHost, Exchange string
	}
	all := map[string]role.Rights{}
	for _, kind := range []string{"permissions", "topic-permissions"} {
		var entries []entry
		if err := c.api.Get(c, path("users", c.args[0], kind), &entries); err != nil {
			return nil, nil, err
		}
		for _, e := range entries {
			r := all[e.VHost]
			if r.Keys == nil {
				r.Keys = map[string]role.Permission{}
			}
			if kind == "permissions" {
				r.Permission = e.Permission
			} else {
				r.Keys[e.Exchange] = e.Permission
			}
			all[e.VHost] = r
		}
	}
	return all, user, nil
}

// grantRights adds rights to those of the user in the first argument. The limits on keys come first, so that the user
// never has more than the result, even if the command is interrupted.
func (c *call) grantRights(more role.Rights) error {
	name := c.args[0]
	all, user, err := c.rightsOf()
	if err != nil {
		return err
	}
	was := all[c.vhost]
	was.Tags = tagsOf(user["tags"])
	now := was.Add(more)
	for exchange, keys := range now.Keys {
		if old, limited := was.Keys[exchange]; err == nil && (!limited || old != keys) {
			err = c.api.Put(c, path("topic-permissions", c.vhost, name),
				object{"exchange": exchange, "write": keys.Write, "read": keys.Read})
		}
	}
	for exchange := range was.Keys {
		if _, stays := now.Keys[exchange]; err == nil && !stays {
			err = c.api.Delete(c, path("topic-permissions", c.vhost, name, exchange))
		}
	}
	if err == nil {
		err = c.api.Put(c, path("permissions", c.vhost, name), now.Permission)
	}
	if err == nil && len(now.Tags) > len(was.Tags) {
		err = c.changeUser(func(u object) error { u["tags"] = strings.Join(now.Tags, ","); return nil })
	}
	if err != nil {
		return err
	}
	if len(now.Tags) > 0 {
		c.say("%s has the tags %s.", name, strings.Join(now.Tags, ", "))
	}
	for _, line := range inWords(name, c.vhost, now) {
		c.say("%s", line)
	}
	if c.flags.String("role") == "device" {
		return nil
	}
	for _, topic := range c.flags.StringSlice("topic") {
		c.adviseOnTopic(topic)
		c.warnOfPartition(topic)
	}
	for _, group := range c.flags.StringSlice("group") {
		c.warnOfPartition(group)
		retries, _, ok := role.GroupTopics(group)
		if other, alike := strings.CutSuffix(group, "-0"); ok && alike {
			c.say("Warning: the role covers the retries of a group %s too, whose stream is named %s.", other, retries)
		}
	}
	return nil
}

// warnOfPartition says if a name in a role is that of a partition of another topic.
func (c *call) warnOfPartition(name string) {
	at := strings.LastIndexByte(name, '-')
	if at <= 0 {
		return
	}
	isQueue, _ := c.exists(path("queues", c.vhost, name))
	if inTopic, _ := c.exists(path("topics", c.vhost, name[:at])); isQueue && inTopic {
		c.say("Warning: the role covers %s too, which is a partition of the topic %s.", name, name[:at])
	}
}

// adviseOnTopic says if a role's topic is missing, or if the role covers more than that topic. The role is granted by
// now, so an error only leaves the advice out.
func (c *call) adviseOnTopic(topic string) {
	if found, err := c.exists(path("topics", c.vhost, topic)); !found && err == nil {
		c.say("The topic %s does not exist yet, and this role cannot create it: run 'mqctl topic create %[1]s'.", topic)
	}
	query := url.Values{
		"name": {role.TopicPattern(topic)}, "use_regex": {"true"}, "page": {"1"}, "hide_parts": {"true"},
		"columns": {"name"},
	}
	for _, kind := range []string{"queue", "exchange"} {
		page, _ := get[object](c, path(kind+"s", c.vhost)+"?"+query.Encode())
		for _, o := range objectsOf(page["items"]) {
			if o["name"] != topic {
				c.say("Warning: the role covers the %s %s too, which is named like a partition.", kind, o["name"])
			}
		}
	}
}

// inWords returns some lines about a user's rights in a vhost.
func inWords(user, vhost string, r role.Rights) []string {
	lines := r.Explain()
	if lines == nil {
		lines = []string{"neither write nor read"}
	}
	out := []string{fmt.Sprintf("In the vhost %s, %s may", vhost, user)}
	for _, line := range lines {
		out = append(out, "  "+strings.ReplaceAll(line, "{username}", user))
	}
	return out
}

func describeUser(c *call) error {
	name := c.args[0]
	rights, u, err := c.rightsOf()
	if err != nil {
		return err
	}
	return c.showSheet(u, func(s *sheet) {
		s.fact("User", name)
		s.fact("Tags", namesOf("tags")(u))
		for _, vhost := range slices.Sorted(maps.Keys(rights)) {
			lines := inWords(name, vhost, rights[vhost])
			for i, line := range lines {
				lines[i] = escaped(line)
			}
			s.failure = cmp.Or(s.failure, s.print("\n%s", strings.Join(lines, "\n")))
		}
		s.tableAt("Permissions", members("vhost configure write read"), path("users", name, "permissions"))
		s.tableAt("Topic permissions", members("vhost exchange write read"), path("users", name, "topic-permissions"))
		s.tableAt("Clients", pick(clientColumns, "name protocol address vhost age"),
			path("connections", "username", name))
	})
}
