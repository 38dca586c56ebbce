package mqctl

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// Checks exit with 0 if all is well, otherwise with 69 and the reason on standard error.
var healthVerbs = []verb{
	{name: "check_running", tools: diagnostics, group: "Health checks", about: "Fails unless the broker serves clients",
		run: func(c *call) error {
			c.say("Checking if RabbitMQ is running on node %s ...", c.nodeLabel())
			if running, err := c.running(); err != nil || !running {
				return cmpErr(err, failed(exitUnavailable,
					"RabbitMQ on node %s is not running or has not fully booted yet (check with is_booting)",
					c.nodeLabel()))
			}
			s := "RabbitMQ on node " + c.nodeLabel() + " is fully booted and running"
			return c.answer(s, object{"message": s})
		}},
	{name: "is_running", tools: diagnostics, group: "Health checks", about: "Reports whether the broker serves clients",
		run: func(c *call) error {
			c.say("Asking node %s for its status ...", c.nodeLabel())
			running, err := c.running()
			if err != nil {
				return err
			}
			s := "RabbitMQ on node " + c.nodeLabel() + " is fully booted and running"
			if !running {
				s = "RabbitMQ on node " + c.nodeLabel() +
					" is not running or has not fully booted yet (check with is_booting)"
			}
			return c.answer(s, object{"result": running, "message": s})
		}},
	{name: "is_booting", tools: diagnostics, group: "Health checks", about: "Reports whether the broker is starting",
		run: func(c *call) error {
			c.say("Asking node %s for its boot status ...", c.nodeLabel())
			if starting(c.ready()) {
				s := "RabbitMQ on node " + c.nodeLabel() + " is booting"
				return c.answer(s, object{"result": true, "message": s})
			}
			s := "RabbitMQ on node " + c.nodeLabel() +
				" is fully booted (check with is_running), stopped or has not started booting yet"
			return c.answer(s, object{"result": false, "message": s})
		}},
	{name: "alarms", tools: diagnostics, group: "Health checks",
		about: "Lists the node's active resource alarms", run: alarms},
	{name: "check_alarms", tools: diagnostics, group: "Health checks",
		about: "Fails if any node has a memory or disk alarm, or a queue that damage has stopped",
		run:   func(c *call) error { return c.checkAlarms(true, "alarms, local or clusterwide") }},
	{name: "check_local_alarms", tools: diagnostics, group: "Health checks",
		about: "Fails if the node has a memory or disk alarm",
		run:   func(c *call) error { return c.checkAlarms(false, "local alarms") }},
	{name: "listeners", tools: diagnostics, group: "Health checks", about: "Lists the node's listeners",
		run: func(c *call) error {
			o, err := get[object](c, "/overview")
			if err != nil {
				return err
			}
			c.say("Asking node %s to report its protocol listeners ...", text(o, "node"))
			result := object{"listeners": listeners(o), "node": o["node"], "result": "ok"}
			return c.answer(strings.Join(listenerLines(listeners(o), false), "\n"), result)
		}},
	{name: "check_port_listener", tools: diagnostics, group: "Health checks", args: "<port>",
		about: "Fails unless the node listens on a port",
		run:   checkPort},
	{name: "check_protocol_listener", tools: diagnostics, group: "Health checks", args: "<protocol>",
		about: "Fails unless the node has a listener for a protocol: " +
			"amqp, amqps, mqtt, stomp, kafka, rocketmq, web-mqtt, http",
		run: checkProtocol},
	{name: "check_port_connectivity", tools: diagnostics, group: "Health checks",
		about: "Fails unless all of the node's ports accept connections",
		flags: []cli.Flag{
			&cli.StringFlag{Name: "address", Usage: "connect to this `HOST` instead of the listeners' addresses"},
		},
		run: checkConnectivity},
	{name: "check_virtual_hosts", tools: diagnostics, group: "Health checks",
		about: "Fails unless all virtual hosts are running",
		run: func(c *call) error {
			c.say("Checking if all vhosts are running on node %s ...", c.nodeLabel())
			if err := c.check("virtual-hosts"); err != nil {
				return err
			}
			return c.print("Node %s reported all vhosts as running", c.nodeLabel())
		}},
	{name: "check_certificate_expiration", tools: diagnostics, group: "Health checks",
		about: "Fails if a certificate expires soon",
		flags: []cli.Flag{
			&cli.IntFlag{Name: "within", Usage: "expiry within this `NUMBER` of units", Value: 4},
			&cli.StringFlag{Name: "unit", Usage: "`UNIT` of time: days, weeks, months or years", Value: "weeks"},
		},
		run: func(c *call) error {
			within, unit := c.flags.Int("within"), strings.ToLower(c.flags.String("unit"))
			if !slices.Contains([]string{"days", "weeks", "months", "years"}, unit) {
				return c.badArguments(exitUsage,
					"unit '%s' is not supported. Please use one of: days, weeks, months, years", unit)
			}
			c.say("Checking certificate expiration on node %s ...", c.nodeLabel())
			if err := c.check(fmt.Sprintf("certificate-expiration/%d/%s", within, unit)); err != nil {
				return err
			}
			return c.print("No certificates are expiring within %d %s.", within, unit)
		}},
	{name: "check_if_node_is_quorum_critical", tools: diagnostics | queues, group: "Health checks",
		about: "Fails if queues or streams would lose their majority without the node",
		run: func(c *call) error {
			return c.critical("quorum of any queues/streams", "node-is-quorum-critical")
		}},
	{name: "check_if_node_is_mirror_sync_critical", tools: diagnostics | queues, group: "Health checks",
		about: "Fails if queues would lose their only synchronised replica with the node",
		run: func(c *call) error {
			return c.critical("data safety of any classic mirrored queues", "node-is-mirror-sync-critical")
		}},
	{name: "node_health_check", tools: ctl | diagnostics, group: "Health checks",
		about: "Fails if the broker is not running or has an alarm",
		run: func(c *call) error {
			c.say("Checking health of node %s ...", c.nodeLabel())
			if err := c.check("local-alarms"); err != nil {
				return err
			}
			return c.print("Health check passed")
		}},
}

