package mqctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// This file has the grammar for people, NOUN VERB, and its verbs about queues, users, nodes and backups. Where one of
// RabbitMQ's verbs does the same, both names run the same code.

// nouns are the first words of that grammar, in the order of the help.
var nouns = strings.Fields("queue topic group client device user key node backup context")

// A synonym is a further name of a verb.
type synonym struct {
	name, of string
	destroys bool // data, so it asks for the name in its first argument
}

var synonyms = []synonym{
	{"queue delete", "delete_queue", true}, {"queue purge", "purge_queue", true}, {"queue peek", "peek", false},
	{"queue move", "move_messages", false}, {"queue alter", "alter_queue", false},
	{"device list", "list_mqtt_sessions", false}, {"device delete", "delete_mqtt_session", true},
	{"user list", "list_users", false}, {"user delete", "delete_user", true},
	{"user password", "change_password", false}, {"user permit", "set_permissions", false},
	{"user tag", "set_user_tags", false},
	{"node list", "cluster_status", false}, {"node describe", "status", false}, {"node drain", "drain", false},
	{"node revive", "revive", false},
	{"backup create", "backup", false}, {"backup list", "list_backups", false}, {"backup restore", "restore", false},
	{"backup forget", "forget_backups", false},
}

// withSynonyms returns table and the verbs for its synonyms.
func withSynonyms(table []verb) []verb {
	for _, s := range synonyms {
		v := *find(table, s.of)
		v.name, v.tools, v.sameAs = s.name, 0, s.of
		v.more = strings.ReplaceAll(v.more, "$ mqctl "+s.of+" ", "$ mqctl "+s.name+" ")
		if s.destroys {
			v.flags, v.run = append(slices.Clip(v.flags), yesFlag), afterConfirmation(v.run)
		}
		table = append(table, v)
	}
	return table
}

var yesFlag = &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for a confirmation"}

// afterConfirmation returns a verb's function that first makes the user type the name in the first argument. The
// question includes the notes.
func afterConfirmation(run func(*call) error, notes ...string) func(*call) error {
	return func(c *call) error {
		about := strings.Join(append([]string{c.verb.about + ". This cannot be undone."}, notes...), "\n")
		question := fmt.Sprintf("%s\nTo go on, type '%s':", about, escaped(c.args[0]))
		if err := c.confirmWith(c.args[0], question, "it goes ahead"); err != nil {
			return err
		}
		return run(c)
	}
}

var nounVerbs = slices.Concat(topicVerbs, groupVerbs, clientVerbs, contextVerbs, shellVerbs, roleVerbs, []verb{
	{name: "queue list", group: "Queues", args: "[<column>] ...",
		about: "Lists queues with their backlogs and rates",
		columns: append(members("name type state consumers policy leader"), column{"ready", ready},
			column{"unacked", from("messages_unacknowledged")}, rateIn, rateOut,
			column{"oldest", spanOf("oldest_message_age", time.Millisecond)}),
		defaults: "name type state ready unacked consumers in/s out/s oldest",
		more:     "The partitions of topics and the sessions of devices are left out, unless --all is given.",
		flags:    []cli.Flag{&cli.BoolFlag{Name: "all", Usage: "also list partitions and sessions"}},
		run: func(c *call) error {
			return c.listAt(fmt.Sprint(path("queues", c.vhost), "?hide_parts=", !c.flags.Bool("all")))
		}},
	{name: "queue describe", group: "Queues", args: "<queue>",
		about: "Shows a queue with its settings, bindings, consumers and problems", run: describeQueue},
	{name: "queue create", group: "Queues", args: "<queue> [<argument>] ...", about: "Creates a durable queue",
		more: `
An argument is NAME=VALUE.

    $ mqctl queue create orders x-queue-type=quorum x-max-length=100000`,
		run: createQueue},
}, keyVerbs)

// Columns of many lists.
var (
	rateIn  = column{"in/s", rateAt("message_stats.publish_details.rate")}
	rateOut = column{"out/s", rateAt("message_stats.deliver_get_details.rate")}
)

// ready returns the backlog of a queue. The messages of a stream are none.
func ready(q object) any {
	if q["type"] == "stream" {
		return nil
	}
	return q["messages_ready"]
}

func rateAt(name string) func(object) any {
	return func(o object) any {
		rate, _ := json.Number(text(o, name)).Float64() // 0 if there is none
		return int64(math.Ceil(rate))
	}
}

// spanOf returns a column that shows a number of units as a duration.
func spanOf(name string, unit time.Duration) func(object) any {
	return func(o object) any {
		if member(o, name) == nil {
			return nil
		}
		return readableSpan(time.Duration(number(member(o, name))) * unit)
	}
}

// ageOf returns a column that shows the time since a member in Unix milliseconds.
func ageOf(name string) func(object) any {
	return func(o object) any { return readableSpan(max(0, time.Since(time.UnixMilli(number(o[name]))))) }
}

// namesOf returns a column that shows a list of names on one line.
func namesOf(name string) func(object) any {
	return func(o object) any {
		all, _ := o[name].([]any)
		return strings.Join(plainRow(all), ",")
	}
}

// listAt prints the list at a path of the API. Without columns in the command, JSON has all of them.
func (c *call) listAt(where string) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	if c.format == "json" && len(c.args) == 0 {
		columns = c.verb.columns
	}
	all, err := get[[]object](c, where)
	if err != nil {
		return c.orMissing("", "", err)
	}
	return c.list(columns, all)
}

