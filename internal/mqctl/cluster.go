package mqctl

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var clusterVerbs = []verb{
	{name: "cluster_status", tools: ctl | diagnostics, group: "Cluster",
		about: "Shows the nodes of the cluster", flags: []cli.Flag{fullFlag}, run: clusterStatus},
	{name: "set_cluster_name", tools: ctl, group: "Cluster", args: "<name>",
		about: "Sets the cluster's name, by which federation identifies it",
		run: func(c *call) error {
			c.say("Setting cluster name to %s ...", c.args[0])
			return c.api.Put(c, "/cluster-name", object{"name": c.args[0]})
		}},
	{name: "await_online_nodes", tools: ctl, group: "Cluster", args: "<count>",
		about: "Waits until this number of nodes is running", run: awaitNodes},
	{name: "join_cluster", tools: ctl, group: "Cluster", args: "<node>", about: "Joins the cluster of another node",
		more: `
The node is reset first, as by reset. All nodes need the same warren.cluster_secret, and the broker must be stopped:

    $ mqctl stop_app && mqctl join_cluster rabbit@other && mqctl start_app`,
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "ram", Usage: "as a RAM node"},
			&cli.BoolFlag{Name: "disc", Usage: "as a disk node"},
			&cli.BoolFlag{Name: "witness", Usage: "as a witness, which votes but has no queues"}},
		run: func(c *call) error {
			c.say("Clustering node %s with %s", c.nodeLabel(), c.args[0])
			kind := ""
			for _, k := range []string{"ram", "disc", "witness"} {
				if c.flags.Bool(k) {
					kind = k
				}
			}
			return c.postLocal("join-cluster", object{"node": c.args[0], "type": kind})
		}},
	{name: "forget_cluster_node", tools: ctl, group: "Cluster", args: "<node>",
		about: "Removes a node from the cluster",
		more: `
The node must be stopped. It cannot return with its data, but only join again as a new node after a reset.

If the node has the last copy of any durable queue, the command refuses and names these queues. With --force they go on
without the messages that only that node has.

Without a majority, run it with --offline on a remaining node, running or stopped, for each lost node. After the last
one the cluster is recovered from the remaining node as by recover_cluster, without confirmation. If a majority
returns before that, a node with a last copy stays in the cluster, and the log names the queues.`,
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "offline", Usage: "without a majority: the other nodes are lost or stopped"},
			&cli.BoolFlag{Name: "force", Usage: "even if messages that only this node has are lost"},
		},
		offline: func(c *call) bool { return c.flags.Bool("offline") },
		run: func(c *call) error {
			if c.flags.Bool("offline") {
				return c.markLost(c.args[0])
			}
			c.say("Removing node %s from the cluster", c.args[0])
			return c.api.Delete(c, fmt.Sprint(path("warren", "nodes", c.args[0]), "?force=", c.flags.Bool("force")))
		}},
	{name: "recover_cluster", group: "Cluster",
		about: "Recovers the cluster from a single node after most nodes are lost",
		more: `It works on a running node that has lost its majority, and on the data directory of a stopped node:

    $ mqctl --data /var/lib/warren recover_cluster

It shows the node's data and asks for confirmation. The other nodes must be permanently lost. If one returns, it joins
as a new node; its old data is kept in its data directory, but is not part of any queue.

Do not stop a ram node before. The command writes its messages to disk, and makes it a disc node.`,
		flags:   []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"}},
		offline: func(*call) bool { return true },
		run:     recoverCluster},
	{name: "change_cluster_node_type", tools: ctl, group: "Cluster", args: "<type>",
		about: "Changes the node's type to disc or ram",
		more:  "The broker must be stopped first.",
		run: func(c *call) error {
			c.say("Turning %s into a %s node", c.nodeLabel(), c.args[0])
			return c.postLocal("node-type", object{"type": strings.Replace(c.args[0], "disk", "disc", 1)})
		}},
	{name: "transfer_leadership", group: "Cluster", args: "<queue> <node>",
		about: "Moves a queue's leader to another synchronised node",
		flags: []cli.Flag{partitionFlag},
		run: func(c *call) error {
			c.say("Transferring leadership of queue '%s' in vhost '%s' to %s ...", c.args[0], c.vhost, c.args[1])
			p, err := c.onePartition(c.args[0])
			if err != nil {
				return err
			}
			where := p.in(path("warren", "leaders", c.vhost, c.args[0]))
			return notFound(c.api.Put(c, where, object{"node": c.args[1]}))
		}},
	{name: "rename_cluster_node", tools: ctl, group: "Cluster", args: "<old> <new> ...",
		about: "Renames nodes",
		more:  refused + identified + ".",
		run:   unsupported(identified)},
	{name: "update_cluster_nodes", tools: ctl, group: "Cluster", args: "<node>",
		about: "Updates the list of cluster nodes from another node",
		more:  refused + identified + ".",
		run:   unsupported(identified)},
	{name: "force_boot", tools: ctl, group: "Cluster", about: "Makes the next start not wait for other nodes",
		more: `
It does nothing, and exists for compatibility with scripts: any majority of the nodes can start, whichever node
stopped last. If most nodes are permanently lost, use recover_cluster.`,
		run: func(c *call) error {
			return c.print("Nothing to force: any majority of the nodes can start. " +
				"If most are gone for good, see 'mqctl recover_cluster'.")
		}, noNode: true},
	{name: "sync_queue", tools: ctl, group: "Cluster", args: "<queue>", about: "Synchronises a queue's mirrors",
		more: "The command returns when the mirrors on all running nodes are in sync.",
		run: func(c *call) error {
			c.say("Synchronising queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
			q, err := get[object](c, path("queues", c.vhost, c.args[0]))
			switch {
			case client.Refused(err) == http.StatusNotFound:
				return failed(exitUnavailable, "not_found")
			case err != nil:
				return err
			case len(list(q["slave_nodes"])) == 0:
				return failed(exitUnavailable, "not_mirrored")
			}
			return c.awaitReplicas(c.args[0], func() error {
				return c.api.Post(c, path("queues", c.vhost, c.args[0])+"/actions", object{"action": "sync"}, nil)
			})
		}},
	{name: "cancel_sync_queue", tools: ctl, group: "Cluster", args: "<queue>",
		about: "Stops the synchronisation of a queue's mirrors",
		run: func(c *call) error {
			c.say("Stopping synchronising queue '%s' in vhost '%s' ...", c.args[0], c.vhost)
			q, err := get[object](c, path("queues", c.vhost, c.args[0]))
			if client.Refused(err) == http.StatusNotFound || err == nil && len(list(q["slave_nodes"])) == 0 {
				return c.print("not_syncing")
			} else if err != nil {
				return err
			}
			return c.api.Post(c, path("queues", c.vhost, c.args[0])+"/actions", object{"action": "cancel_sync"}, nil)
		}},
	{name: "rebalance", tools: queues, group: "Cluster", args: "<type>",
		about: "Distributes queue leaders (all, classic, quorum or stream) evenly over the nodes",
		more:  "It always includes all queues; the type, --vhost-pattern and --queue-pattern have no effect.",
		flags: growFlags,
		run:   rebalance},
	{name: "quorum_status", tools: diagnostics | queues, group: "Cluster", args: "<queue>",
		about: "Shows the replicas of a queue", run: quorumStatus},
	{name: "grow", tools: queues, group: "Cluster", args: "<node> <strategy>",
		about: "Adds replicas of queues on a node", flags: growFlags,
		more: refused + placed + ".",
		run:  unsupported(placed)},
	{name: "shrink", tools: queues, group: "Cluster", args: "<node>",
		about: "Removes all replicas from a node", flags: growFlags,
		more: refused + placed + ".",
		run:  unsupported(placed)},
	{name: "add_member", tools: queues, group: "Cluster", args: "<queue> <node>",
		about: "Adds a replica of a queue on a node",
		more:  refused + placed + ".",
		run:   unsupported(placed)},
	{name: "delete_member", tools: queues, group: "Cluster", args: "<queue> <node>",
		about: "Removes a queue's replica from a node",
		more:  refused + placed + ".",
		run:   unsupported(placed)},

	{name: "drain", tools: upgrade, group: "Nodes", about: "Puts the node into maintenance mode",
		more: `
Client connections are closed, and new ones are refused until revive or the next start. The command returns when the
node's queue leaders have moved to other nodes.

If queues would be unavailable while the node is stopped, the command names them and has the exit code 69. So it does
if the cluster would lose its majority. It checks that before it changes anything. With --force, and as
rabbitmq-upgrade, it drains the node all the same.`,
		flags: []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if queues would go down with the node"}},
		run:   drain},
	{name: "revive", tools: upgrade, group: "Nodes", about: "Ends the node's maintenance mode",
		run: func(c *call) error {
			c.say("Will put node %s back into regular operating mode. "+
				"The node will again serve client traffic and host primary queue replicas.", c.nodeLabel())
			return c.api.Post(c, "/warren/revive", nil, nil)
		}},
	{name: "suspend_listeners", tools: ctl, group: "Nodes",
		about: "Refuses new client connections; existing ones stay open",
		run: func(c *call) error {
			c.say("Will suspend client connection listeners on node %s. "+
				"The node will no longer accept client connections!", c.nodeLabel())
			return c.api.Post(c, "/warren/suspend-listeners", nil, nil)
		}},
	{name: "resume_listeners", tools: ctl, group: "Nodes", about: "Accepts client connections again",
		run: func(c *call) error {
			c.say("Will resume client connection listeners on node %s. The node will now accept client connections",
				c.nodeLabel())
			return c.api.Post(c, "/warren/resume-listeners", nil, nil)
		}},
	{name: "await_online_quorum_plus_one", tools: upgrade, group: "Cluster",
		about: "Waits until the node can be stopped without any queue or stream losing its majority",
		run:   awaitSafeToStop("node-is-quorum-critical", "quorum + 1 of nodes to be online for all quorum")},
	{name: "await_online_synchronized_mirror", tools: upgrade, group: "Cluster",
		about: "Waits until the node can be stopped without any queue losing its last synchronised replica",
		run: awaitSafeToStop("node-is-mirror-sync-critical",
			"synchronised mirror be online for all classic mirrored")},
	{name: "post_upgrade", tools: upgrade, group: "Cluster", about: "Finishes an upgrade",
		more: "It does nothing, and exists for compatibility with scripts.",
		run: func(c *call) error {
			c.say("Executing post upgrade tasks...")
			return nil
		}},
}

