package broker

import (
	"sync"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
)

// Members is implemented by a Cluster of several nodes.
type Members interface {
	// SelfMember returns this node with its incarnation.
	SelfMember() mirror.Member
	// Member returns the latest incarnation of a node, and whether it has a lease. m is zero for an unknown node.
	Member(n mirror.NodeID) (m mirror.Member, up bool)
}

// An Incarnation is the time from a start of a node's broker to its end. It is stored.
type Incarnation struct {
	Member uint64 // the mirror.Member in a cluster; 0 on a single node
	Start  uint64 // random
}

// incarnations is what a broker needs to tell whose connections have ended.
type incarnations struct {
	start uint64 // of this one; immutable

	mu     sync.Mutex // guards silent
	silent map[mirror.NodeID]bool
}

// setSilent records whether a node has lost its lease without counting as stopped yet.
func (all *incarnations) setSilent(n mirror.NodeID, silent bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	container.Put(&all.silent, n, silent)
}

// Incarnation returns the present incarnation of this node.
func (b *Broker) Incarnation() Incarnation {
	own := Incarnation{Start: b.incarnations.start}
	if members, ok := b.opt.Cluster.(Members); ok {
		own.Member = members.SelfMember().Number()
	}
	return own
}

// HasEnded reports whether all connections of an incarnation have ended, or count as ended because their node is
// down. The connections of a silent node go on, and keep their exclusive queues too.
func (b *Broker) HasEnded(i Incarnation) bool {
	members, clustered := b.opt.Cluster.(Members)
	own, was := b.incarnations.start, mirror.MemberOf(i.Member)
	if i.Start == own || !clustered || was.Node == b.opt.Cluster.Self() {
		return i.Start != own
	}
	switch is, up := members.Member(was.Node); {
	case is.Node == 0 || is.Boot != was.Boot:
		return is.Node == 0 || is.Boot > was.Boot
	case up:
		return false
	}
	b.incarnations.mu.Lock()
	defer b.incarnations.mu.Unlock()
	return !b.incarnations.silent[was.Node]
}
