package mqctl

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// The verbs of rabbitmqadmin. Their arguments are a kind of object and its attributes, as name=value.
var objectVerbs = []verb{
	{name: "list", tools: admin, group: "Objects", args: "<kind> [<column>] ...", flags: tableFlags, run: listObjects,
		about: "Lists objects of a kind: " + strings.Join(kindNames(listed), ", "),
		more: `Without columns it shows the most common ones, and with --depth 2 all.

    $ mqctl list queues name messages message_stats.publish_details.rate --sort messages --sort-reverse`},
	{name: "show", tools: admin, group: "Objects", args: "<kind> [<column>] ...", flags: tableFlags,
		about: "Shows the overview", run: showOverview},
	{name: "declare", tools: admin, group: "Objects", args: "<kind> <name=value> ...",
		about: "Creates or changes an object",
		more: kindsHelp(declared) + "\n\n    $ mqctl declare queue name=orders arguments='{\"x-max-length\": 1000}'\n" +
			"    $ mqctl declare binding source=amq.topic destination=orders routing_key='order.#'",
		run: func(c *call) error { return c.onObject(declared, "declared") }},
	{name: "delete", tools: admin, group: "Objects", args: "<kind> <name=value> ...",
		about: "Deletes an object", more: kindsHelp(deleted),
		run: func(c *call) error { return c.onObject(deleted, "deleted") }},
	{name: "close", tools: admin, group: "Objects", args: "<kind> <name=value> ...",
		about: "Closes a connection", more: kindsHelp(closed),
		run: func(c *call) error { return c.onObject(closed, "closed") }},
	{name: "purge", tools: admin, group: "Objects", args: "<kind> <name=value> ...",
		about: "Removes the messages of a queue", more: kindsHelp(purged),
		run: func(c *call) error { return c.onObject(purged, "purged") }},
	{name: "publish", tools: admin, group: "Objects", args: "<name=value> ...", about: "Publishes a message",
		more: kindsHelp([]kind{published}) + `

If no payload is given, it is read from standard input.

    $ mqctl publish routing_key=orders payload='{"id": 1}' properties='{"delivery_mode": 2}'`,
		run: publish},
	{name: "get", tools: admin, group: "Objects", args: "<name=value> ...", flags: tableFlags,
		about: "Gets messages from a queue, and requeues them by default",
		more: kindsHelp([]kind{fetched}) + `

Values of ackmode are ack_requeue_true, ack_requeue_false, reject_requeue_true and reject_requeue_false.

    $ mqctl get queue=orders count=5`,
		run: getMessages},
	{name: "export", tools: admin, group: "Objects", args: "<file>",
		about: "Exports definitions to a file", run: exportDefinitions},
	{name: "import", tools: admin, group: "Objects", args: "<file>",
		about: "Imports definitions from a file", run: importDefinitions},
}

// A kind is a type of object that a verb supports. Attributes are separated by spaces; those with = have a default.
type kind struct {
	name     string
	path     string // {name} is replaced by an attribute
	method   string
	must     string // required attributes; a|b: either attribute
	may      string
	json     string // attributes whose values are JSON
	defaults string // default columns
}

var listed = []kind{
	{name: "bindings", defaults: "source destination routing_key"},
	{name: "channels", defaults: "name user"},
	{name: "connections", defaults: "name user channels"},
	{name: "consumers"},
	{name: "exchanges", defaults: "name type"},
	{name: "nodes", defaults: "name type mem_used"},
	{name: "operator_policies", json: "definition"},
	{name: "parameters", json: "value"},
	{name: "permissions"},
	{name: "policies", json: "definition"},
	{name: "queues", defaults: "name messages"},
	{name: "users"},
	{name: "vhost_limits", json: "value"},
	{name: "vhosts", defaults: "name messages"},
}

// inVHosts are the kinds that can be listed for one vhost.
var inVHosts = []string{"bindings", "consumers", "exchanges", "queues"}