func cmpErr(err, otherwise error) error {
	if err != nil {
		return err
	}
	return otherwise
}

// running reports whether the broker serves clients. The process may answer even if its broker is stopped.
func (c *call) running() (bool, error) {
	err := c.ready()
	if stopped(err) {
		return false, nil
	}
	return err == nil, err
}

// check runs one of the API's health checks.
func (c *call) check(name string) error {
	err := c.api.Get(c, "/health/checks/"+name, nil)
	if client.Refused(err) == http.StatusServiceUnavailable {
		return failed(exitUnavailable, "%v", err)
	}
	return err
}

func alarms(c *call) error {
	c.say("Asking node %s to report any known resource alarms ...", c.nodeLabel())
	f, err := c.nodeInfo()
	if err != nil {
		return err
	}
	nodes, err := get[[]object](c, "/nodes")
	if err != nil {
		return err
	}
	lines := append(alarmLines(nodes...), slowMirrorLines(nodes)...)
	if len(lines) == 0 {
		lines = []string{"Node " + text(f.node, "name") + " reported no alarms, local or clusterwide"}
	}
	result := object{"alarms": nonNil(alarmsOf(f.node)), "node": f.node["name"], "result": "ok"}
	return c.answer(strings.Join(lines, "\n"), result)
}

// slowMirrorLines returns a line for each node that any of nodes has found slow.
func slowMirrorLines(nodes []object) (lines []string) {
	for _, n := range nodes {
		names, _ := n["slow_mirrors"].([]any)
		for _, name := range names {
			lines = append(lines, fmt.Sprint("Slow mirror alarm on node ", name))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

func (c *call) checkAlarms(all bool, which string) error {
	c.say("Asking node %s to report any local resource alarms ...", c.nodeLabel())
	f, err := c.nodeInfo()
	if err != nil {
		return err
	}
	nodes := []object{f.node}
	var others []string
	if all {
		nodes, err = get[[]object](c, "/nodes")
		if err != nil {
			return err
		}
		others, err = c.stoppedLines()
		if err != nil {
			return err
		}
		others = append(slowMirrorLines(nodes), others...)
	}
	if lines := append(alarmLines(nodes...), others...); len(lines) > 0 {
		return failed(exitUnavailable, "%s", strings.Join(lines, "\n"))
	}
	s := "Node " + text(f.node, "name") + " reported no " + which
	return c.answer(s, object{"result": "ok"})
}

func checkPort(c *call) error {
	port, err := strconv.Atoi(c.args[0])
	if err != nil || port <= 0 {
		return c.badArguments(exitData, "Bad argument: Argument must be a positive integer")
	}
	c.say("Asking node %s if there's an active listener on port %d ...", c.nodeLabel(), port)
	o, err := get[object](c, "/overview")
	if err != nil {
		return err
	}
	var ports []string
	for _, l := range listeners(o) {
		if number(l["port"]) == int64(port) {
			s := fmt.Sprintf("A listener for port %d is running on node %s.", port, text(o, "node"))
			return c.answer(s, object{"result": "ok", "port": port})
		}
		ports = append(ports, fmt.Sprint(l["port"]))
	}
	return &failure{code: exitUnavailable, text: fmt.Sprintf(
		"No listener for port %d is active on node %s. Found listeners that use the following ports: %s",
		port, text(o, "node"), strings.Join(ports, ", "))}
}

func checkProtocol(c *call) error {
	asked := c.args[0]
	c.say("Asking node %s if there's an active listener for protocol %s ...", c.nodeLabel(), asked)
	o, err := get[object](c, "/overview")
	if err != nil {
		return err
	}
	wanted := rabbitmq.ListenerProtocol(asked)
	var have []string
	for _, l := range listeners(o) {
		if l["protocol"] == wanted {
			return c.answer(fmt.Sprintf("A listener for protocol %s is running on node %s.", wanted, text(o, "node")),
				object{"result": "ok", "protocol": wanted})
		}
		have = append(have, fmt.Sprint(l["protocol"]))
	}
	slices.Sort(have)
	return failed(exitUnavailable,
		"No listener for protocol %s is active on node %s. Found listeners for the following protocols: %s",
		asked, text(o, "node"), strings.Join(slices.Compact(have), ", "))
}

func checkConnectivity(c *call) error {
	c.say("Testing TCP connections to all active listeners on node %s ...", c.nodeLabel())
	o, err := get[object](c, "/overview")
	if err != nil {
		return err
	}
	var ports, closed []string
	for _, l := range listeners(o) {
		host := strings.Trim(text(l, "interface"), "[]")
		if ip := net.ParseIP(host); ip.IsUnspecified() {
			host = "localhost"
		}
		if a := c.flags.String("address"); a != "" {
			host = a
		}
		port := text(l, "port")
		d := net.Dialer{Timeout: 5 * time.Second}
		conn, err := d.DialContext(c, "tcp", net.JoinHostPort(host, port))
		if err != nil {
			closed = append(closed, fmt.Sprintf("%s (%v)", port, err))
			continue
		}
		conn.Close()
		ports = append(ports, port)
	}
	if closed != nil {
		return failed(exitUnavailable, "Connection to ports of the following listeners on node %s failed: %s",
			text(o, "node"), strings.Join(closed, ", "))
	}
	return c.answer(
		fmt.Sprintf("Successfully connected to ports %s on node %s.", strings.Join(ports, ", "), text(o, "node")),
		object{"result": "ok"})
}

func (c *call) critical(of, check string) error {
	c.say("Checking if node %s is critical for %s ...", c.nodeLabel(), of)
	nodes, err := get[[]object](c, "/nodes?columns=name")
	if err != nil {
		return err
	}
	if len(nodes) == 1 {
		return c.print("Node %s seems to be the only one in a single node cluster, the check does not apply",
			text(nodes[0], "name"))
	}
	if err := c.check(check); err != nil {
		return err
	}
	return c.print("There are no queues for which node %s is critical", c.nodeLabel())
}
