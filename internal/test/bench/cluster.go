package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// A cluster consists of three nodes on this machine, with every queue mirrored on all of them. Cases use it like a
// single broker; its processes are those of the nodes.
const clusterNodes = 3

// newCluster prepares a cluster. node returns one of its nodes. The nodes of both brokers can use the same settings
// file.
func newCluster(of *broker, dir string, node func(i int, dir string) *broker) *broker {
	c := &broker{name: of.name, dir: dir, slow: of.slow}
	for i := range clusterNodes {
		c.nodes = append(c.nodes, node(i, filepath.Join(dir, fmt.Sprint("node", i+1))))
	}
	return c
}

// clusterSettings returns the settings of a node that knows the first n nodes. names returns the names by which nodes
// find each other.
func clusterSettings(dir string, n int, names func(i int) string) string {
	s := fmt.Sprintf("load_definitions = %s\n", filepath.Join(dir, "definitions.json"))
	for i := range n {
		s += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i+1, names(i))
	}
	return s
}

// writeMirrored writes the initial definitions of clusters: the load generator's user, and the policy.
func writeMirrored(dir string) error {
	type object map[string]any
	text, err := json.Marshal(object{
		"vhosts":      []object{{"name": "/"}},
		"users":       []object{{"name": "guest", "password": "guest", "tags": "administrator"}},
		"permissions": []object{{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}},
		"policies": []object{{"vhost": "/", "name": "mirrored", "pattern": ".*", "apply-to": "queues", "priority": 0,
			"definition": object{"ha-mode": "all", "ha-sync-mode": "automatic"}}},
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "definitions.json"), text, 0o644)
}

// warrenCluster prepares a cluster with six ports, for clients and for the other nodes.
func warrenCluster(of *broker, dir, program string, port int) *broker {
	at := func(i int) string { return local(port + 2*i) }
	between := func(i int) string { return local(port + 2*i + 1) }
	return newCluster(of, dir, func(i int, dir string) *broker {
		b := &broker{name: of.name, title: of.title, dir: dir, addr: at(i)}
		conf := filepath.Join(dir, "warren.conf")
		b.prepare = func() error {
			settings := clusterSettings(dir, clusterNodes, between) + fmt.Sprintf(
				"warren.cluster_secret = of the bench alone\nwarren.cluster_listen = %s\n"+
					"warren.node_name = bench%d@localhost\n"+
					"warren.health.port = none\nmanagement.tcp.port = none\nprometheus.tcp.port = none\n",
				between(i), i+1)
			return errors.Join(writeMirrored(dir), os.WriteFile(conf, []byte(settings), 0o600))
		}
		b.command = func() *exec.Cmd {
			cmd := exec.Command(program, "--config", conf, "--data", filepath.Join(dir, "data"), "--listen", b.addr)
			cmd.Env = b.environment()
			return cmd
		}
		return b
	})
}

// rabbitCluster prepares a cluster with seven ports: two for each node, and that of the port mapper.
func rabbitCluster(of *broker, prefix, dir string, port int) *broker {
	name := func(i int) string { return fmt.Sprintf("warrenbench%d@localhost", i+1) }
	return newCluster(of, dir, func(i int, dir string) *broker {
		return rabbitNode(prefix, dir, name(i), port+2*i, port+2*clusterNodes, func() (string, string, error) {
			// RabbitMQ 3.13 waits for all nodes that it knows, and the later nodes have not started yet.
			return "[].\n", "log.file.level = warning\n" + clusterSettings(dir, i+1, name), writeMirrored(dir)
		})
	})
}

// readyNodes restarts a cluster without data if it is not running, if fresh is set, or if the setup must change. The
// first node forms the cluster, and the others join it. Of a setup, nodes lack http, tls and stream.
func (b *broker) readyNodes(ctx context.Context, fresh bool, s setup) error {
	if !fresh && b.nodes[0].setup == s && b.alive() {
		return nil
	}
	b.kill()
	for _, n := range b.nodes {
		if err := n.ready(ctx, true, s); err != nil {
			return err
		}
	}
	b.title = b.nodes[0].title
	return nil
}