// orMissing returns err, with a plain text if err says that the vhost, or the object of a kind, does not exist.
func (c *call) orMissing(kind, name string, err error) error {
	if client.Refused(err) != http.StatusNotFound {
		return err
	}
	if found, _ := c.exists(path("topics", c.vhost) + "?columns=name"); !found || kind == "" {
		return failed(exitData, "there is no vhost '%s'", c.vhost)
	}
	return failed(exitData, "there is no %s '%s' in vhost '%s'", kind, name, c.vhost)
}

// A sheet prints the description of one object. It keeps the first error.
type sheet struct {
	*call
	failure error
}

// showSheet prints o: as JSON if that is the format, and otherwise by calling print.
func (c *call) showSheet(o object, print func(*sheet)) error {
	if c.format == "json" {
		return c.answer("", o)
	}
	c.human = c.format == "" // columns are aligned in a file too
	s := &sheet{call: c}
	print(s)
	return s.failure
}

// fact prints a line, unless the value is empty.
func (s *sheet) fact(label string, value any) {
	if text := escaped(plain(value)); text != "" {
		s.failure = cmp.Or(s.failure, s.print("%-12s %s", label, text))
	}
}

// table prints a list under a heading, unless the list is empty.
func (s *sheet) table(heading string, columns []column, rows []object) {
	if len(rows) > 0 {
		s.failure = cmp.Or(s.failure, s.print("\n%s", heading), s.list(columns, rows))
	}
}

// tableAt is table for a list of the API.
func (s *sheet) tableAt(heading string, columns []column, where string) {
	rows, err := get[[]object](s.call, where)
	s.failure = cmp.Or(s.failure, err)
	s.table(heading, columns, rows)
}

// findings prints the findings of the doctor whose member has a value.
func (s *sheet) findings(name, value string) {
	d, err := get[object](s.call, "/doctor?limit=100")
	s.failure = cmp.Or(s.failure, err)
	for _, f := range objectsOf(d["findings"]) {
		if f[name] == value && cmp.Or(text(f, "vhost"), s.vhost) == s.vhost {
			s.failure = cmp.Or(s.failure, s.print("\n%s", strings.Join(findingLines(f), "\n")))
		}
	}
}

func describeQueue(c *call) error {
	name := c.args[0]
	q, err := get[object](c, path("queues", c.vhost, name))
	if err != nil {
		return c.orMissing("queue", name, err)
	}
	return c.showSheet(q, func(s *sheet) {
		s.fact("Queue", fmt.Sprintf("%s (%s, %s)", name, text(q, "type"), text(q, "state")))
		s.fact("Messages", fmt.Sprintf("%d ready, %d unacknowledged", number(q["messages_ready"]),
			number(q["messages_unacknowledged"])))
		s.fact("Oldest", spanOf("oldest_message_age", time.Millisecond)(q))
		s.fact("Rates", fmt.Sprintf("%d/s in, %d/s out", rateIn.of(q), rateOut.of(q)))
		s.fact("Leader", q["node"])
		s.fact("Replicas", cmp.Or(namesOf("members")(q), namesOf("slave_nodes")(q)))
		s.fact("Policy", q["policy"])
		settings := func(label, name string) {
			if o, _ := q[name].(object); len(o) > 0 {
				s.fact(label, compact(o))
			}
		}
		settings("From policy", "effective_policy_definition")
		settings("Arguments", "arguments")
		bindings, err := get[[]object](c, path("queues", c.vhost, name, "bindings"))
		s.failure = cmp.Or(s.failure, err)
		s.table("Bindings", members("source routing_key"),
			slices.DeleteFunc(bindings, func(b object) bool { return b["source"] == "" }))
		s.table("Consumers", []column{
			{"client", func(o object) any {
				return cmp.Or(text(o, "channel_details.client_name"), text(o, "channel_details.connection_name"))
			}},
			{"tag", from("consumer_tag")}, {"prefetch", from("prefetch_count")},
			{"unacked", from("messages_unacknowledged")},
		}, objectsOf(q["consumer_details"]))
		s.findings("queue", name)
	})
}

// assignments parses words of the form NAME=VALUE.
func (c *call) assignments(words []string, value func(string) any) (object, error) {
	all := object{}
	for _, word := range words {
		name, text, ok := strings.Cut(word, "=")
		if !ok || name == "" {
			return nil, c.badArguments(exitUsage, "'%s' is not NAME=VALUE", word)
		}
		all[name] = value(text)
	}
	return all, nil
}

// numberOrText returns a whole number or a boolean as such, and any other text as a string.
func numberOrText(text string) any {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return text
}

func createQueue(c *call) error {
	arguments, err := c.assignments(c.args[1:], numberOrText)
	if err != nil {
		return err
	}
	arguments = term.Sizes(arguments)
	c.say("Creating queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
	err = c.api.Put(c, path("queues", c.vhost, c.args[0]), object{"durable": true, "arguments": arguments})
	return c.orMissing("", "", err)
}

// pick returns some of the columns, by their names.
func pick(all []column, names string) (some []column) {
	for name := range strings.FieldsSeq(names) {
		some = append(some, all[slices.IndexFunc(all, func(col column) bool { return col.name == name })])
	}
	return some
}
