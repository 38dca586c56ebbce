package mirror

import (
	"slices"
	"time"
)

// Durations of a lease. The holder counts from its request, and the granter from its answer. The holder's duration is
// the shorter one, by more than the two clocks can drift apart in that time.
const (
	LeaseRenew = 250 * time.Millisecond  // between the holder's requests
	LeaseHeld  = 1500 * time.Millisecond // by the holder's clock
	LeaseGiven = 2500 * time.Millisecond // by the granter's clock
)

// A Lease is a node's right to deliver and confirm messages. Confirms would be safe without a lease, since mirrors of a
// newer epoch fence a deposed leader. But a delivery needs no other node. So a node that was cut off or suspended must
// find out by itself that other nodes may lead its queues by now. A queue checks the lease before each batch. Times
// are by a clock that keeps running while the machine is suspended.
//
// After a suspension the node gets the latest decisions and a new lease in any order. So a lease counts only when the
// node has applied all decisions that precede the grant.
//
// Each grant counts by itself. So a busy node that is always a few decisions behind keeps its lease.
type Lease struct {
	until   time.Duration
	applied uint64
	grants  []grant // that do not count yet
}

// A grant extends a Lease once the node has applied the decisions up to index.
type grant struct {
	until time.Duration
	index uint64
}

// Renewed reports that the request made at the time asked was granted. index was the last entry of the consensus log at
// that moment.
func (l *Lease) Renewed(asked time.Duration, index uint64) {
	l.grants = slices.DeleteFunc(l.grants, func(g grant) bool { return g.until <= asked })
	l.grants = append(l.grants, grant{asked + LeaseHeld, index})
	l.Applied(l.applied)
}

// Applied reports that the node has applied the log up to index. Its groups must know of all entries that have deposed
// the node.
func (l *Lease) Applied(index uint64) {
	l.applied = index
	l.grants = slices.DeleteFunc(l.grants, func(g grant) bool {
		counts := l.applied >= g.index
		if counts {
			l.until = max(l.until, g.until)
		}
		return counts
	})
}

// Valid reports whether the node may deliver now.
func (l *Lease) Valid(now time.Duration) bool { return now < l.until }

// Until returns the end of the lease, for use by several goroutines.
func (l *Lease) Until() time.Duration { return l.until }

// A LeaseTable has the leases of all nodes, as the leader of the consensus group knows them.
type LeaseTable struct {
	since time.Duration
	last  map[NodeID]time.Duration
}

// NewLeaseTable begins to grant leases at now. Every lease counts as renewed at now, because a former leader may just
// have renewed it.
func NewLeaseTable(now time.Duration) *LeaseTable {
	return &LeaseTable{since: now, last: map[NodeID]time.Duration{}}
}

// Renew grants a node's request. A majority must first have confirmed that this node still leads the consensus group.
// Otherwise a deposed leader would renew leases that its successor regards as expired.
func (g *LeaseTable) Renew(n NodeID, now time.Duration) { g.last[n] = now }

// Expired reports whether a node's lease has ended, so that others may lead its queues.
func (g *LeaseTable) Expired(n NodeID, now time.Duration) bool { return now >= g.End(n) }

// End returns the time at which a node's lease ends unless it is renewed.
func (g *LeaseTable) End(n NodeID) time.Duration { return max(g.since, g.last[n]) + LeaseGiven }
