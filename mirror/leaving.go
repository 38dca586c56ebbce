package mirror

import "slices"

// This file answers what a node must wait for before it leaves its cluster, or stops leading.

// A LastCopy is a durable queue that would lose confirmed messages together with one node.
type LastCopy struct {
	Group   GroupID
	Copying bool // a running disk node is getting a copy
}

// LastCopies returns the durable queues that depend on a node's copy, ordered by ID. Another copy counts only if it is
// complete and proven, and its node runs: a node that is down may never return. A RAM node cannot replace a disk node.
func (t *Table) LastCopies(id NodeID) (list []LastCopy) {
	self := t.node(id)
	if self == nil {
		return nil
	}
	replaces := func(other NodeID) bool {
		n := t.node(other)
		return other != id && n.Up && (n.isDisk() || !self.isDisk())
	}
	complete := func(m Member) bool { return replaces(m.Node) && t.runs(m) }
	for _, e := range t.groups {
		d := e.d
		// Without any complete copy, a partial copy may be the best.
		needed := d.IsComplete(id) || len(d.InSync)+len(d.Eligible) == 0 && d.partial(id) != Copy{}
		if needed && !d.Policy.Transient &&
			!slices.ContainsFunc(d.InSync, complete) && !slices.ContainsFunc(d.Eligible, complete) {
			list = append(list, LastCopy{e.id, !d.Manual && slices.ContainsFunc(d.Targets, replaces)})
		}
	}
	return list
}

// Led returns the queues that a draining node leads. moves has the queues that another node can lead, and staying has
// the rest.
func (t *Table) Led(id NodeID) (moves []Move, staying []GroupID) {
	moves = slices.DeleteFunc(t.Moves(len(t.groups), 0), func(m Move) bool { return m.From != id })
	rest := moves // in the order of t.groups
	for _, e := range t.groups {
		if len(rest) > 0 && rest[0].Group == e.id {
			rest = rest[1:]
		} else if e.d.Leader.Node == id {
			staying = append(staying, e.id)
		}
	}
	return moves, staying
}
