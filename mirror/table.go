package mirror

import (
	"cmp"
	"slices"
)

// A Table holds the decisions about all queues. The Table is part of the consensus group's state machine: every node
// applies the same commands in the same order, and gets the same decisions. One command decides for all queues that it
// touches, so a dead node costs one consensus entry, however many queues it led.
//
// A Table is not safe for concurrent use. The decisions that it returns are immutable.
type Table struct {
	nodes  []Node   // by ID
	groups []*entry // by ID
	newest *Decision

	common map[string]*Decision // latest decisions, by their contents
	key    []byte               // scratch memory
}

// A Node is the Table's record of a node.
type Node struct {
	Member
	Role     Role
	Up       bool // its lease is valid
	Draining bool // it should lead no queue (maintenance)
	Gone     bool // it has been away so long that its mirrors move elsewhere
	Strict   bool // its start was not BootInfo.Unchecked, so its unmirrored queues obey CanConfirm too
	Leads    int  // number of queues that it leads
	Copies   int  // number of queues that it should have
}

// A Role is the durability of a node's messages.
type Role uint8

const (
	Disk    Role = iota // messages survive a restart
	RAM                 // messages are lost when the node stops
	Witness             // the node votes and has no queues
)

type entry struct {
	id GroupID
	d  *Decision
}

// A Change is a new decision about a queue; nil if the queue is gone.
type Change struct {
	Group    GroupID
	Decision *Decision
}

// Node returns the record of a node.
func (t *Table) Node(id NodeID) (Node, bool) {
	if n := t.node(id); n != nil {
		return *n, true
	}
	return Node{}, false
}

// IsRunningDiskNode reports whether a node has a lease and keeps its messages on disk.
func (t *Table) IsRunningDiskNode(id NodeID) bool {
	n := t.node(id)
	return n != nil && n.Up && n.isDisk()
}

func (t *Table) node(id NodeID) *Node {
	i, ok := slices.BinarySearchFunc(t.nodes, id, func(n Node, id NodeID) int { return cmp.Compare(n.Node, id) })
	if !ok {
		return nil
	}
	return &t.nodes[i]
}

// Behind returns for each node the number of queues of which the node should have a complete copy, but has none. Nodes
// with a count of 0 are left out.
func (t *Table) Behind() map[NodeID]int {
	out := map[NodeID]int{}
	for _, e := range t.groups {
		for _, id := range e.d.Targets {
			if find(e.d.InSync, id) < 0 {
				out[id]++
			}
		}
	}
	return out
}

// SoleDiskCopies returns the number of durable queues on a node of which no other disk node has a complete copy. RAM
// nodes do not count: they may restart before a disk node has a copy.
func (t *Table) SoleDiskCopies(id NodeID) int {
	others := func(m Member) bool { return m.Node != id && t.node(m.Node).isDisk() }
	lost := 0
	for _, e := range t.groups {
		if d := e.d; !d.Policy.Transient && d.Has(id) &&
			!slices.ContainsFunc(d.InSync, others) && !slices.ContainsFunc(d.Eligible, others) {
			lost++
		}
	}
	return lost
}

// SoleCopies returns the number of queues whose only complete copy is on a node, and is being copied to another running
// node. With away, target nodes that are down count as well.
func (t *Table) SoleCopies(id NodeID, away bool) int {
	others := func(to NodeID) bool { return to != id && (away || t.node(to).Up) }
	n := 0
	for _, e := range t.groups {
		if d := e.d; len(d.InSync) == 1 && d.InSync[0].Node == id && len(d.Eligible) == 0 &&
			!d.Manual && slices.ContainsFunc(d.Targets, others) {
			n++
		}
	}
	return n
}

// Len returns the number of queues.
func (t *Table) Len() int { return len(t.groups) }

// Decision returns the decision about a queue, nil if there is none.
func (t *Table) Decision(id GroupID) *Decision {
	if i, ok := t.find(id); ok {
		return t.groups[i].d
	}
	return nil
}

func (t *Table) find(id GroupID) (int, bool) {
	return slices.BinarySearchFunc(t.groups, id, func(e *entry, id GroupID) int { return cmp.Compare(e.id, id) })
}

