package mirror

import (
	"bytes"
	"cmp"
	"slices"
)

// A Decision is the cluster's current decision about one queue: its leader, its in-sync set and its placement. A
// Decision is immutable. Each node replaces its Decision when it applies the next entry of the consensus log.
//
// A member in InSync or Eligible is unproven if its node has restarted since. The node should have all confirmed
// messages, but its disk may have lost some. An unproven member acknowledges nothing, and leads only by Table.Promote.
type Decision struct {
	Version uint64 // rises by one with each decision about the queue
	Epoch   Epoch  // rises with each new leader
	Leader  Member // Node is 0 if there is none
	Policy  *Policy

	Targets     []NodeID     // nodes that should have the queue
	InSync      []Member     // members with all confirmed messages, now and in future; the oldest member first
	Eligible    []Member     // former members that are still complete: nothing was confirmed after they left
	Partial     []Copy       // incomplete copies on disk, which count if all complete copies are lost
	Served      uint64       // Version of the last decision with a leader: later decisions confirmed nothing
	Lossy       Epoch        // the latest epoch that began with an unclean election: earlier entries may be lost
	Skipped     Epochs       // no committed log ends in these epochs: skipped.go
	Merged      Epoch        // the latest epoch that began with a log that was chosen, or had lost marks: divergence.go
	Divergences []Divergence // copies that were not in sync since an election by comparison: divergence.go

	Refused []Refusal // the latest entries that were refused to their publishers

	CanConfirm bool // enough members are in sync: entries may be confirmed
	OnDisk     bool // a disk node is in sync
	Manual     bool // new mirrors are filled only on request (ha-sync-mode)
	// Replicated means that the leader's queue confirms only committed entries, from now on. Replicated is set when a
	// second node gets a replica, or when the queue has a leader but may not confirm. Queues that are not replicated
	// write to their log directly.
	Replicated bool
}

// A Copy is an incomplete copy on a node's disk. The copy has all messages that were confirmed up to the decision All.
// The copy may have some messages that were confirmed up to the decision Some.
type Copy struct {
	Node      NodeID
	All, Some uint64 // versions of decisions
}

// A Policy is the configured placement of a queue.
type Policy struct {
	Mode  Mode
	Count int      // number of nodes, for Exactly
	Nodes []NodeID // names of nodes, for Nodes

	Min          int  // in-sync members that a confirm needs; 0: half of the target set, rounded up
	RequireDisk  bool // ha-disk-sync: required. With only RAM nodes in sync nothing is confirmed
	Manual       bool // ha-sync-mode: manual
	Volatile     bool // disk nodes do not sync, and may lose the last messages in an unclean stop
	Transient    bool // the queue need not outlive its nodes, so none has to be a disk node
	PromoteStale bool // ha-promote-on-failure: always. Messages are lost rather than waited for
	// Stream is for a log that is read on all its nodes. Mirrors are notified of each commit. Entries wait for enough
	// mirrors without a time limit, because a refused entry would leave a gap in the offsets.
	Stream bool

	// PartitionOf is the same for the partitions of one queue; 0 for other queues. The leaders of partitions with
	// consecutive ids are spread over the nodes.
	PartitionOf uint64
}

// equal reports whether p and q have the same contents.
func (p *Policy) equal(q *Policy) bool {
	return bytes.Equal(AppendPolicy(nil, p), AppendPolicy(nil, q))
}

// A Mode is the rule by which nodes are chosen for a queue.
type Mode uint8

const (
	Single  Mode = iota // one node, as without a cluster
	All                 // ha-mode: all
	Exactly             // ha-mode: exactly
	Nodes               // ha-mode: nodes
)

// Has reports whether a node has a replica of the queue, or should have one.
func (d *Decision) Has(n NodeID) bool {
	return d.Leader.Node == n && n != 0 || d.isMember(n) || d.partial(n) != Copy{}
}

// IsComplete reports whether a node's copy has all confirmed messages.
func (d *Decision) IsComplete(n NodeID) bool {
	return find(d.InSync, n) >= 0 || find(d.Eligible, n) >= 0
}