var declared = []kind{
	{name: "binding", method: http.MethodPost, path: "bindings/{vhost}/e/{source}/{to}/{destination}",
		must: "source destination",
		may:  "destination_type=queue routing_key= arguments={}", json: "arguments"},
	{name: "exchange", path: "exchanges/{vhost}/{name}", must: "name type",
		may: "auto_delete=false durable=true internal=false arguments={}", json: "arguments"},
	{name: "operator_policy", path: "operator-policies/{vhost}/{name}", must: "name pattern definition",
		may: "priority=0 apply-to", json: "definition priority"},
	{name: "parameter", path: "parameters/{component}/{vhost}/{name}", must: "component name value", json: "value"},
	{name: "permission", path: "permissions/{vhost}/{user}", must: "vhost user configure write read"},
	{name: "policy", path: "policies/{vhost}/{name}", must: "name pattern definition",
		may: "priority=0 apply-to", json: "definition priority"},
	{name: "queue", path: "queues/{vhost}/{name}", must: "name",
		may: "auto_delete=false durable=true arguments={} node queue_type", json: "arguments"},
	{name: "user", path: "users/{name}", must: "name password|password_hash tags", may: "hashing_algorithm"},
	{name: "vhost", path: "vhosts/{name}", must: "name", may: "tracing description tags default_queue_type"},
	{name: "vhost_limit", path: "vhost-limits/{vhost}/{name}", must: "vhost name value", json: "value"},
}

var deleted = []kind{
	{name: "binding", path: "bindings/{vhost}/e/{source}/{to}/{destination}/{properties_key}",
		must: "source destination_type destination", may: "properties_key=~"},
	{name: "exchange", path: "exchanges/{vhost}/{name}", must: "name"},
	{name: "operator_policy", path: "operator-policies/{vhost}/{name}", must: "name"},
	{name: "parameter", path: "parameters/{component}/{vhost}/{name}", must: "component name"},
	{name: "permission", path: "permissions/{vhost}/{user}", must: "vhost user"},
	{name: "policy", path: "policies/{vhost}/{name}", must: "name"},
	{name: "queue", path: "queues/{vhost}/{name}", must: "name"},
	{name: "user", path: "users/{name}", must: "name"},
	{name: "vhost", path: "vhosts/{name}", must: "name"},
	{name: "vhost_limit", path: "vhost-limits/{vhost}/{name}", must: "vhost name"},
}

var (
	closed    = []kind{{name: "connection", path: "connections/{name}", must: "name"}}
	purged    = []kind{{name: "queue", path: "queues/{vhost}/{name}/contents", must: "name"}}
	published = kind{path: "exchanges/{vhost}/{exchange}/publish", must: "routing_key",
		may: "exchange=amq.default payload payload_encoding=string properties={}", json: "properties"}
	fetched = kind{path: "queues/{vhost}/{queue}/get", must: "queue",
		may: "count=1 ackmode=ack_requeue_true encoding=auto payload_file"}
)

func kindNames(kinds []kind) (out []string) {
	for _, k := range kinds {
		out = append(out, k.name)
	}
	return out
}

// kindsHelp describes the attributes of kinds, optional ones in brackets.
func kindsHelp(kinds []kind) string {
	var b strings.Builder
	for _, k := range kinds {
		b.WriteString("    " + k.name)
		for a := range strings.FieldsSeq(k.must) {
			b.WriteString(" " + a + "=...")
		}
		for a := range strings.FieldsSeq(k.may) {
			name, _, _ := strings.Cut(a, "=")
			b.WriteString(" [" + name + "=...]")
		}
		b.WriteByte('\n')
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// kind returns the kind named by the first argument.
func (c *call) kind(kinds []kind) (kind, error) {
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == c.args[0] })
	if i < 0 {
		return kind{}, c.badArguments(exitUsage, "Type %s not recognised; there are %s",
			c.args[0], strings.Join(kindNames(kinds), ", "))
	}
	return kinds[i], nil
}

// describe parses name=value arguments. It returns the attributes, including defaults, and the API path of the object.
func (c *call) describe(k kind, args []string) (where string, out object, err error) {
	out = object{}
	known := strings.FieldsFunc(k.must, func(r rune) bool { return r == ' ' || r == '|' })
	for a := range strings.FieldsSeq(k.may) {
		name, value, has := strings.Cut(a, "=")
		known = append(known, name)
		if has {
			args = append([]string{name + "=" + value}, args...) // later arguments override earlier ones
		}
	}
	if strings.Contains(k.path, "{vhost}") && !slices.Contains(known, "vhost") {
		out["vhost"] = c.vhost
	}
	for _, a := range args {
		name, value, ok := strings.Cut(a, "=")
		if !ok {
			return "", nil, c.badArguments(exitUsage, `Argument "%s" not in the name=value format`, a)
		}
		if !slices.Contains(known, name) {
			return "", nil, c.badArguments(exitUsage, `Argument "%s" is not recognised; there are %s`,
				name, strings.Join(known, ", "))
		}
		out[name] = value
		if slices.Contains(strings.Fields(k.json), name) {
			out[name], err = asJSON(value)
			if err != nil {
				return "", nil, err
			}
		}
	}
	for a := range strings.FieldsSeq(k.must) {
		if !slices.ContainsFunc(strings.Split(a, "|"), func(n string) bool { return out[n] != nil }) {
			return "", nil, c.badArguments(exitUsage, `mandatory argument "%s" is required`,
				strings.ReplaceAll(a, "|", `" or "`))
		}
	}
	where = k.path
	if t := text(out, "destination_type"); t != "" {
		where = strings.ReplaceAll(where, "{to}", t[:1])
	}
	for name := range out {
		where = strings.ReplaceAll(where, "{"+name+"}", url.PathEscape(text(out, name)))
	}
	if t := text(out, "queue_type"); t != "" {
		arguments, ok := out["arguments"].(object)
		if !ok {
			return "", nil, c.badArguments(exitUsage, `Argument "arguments" is not a JSON object`)
		}
		arguments["x-queue-type"] = t
	}
	return "/" + where, out, nil
}

