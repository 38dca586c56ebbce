package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// SkewMax is the difference between the clocks of two nodes that is a finding.
const SkewMax = 2 * time.Second

// checkCluster examines the nodes, as this node sees them.
func (p *pass) checkCluster() {
	p.nodes = []rest.ClusterNode{{Name: p.opt.Node, Running: true, Draining: p.opt.Draining()}}
	if p.cluster != nil {
		p.nodes = p.cluster.Nodes()
	}
	var down []string
	for _, n := range p.nodes {
		if n.Running || n.Name == p.opt.Node {
			p.checkRunningNode(&n)
			continue
		}
		down = append(down, n.Name)
		since, _ := p.lasts(subject{check: nodeDown, name: n.Name}, 0)
		p.report(nodeDown, since, Finding{
			Node:    n.Name,
			Problem: fmt.Sprintf("Node %s is down.", n.Name),
			Cause:   "Its process has stopped or hangs, or the network separates it from at least one other node.",
			Remedy: "If the process has stopped, start it. If it runs but does not answer on its own machine, " +
				"restart it. If it answers there, check its connection to each other node. " +
				"If the node does not start, its log has the reason. " +
				"Only if the node is gone for good, remove it with mqctl forget_cluster_node.",
			Commands: []string{mqctl("cluster_status")},
		})
	}
	if !p.hasQuorum {
		p.reportNoMajority(down, len(p.nodes))
	}
}

func (p *pass) reportNoMajority(down []string, all int) {
	missing := listedAll(slices.Sorted(slices.Values(down)))
	why := "The nodes are electing a leader, or some nodes cannot reach each other."
	switch reached := all - len(down); {
	case 2*reached <= all:
		why = fmt.Sprintf("It reaches %d of %d nodes, including itself. Missing: %s.", reached, all, missing)
	case len(down) > 0:
		why = fmt.Sprintf("It cannot reach %s. The other nodes are electing a leader, or still follow a leader that "+
			"this node cannot reach.", missing)
	}
	since, _ := p.lasts(subject{check: noMajority}, 0)
	p.report(noMajority, since, Finding{
		Problem: fmt.Sprintf("Node %s has no majority, so it confirms and delivers nothing.", p.opt.Node),
		Cause:   why,
		Remedy: "Start the missing nodes, or repair the network. The node then continues by itself. " +
			"If most nodes are gone for good, read 'mqctl help recover_cluster'.",
		Commands: []string{mqctl("cluster_status")},
	})
}

func (p *pass) checkRunningNode(n *rest.ClusterNode) {
	if n.Draining {
		p.report(maintenance, time.Time{}, Finding{
			Node:     n.Name,
			Problem:  fmt.Sprintf("Node %s accepts no clients.", n.Name),
			Cause:    "An operator has put the node into maintenance mode with mqctl drain.",
			Remedy:   "When the work is done, run this command on that node.",
			Commands: []string{p.mqctlOn(n.Name, "revive")},
		})
	}
	if n.Slow {
		p.report(slowNode, time.Time{}, Finding{
			Node:     n.Name,
			Problem:  fmt.Sprintf("Node %s stores messages far more slowly than the other nodes.", n.Name),
			Cause:    "Its disk or its network is slow. Meanwhile queues continue with fewer copies where they can.",
			Remedy:   "Check the disk and the network of that node. The node gets its copies back when it recovers.",
			Commands: []string{mqctl("cluster_status")},
		})
	}
	if n.Skew.Abs() >= SkewMax {
		direction := "ahead of"
		if n.Skew < 0 {
			direction = "behind"
		}
		p.report(clockSkew, time.Time{}, Finding{
			Node: n.Name,
			Problem: fmt.Sprintf("The clock of node %s is %s %s the clock of %s.",
				n.Name, span(n.Skew.Abs()), direction, p.opt.Node),
			Cause: "The machines do not synchronise their clocks. " +
				"After a change of leader, messages expire or become due too early or too late.",
			Remedy: "Synchronise all machines with NTP. " +
				"If the finding stays, restart the node whose clock was wrong: a node does not follow a jump.",
			Commands: []string{"timedatectl status"},
		})
	}
}

// A replicaFault is what several queues of a vhost have in common. A dead node would otherwise cause a finding for
// each queue.
type replicaFault struct {
	check  *Check
	nodes  string // the nodes at fault, as a phrase
	down   bool   // these nodes are down, and not just out of sync
	copies string // such as "2 of 3"
}

// affected describes the queues with one replicaFault.
type affected struct {
	first  []*broker.Queue // the namesMax oldest
	count  int
	system int // the part of count that has no name

	partitioned string // the last partitioned queue; its partitions are added in a row, and count as one queue
}

type replicaFaults map[replicaFault]*affected

// checkReplicas counts the state of a queue, and adds its fault to faults. It reports whether the queue works.
func (p *pass) checkReplicas(q *broker.Queue, faults replicaFaults) (works bool) {
	if p.cluster == nil {
		p.result.QueueStates["running"]++
		return true
	}
	c := p.cluster.Copies(q.Number())
	if len(c.Members()) == 0 {
		return false // the queue is being declared or deleted
	}
	p.result.QueueStates[c.State()]++
	if !p.hasQuorum {
		return false // this node's view is outdated, and noMajority says it all
	}
	fault := faultOf(&c)
	if fault.check == nil {
		return true
	}
	faults.add(fault, q)
	if fault.check == underReplicated {
		p.result.UnderReplicated++
	}
	return fault.check == underReplicated
}