// minInSync returns the number of in-sync members that a confirm needs.
func (d *Decision) minInSync() int { return cmp.Or(d.Policy.Min, max((len(d.Targets)+1)/2, 1)) }

// partial returns the incomplete copy on a node's disk, or the zero Copy.
func (d *Decision) partial(n NodeID) Copy {
	if i := slices.IndexFunc(d.Partial, func(c Copy) bool { return c.Node == n }); i >= 0 {
		return d.Partial[i]
	}
	return Copy{}
}

// addPartial records the incomplete copy on a node's disk. all is the last decision up to which the copy has all
// confirmed messages, or 0. A queue that is transient, or never had an active leader, has no partial copies.
func (d *Decision) addPartial(n NodeID, all uint64) {
	d.dropPartial(func(c Copy) bool { return c.Node == n })
	if d.Served > 0 && !d.Policy.Transient {
		d.Partial = append(slices.Clone(d.Partial), Copy{n, all, d.Served})
	}
}

// dropPartial forgets partial copies.
func (d *Decision) dropPartial(which func(Copy) bool) {
	if slices.ContainsFunc(d.Partial, which) {
		d.Partial = slices.DeleteFunc(slices.Clone(d.Partial), which) // earlier decisions share the list
	}
}

// members returns the nodes that have the queue or should get it.
func (d *Decision) members() []NodeID {
	nodes := slices.Clone(d.Targets)
	for _, list := range [][]Member{d.InSync, d.Eligible} {
		for _, m := range list {
			if !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}

// isMember reports whether a node is one of the members.
func (d *Decision) isMember(n NodeID) bool { return slices.Contains(d.Targets, n) || d.IsComplete(n) }

// PossibleCopies returns the nodes that may have a copy, the most complete first.
func (d *Decision) PossibleCopies() []NodeID {
	var nodes []NodeID
	for _, m := range slices.Concat([]Member{d.Leader}, d.InSync, d.Eligible) {
		nodes = append(nodes, m.Node)
	}
	seen := map[NodeID]bool{0: true}
	return slices.DeleteFunc(append(nodes, d.Targets...), func(n NodeID) bool {
		again := seen[n]
		seen[n] = true
		return again
	})
}

// KnownCopies returns the nodes that are known to have stored entries, whether they run or not.
func (d *Decision) KnownCopies() (nodes []NodeID) {
	for _, m := range d.complete() {
		nodes = append(nodes, m.Node)
	}
	for _, c := range d.Partial {
		nodes = append(nodes, c.Node)
	}
	return nodes
}

// hasOneNode reports whether no second node may have a copy. The decision does not record the progress of a backfill.
func (d *Decision) hasOneNode() bool { return len(d.members())+len(d.Partial) == 1 }

// complete returns the members that have all confirmed messages, unless a disk has lost some.
func (d *Decision) complete() []Member { return slices.Concat(d.InSync, d.Eligible) }

// find returns the position of a node in list, or -1.
func find(list []Member, n NodeID) int {
	return slices.IndexFunc(list, func(m Member) bool { return m.Node == n })
}

// without returns a copy of list without a node.
func without(list []Member, n NodeID) []Member {
	return slices.DeleteFunc(slices.Clone(list), func(m Member) bool { return m.Node == n })
}

// A Request is a change of the decision that a leader asks for. The request is granted only if Version is that of the
// newest decision about the queue.
type Request struct {
	From     Member
	Epoch    Epoch
	Version  uint64
	InSync   []Member // new in-sync set
	HandOver bool     // or: another node should lead, To if it can. The leader pauses until the answer
	To       NodeID   // without HandOver: a mirror whose copy is wrong, and must not stay eligible
	Torn     bool     // with HandOver: the leader needs a new epoch even if it stays, because its log has lost entries
	// Yield, with HandOver: the only member of InSync has all entries of the leader, and more. This member should lead,
	// and no other copy is complete.
	Yield bool

	Compared NodeID    // without HandOver: a former mirror whose copy is no longer divergent
	Skipped  Epochs    // replaces the decision's, unless it is empty
	Refused  []Refusal // replaces the decision's list. A request may have nothing else
}

// A GroupRequest is a Request with its queue.
type GroupRequest struct {
	Group GroupID
	Request
}
