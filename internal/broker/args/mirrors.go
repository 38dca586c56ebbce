package args

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// groupSize is the default number of replicas of a quorum queue, like RabbitMQ's quorum_cluster_size.
const groupSize = 3

// MirrorPolicy returns the policy for the placement of a queue's mirrors, derived from its arguments and policies.
// named returns the node with the given name, 0 if there is none.
//
// Quorum queues are mirrored because of their type. As in RabbitMQ, ha- policies do not apply to quorum queues.
// Mirrored classic queues differ from RabbitMQ's in two ways. A new mirror gets all existing messages unless
// ha-sync-mode is manual, and that does not interrupt the queue. A node without all messages becomes the leader only if
// ha-promote-on-failure is always.
//
// A durable subscription has as many copies of its progress as a quorum queue, unless ha-mode says otherwise. So has a
// durable queue of an MQTT session, whose device may reconnect to any node.
//
// A stream is on all nodes, unless ha-mode or else its initial cluster size says otherwise. It obeys neither
// ha-sync-mode nor ha-promote-on-failure, because a leader without all messages would reuse offsets.
func (r Resolved) MirrorPolicy(named func(string) mirror.NodeID) *mirror.Policy {
	cfg := r.cfg
	flush := r.value("flush")
	p := &mirror.Policy{
		Volatile:  !cfg.Durable || flush == "interval" || flush == "none",
		Transient: !cfg.Durable || cfg.Exclusive,
	}
	if cfg.Exclusive {
		return p
	}
	least, _ := r.policy["min-in-sync"].(int64)
	p.Min = int(min(least, 1<<16))
	p.RequireDisk = r.policy["ha-disk-sync"] == "required"
	switch {
	case cfg.Type == queue.Stream:
		p.Stream = true
		p.Mode = mirror.All
		if !r.setHAMode(p, named) {
			if n, _ := r.number("initial-cluster-size"); n > 0 {
				p.Mode, p.Count = mirror.Exactly, int(min(n, 1<<16))
			}
		}
		p.Min = cmp.Or(p.Min, r.topicMinInSync(p.Count))
	case cfg.Type.Replicated():
		p.Mode, p.Count = mirror.Exactly, groupSize
		if n, ok := intArg(cfg.Args, "x-quorum-initial-group-size"); ok {
			p.Count = int(min(n, 1<<16))
		}
		if n, _ := r.policy["target-group-size"].(int64); n > int64(p.Count) {
			p.Count = int(min(n, 1<<16))
		}
	case r.setHAMode(p, named):
		p.Manual = r.policy["ha-sync-mode"] == "manual"
		p.PromoteStale = r.policy["ha-promote-on-failure"] == "always"
	case (cfg.Subscribed != nil || r.OfSession) && cfg.Durable:
		p.Mode, p.Count = mirror.Exactly, groupSize
	default:
		p.Min, p.RequireDisk = 0, false // the queue is not mirrored
	}
	return p
}

// setHAMode sets the nodes of p by ha-mode and ha-params. It reports whether the policy has a mode.
func (r Resolved) setHAMode(p *mirror.Policy, named func(string) mirror.NodeID) bool {
	switch r.policy["ha-mode"] {
	case "all":
		p.Mode = mirror.All
	case "exactly":
		n, _ := r.policy["ha-params"].(int64)
		p.Mode, p.Count = mirror.Exactly, int(min(n, 1<<16))
	case "nodes":
		p.Mode = mirror.Nodes
		names, _ := r.policy["ha-params"].([]any)
		for _, name := range names {
			if s, ok := name.(string); ok {
				if n := named(s); n != 0 && !slices.Contains(p.Nodes, n) {
					p.Nodes = append(p.Nodes, n)
				}
			}
		}
	default:
		return false
	}
	return true
}

// Leader returns the node that should lead a new queue declared by a client of node local. 0 means the node with the
// fewest leaders.
func (r Resolved) Leader(local mirror.NodeID) mirror.NodeID {
	if r.cfg.Exclusive {
		return local
	}
	switch cmp.Or(r.value("queue-leader-locator"), r.value("queue-master-locator")) {
	case "balanced", "least-leaders", "min-masters", "random":
		return 0
	}
	return local
}