// faultOf returns the fault of a queue's replicas; the zero value if there is none.
func faultOf(c *rest.Copies) replicaFault {
	members, inSync := c.Members(), c.Running(append(c.InSync, c.Leader))
	lacking := slices.DeleteFunc(slices.Clone(members), func(n string) bool { return slices.Contains(inSync, n) })
	fault := replicaFault{check: underReplicated, down: len(c.Down) > 0}
	switch state := c.State(); {
	case state == "down":
		fault.check = queueDown
	case state == "minority":
		fault.check = queueMinority
	case len(lacking) == 0:
		return replicaFault{}
	}
	switch {
	case len(c.Awaited) > 0:
		lacking = c.Awaited
	case fault.down:
		lacking = c.Down
	}
	fault.nodes = listedAll(slices.Sorted(slices.Values(lacking)))
	if fault.check != queueDown {
		fault.copies = fmt.Sprint(len(inSync), " of ", len(members))
	}
	return fault
}

func (faults replicaFaults) add(fault replicaFault, q *broker.Queue) {
	a := faults[fault]
	if a == nil {
		a = new(affected)
		faults[fault] = a
	}
	if _, isPartition := q.PartitionIndex(); isPartition {
		if a.partitioned == q.Name() {
			return
		}
		a.partitioned = q.Name()
	}
	a.count++
	if q.IsSystem() {
		a.system++
	}
	at := slices.IndexFunc(a.first, func(other *broker.Queue) bool { return other.Number() > q.Number() })
	if at < 0 {
		at = len(a.first)
	}
	a.first = slices.Insert(a.first, at, q)
	a.first = a.first[:min(len(a.first), namesMax)]
}

// reportReplicas reports the faults of one vhost.
func (p *pass) reportReplicas(vhost string, faults replicaFaults) {
	for fault, a := range faults {
		// New queues and changes of leader cause faults for a moment, although all nodes run.
		since, long := p.lasts(subject{fault.check, vhost, fault.nodes, fault.copies}, a.first[0].Number())
		if !long && !fault.down {
			continue
		}
		f := fault.describe(vhost, a)
		f.VHost, f.fault = vhost, fault
		if a.count == 1 && !a.first[0].IsSystem() {
			f.Queue = a.first[0].Config().Name
		}
		p.report(fault.check, since, f)
	}
}

func (fault replicaFault) describe(vhost string, a *affected) Finding {
	var names []string
	for _, q := range a.first {
		name := "'" + q.Config().Name + "'"
		if q.IsSystem() {
			name, _, _ = strings.Cut("the "+q.ReadableName(), " in vhost ")
		}
		names = append(names, name)
	}
	queues := fmt.Sprintf("%s in vhost '%s': %s.", counted(a.count, "queue"), vhost, listed(names, a.count))
	if a.system > 0 && a.count > namesMax {
		queues += fmt.Sprintf(" That includes %s of exchanges or transactions.", counted(a.system, "internal queue"))
	}
	f := Finding{Commands: []string{mqctlIn(vhost, "list_queues", "name", "state", "leader", "members", "online")}}
	switch fault.check {
	case queueDown:
		f.Problem = "Clients cannot use " + queues
		f.Cause = fmt.Sprintf("No running node has all the messages. They are on %s.", fault.nodes)
		f.Remedy = fmt.Sprintf("Start %s, and the messages return. Only a queue with copies on several nodes "+
			"stays available when a node fails.", fault.nodes)
		if fault.nodes == "" {
			f.Cause, f.Remedy = "All the nodes run, but no copy leads.", "See the other findings, and the logs."
		}
		return f
	case queueMinority:
		f.Problem = "Publishes are not confirmed by " + queues
		f.Cause = fmt.Sprintf("Only %s copies are in sync, which is too few for a confirm.", fault.copies)
	default:
		f.Problem = fmt.Sprintf("Only %s copies are in sync for %s", fault.copies, queues)
		f.Cause = "These copies are enough for now, but may not be enough after a further failure."
	}
	switch {
	case fault.down:
		f.Cause += fmt.Sprintf(" Down: %s.", fault.nodes)
		f.Remedy = fmt.Sprintf("Start %s, and the copies catch up by themselves. Until then stop no other node.",
			fault.nodes)
	case fault.nodes == "":
		f.Cause += " The policy's min-in-sync or ha-disk-sync asks for more than these nodes can give."
		f.Remedy = "Give the queues more mirrors, or change the policy."
	default:
		f.Cause += fmt.Sprintf(" Messages are missing on %s.", fault.nodes)
		f.Remedy = "Wait until the messages are copied. With ha-sync-mode: manual, start the copying for each queue."
		if q := a.first[0]; !q.IsSystem() && !q.Config().Type.Replicated() {
			f.Commands = append(f.Commands, mqctlIn(vhost, "sync_queue", q.Config().Name))
		}
	}
	return f
}
