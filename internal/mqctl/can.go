package mqctl

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/role"
	"github.com/warrenmq/warren/internal/observability/cmdline"
)

// This file is "mqctl user can". It works out which permissions an action takes, and the broker judges each of them.

// A need is a permission that an action takes.
type need struct {
	op, kind, name string // kind is queue or exchange
	key            string // for a topic permission; "": none is checked
	topic          string // the topic or filter of MQTT for key, if there is one
	onlyFor        string // who needs it; "": all clients
}

// needs returns the permissions for an action, as in the tables of docs/reference/access-control.md and the pages of
// the protocols.
func (c *call) needs(action string, d destination) (all []need, err error) {
	op := map[string]string{"publish": "write", "consume": "read", "configure": "configure"}[action]
	switch {
	case d.kind == "mqtt" && action == "configure":
		return nil, c.badArguments(exitUsage, "a topic of MQTT is not configured; ask about publish or consume")
	case d.kind == "mqtt":
		shared, filter := role.SharedQueue(d.name)
		key := strings.NewReplacer("/", ".", "+", "*").Replace(filter)
		all = []need{{op: op, kind: "exchange", name: role.MQTTExchange, key: key, topic: filter}}
		id := cmp.Or(c.flags.String("client-id"), c.args[0])
		for qos := 0; qos < 2 && action == "consume"; qos++ {
			for _, op := range operations {
				all = append(all, need{op: op, kind: "queue", name: cmp.Or(shared, role.SessionQueue(id, qos))})
			}
		}
	case d.kind == "exchange":
		all = []need{{op: op, kind: "exchange", name: d.name, key: c.flags.String("key")}}
	case d.kind == "queue" && action == "configure":
		all = []need{{op: op, kind: "queue", name: d.name}}
	case d.kind == "queue":
		all = []need{{op: op, kind: "queue", name: d.name},
			{op: "configure", kind: "queue", name: d.name, onlyFor: "clients that declare the queue"}}
		if action == "publish" {
			all[0] = need{op: op, kind: "exchange", name: role.DefaultExchange, key: d.name}
		}
	default:
		return c.needsOfTopic(op, d.name)
	}
	return all, nil
}

func (c *call) needsOfTopic(op, name string) (all []need, err error) {
	partitions, err := get[[]object](c, path("topics", c.vhost, name, "partitions")+"?columns=name")
	if client.Refused(err) == http.StatusNotFound {
		return []need{{op: op, kind: "exchange", name: name}, {op: "read", kind: "exchange", name: name},
			{op: op, kind: "queue", name: name + "-0"}, {op: "write", kind: "queue", name: name + "-0"}}, nil
	}
	for _, p := range partitions {
		all = append(all, need{op: op, kind: "queue", name: text(p, "name")})
	}
	switch group := c.flags.String("group"); {
	case op == "write":
		// Kafka's clients write to the partitions, and AMQP's to an exchange. Either way is a yes.
		for i := range all {
			all[i].onlyFor = "Kafka's clients"
		}
		exchange := need{op: op, kind: "exchange", name: name, onlyFor: "AMQP clients"}
		if len(all) == 1 && all[0].name == name { // a plain stream
			exchange.name, exchange.key = role.DefaultExchange, name
		}
		all = append(all, exchange)
	case op == "read" && group != "":
		shared := need{op: op, kind: "queue", name: group, onlyFor: "a group that another user joins too"}
		if g, err := get[object](c, path("kafka", "groups", c.vhost, group)); err == nil && g["user"] != c.args[0] {
			shared.onlyFor = ""
		}
		all = append(append(all, shared), needsOfGroup(group)...)
	}
	return all, err
}

// needsOfGroup returns what a consumer of RocketMQ needs for its group: to join it, to create and write the group's two
// topics, and to read its retries.
func needsOfGroup(group string) (all []need) {
	retries, dead, ok := role.GroupTopics(group)
	if !ok {
		return nil
	}
	add := func(kind, name string, ops ...string) {
		for _, op := range ops {
			all = append(all, need{op: op, kind: kind, name: name, onlyFor: "RocketMQ's clients"})
		}
	}
	add("queue", group, "read")
	add("queue", retries+"-0", "read")
	for _, topic := range []string{retries, dead} {
		add("exchange", topic, "configure", "read")
		add("queue", topic+"-0", "configure", "write")
	}
	return all
}