// Create places a new queue. The node near leads if it is among the targets. With near = 0, the node that leads the
// fewest queues does.
func (t *Table) Create(id GroupID, p *Policy, near NodeID) []Change {
	i, ok := t.find(id)
	if ok {
		return nil
	}
	if t.newest != nil && t.newest.Policy.equal(p) {
		p = t.newest.Policy
	}
	if p.PartitionOf != 0 {
		near = t.leaderForPartition(p, t.partitionLeads(p.PartitionOf, i))
	}
	d := Decision{Policy: p, Targets: t.place(p, []NodeID{near}), Manual: p.Manual}
	var set []Member
	for _, n := range d.Targets {
		if n := t.node(n); n.Up {
			set = append(set, n.Member) // a log without entries is in sync
		}
	}
	if len(set) == 0 { // its nodes are away: the queue begins elsewhere, and moves when they are back
		for _, n := range t.place(&Policy{Transient: true}, []NodeID{near}) {
			if n := t.node(n); n.Up {
				set = append(set, n.Member)
			}
		}
	}
	t.setInSync(&d, set)
	e := &entry{id: id, d: &Decision{}}
	t.groups = slices.Insert(t.groups, i, e)
	t.elect(&d, near)
	return t.publish(nil, e, d)
}

// Delete forgets a queue.
func (t *Table) Delete(id GroupID) []Change {
	i, ok := t.find(id)
	if !ok {
		return nil
	}
	t.count(t.groups[i].d, -1)
	if i < len(t.groups)/2 { // fewer entries move, and the oldest queues often go first
		copy(t.groups[1:], t.groups[:i])
		t.groups[0], t.groups = nil, t.groups[1:]
	} else {
		t.groups = slices.Delete(t.groups, i, i+1)
	}
	return []Change{{Group: id}}
}

// SetPolicy places a queue by a new policy. Nodes that have the queue leave only when enough other nodes are in sync.
func (t *Table) SetPolicy(id GroupID, p *Policy) []Change {
	i, ok := t.find(id)
	if !ok {
		return nil
	}
	e := t.groups[i]
	d := *e.d
	d.Policy, d.Manual = p, p.Manual
	d.Targets = t.place(p, append([]NodeID{d.Leader.Node}, d.Targets...))
	t.setInSync(&d, d.InSync)
	return t.publish(nil, e, d)
}

// A BootInfo is what a starting node knows about its previous process.
type BootInfo struct {
	Clean bool // the process has stopped in order
	// ClosedBy is the process that has closed the node's message log, if the log is provably unchanged since. A folder
	// from a snapshot names an earlier process than the last, or no process.
	ClosedBy Member
	// Unchecked is set for the starts that earlier builds have recorded. These builds trusted a restarted node's
	// copies, and the later entries of the consensus log depend on that.
	Unchecked bool
}

// Boot registers a node, or a new start of its process. Messages that the previous process had only in memory no longer
// count. The node's copies on disk are unproven (see Decision), unless the previous process has closed them.
func (t *Table) Boot(m Member, r Role, info BootInfo) []Change {
	i, known := slices.BinarySearchFunc(t.nodes, m.Node, func(n Node, id NodeID) int { return cmp.Compare(n.Node, id) })
	if !known {
		t.nodes = slices.Insert(t.nodes, i, Node{})
	}
	kept := t.nodes[i].Role == Disk && r == Disk // it may have been a RAM node until now
	former := t.nodes[i].Member
	closed := info.Unchecked || info.ClosedBy == former
	t.nodes[i] = Node{Member: m, Role: r, Up: true, Strict: !info.Unchecked,
		Leads: t.nodes[i].Leads, Copies: t.nodes[i].Copies}
	var out []Change
	for _, e := range t.groups {
		d := *e.d
		if !known || t.onlyInRAM(&d) {
			d.Targets = t.place(d.Policy, d.Targets)
		}
		// Without other copies, this is all there is.
		keeps := kept && (info.Clean || !d.Policy.Volatile) || !d.Replicated
		switch {
		case !kept:
			d.dropPartial(func(c Copy) bool { return c.Node == m.Node })
		case !keeps && d.IsComplete(m.Node):
			d.addPartial(m.Node, max(d.Served, 1)-1) // without the last entries
		}
		rival := func(n Node) bool { return n.Node != m.Node && d.Has(n.Node) } // a node to compare the copy with
		switch proven := !slices.ContainsFunc(t.nodes, rival) || closed && slices.Contains(d.complete(), former); {
		case !keeps:
			d.InSync, d.Eligible = withoutFormer(d.InSync, m), withoutFormer(d.Eligible, m)
		case proven:
			d.InSync, d.Eligible = withIncarnation(d.InSync, m), withIncarnation(d.Eligible, m)
		}
		d.CanConfirm = d.CanConfirm && len(d.InSync) == len(e.d.InSync)
		t.setInSync(&d, d.InSync)
		if d.Leader.Node == 0 || d.Leader.Node == m.Node && d.Leader != m {
			t.elect(&d, 0)
		}
		out = t.publish(out, e, d)
	}
	return out
}

