package mirror

import "time"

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
// node has applied its latest admission (Table.Boot). No later decision matters: a node loses a queue against its will
// only by Table.Down, and then gets no lease before its next admission. So a busy node keeps its lease while it is
// seconds behind.
type Lease struct {
	until   time.Duration
	applied uint64

	granted  time.Duration // becomes until once the node has applied the entry at admitted
	admitted uint64
}

// Renewed reports that the request made at the time asked was granted. admitted is the index of the node's latest
// admission in the consensus log.
func (l *Lease) Renewed(asked time.Duration, admitted uint64) {
	l.granted, l.admitted = asked+LeaseHeld, admitted
	l.Applied(l.applied)
}

// Applied reports that the node's groups know the log up to index.
func (l *Lease) Applied(index uint64) {
	l.applied = index
	if l.applied >= l.admitted {
		l.until = max(l.until, l.granted)
	}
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
