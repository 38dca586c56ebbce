package mqctl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// alterFlags are the options of all changes of a queue. The API has the same names, with underscores.
var alterFlags = []cli.Flag{
	&cli.BoolFlag{Name: "dry-run", Usage: "only show the effects"},
	&cli.BoolFlag{Name: "drop-messages", Usage: "allow a change that drops messages"},
	&cli.BoolFlag{Name: "cancel-consumers", Usage: "allow a change that cancels or breaks consumers"},
}

var alterVerbs = []verb{
	{name: "alter_queue", tools: ctl | queues, group: "Queues", args: "<queue> <arguments>", warrenOnly: true,
		about: "Sets and removes arguments of a queue while it runs",
		more: `
Only the named arguments change, and null removes an argument. Messages, bindings and consumers stay. A declaration of
the queue as it was before still succeeds.

    $ mqctl alter_queue orders '{"x-max-length": 5000, "x-message-ttl": null}' --dry-run`,
		flags: alterFlags,
		run:   func(c *call) error { return c.alterQueue(object{}, c.args[1:]) }},
	{name: "convert_queue", tools: ctl | queues, group: "Queues", args: "<queue> <type> [<arguments>]",
		warrenOnly: true,
		about:      "Changes the type of a queue while it runs: to classic, quorum or stream",
		more: `
The command returns when the new replicas are in sync. A stream cannot become a queue again. The arguments are as for
alter_queue, and change together with the type.

    $ mqctl convert_queue orders quorum
    $ mqctl convert_queue events stream '{"x-message-ttl": null, "x-max-age": "7D"}'`,
		flags: alterFlags,
		run:   func(c *call) error { return c.alterQueue(object{"type": c.args[1]}, c.args[2:]) }},
	{name: "rename_queue", tools: ctl | queues, group: "Queues", args: "<queue> <name>", warrenOnly: true,
		about: "Renames a queue while it runs, and keeps the old name as an alias",
		more: `
Clients that use the old name go on working. Policies and permissions match the new name: --dry-run shows which of them
would match differently.

    $ mqctl rename_queue orders shop.orders --dry-run`,
		flags: append(slices.Clip(alterFlags), &cli.BoolFlag{Name: "no-alias", Usage: "free the old name at once"}),
		run: func(c *call) error {
			return c.alterQueue(object{"name": c.args[1], "no_alias": c.flags.Bool("no-alias")}, nil)
		}},
	{name: "list_queue_aliases", tools: ctl | queues, group: "Queues", args: "[<column>] ...", warrenOnly: true,
		about:   "Lists the old names of renamed queues",
		columns: members("alias queue vhost"), defaults: "alias queue",
		run: listQueueAliases},
	{name: "delete_queue_alias", tools: ctl | queues, group: "Queues", args: "<alias>", warrenOnly: true,
		about: "Frees the old name of a renamed queue",
		more: `
The queue stays. Messages to the old name then reach no queue, and a declaration of that name creates a new queue.`,
		run: deleteQueueAlias},
}

// alterQueue sends a change of the queue in the first argument. arguments has at most one element, a JSON object.
func (c *call) alterQueue(change object, arguments []string) error {
	name, dry := c.args[0], c.flags.Bool("dry-run")
	for _, given := range arguments {
		v, _ := asJSON(given)
		o, ok := v.(object)
		if !ok {
			return failed(exitData, `the arguments must be a JSON object in quotes, like '{"x-max-length": 100}'`)
		}
		change["arguments"] = term.Sizes(o)
	}
	for _, f := range alterFlags {
		option := f.Names()[0]
		change[strings.ReplaceAll(option, "-", "_")] = c.flags.Bool(option)
	}
	var result object
	request := client.Request{Method: http.MethodPatch, Path: path("queues", c.vhost, name), In: change, Out: &result}
	if err := c.api.Do(c, request); err != nil {
		return c.alterFailure(name, err)
	}
	heading := fmt.Sprintf("Changed queue '%s' in vhost '%s':", name, c.vhost)
	if dry {
		heading = fmt.Sprintf("Dry run. Queue '%s' in vhost '%s' would change as follows:", name, c.vhost)
	}
	lines := changeLines(result)
	if lines == nil {
		heading = fmt.Sprintf("Queue '%s' in vhost '%s' is like that already", name, c.vhost)
	}
	lines = append([]string{heading}, lines...)
	for i, line := range lines {
		lines[i] = escaped(line)
	}
	err := c.answer(strings.Join(lines, "\n  "), result)
	from, to := text(result, "before.type"), text(result, "after.type")
	converts := change["type"] != nil || from != to        // a repeated conversion waits too
	if err != nil || dry || !converts || to == "classic" { // a classic queue's mirrors may wait for sync_queue
		return err
	}
	if err := c.awaitReplicas(text(result, "after.name"), func() error { return nil }); err != nil {
		fmt.Fprintln(c.err, "The queue is converted, but its replicas may not be in sync yet.")
		return err
	}
	return nil
}

