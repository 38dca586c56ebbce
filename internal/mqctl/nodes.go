package mqctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var nodeVerbs = []verb{
	{name: "ping", tools: ctl | diagnostics, group: "Nodes", about: "Checks whether the node's process responds",
		run: func(c *call) error {
			c.say("Will ping %s. This only checks if the process answers.", c.api.Where())
			if err := c.api.Ping(c); err != nil {
				return err
			}
			return c.answer("Ping succeeded", object{"result": "ok"})
		}},
	{name: "status", tools: ctl | diagnostics, group: "Nodes",
		about: "Shows the node's version, alarms, resources and listeners", flags: []cli.Flag{unitFlag, fullFlag},
		more: "On a terminal mqctl prints a summary. In a pipe, and with --full, it prints RabbitMQ's format.",
		run:  status, timeout: 30},
	{name: "environment", tools: ctl | diagnostics, group: "Nodes", about: "Lists the effective settings",
		more: "'config effective' also shows the origin of each setting.",
		run: func(c *call) error {
			c.say("Application environment of the node ...")
			all, err := get[[]object](c, "/config/effective")
			if err != nil {
				return err
			}
			return c.list(members("key value"), all)
		}},
	{name: "report", tools: ctl | diagnostics, group: "Nodes",
		about: "Prints a full report for support requests", run: report},
	{name: "await_startup", tools: ctl, group: "Nodes", about: "Waits until the broker serves clients",
		more: "The default timeout is 5 minutes; --timeout changes it.",
		run:  func(c *call) error { return c.await(5*time.Minute, c.ready) }},
	{name: "wait", tools: ctl | diagnostics, group: "Nodes", args: "[<pidfile>]",
		about: "Waits until the broker serves clients, or its process ends",
		flags: []cli.Flag{
			&cli.IntFlag{Name: "pid", Aliases: []string{"P"}, Usage: "`NUMBER` of the process, instead of a PID file"},
		},
		noNode: true, run: waitForProcess},
	{name: "stop_app", tools: ctl, group: "Nodes", about: "Stops the broker, but not its process",
		more: `
Clients are notified, and all ports close. The broker can only be started again from the node's own machine:

    $ mqctl start_app`,
		run: func(c *call) error { return c.application("stop-app", "Stopping rabbit application on node %s ...") }},
	{name: "start_app", tools: ctl, group: "Nodes", about: "Starts the broker after stop_app",
		run: func(c *call) error { return c.application("start-app", "Starting node %s ...") }},
	{name: "reset", tools: ctl, group: "Nodes", about: "Removes all definitions and messages from a stopped broker",
		more: `
A node of a cluster leaves it, and the other nodes keep their data. If the node has the last copy of a queue's messages,
the command waits for new copies, or refuses and names the queues. It also waits until the other nodes have read their
copies, and have repaired them from this node's.

A node that has messages, and no cluster to confirm other copies, moves its data to a folder former-TIME in its data
directory. Everything else is deleted for good. The broker must be stopped first:

    $ mqctl stop_app && mqctl reset && mqctl start_app`,
		run: func(c *call) error { return c.application("reset", "Resetting node %s ...") }},
	{name: "force_reset", tools: ctl, group: "Nodes",
		about: "Resets a stopped broker without contacting the other nodes of its cluster",
		more:  "If the node has messages, it moves its data to a folder former-TIME in its data directory.",
		run:   func(c *call) error { return c.application("force-reset", "Forcefully resetting node %s ...") }},
	{name: "stop", tools: ctl, group: "Nodes", args: "[<pidfile>]",
		about: "Stops the node's process and waits until it has ended",
		flags: []cli.Flag{&cli.BoolFlag{Name: "idempotent", Usage: "succeed even if the node is not running"}},
		run:   shutdown},
	{name: "shutdown", tools: ctl, group: "Nodes", about: "Stops the node's process and waits until it has ended",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "no-wait", Usage: "do not wait"},
			&cli.BoolFlag{Name: "wait", Usage: "wait (default)", Hidden: true},
		},
		run: shutdown},
	{name: "force_gc", tools: ctl, group: "Nodes", about: "Does nothing: unused memory is collected automatically",
		run: func(c *call) error { return nil }},
	{name: "server_version", tools: diagnostics, group: "Nodes",
		about: "Shows the RabbitMQ version that the node is compatible with",
		run: func(c *call) error {
			return c.overview("Asking node %s for its RabbitMQ version...", "rabbitmq_version")
		}},
	{name: "erlang_version", tools: diagnostics, group: "Nodes", about: "Shows the Go version of the node",
		run: func(c *call) error {
			return c.overview("Asking node %s for its runtime's version...", "erlang_version")
		}},
}

// answer prints a result that is a sentence, or o in JSON output.
func (c *call) answer(sentence string, o object) error {
	if c.format == "json" {
		sentence = compact(o)
	}
	return c.print("%s", sentence)
}