const (
	mirroredUsed = 4
	spreadTime   = 2 * time.Second // for balancing leaders: a queue may deliver messages twice when its leader changes
)

// mirrored returns the function of a case that uses the first queues of perf.DeclareIdleQueues. They are declared on
// all nodes in turn.
func mirrored(run runFunc) runFunc {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		if err := perf.DeclareIdleQueues(ctx, b.endpoint(), mirroredUsed); err != nil {
			return nil, err
		}
		if err := pause(ctx, spreadTime); err != nil {
			return nil, err
		}
		return run(ctx, b, opt)
	}
}

const (
	idleMirrored = 1000            // queues
	calmTime     = 5 * time.Second // for the work that follows their declaration
)

// idleCluster measures the CPU time of a cluster that has queues and no work.
func idleCluster(ctx context.Context, b *broker, opt options) ([]figure, error) {
	if err := perf.DeclareIdleQueues(ctx, b.endpoint(), idleMirrored); err != nil {
		return nil, err
	}
	if err := pause(ctx, calmTime+opt.warmup); err != nil {
		return nil, err
	}
	percent, err := busy(ctx, b, opt.time)
	return []figure{{value: percent}, {value: percent / clusterNodes}}, err
}

// failover kills the node on which the queues were declared, and measures the time until all queues confirm again.
func failover(ctx context.Context, b *broker, _ options) ([]figure, error) {
	if err := perf.DeclareIdleQueues(ctx, b.nodes[0].endpoint(), idleMirrored); err != nil {
		return nil, err
	}
	if err := pause(ctx, calmTime); err != nil {
		return nil, err
	}
	took, err := killFirst(ctx, b, idleMirrored)
	return []figure{{value: took.Seconds()}}, err
}

// killFirst kills the first node of a cluster with n queues. It returns the time until each queue has confirmed a
// message to a client of the second node.
func killFirst(ctx context.Context, b *broker, n int) (time.Duration, error) {
	b.nodes[0].kill()
	begin := time.Now()
	err := perf.AwaitServing(ctx, b.nodes[1].endpoint(), n)
	return time.Since(begin), err
}

// busy returns the broker's CPU time during the next d, in percent of one CPU.
func busy(ctx context.Context, b *broker, d time.Duration) (float64, error) {
	from, err := perf.CPU(b.pids())
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	if err := pause(ctx, d); err != nil {
		return 0, err
	}
	to, err := perf.CPU(b.pids())
	return 100 * (to - from).Seconds() / time.Since(begin).Seconds(), err
}

const (
	levelTime  = 15 * time.Second  // for balancing leaders, and for the messages of perf.Serving to expire
	queuesTime = 100 * time.Second // time limit for mirroredQueues: a broker that takes longer has failed
)

// mirroredQueues declares queues on a node, kills the node, and starts it again. Finally it measures the idle cluster.
func mirroredQueues(ctx context.Context, b *broker, opt options) ([]figure, error) {
	ctx, stop := context.WithTimeout(ctx, queuesTime)
	defer stop()
	n, first := b.part(opt.queues), b.nodes[0]
	before, err := rested(ctx, b, perf.AnonMemory)
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	if err := perf.DeclareIdleQueues(ctx, first.endpoint(), n); err != nil {
		return nil, err
	}
	declared := time.Since(begin)
	served, err := killFirst(ctx, b, n)
	if err != nil {
		return nil, err
	}
	if err := first.start(ctx); err != nil {
		return nil, err
	}
	if err := pause(ctx, levelTime); err != nil {
		return nil, err
	}
	percent, err := busy(ctx, b, settleTime)
	if err != nil {
		return nil, err
	}
	after, err := perf.AnonMemory(b.pids())
	return []figure{
		{value: declared.Seconds() * 1e3 / float64(n), rate: float64(n) / declared.Seconds()},
		{value: served.Seconds()},
		{value: first.took.Seconds()},
		{value: percent / clusterNodes},
		{value: float64(after-before) / 1024 / float64(n) / clusterNodes},
	}, err
}