func drain(c *call) error {
	// Scripts for rabbitmq-upgrade know no such refusal.
	if !c.flags.Bool("force") && hasOwnName(c.program) {
		if err := c.checkDrain(); err != nil {
			return err
		}
	}
	c.say("Will put node %s into maintenance mode. The node will no longer serve any client traffic!", c.nodeLabel())
	var done struct{ Staying []string }
	if err := c.api.Post(c, "/warren/drain", nil, &done); err != nil || len(done.Staying) == 0 {
		return err
	}
	return c.print("No other node can lead these queues. They are unavailable while this node is stopped:\n  %s",
		strings.Join(done.Staying, "\n  "))
}

// checkDrain returns an error if anything would become unavailable without the node.
func (c *call) checkDrain() error {
	const remedy = "The node was not drained; --force drains it all the same."
	preview, err := get[object](c, "/warren/drain")
	switch queues := list(preview["queues"]); {
	case preview["loses_majority"] == true:
		return failed(exitUnavailable, "The cluster would lose its majority without this node. %s", remedy)
	case len(queues) > 0:
		return failed(exitUnavailable, "These queues would be unavailable while this node is stopped:\n  %s\n%s",
			strings.Join(queues, "\n  "), remedy)
	}
	return err
}

// growFlags are options of the commands that are unsupported.
var growFlags = []cli.Flag{
	&cli.StringFlag{Name: "vhost-pattern", Usage: "accepted", Hidden: true},
	&cli.StringFlag{Name: "queue-pattern", Usage: "accepted", Hidden: true},
	&cli.BoolFlag{Name: "errors-only", Usage: "accepted", Hidden: true},
}

