package broker

import (
	"bytes"
	"strings"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// mirrorPolicy returns the policy for the placement of the mirrors of q.
func (q *Queue) mirrorPolicy(named func(string) mirror.NodeID) *mirror.Policy {
	like := *q.Config()
	like.Type = q.MirroredAs()
	p := q.vhost.broker.mirrorPolicyOf(&like, q.policyDefinition(), named)
	p.Volatile = p.Volatile && !q.filling.Load()
	if q.partitioning != nil {
		p.PartitionOf = q.partitioning.whole.number
	}
	return p
}

// mirrorPolicyOf is args.Resolved.MirrorPolicy. All nodes open the gate at the same place in the log, so they agree on
// the policy of a session's queue. A queue from before that gets its mirrors when the next node starts, or when a
// policy changes.
func (b *Broker) mirrorPolicyOf(
	cfg *queue.Config, definition map[string]any, named func(string) mirror.NodeID,
) *mirror.Policy {
	r := args.Resolve(cfg, definition)
	r.OfSession = strings.HasPrefix(cfg.Name, SessionQueuePrefix) && b.gate.Allows(versions.MQTT)
	return r.MirrorPolicy(named)
}

// warnOfMinInSync logs a warning if q has a min-in-sync that cannot apply, because q is not a mirrored queue. It warns
// for only one queue of each policy, and not while the log is replayed at startup.
func (q *Queue) warnOfMinInSync() {
	b, by, cfg := q.vhost.broker, q.currentPolicies(), q.Config()
	least, _ := by.Definition["min-in-sync"].(int64)
	if least < 2 || cfg.Exclusive || by.warned.Load() {
		return
	}
	reason := "this node is not part of a cluster"
	if b.standalone == nil {
		if q.mirrorPolicy(func(string) mirror.NodeID { return 0 }).Min > 0 {
			return
		}
		reason = "the queue's policy has no ha-mode"
	}
	if b.hasBegun() && !by.warned.Swap(true) {
		b.opt.Log.Warn("min-in-sync has no effect: messages are confirmed with one replica",
			"vhost", q.vhost.Name, "queue", cfg.Name, "reason", reason)
	}
}

// policyDefinition returns the policy definition that applies to q.
func (q *Queue) policyDefinition() map[string]any { return q.currentPolicies().Definition }

// currentPolicies is like Effective, but also works for a system queue. A system queue has the policies of a classic
// queue with the exchange's name.
func (q *Queue) currentPolicies() *Effective {
	cfg, was := q.Config(), q.Effective()
	if q.IsSystem() {
		was = q.vhost.exchangeMatch(cfg.Name).queue
	}
	return q.vhost.config.Load().matcher(nil).match(was, cfg.Name, kind(cfg))
}

func samePolicy(a, b *mirror.Policy) bool {
	return bytes.Equal(mirror.AppendPolicy(nil, a), mirror.AppendPolicy(nil, b))
}

// applyMirrorPolicies applies the policies for mirrors to the queues of a vhost, or of all vhosts if in is nil.
func (b *Broker) applyMirrorPolicies(p mirror.Placement, in *VHost) {
	if p == nil {
		return
	}
	for _, q := range b.queuesWhere(func(q *Queue) bool { return in == nil || q.vhost == in }) {
		changeEnv{placement: p}.applyMirrorPolicy(q)
	}
}
