package mirror

import (
	"cmp"
	"slices"
)

// place returns the nodes that should have a queue with policy p. The nodes in now, in order of preference, stay if
// they can, because every change means copying a queue.
//
// RAM nodes alone would lose confirmed messages. So a durable queue gets a disk node, if the cluster has any. The disk
// node replaces a RAM node, or is added to the nodes that the policy names.
func (t *Table) place(p *Policy, now []NodeID) []NodeID {
	var able, data []*Node
	for i := range t.nodes {
		n := &t.nodes[i]
		if n.Role == Witness || n.Gone && p.Mode == Exactly {
			continue
		}
		data = append(data, n)
		if p.Mode != Nodes || slices.Contains(p.Nodes, n.Node) {
			able = append(able, n)
		}
	}
	want := len(able)
	if want == 0 { // a policy that names no node of the cluster moves nothing
		able, want = data, min(max(len(now), 1), len(data))
	}
	switch p.Mode {
	case Single:
		want = 1
	case Exactly:
		want = min(max(p.Count, 1), want)
	}
	rank := func(n *Node) int {
		r := slices.Index(now, n.Node)
		if r < 0 {
			r = len(now)
			if !n.Up {
				r++
			}
		}
		return r
	}
	order := func(a, b *Node) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Copies, b.Copies), cmp.Compare(a.Node, b.Node))
	}
	slices.SortFunc(able, order)
	able = able[:want]
	if !p.Transient && !slices.ContainsFunc(able, (*Node).isDisk) {
		slices.SortFunc(data, order)
		if i := slices.IndexFunc(data, (*Node).isDisk); i >= 0 {
			if p.Mode != Nodes {
				able = able[:want-1]
			}
			able = append(able, data[i])
		}
	}
	nodes := make([]NodeID, len(able))
	for i, n := range able {
		nodes[i] = n.Node
	}
	return nodes
}

// isDisk reports whether a node's messages survive its restart.
func (n *Node) isDisk() bool { return n.Role == Disk }

// onlyInRAM reports whether all copies of a queue are on RAM nodes, though it should outlive a restart.
func (t *Table) onlyInRAM(d *Decision) bool {
	return !d.Policy.Transient && !slices.ContainsFunc(d.Targets, func(id NodeID) bool { return t.node(id).isDisk() })
}

// pruneInSync removes members that are down or no longer targets from the in-sync set of a queue with a leader. A
// running member stays while the set has no more members than there are targets.
//
// An unproven member stays until the leader asks otherwise. After a power cut the leader may be dead as well, and then
// the election needs the member's copy.
func (t *Table) pruneInSync(d *Decision) {
	if d.Leader.Node == 0 {
		return
	}
	set := d.InSync
	for _, m := range d.InSync {
		if m != d.Leader && !t.node(m.Node).Up {
			set = without(set, m.Node)
		}
	}
	for _, m := range set {
		if m == d.Leader || len(set) <= len(d.Targets) || slices.Contains(d.Targets, m.Node) {
			continue
		}
		if rest := without(set, m.Node); t.enough(d, rest) {
			set = rest
		}
	}
	if len(set) < len(d.InSync) {
		t.setInSync(d, set)
	}
}

// A Move is a leadership that should go to another node. The caller asks the leader to hand over.
type Move struct {
	Group    GroupID
	From, To NodeID
	Must     bool // the leader should not lead. Moves for balance wait while clients have messages
}

// Moves returns up to limit moves: away from nodes that should not have the queue, from drained nodes, and from nodes
// that lead many queues to nodes that lead few. Repeated calls come to an end: no queue moves for a difference of less
// than two. The partitions of one queue are balanced among themselves first, and no other move undoes that.
//
// The search skips start queues, and goes round. A caller whose moves may be declined varies start, because otherwise
// it would get the same moves each time.
func (t *Table) Moves(limit int, start uint32) []Move {
	leads := map[NodeID]int{}
	for _, n := range t.nodes {
		leads[n.Node] = n.Leads
	}
	var moves []Move
	var partitioned uint64      // the Policy.PartitionOf that siblings belongs to
	var siblings map[NodeID]int // see partitionLeads; nil for a queue that is no partition
	for i := range t.groups {
		if len(moves) >= limit {
			break
		}
		at := int((uint64(i) + uint64(start)) % uint64(len(t.groups)))
		e := t.groups[at]
		d := e.d
		if d.Policy.PartitionOf != partitioned {
			partitioned = d.Policy.PartitionOf
			siblings = t.partitionLeads(partitioned, at)
		}
		from := t.node(d.Leader.Node)
		if from == nil {
			continue
		}
		var to *Node
		for _, m := range d.InSync {
			n := t.node(m.Node)
			if m == d.Leader || !n.Up || n.Member != m || n.Draining || !slices.Contains(d.Targets, m.Node) ||
				n.Role != Disk && from.Role == Disk {
				continue
			}
			if to == nil || cmp.Or(siblings[n.Node]-siblings[to.Node], leads[n.Node]-leads[to.Node]) < 0 {
				to = n
			}
		}
		if to == nil {
			continue
		}
		must := from.Draining || !slices.Contains(d.Targets, from.Node)
		balances := leads[from.Node] > leads[to.Node]+1
		if siblings != nil {
			excess := siblings[from.Node] - siblings[to.Node]
			balances = excess > 1 || excess == 1 && balances
		}
		if !must && !balances {
			continue
		}
		moves = append(moves, Move{e.id, from.Node, to.Node, must})
		leads[from.Node]--
		leads[to.Node]++
		if siblings != nil {
			siblings[from.Node]--
			siblings[to.Node]++
		}
	}
	return moves
}

// partitionLeads counts for each node the partitions that it leads, of the queue with the given Policy.PartitionOf. The
// partitions are next to the position at in t.groups. The result is nil if partitioned is 0.
func (t *Table) partitionLeads(partitioned uint64, at int) map[NodeID]int {
	if partitioned == 0 {
		return nil
	}
	for at > 0 && t.groups[at-1].d.Policy.PartitionOf == partitioned {
		at--
	}
	leads := map[NodeID]int{}
	for ; at < len(t.groups) && t.groups[at].d.Policy.PartitionOf == partitioned; at++ {
		leads[t.groups[at].d.Leader.Node]++
	}
	return leads
}

// leaderForPartition returns the node that should lead a new partition, given partitionLeads; 0 if no node is fit. Only
// disk nodes are fit, as for Moves.
func (t *Table) leaderForPartition(p *Policy, siblings map[NodeID]int) NodeID {
	var best *Node
	for i := range t.nodes {
		n := &t.nodes[i]
		if !n.Up || n.Draining || !n.isDisk() || p.Mode == Nodes && !slices.Contains(p.Nodes, n.Node) {
			continue
		}
		if best == nil || cmp.Or(siblings[n.Node]-siblings[best.Node], n.Leads-best.Leads) < 0 {
			best = n
		}
	}
	if best == nil {
		return 0
	}
	return best.Node
}
