package broker

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// groupSize is the default number of replicas of a quorum queue, like RabbitMQ's quorum_cluster_size.
const groupSize = 3

// mirrors returns the policy for the placement of a queue's mirrors, derived from its arguments and policies. named
// returns the node with the given name, 0 if there is none.
//
// Quorum queues are mirrored because of their type. As in RabbitMQ, ha- policies do not apply to them. There are two
// differences to RabbitMQ's mirrored queues: a new mirror gets all existing messages unless ha-sync-mode is manual,
// which does not interrupt the queue, and a node without all messages becomes the leader only if ha-promote-on-failure
// is always.
//
// A durable subscription has as many copies of its progress as a quorum queue, unless ha-mode says otherwise.
//
// A stream is on all nodes, unless ha-mode or else its initial cluster size says otherwise. It obeys neither
// ha-sync-mode nor ha-promote-on-failure, because a leader without all messages would use offsets again.
func mirrors(cfg *queue.Config, rules map[string]any, named func(string) mirror.NodeID) *mirror.Policy {
	from := sourcesOf(cfg, rules)
	flush := from.value("flush")
	p := &mirror.Policy{
		Volatile:  !cfg.Durable || flush == "interval" || flush == "none",
		Transient: !cfg.Durable || cfg.Exclusive,
	}
	if cfg.Exclusive {
		return p
	}
	least, _ := rules["min-in-sync"].(int64)
	p.Min = int(min(least, 1<<16))
	p.RequireDisk = rules["ha-disk-sync"] == "required"
	switch {
	case cfg.Type == queue.Stream:
		p.Stream = true
		p.Mode = mirror.All
		if !haMode(p, rules, named) {
			if n, _ := from.number("initial-cluster-size"); n > 0 {
				p.Mode, p.Count = mirror.Exactly, int(min(n, 1<<16))
			}
		}
	case cfg.Type.Replicated():
		p.Mode, p.Count = mirror.Exactly, groupSize
		if n, ok := intArg(cfg.Args, "x-quorum-initial-group-size"); ok {
			p.Count = int(min(n, 1<<16))
		}
		if n, _ := rules["target-group-size"].(int64); n > int64(p.Count) {
			p.Count = int(min(n, 1<<16))
		}
	case haMode(p, rules, named):
		p.Manual = rules["ha-sync-mode"] == "manual"
		p.PromoteStale = rules["ha-promote-on-failure"] == "always"
	case cfg.Subscribed != nil && cfg.Durable:
		p.Mode, p.Count = mirror.Exactly, groupSize
	default:
		p.Min, p.RequireDisk = 0, false // the queue is not mirrored: see warnOfMinimum
	}
	return p
}

// haMode sets the nodes of p by ha-mode and ha-params. It reports whether rules has a mode.
func haMode(p *mirror.Policy, rules map[string]any, named func(string) mirror.NodeID) bool {
	switch rules["ha-mode"] {
	case "all":
		p.Mode = mirror.All
	case "exactly":
		n, _ := rules["ha-params"].(int64)
		p.Mode, p.Count = mirror.Exactly, int(min(n, 1<<16))
	case "nodes":
		p.Mode = mirror.Nodes
		names, _ := rules["ha-params"].([]any)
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

// mirrors returns the policy for the placement of the mirrors of q.
func (q *Queue) mirrors(named func(string) mirror.NodeID) *mirror.Policy {
	like := *q.Config()
	like.Type = q.MirroredAs()
	return mirrors(&like, q.rules(), named)
}

// warnOfMinimum logs a warning if q has a min-in-sync that cannot apply, because q is not a mirrored queue. It does so
// for one queue of each policy, and not while the start applies old changes again.
func (q *Queue) warnOfMinimum() {
	b, by, cfg := q.vhost.broker, q.currentPolicies(), q.Config()
	least, _ := by.Definition["min-in-sync"].(int64)
	if least < 2 || cfg.Exclusive || by.warned.Load() {
		return
	}
	reason := "this node is not part of a cluster"
	if b.solo == nil {
		if q.mirrors(func(string) mirror.NodeID { return 0 }).Min > 0 {
			return
		}
		reason = "the queue's policy has no ha-mode"
	}
	b.shared.mu.Lock()
	begun := b.shared.begun
	b.shared.mu.Unlock()
	if begun && !by.warned.Swap(true) {
		b.opt.Log.Warn("min-in-sync has no effect: messages are confirmed with one replica",
			"vhost", q.vhost.Name, "queue", cfg.Name, "reason", reason)
	}
}

// rules returns the policy definition that applies to q.
func (q *Queue) rules() map[string]any { return q.currentPolicies().Definition }

// currentPolicies is like Effective, also for the queue of an exchange: that has the policies of a classic queue with
// the exchange's name.
func (q *Queue) currentPolicies() *Effective {
	cfg, was := q.Config(), q.Effective()
	if q.IsUnlisted() {
		was = q.vhost.exchangeMatch(cfg.Name).queue
	}
	return q.vhost.rules.Load().matcher(nil).match(was, cfg.Name, kind(cfg))
}

// leader returns the node that should lead a new queue declared by a client of node near. 0 means the node with the
// fewest leaders.
func leader(cfg *queue.Config, rules map[string]any, near mirror.NodeID) mirror.NodeID {
	from := sourcesOf(cfg, rules)
	if cfg.Exclusive {
		return near
	}
	switch cmp.Or(from.value("queue-leader-locator"), from.value("queue-master-locator")) {
	case "balanced", "least-leaders", "min-masters", "random":
		return 0
	}
	return near
}

func samePolicy(a, b *mirror.Policy) bool {
	return bytes.Equal(mirror.AppendPolicy(nil, a), mirror.AppendPolicy(nil, b))
}

// relocate applies the policies for mirrors to the queues of a vhost, or of all vhosts if in is nil.
func (b *Broker) relocate(p Placement, in *VHost) {
	if p == nil {
		return
	}
	for _, q := range b.numbered(func(q *Queue) bool { return in == nil || q.vhost == in }) {
		want := q.mirrors(p.Named)
		if d := p.Decision(mirror.GroupID(q.number)); d != nil && !samePolicy(d.Policy, want) {
			p.SetPolicy(mirror.GroupID(q.number), want)
		}
	}
}