// withIncarnation returns list with m in place of an earlier incarnation of its node.
func withIncarnation(list []Member, m Member) []Member {
	i := find(list, m.Node)
	if i < 0 || list[i] == m {
		return list
	}
	list = slices.Clone(list)
	list[i] = m
	return list
}

// withoutFormer returns list without the former incarnations of a node.
func withoutFormer(list []Member, m Member) []Member {
	if i := find(list, m.Node); i < 0 || list[i] == m {
		return list
	}
	return without(list, m.Node)
}

// Down reports that the leases of nodes have expired. Their queues get new leaders and continue without them.
func (t *Table) Down(nodes ...NodeID) []Change {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(id NodeID) bool { n := t.node(id); return n == nil || !n.Up })
	for _, id := range nodes {
		t.node(id).Up = false
	}
	var out []Change
	for _, e := range t.groups {
		d := *e.d
		for _, id := range nodes { // the node may have been backfilled until now
			if d.Leader.Node != 0 && slices.Contains(d.Targets, id) && !d.IsComplete(id) && t.node(id).isDisk() {
				d.addPartial(id, d.partial(id).All)
			}
		}
		if slices.Contains(nodes, d.Leader.Node) {
			d.Leader = Member{}
			t.elect(&d, 0)
		}
		out = t.publish(out, e, d)
	}
	return out
}

// MarkGone reports that a node has been down for so long that its mirrors should move (ha-mode: exactly). Queues stop
// waiting for the copies of a RAM node. They wait for copies on a disk until the node is removed.
func (t *Table) MarkGone(id NodeID) []Change {
	n := t.node(id)
	if n == nil || n.Up || n.Gone {
		return nil
	}
	n.Gone = true
	if n.Role == RAM {
		return t.placeAll(id)
	}
	return t.placeAll(0)
}

// Wipe reports that a node has lost its disk with all messages on it.
func (t *Table) Wipe(id NodeID) []Change {
	if t.node(id) == nil {
		return nil
	}
	return t.placeAll(id)
}

// Remove forgets a node for good. Messages that no other node has are lost; see Leaderless.
func (t *Table) Remove(id NodeID) []Change {
	i := slices.IndexFunc(t.nodes, func(n Node) bool { return n.Node == id })
	if i < 0 {
		return nil
	}
	t.nodes[i].Up, t.nodes[i].Role = false, Witness
	out := t.placeAll(id)
	t.nodes = slices.Delete(t.nodes, i, i+1)
	return out
}

// recoveryEpochGap is the distance between the last epoch that a cluster's survivor knows and the next epoch. A queue
// may have had further leaders of which the survivor does not know.
const recoveryEpochGap = 1 << 16

// Recover makes one node continue alone, because the others are gone for good. Each queue is reduced to this node's
// copy.
func (t *Table) Recover(id NodeID) []Change {
	for i := range t.nodes {
		n := &t.nodes[i]
		n.Up, n.Role, n.Gone, n.Draining = false, Witness, false, false
		if n.Node == id {
			n.Role = Disk
		}
	}
	self := t.node(id)
	var out []Change
	for _, e := range t.groups {
		d := *e.d
		d.Epoch += recoveryEpochGap
		d.Lossy, d.Skipped, d.Divergences = d.Epoch, Epochs{}, nil
		d.Refused = withoutOpen(d.Refused)
		d.Leader, d.Eligible = Member{}, nil // the node is elected when it starts
		d.Targets = t.place(d.Policy, []NodeID{id})
		t.setInSync(&d, []Member{self.Member})
		d.Eligible, d.Partial = nil, nil // no other copy is worth waiting for
		out = t.publish(out, e, d)
	}
	t.nodes = []Node{*self}
	return out
}

// placeAll places all queues again. The copies on the node lost no longer count.
func (t *Table) placeAll(lost NodeID) []Change {
	var out []Change
	for _, e := range t.groups {
		d := *e.d
		if d.Leader.Node == lost {
			d.Leader = Member{}
		}
		d.InSync, d.Eligible = without(d.InSync, lost), without(d.Eligible, lost)
		d.dropPartial(func(c Copy) bool { return c.Node == lost })
		d.CanConfirm = d.CanConfirm && len(d.InSync) == len(e.d.InSync)
		d.Targets = t.place(d.Policy, d.Targets)
		t.setInSync(&d, d.InSync)
		if d.Leader.Node == 0 {
			t.elect(&d, 0)
		}
		out = t.publish(out, e, d)
	}
	return out
}