// operations are in the order of the checks in an answer of the API.
var operations = []string{"configure", "write", "read"}

// refusal returns why the user in the first argument lacks a permission, or "".
func (c *call) refusal(n need) (string, error) {
	question := object{"username": c.args[0], "type": n.kind, "name": n.name}
	op := slices.Index(operations, n.op)
	decisive := []int{0, 1 + op} // the vhost, and the name
	if n.key != "" && n.op != "configure" {
		question["routing_key"], decisive = n.key, append(decisive, 3+op)
		if n.topic != "" {
			question["mqtt_topic"] = n.topic
			question["client_id"] = cmp.Or(c.flags.String("client-id"), c.args[0])
		}
	}
	var told object
	if err := c.api.Post(c, "/warren/explain/access"+path(c.vhost), question, &told); err != nil {
		return "", c.orMissing("", "", err)
	}
	checks := objectsOf(told["checks"])
	if len(checks) <= slices.Max(decisive) {
		return "", failed(exitNoUser, "no back end knows the user '%s' by name; for a token, use "+
			"'mqctl explain_access --ask'", c.args[0])
	}
	for _, i := range decisive {
		if text(checks[i], "outcome") != "allowed" {
			return escaped(text(checks[i], "request") + " is refused: " + text(checks[i], "reason")), nil
		}
	}
	return "", nil
}

func userCan(c *call) error {
	action := c.args[1]
	if !slices.Contains([]string{"publish", "consume", "configure"}, action) {
		return c.badArguments(exitUsage, "the action is publish, consume or configure, not '%s'", action)
	}
	d, missing := c.destination(c.args[2])
	if d.name == "" { // else the user may be about to create it
		return missing
	}
	needs, err := c.needs(action, d)
	if err != nil {
		return err
	}
	refused := map[string]string{} // the first reason for each onlyFor
	ways := map[string]bool{}
	for _, n := range needs {
		why, err := c.refusal(n)
		if err != nil {
			return err
		}
		ways[n.onlyFor] = true
		if why != "" && refused[n.onlyFor] == "" {
			refused[n.onlyFor] = why
		}
	}
	if missing != nil && action != "configure" {
		defer c.print("The %s %s does not exist yet.", d.kind, escaped(d.name))
	}
	if refused[""] == "" && len(refused) < len(ways) {
		c.print("Yes.")
		for _, who := range slices.Sorted(maps.Keys(refused)) {
			c.print("But not for %s: %s.", who, refused[who])
		}
		return nil
	}
	verb := map[string]string{"publish": "publish to", "consume": "consume from", "configure": action}[action]
	kind := strings.Replace(d.kind, "mqtt", "MQTT topic", 1)
	c.print("No: %s.", escaped(fmt.Sprintf("%s may not %s the %s %s", c.args[0], verb, kind, d.name)))
	c.print("Reason: %s.", cmp.Or(refused[""], refused[needs[0].onlyFor]))
	c.print("This allows it: %s", c.grantFor(action, d))
	return &failure{code: exitNoPerm}
}

// grantFor returns the command that allows an action to the user in the first argument.
func (c *call) grantFor(action string, d destination) string {
	var options []string
	switch {
	case d.kind == "mqtt":
		options = []string{"--role", "device", "--topic", d.name}
		if c.flags.IsSet("client-id") {
			options = append(options, "--client-id", c.flags.String("client-id"))
		}
	case action == "configure" && d.kind == "queue":
		options = []string{"--role", "producer", "--queue", d.name}
	case action == "configure":
		options = []string{"--role", "app"}
	case action == "publish":
		options = []string{"--role", "producer", "--" + d.kind, d.name}
	case d.kind == "exchange":
		options = []string{"--role", "consumer", "--exchange", d.name, "--queue", "QUEUE"}
	default:
		options = []string{"--role", "consumer", "--" + d.kind, d.name}
		if c.flags.IsSet("group") {
			options = append(options, "--group", c.flags.String("group"))
		}
	}
	if c.vhost != "/" {
		options = append(options, "-p", c.vhost)
	}
	return cmdline.Mqctl("user grant", append([]string{c.args[0]}, options...)...)
}