// alterFailure gives the refusal of a change its exit status, and names options instead of the API's members.
func (c *call) alterFailure(name string, err error) error {
	var refused *client.Refusal
	switch {
	case !errors.As(err, &refused):
		return err
	case refused.Status == http.StatusNotFound && refused.Reason == "Not Found":
		return failed(exitData, "no queue '%s' in vhost '%s'", name, c.vhost)
	case refused.Status == http.StatusBadRequest:
		return failed(exitData, "%v", err)
	case refused.Kind == "name_taken":
		return failed(exitSoftware, "%v", err)
	}
	if harm, ok := strings.CutSuffix(refused.Reason, refused.Kind+" allows that"); ok {
		return failed(exitUnavailable, "%s--%s allows that", harm, strings.ReplaceAll(refused.Kind, "_", "-"))
	}
	return err
}

// changeLines describes the result of a change. The result is nil if nothing changes.
func changeLines(result object) (lines []string) {
	compare := func(what string, before, after any) {
		show := func(v any) string {
			if v == nil {
				return "(none)"
			}
			return compact(v)
		}
		if show(before) != show(after) {
			lines = append(lines, fmt.Sprintf("%s: %s -> %s", what, show(before), show(after)))
		}
	}
	before, _ := result["before"].(object)
	after, _ := result["after"].(object)
	compareMembers := func(prefix, name string) {
		was, _ := before[name].(object)
		is, _ := after[name].(object)
		keys := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			if key != "x-queue-type" { // the type has its own line
				compare(prefix+key, was[key], is[key])
			}
		}
	}
	compare("name", before["name"], after["name"])
	compare("type", before["type"], after["type"])
	compareMembers("", "arguments")
	compare("aliases", before["aliases"], after["aliases"])
	compare("replicated", before["replicated"], after["replicated"])
	compare("policy", before["policy"], after["policy"])
	compare("operator policy", before["operator_policy"], after["operator_policy"])
	compareMembers("policy key ", "effective_policy_definition")
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for _, p := range objectsOf(result["permissions"]) {
		for _, how := range []string{"gained", "lost"} {
			if which := list(p[how]); which != nil {
				add("permissions %s by user '%s': %s", how, p["user"], strings.Join(which, ", "))
			}
		}
	}
	if number(result["messages_dropped"]) > 0 {
		add("drops %s", result["drop_reason"])
	}
	for _, c := range objectsOf(result["consumers_cancelled"]) {
		add("breaks consumer '%s' on %s: %s", c["consumer_tag"], c["connection_name"], c["reason"])
	}
	for _, note := range list(result["notes"]) {
		add("note: %s", note)
	}
	return lines
}

// leaderTimeout is how long awaitReplicas waits for a queue without a leader.
const leaderTimeout = 20 * time.Second

// awaitReplicas waits until the running replicas of a queue are in sync, however long the copying takes. It calls begin
// for each leader that the queue has meanwhile.
func (c *call) awaitReplicas(name string, begin func() error) error {
	for led, leader := time.Now(), ""; ; {
		sync, err := get[object](c, path("warren", "queues", c.vhost, name, "sync"))
		switch state := text(sync, "state"); {
		case err != nil:
			return err
		case state == "down" && time.Since(led) > leaderTimeout:
			return failed(exitUnavailable, "the queue is down; 'mqctl doctor' says why")
		case state == "down":
		case list(sync["behind"]) == nil:
			for _, node := range list(sync["down"]) {
				fmt.Fprintf(c.err, "Warning: node %s is down, so its replica is not in sync\n", escaped(node))
			}
			return nil
		case text(sync, "leader") != leader:
			leader, err = text(sync, "leader"), begin()
			fallthrough
		default:
			led = time.Now()
		}
		if err := cmp.Or(err, c.pause(100)); err != nil {
			return err
		}
	}
}

func listQueueAliases(c *call) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing queue aliases for vhost %s ...", c.vhost)
	if err := c.needVHost(c.vhost); err != nil {
		return err
	}
	all, err := get[[]object](c, path("queue-aliases", c.vhost))
	if err != nil {
		return err
	}
	return c.list(columns, all)
}

func deleteQueueAlias(c *call) error {
	c.say("Deleting queue alias '%s' on vhost '%s' ...", c.args[0], c.vhost)
	err := c.api.Delete(c, path("queue-aliases", c.vhost, c.args[0]))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, "there is no alias '%s' in vhost '%s'; 'mqctl list_queue_aliases' lists the aliases",
			c.args[0], c.vhost)
	}
	return err
}