// Drain stops a node from leading queues, or allows it again. Moves lists the leaderships that have to move.
func (t *Table) Drain(id NodeID, on bool) {
	if n := t.node(id); n != nil {
		n.Draining = on
	}
}

// HandleRequest grants a leader's request if the request is based on the newest decision. A denied request makes a new
// decision too, so the leader knows that the request cannot be granted later.
func (t *Table) HandleRequest(id GroupID, r *Request) []Change {
	i, ok := t.find(id)
	if !ok {
		return nil
	}
	e := t.groups[i]
	d := *e.d
	if r.From != d.Leader || r.Epoch != d.Epoch || r.Version != d.Version {
		return nil
	}
	d.Skipped, d.Refused = cmp.Or(r.Skipped, d.Skipped), r.Refused
	switch {
	case r.Yield && t.runs(r.InSync[0]):
		t.restrict(&d, r.InSync[0])
		t.elect(&d, 0)
	case r.Yield && r.Torn:
		d.Epoch++
	case r.Yield:
	case r.HandOver:
		t.elect(&d, r.To)
		if d.Leader.Node == 0 {
			d.Leader = r.From
			if r.Torn {
				d.Epoch++
			}
		}
	default:
		set := slices.DeleteFunc(slices.Clone(r.InSync), func(m Member) bool {
			return m != r.From && !t.runs(m) && !slices.Contains(d.InSync, m)
		})
		if slices.Contains(set, r.From) {
			d.endDivergence(r.Compared)
			t.setInSync(&d, set)
			d.Eligible = without(d.Eligible, r.To)
		}
	}
	t.pruneInSync(&d)
	return t.decide(nil, e, d)
}

// runs reports whether m is the current incarnation of a node with a lease.
func (t *Table) runs(m Member) bool {
	n := t.node(m.Node)
	return n != nil && n.Up && n.Member == m
}

// restrict makes m's copy the only complete copy. That copy may have committed entries of skipped epochs.
func (t *Table) restrict(d *Decision, m Member) {
	d.Skipped = Epochs{}
	t.setInSync(d, []Member{m})
	t.keepAsPartial(d, d.Eligible)
	d.Eligible = nil
}

// setInSync changes the in-sync set. Nothing is confirmed while the set is too small. So members that leave it
// meanwhile still have all confirmed messages, and stay eligible to lead.
func (t *Table) setInSync(d *Decision, set []Member) {
	var left []Member
	for _, list := range [][]Member{d.InSync, d.Eligible} {
		for _, m := range list {
			if find(set, m.Node) < 0 && find(left, m.Node) < 0 {
				left = append(left, m)
			}
		}
	}
	// A queue keeps confirming while it gets more copies, unless its policy names a minimum.
	leaves := func(m Member) bool { return find(set, m.Node) < 0 }
	grows := d.CanConfirm && d.Policy.Min == 0 && !d.Policy.RequireDisk && !slices.ContainsFunc(d.InSync, leaves)
	d.InSync = set
	d.OnDisk = slices.ContainsFunc(set, func(m Member) bool { return t.node(m.Node).Role == Disk })
	d.CanConfirm = t.enough(d, set) || grows && len(set) > 0
	if d.CanConfirm {
		t.keepAsPartial(d, left)
		left = nil
	}
	d.Eligible = left
	whole := d.OnDisk && len(set) >= len(d.Targets) // there are as many complete copies as wanted
	d.dropPartial(func(c Copy) bool {
		return d.IsComplete(c.Node) || whole && !slices.Contains(d.Targets, c.Node) && !d.mayBeAhead(c.Node)
	})
}

// keepAsPartial records the copies on disk of members that will no longer have all confirmed messages.
func (t *Table) keepAsPartial(d *Decision, list []Member) {
	for _, m := range list {
		if t.node(m.Node).isDisk() {
			d.addPartial(m.Node, d.Served)
		}
	}
}

// enough reports whether the members of set suffice to confirm entries.
func (t *Table) enough(d *Decision, set []Member) bool {
	return len(set) >= d.minInSync() &&
		(!d.Policy.RequireDisk || slices.ContainsFunc(set, func(m Member) bool { return t.node(m.Node).Role == Disk }))
}