// unsupported returns the implementation of a command that a cluster does not need. The command fails with the reason.
func unsupported(reason string) func(*call) error {
	return func(c *call) error {
		nodes, err := get[[]object](c, "/nodes?columns=name")
		switch {
		case err != nil:
			return err
		case len(nodes) == 1:
			return failed(exitUnavailable, "node %s is not part of a cluster, so %s can do nothing",
				c.nodeLabel(), c.verb.name)
		}
		return failed(exitUnavailable, "%s does nothing here: %s", c.verb.name, reason)
	}
}

// Reasons for unsupported.
const (
	refused    = "It is always refused, with a non-zero status: " // precedes them in the help
	identified = "nodes are identified by an ID in their data directory, so names and addresses may change"
	placed     = "the cluster places the replicas of queues automatically, " +
		"according to ha-mode and ha-params of the policy, x-quorum-initial-group-size or x-initial-cluster-size"
)

// awaitSafeToStop waits until one of the API's health checks reports that the node can be stopped.
func awaitSafeToStop(check, what string) func(*call) error {
	return func(c *call) error {
		nodes, err := get[[]object](c, "/nodes?columns=name")
		if err != nil {
			return err
		}
		if len(nodes) == 1 {
			return c.print("Target node seems to be the only one in a single node cluster, the command does not apply")
		}
		c.say("Will wait for a %s queues ...", what)
		return c.await(120*time.Second, func() error { return c.check(check) })
	}
}