// onObject declares or deletes an object.
func (c *call) onObject(kinds []kind, done string) error {
	k, err := c.kind(kinds)
	if err != nil {
		return err
	}
	where, o, err := c.describe(k, c.args[1:])
	if err != nil {
		return err
	}
	r := client.Request{Method: http.MethodDelete, Path: where}
	if done == "declared" {
		r.Method, r.In = http.MethodPut, o
		if k.method != "" {
			r.Method = k.method
		}
	}
	if err := c.api.Do(c, r); err != nil {
		return err
	}
	c.say("%s %s", k.name, done)
	return nil
}

func listObjects(c *call) error {
	k, err := c.kind(listed)
	if err != nil {
		return err
	}
	where := "/" + strings.ReplaceAll(k.name, "_", "-")
	if c.oneVHost && slices.Contains(inVHosts, k.name) {
		where += path(c.vhost)
	}
	return c.show(where, k, c.args[1:], false)
}

func showOverview(c *call) error {
	if c.args[0] != "overview" {
		return c.badArguments(exitUsage, "Don't know how to show %s; there is overview", c.args[0])
	}
	k := kind{defaults: "rabbitmq_version cluster_name queue_totals.messages object_totals.queues"}
	return c.show("/overview", k, c.args[1:], true)
}

func publish(c *call) error {
	where, m, err := c.describe(published, c.args)
	if err != nil {
		return err
	}
	if m["payload"] == nil {
		payload, err := io.ReadAll(c.in)
		if err != nil {
			return err
		}
		m["payload"], m["payload_encoding"] = base64.StdEncoding.EncodeToString(payload), "base64"
	}
	var answer object
	if err := c.api.Post(c, where, m, &answer); err != nil {
		return err
	}
	if answer["routed"] == true {
		c.say("Message published")
	} else {
		c.say("Message published but NOT routed")
	}
	return nil
}

func getMessages(c *call) error {
	where, ask, err := c.describe(fetched, c.args)
	if err != nil {
		return err
	}
	file := text(ask, "payload_file")
	if file != "" && ask["count"] != "1" {
		return c.badArguments(exitUsage, "Cannot get multiple messages using payload_file")
	}
	var messages []object
	if err := c.api.Post(c, where, ask, &messages); err != nil {
		return err
	}
	var columns []string
	if file != "" && len(messages) > 0 {
		payload := []byte(text(messages[0], "payload"))
		if messages[0]["payload_encoding"] == "base64" {
			payload, err = base64.StdEncoding.DecodeString(string(payload))
			if err != nil {
				return fmt.Errorf("invalid payload: %w", err)
			}
		}
		if err := os.WriteFile(file, payload, 0o600); err != nil {
			return err
		}
		columns = strings.Fields("routing_key exchange message_count payload_bytes redelivered")
	}
	return c.display(messages, columns, nil)
}

var tableFlags = []cli.Flag{
	&cli.StringFlag{Name: "format", Aliases: []string{"f"},
		Usage: "output `FORMAT`: table, tsv, long, kvp, bash, raw_json or pretty_json", Value: "table"},
	&cli.IntFlag{Name: "depth", Aliases: []string{"d"}, Usage: "show nested members down to this `LEVEL`", Value: 1},
	&cli.StringFlag{Name: "sort", Aliases: []string{"S"}, Usage: "`COLUMN` to sort by"},
	&cli.BoolFlag{Name: "sort-reverse", Aliases: []string{"R"}, Usage: "reverse the order"},
}