func (c *call) overview(title, member string) error {
	o, err := get[object](c, "/overview?columns=node,"+member)
	if err != nil {
		return err
	}
	c.say(title, text(o, "node"))
	return c.answer(text(o, member), object{"node": o["node"], member: o[member]})
}

// nodeLabel returns the node's name for messages, or a substitute if the node does not answer.
func (c *call) nodeLabel() string {
	if name, err := c.node(); err == nil {
		return name
	}
	return cmp.Or(c.flags.String("node"), "on this machine")
}

// application starts or stops the broker in a running node. That is possible on the node's Unix socket only, because
// the API stops with the broker.
func (c *call) application(what, title string) error {
	c.say(title, c.nodeLabel())
	return c.postLocal(what, nil)
}

// postLocal calls a function of the node's Unix socket, which is available while the broker is stopped.
func (c *call) postLocal(what string, about object) error {
	var in any
	if about != nil {
		in = about
	}
	var done struct{ Kept []string }
	if err := c.api.Post(c, "/warren/"+what, in, &done); err != nil {
		return localOnly(err)
	}
	for _, folder := range done.Kept {
		c.say("The node had messages that no other node is known to have. Its data were moved to %s: "+
			"a broker can be started on that folder. It takes disk space until it is deleted.", folder)
	}
	return nil
}

// localOnly explains the error for a function that exists on the node's Unix socket only.
func localOnly(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUnavailable, "this can be done on the node's own machine only, without --url")
	}
	return err
}

// ready returns an error unless the broker serves clients.
func (c *call) ready() error { return c.api.Get(c, "/overview?columns=node", nil) }

// await calls f repeatedly until it succeeds.
func (c *call) await(atMost time.Duration, f func() error) error {
	limit := time.Now().Add(atMost)
	for wait := 10; ; wait = min(2*wait, 500) {
		err := f()
		if err == nil || c.Err() != nil {
			return c.Err()
		}
		if c.flags.Float64("timeout") == 0 && time.Now().After(limit) {
			return &failure{code: exitLater,
				text: fmt.Sprintf("Error: operation %s timed out after %v: %v", c.verb.name, atMost, err)}
		}
		if err := c.pause(wait); err != nil {
			return err
		}
	}
}

func waitForProcess(c *call) error {
	pid := c.flags.Int("pid")
	if len(c.args) > 0 {
		file := c.args[0]
		c.say("Waiting for pid file '%s' to appear", file)
		err := c.await(10*time.Second, func() error {
			b, err := os.ReadFile(file)
			if err == nil {
				pid, err = strconv.Atoi(strings.TrimSpace(string(b)))
			}
			return err
		})
		if err != nil {
			return err
		}
		c.say("pid is %d", pid)
	}
	if pid == 0 {
		return c.badArguments(exitUsage, "not enough arguments: name a pid file, or give --pid")
	}
	c.say("Waiting for the broker to start while OS process '%d' is running", pid)
	var dead error
	err := c.await(5*time.Minute, func() error {
		if !processRuns(pid) {
			dead = failed(exitUnavailable, "process %d is not running", pid)
			return nil
		}
		api, err := c.connect() // each time, as the data folder may not exist yet
		if err != nil {
			return err
		}
		defer api.Close()
		c.api = api
		return c.ready()
	})
	if err == nil {
		err = dead
	}
	if err == nil {
		c.say("The broker is running")
	}
	return err
}

// processRuns reports whether a process of this machine is running.
func processRuns(pid int) bool {
	err := syscall.Kill(pid, 0)
	return err == nil || errors.Is(err, syscall.EPERM)
}

func shutdown(c *call) error {
	name, err := c.node()
	if err != nil {
		var unreachable *client.Unreachable
		if errors.As(err, &unreachable) && c.verb.name == "stop" && c.flags.Bool("idempotent") {
			c.print("Node is no longer running")
			return nil
		}
		return err
	}
	n, err := get[object](c, "/warren/node")
	if err != nil {
		return err
	}
	pid := int(number(n["pid"]))
	c.say("Shutting down RabbitMQ node %s running at PID %d", name, pid)
	if err := c.api.Post(c, "/warren/shutdown", nil, nil); err != nil {
		return err
	}
	if c.verb.name == "shutdown" && c.flags.Bool("no-wait") {
		return nil
	}
	c.say("Waiting for PID %d to terminate", pid)
	err = c.await(time.Minute, func() error {
		if c.flags.String("url") == "" && pid != 0 && processRuns(pid) || c.api.Ping(c) == nil {
			return errors.New("it still runs")
		}
		return nil
	})
	if err == nil {
		c.print("RabbitMQ node %s running at PID %d successfully shut down", name, pid)
	}
	return err
}
