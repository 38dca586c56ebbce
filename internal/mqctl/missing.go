package mqctl

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// RabbitMQ's errors often do not say which name is wrong. The functions of this file find that out, for remedy.go.

// isMissing reports whether the node says that path does not exist.
func (c *call) isMissing(path string) bool {
	return c.api != nil && client.Refused(c.api.Get(c, path, nil)) == http.StatusNotFound
}

// missingVHost explains a virtual host that was not found. With a wrong URL nothing is found.
func (c *call) missingVHost(match []string) string {
	if c.isMissing("/whoami") {
		return c.api.Where() + " is not a management API; check --url: " + usualURL
	}
	return fmt.Sprintf("there is no virtual host '%s'; 'mqctl list_vhosts' lists the virtual hosts", match[1])
}

// namedObjects maps the verbs whose last argument names an object to the kind of object, and to the verb that lists it.
var namedObjects = map[string]struct{ kind, list string }{
	"clear_policy":           {"policy", "list_policies"},
	"clear_operator_policy":  {"operator policy", "list_operator_policies"},
	"clear_parameter":        {"parameter", "list_parameters"},
	"clear_global_parameter": {"global parameter", "list_global_parameters"},
	"restart_shovel":         {"shovel", "shovel_status"},
	"delete_shovel":          {"shovel", "shovel_status"},
	"delete_super_stream":    {"super stream", "list_exchanges"},
}

var namedInError = regexp.MustCompile(`no (queue|exchange) '(.*)' in vhost`)

// missingObject says which of the call's names does not exist.
func (c *call) missingObject(match []string) string {
	if c.isMissing(path("vhosts", c.vhost)) {
		return c.missingVHost([]string{"", c.vhost})
	}
	missing := func(kind, name, list string) string {
		if c.vhost != "/" {
			list += " --vhost " + c.vhost
		}
		return fmt.Sprintf("there is no %s '%s' in virtual host '%s'; 'mqctl %s' shows what exists",
			kind, name, c.vhost, list)
	}
	if named := namedInError.FindStringSubmatch(match[0]); named != nil {
		return missing(named[1], named[2], "list_"+named[1]+"s")
	}
	if o, ok := namedObjects[c.verb.name]; ok {
		return missing(o.kind, c.typed[len(c.typed)-1], o.list)
	}
	if strings.HasPrefix(c.verb.args, "<queue>") && c.isMissing(path("queues", c.vhost, c.typed[0])) {
		return missing("queue", c.typed[0], "list_queues")
	}
	if c.verb.name == "clear_vhost_limits" {
		return "the virtual host has no limits; 'mqctl list_vhost_limits --global' lists all limits"
	}
	for _, word := range c.typed { // rabbitmqadmin's forms: "get queue=q", "delete queue name=q"
		kind, name, _ := strings.Cut(word, "=")
		switch kind {
		case "name":
			kind = c.typed[0]
		case "source":
			kind = "exchange"
		case "destination":
			kind = "queue"
			if slices.Contains(c.typed, "destination_type=exchange") {
				kind = "exchange"
			}
		}
		if name != "" && (kind == "queue" || kind == "exchange") && c.isMissing(path(kind+"s", c.vhost, name)) {
			return missing(kind, name, "list_"+kind+"s")
		}
	}
	return fmt.Sprintf("no such object exists in virtual host '%s'; check the names and --vhost", c.vhost)
}

var erlangKeys = regexp.MustCompile(`(?:^\[|\},)\{<<"(.*?)">>,`)

// firstKey returns the first key of a list of pairs in Erlang's notation.
func firstKey(pairs string) string {
	if match := erlangKeys.FindStringSubmatch(pairs); match != nil {
		return match[1]
	}
	return pairs
}

// unknownPolicyKeys explains the first unknown key of a policy. The usual cause is the name of a queue's argument.
func (c *call) unknownPolicyKeys(match []string) string {
	key, known := firstKey(match[1]), policy.Keys()
	bare := strings.TrimPrefix(key, "x-")
	switch similar := closest(bare, known); {
	case slices.Contains(known, key):
		return fmt.Sprintf("an operator policy cannot have the key '%s'; use set_policy", key)
	case slices.Contains(known, bare):
		return fmt.Sprintf("unknown key '%s': in a policy it is '%s'", key, bare)
	case slices.Contains([]string{"max-priority", "queue-type", "single-active-consumer"}, bare):
		return fmt.Sprintf("a policy cannot set '%s'; declare the queue with the argument 'x-%s'", key, bare)
	case similar != "":
		return fmt.Sprintf("unknown key '%s'; did you mean '%s'?", key, similar)
	}
	return fmt.Sprintf("unknown key '%s'; docs/reference/policies.md lists the keys of a policy", key)
}

// unknownKeys explains the first unknown key of a parameter or of limits.
func (c *call) unknownKeys(match []string) string {
	others := ""
	if match[2] != "" {
		others = " (" + strings.TrimSpace(match[2]) + ")"
	}
	return fmt.Sprintf("unknown key '%s'%s; see 'mqctl help %s'", firstKey(match[1]), others, c.verb.name)
}

// emptyUnlessOwnName handles a list's error. RabbitMQ's tools print an empty list for a virtual host that does not
// exist, which hides a misspelt name.
func (c *call) emptyUnlessOwnName(err error) error {
	switch {
	case client.Refused(err) != http.StatusNotFound:
		return err
	case hasOwnName(c.program):
		return cmp.Or(c.needVHost(c.vhost), err)
	}
	return nil
}

// checkNodeName fails if --node names another node than the node that answers. Otherwise a command such as drain would
// work on the wrong node. RabbitMQ's default name stands for any node of this machine.
func (c *call) checkNodeName() error {
	wanted, _, _ := strings.Cut(c.flags.String("node"), "@")
	exact := c.namesNodeExactly()
	if !exact && (wanted == "" || wanted == "rabbit") || !hasOwnName(c.program) {
		return nil
	}
	name, err := c.node()
	if (err != nil || name == "") && c.flags.String("url") == "" {
		return otherMachine(c.flags.String("node")) // without the node's name, only the host can tell
	}
	if err != nil || name == "" || name == c.flags.String("node") || !exact && strings.HasPrefix(name, wanted+"@") {
		return nil // the verb reports a node that does not answer, or waits for it
	}
	return failed(exitUnavailable, "%s is %s, not %s; reach another node with --data or --url",
		c.api.Where(), name, c.flags.String("node"))
}

// namesNodeExactly reports whether --node has the full name of the node that should answer, with a host that need not
// be this machine's name. The host matters then, because the nodes of a cluster often differ in nothing else.
func (c *call) namesNodeExactly() bool {
	node := c.flags.String("node")
	return hasOwnName(c.program) && strings.Contains(node, "@") &&
		(c.flags.String("url") != "" || otherMachine(node) != nil)
}