// elect chooses a new leader: node to, if it can lead. Without a candidate the queue has no leader.
func (t *Table) elect(d *Decision, to NodeID) {
	old := d.Leader
	d.Leader = Member{}
	var best *Node
	var rank int
	for k, list := range [][]Member{d.InSync, d.Eligible} {
		for _, m := range list {
			n := t.node(m.Node)
			if !n.Up || n.Member != m || m == old {
				continue
			}
			// Members in sync have more unconfirmed entries, and a disk node keeps them.
			r := 8 * k
			if n.Role != Disk {
				r += 2
			}
			if n.Draining {
				r += 4
			}
			if n.Node == old.Node {
				r++ // it has restarted, and does not know which messages clients have
			}
			if n.Node == to {
				r = 8*k - 1
			}
			if best == nil || r < rank || r == rank && n.Leads < best.Leads {
				best, rank = n, r
			}
		}
	}
	if best == nil {
		return
	}
	d.Epoch++
	d.Leader = best.Member
	if find(d.InSync, best.Node) < 0 {
		t.setInSync(d, []Member{best.Member})
	}
}

// publish makes d the decision about a queue, unless nothing has changed.
func (t *Table) publish(out []Change, e *entry, d Decision) []Change {
	t.pruneInSync(&d)
	if same(e.d, &d) {
		return out
	}
	return t.decide(out, e, d)
}

func (t *Table) decide(out []Change, e *entry, d Decision) []Change {
	t.count(e.d, -1)
	t.count(&d, 1)
	d.Version++
	t.endDivergences(&d)
	if d.Leader.Node != 0 {
		d.Served = d.Version
	}
	// A queue that writes to its log directly cannot hold or refuse a message, so the queue must become replicated.
	// Earlier builds let it confirm anyway, and their entries must lead to the same decisions as in their snapshots.
	holds := !d.CanConfirm && d.Leader.Node != 0 && t.node(d.Leader.Node).Strict
	d.Replicated = d.Replicated || holds || len(d.members()) > 1
	e.d = t.share(d)
	return append(out, Change{e.id, e.d})
}

// commonMax is the size of Table.common at which it is emptied.
const commonMax = 256

// share returns a permanent copy of d, or an earlier decision with the same contents. That saves memory, because very
// many queues are on the same nodes and have the same history. A new copy reuses the lists of the previous decision if
// they are equal.
func (t *Table) share(d Decision) *Decision {
	t.key = d.append(t.key[:0])
	if same := t.common[string(t.key)]; same != nil {
		return same
	}
	if n := t.newest; n != nil {
		if slices.Equal(d.Targets, n.Targets) {
			d.Targets = n.Targets
		}
		if slices.Equal(d.InSync, n.InSync) {
			d.InSync = n.InSync
		}
	}
	own := d // else every d would be allocated
	t.newest = &own
	if len(t.common) >= commonMax || t.common == nil {
		t.common = map[string]*Decision{}
	}
	t.common[string(t.key)] = t.newest
	return t.newest
}

// count adds k to the counters of the nodes in d.
func (t *Table) count(d *Decision, k int) {
	if n := t.node(d.Leader.Node); n != nil {
		n.Leads += k
	}
	for _, id := range d.Targets {
		t.node(id).Copies += k
	}
}

func same(a, b *Decision) bool {
	return a.Policy == b.Policy && a.Epoch == b.Epoch && a.Lossy == b.Lossy && a.Leader == b.Leader &&
		a.CanConfirm == b.CanConfirm && a.OnDisk == b.OnDisk && slices.Equal(a.Targets, b.Targets) &&
		slices.Equal(a.InSync, b.InSync) && slices.Equal(a.Eligible, b.Eligible) && slices.Equal(a.Partial, b.Partial)
}

// A Placement decides which nodes have a queue, as a part of the change of definitions that is being applied. It is a
// Table with the names of the nodes, and is valid until the call that received it returns.
type Placement interface {
	Create(q GroupID, p *Policy, near NodeID)
	SetPolicy(q GroupID, p *Policy)
	Delete(q GroupID)
	Decision(q GroupID) *Decision

	// Named returns the number of the node with the given name, 0 if there is none.
	Named(name string) NodeID
	// IsRunningDiskNode reports whether a node has a lease and keeps its messages on disk.
	IsRunningDiskNode(NodeID) bool
}
