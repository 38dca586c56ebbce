package consensus

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// Leases are granted only to nodes that all reach each other and keep up with the log. Two nodes may both reach the
// group's leader, but not each other. The queues of one node would then be unreachable for the clients of the other.
// And a node would keep its lease without ever receiving decisions if its disk is full, or if it reaches the leader
// only through a third node.

// A renewalState is the state that a node reported in its last renewal request.
type renewalState struct {
	at      time.Duration
	missing []mirror.NodeID // nodes with which the node has no link

	applied, written progress
}

// A progress tracks whether a node keeps up with the log.
type progress struct {
	lacks uint64        // target: last decided entry at the time since; 0 if the node had reached it
	since time.Duration // time at which the node reached its previous target
}

func (p *progress) reached(index, decided uint64, t time.Duration) {
	if index < p.lacks {
		return
	}
	p.lacks, p.since = 0, t
	if index < decided {
		p.lacks = decided
	}
}

// late reports whether the node has failed to reach its target within limit.
func (p *progress) late(t, limit time.Duration) bool { return p.lacks > 0 && t-p.since > limit }

// Time limits for progress. A large change takes long to apply, and some nodes are faster than others. Writing it takes
// long only if the disk hangs or is full.
const (
	appliesWithin = mirror.LeaseGiven
	timePerQueue  = 100 * time.Microsecond // is added to appliesWithin, because one entry may change all queues
	writesWithin  = 500 * time.Millisecond
)

// linkTime is how long a starting node has to establish its links before it reports any as missing.
const linkTime = 2 * mirror.LeaseHeld

// renewal encodes this node's request to renew its lease.
func (g *Group) renewal() []byte {
	var missing []uint64
	ready := g.now()-g.opened > linkTime
	applied := g.state.reported.Load()
	for _, n := range g.state.nodes().Nodes {
		if ready && n.Who.Node != g.self.Node && !g.net.Reaches(n.Who.Node) {
			missing = append(missing, uint64(n.Number))
		}
	}
	return pack(nil, g.who(), amqp.AppendUvarints(nil, append([]uint64{applied, g.raft.LastIndex()}, missing...)...))
}

// parseRenewal decodes the output of renewal. applied and has are the last log indexes that the node has applied and
// written.
func parseRenewal(body []byte) (who cluster.Identity, applied, has uint64, missing []mirror.NodeID, err error) {
	items, err := unpack(body)
	if err != nil || len(items) != 2 {
		return who, 0, 0, nil, errDamaged
	}
	list, err := readUvarints(items[1], &applied, &has)
	for err == nil && len(list) > 0 {
		var n uint64
		list, err = readUvarints(list, &n)
		missing = append(missing, mirror.NodeID(n))
	}
	return who, applied, has, missing, errors.Join(err, who.UnmarshalText(items[0]))
}

// recordRenewal records a node's renewal request. decided is the index of the last entry.
func (c *leaderLoop) recordRenewal(
	n mirror.NodeID, applied, has, decided uint64, missing []mirror.NodeID, t time.Duration,
) {
	one := c.lastRenewals[n]
	one.at, one.missing = t, missing
	one.applied.reached(applied, decided, t)
	one.written.reached(has, decided, t)
	c.lastRenewals[n] = one
}

// deniesLease reports whether a node is denied a lease: because the node has lagged behind the log for too long, or has
// no link with a node of a higher rank. The ranks are the group's leader, then nodes with queues, then witnesses.
func (c *leaderLoop) deniesLease(v *nodeView, n mirror.NodeID, t time.Duration) bool {
	one := c.lastRenewals[n]
	if one.applied.late(t, appliesWithin+time.Duration(v.queues)*timePerQueue) || one.written.late(t, writesWithin) {
		return true
	}
	if len(one.missing) == 0 {
		return false
	}
	rank := func(n Node) int {
		switch {
		case n.Who.Node == c.g.self.Node:
			return 0
		case n.Role != mirror.Witness:
			return 1
		}
		return 2
	}
	nodes := slices.Clone(v.Nodes)
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(rank(a), rank(b)) })
	var together []mirror.NodeID
	for _, one := range nodes {
		apart := slices.ContainsFunc(together, func(other mirror.NodeID) bool {
			return c.partitioned(one.Number, other, t)
		})
		if one.Number == n {
			return apart
		}
		if !apart {
			together = append(together, one.Number)
		}
	}
	return false
}

// partitioned reports whether two live nodes have no link with each other. Both nodes must have reported the missing
// link recently, which a dead node cannot do.
func (c *leaderLoop) partitioned(a, b mirror.NodeID, t time.Duration) bool {
	x, y := c.lastRenewals[a], c.lastRenewals[b]
	return t-x.at < mirror.LeaseHeld && t-y.at < mirror.LeaseHeld &&
		slices.Contains(x.missing, b) && slices.Contains(y.missing, a)
}
