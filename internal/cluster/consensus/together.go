package consensus

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// Two nodes may both reach the group's leader, but not each other. What one of them leads would be out of reach for clients of the other, and
// a node that hears of the leader by a third one only would keep its lease and never learn what is decided; nor would one whose disk is full.
// So leases are for nodes that all reach each other, and follow what is decided.

// A caller is what a node said when it last wanted its lease renewed.
type caller struct {
	at      time.Duration
	missing []mirror.NodeID // it has no link with them

	applied, written progress
}

// A progress is how a node follows the log.
type progress struct {
	lacks uint64        // the last entry that was decided at the time since, which the node had yet to reach; 0: it had all
	since time.Duration // when it had last reached what it lacked before
}

func (p *progress) reached(index, decided uint64, t time.Duration) {
	if index < p.lacks {
		return
	}
	if p.lacks, p.since = 0, t; index < decided {
		p.lacks = decided
	}
}

// late reports whether it makes none.
func (p *progress) late(t, limit time.Duration) bool { return p.lacks > 0 && t-p.since > limit }

// A large change takes long to apply, and some nodes are faster than others. To write it takes long only if the disk hangs or is full.
const (
	appliesWithin = mirror.LeaseGiven
	writesWithin  = 500 * time.Millisecond
)

// linkTime is what a node that starts has for its links.
const linkTime = 2 * mirror.LeaseHeld

// renewal is what a node says to have its lease renewed.
func (g *Group) renewal() []byte {
	var missing []uint64
	ready := now()-g.opened > linkTime
	g.state.mu.RLock()
	applied := g.state.reported
	for _, n := range g.state.reg.Nodes {
		if ready && n.Who.Node != g.self.Node && !g.net.Reaches(n.Who.Node) {
			missing = append(missing, uint64(n.Number))
		}
	}
	g.state.mu.RUnlock()
	return pack(nil, g.who(), numbers(0, append([]uint64{applied, g.raft.LastIndex()}, missing...)...)[1:])
}

// parseRenewal reads what renewal has written. applied is up to where the node has applied the log, has up to where it has written that.
func parseRenewal(body []byte) (who cluster.Identity, applied, has uint64, missing []mirror.NodeID, err error) {
	items, err := unpack(body)
	if err != nil || len(items) != 2 {
		return who, 0, 0, nil, errDamaged
	}
	list, err := take(items[1], &applied, &has)
	for err == nil && len(list) > 0 {
		var n uint64
		list, err = take(list, &n)
		missing = append(missing, mirror.NodeID(n))
	}
	return who, applied, has, missing, errors.Join(err, who.UnmarshalText(items[0]))
}

// called notes what a node says. The caller holds the state's mutex.
func (c *chair) called(n mirror.NodeID, applied, has uint64, missing []mirror.NodeID, t time.Duration) {
	one := c.callers[n]
	one.at, one.missing = t, missing
	one.applied.reached(applied, c.g.state.index, t)
	one.written.reached(has, c.g.state.index, t)
	c.callers[n] = one
}

// aside reports whether a node gets no lease because it has not learned for long what was decided, or does not reach one that comes first: the
// group's leader, then nodes with queues, then witnesses. The caller holds the state's mutex.
func (c *chair) aside(n mirror.NodeID, t time.Duration) bool {
	one := c.callers[n]
	if one.applied.late(t, appliesWithin) || one.written.late(t, writesWithin) {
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
	nodes := slices.Clone(c.g.state.reg.Nodes)
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(rank(a), rank(b)) })
	var together []mirror.NodeID
	for _, one := range nodes {
		apart := slices.ContainsFunc(together, func(other mirror.NodeID) bool { return c.apart(one.Number, other, t) })
		if one.Number == n {
			return apart
		}
		if !apart {
			together = append(together, one.Number)
		}
	}
	return false
}

// apart reports whether two nodes that live have no link with each other. Both must have said so: one that has died says nothing any more.
func (c *chair) apart(a, b mirror.NodeID, t time.Duration) bool {
	x, y := c.callers[a], c.callers[b]
	return t-x.at < mirror.LeaseHeld && t-y.at < mirror.LeaseHeld && slices.Contains(x.missing, b) && slices.Contains(y.missing, a)
}