func awaitNodes(c *call) error {
	wanted := number(c.args[0])
	if wanted < 1 {
		return c.badArguments(exitData, "Bad argument: a number of nodes is wanted")
	}
	c.say("Will wait for at least %d nodes to join the cluster of %s.", wanted, c.nodeLabel())
	return c.await(300e9, func() error {
		nodes, err := get[[]object](c, "/nodes?columns=running")
		if err != nil {
			return err
		}
		running := 0
		for _, n := range nodes {
			if n["running"] == true {
				running++
			}
		}
		if int64(running) < wanted {
			return fmt.Errorf("%d of %d nodes run", running, wanted)
		}
		return nil
	})
}

func rebalance(c *call) error {
	kind := c.args[0]
	if !strings.Contains(" all classic quorum stream ", " "+kind+" ") {
		return failed(exitUnavailable, "type %s is not supported. Try one of all, classic, quorum, stream.", kind)
	}
	c.say("Re-balancing leaders of %s queues...", kind)
	return c.api.Post(c, "/rebalance/queues", object{}, nil)
}

// quorumStatus lists the nodes that have a replica of a queue, or of each of its partitions.
func quorumStatus(c *call) error {
	c.say("Status of queue %s on node %s ...", c.args[0], c.nodeLabel())
	q, err := get[object](c, path("queues", c.vhost, c.args[0]))
	if err != nil {
		return notFound(err)
	}
	if t := text(q, "type"); t != "quorum" {
		return failed(exitUnavailable, "Cannot get quorum status of a %s queue", t)
	}
	if q["partitions"] == nil {
		return c.rows([]string{"Node Name", "Raft State"}, memberRows(q))
	}
	var rows [][]any
	for _, p := range objects(q["partitions"]) {
		for _, row := range memberRows(p) {
			rows = append(rows, append(row, p["partition"]))
		}
	}
	return c.rows([]string{"Node Name", "Raft State", "Partition"}, rows)
}

// memberRows returns the name and the role of each member of a quorum queue, or of a partition.
func memberRows(q object) (rows [][]any) {
	members := list(q["members"])
	if len(members) == 0 {
		members = []string{text(q, "node")}
	}
	for _, m := range members {
		state := "follower"
		switch leader := text(q, "leader"); {
		case q["online"] != nil && !slices.Contains(list(q["online"]), m):
			state = "nodedown"
		case m == leader || leader == "" && m == text(q, "node"):
			state = "leader"
		}
		rows = append(rows, []any{m, state})
	}
	return rows
}
