package groups

import (
	"encoding/json"
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/table"
)

// A record is the JSON in the body of a message in the log.
type record struct {
	// Snapshot says that Group is the whole group. The snapshot of a dead group deletes it. Any other
	// record has the name, some new offsets or a member, and the creator, because the snapshot may be gone or damaged.
	Snapshot    bool         `json:",omitempty"`
	Coordinator uint64       // see Owner.ID
	Group       Group        `json:",omitzero"`
	Transaction *Transaction `json:",omitempty"` // instead of Group
}

func (r *record) deletes() bool {
	g := &r.Group
	return r.Snapshot && len(g.Members)+len(g.Offsets)+len(g.Settings) == 0 && !g.IsShare()
}

// appended is what the engine remembers between the append of a record and its outcome.
type appended struct {
	group             *group
	snapshot, deletes bool
	records           []uint64 // of the group that the record deletes; they outlast its row

	transaction *transaction // whose record it is, or whose offsets the group's record has
	next        *Transaction // nil in a group's record
}

// save appends a snapshot of g.
func (x *engine) save(now int64, g *group, reply queue.Reply) {
	x.append(now, g, g.snapshot(), reply, nil)
}

// saveOffsets appends a record with some offsets of g. of is the transaction that has committed them, or nil.
func (x *engine) saveOffsets(now int64, g *group, offsets []Offset, reply queue.Reply, of *transaction) {
	r := &record{Group: Group{Name: g.name, Creator: g.creator, Shared: g.shared, Offsets: offsets}}
	if g.needsSnapshot() {
		r = g.snapshot()
	}
	x.append(now, g, r, reply, of)
}

// snapshot returns the record that the caller appends.
func (g *group) snapshot() *record {
	g.membersUnsaved, g.unsavedMember, g.failed, g.commitBytes = false, nil, false, 0
	snapshot := g.describe(true, true)
	for i := range snapshot.Members {
		snapshot.Members[i].Target = nil
	}
	if g.state == Preparing || g.state == Completing { // the next leader begins the rebalance again
		snapshot.State = Preparing
	}
	return &record{Snapshot: true, Group: snapshot}
}

func (x *engine) append(now int64, g *group, r *record, reply queue.Reply, of *transaction) {
	r.Coordinator = x.owner.ID()
	text, _ := json.Marshal(r) // cannot fail for this type
	m := table.Compose(text)
	defer m.Release(1)
	if r.deletes() {
		x.Append(m, now, reply, appended{group: g, snapshot: true, deletes: true, records: g.records})
		g.records = nil
		return
	}
	g.records = append(g.records, x.Append(m, now, reply, appended{group: g, snapshot: r.Snapshot, transaction: of}))
	if !r.Snapshot {
		g.commitBytes += int64(len(text))
	}
}

// needsSnapshot reports whether the next record of g has to be a snapshot. Snapshots take about half of the writes at
// most.
func (g *group) needsSnapshot() bool {
	return len(g.records) == 0 || g.failed || g.commitBytes > g.memory()
}

// Apply implements table.State.
func (x *engine) Apply(_ int64, e *queue.LogEntry, a appended, committed bool) bool {
	switch {
	case a.next != nil:
		return x.applyTransaction(a.transaction, *a.next, e.Seq, committed)
	case a.deletes: // even if it has failed: no later record of this group would settle the earlier ones
		for _, seq := range a.records {
			x.Settle(seq)
		}
		if committed {
			x.Settle(e.Seq)
		}
	case !committed:
		a.group.failed = true
		if a.transaction != nil {
			a.transaction.spoiled = true
		}
		a.group.records = slices.DeleteFunc(a.group.records, func(seq uint64) bool { return seq == e.Seq })
	case a.snapshot:
		x.settleBefore(a.group, e.Seq)
	}
	return committed
}

// settleBefore settles the records of g with lower numbers than seq.
func (x *engine) settleBefore(g *group, seq uint64) {
	n, _ := slices.BinarySearch(g.records, seq)
	for _, old := range g.records[:n] {
		x.Settle(old)
	}
	g.records = slices.Delete(g.records, 0, n)
}

// Load implements table.State.
func (x *engine) Load(now int64, e *queue.LogEntry) bool {
	var r record
	if json.Unmarshal(e.Message.AppendBody(nil), &r) != nil {
		return false
	}
	if r.Transaction != nil {
		x.replayTransaction(&r, e.Seq)
	} else if !x.replay(now, &r, e.Seq) { // a restore would give its offsets to later streams of those names
		x.markUnsaved(r.Group.Name)
	}
	return true
}

// markUnsaved has the group with a name saved at the end of the batch, if it exists then.
func (x *engine) markUnsaved(name string) {
	container.Put(&x.unsaved, name, struct{}{})
}

// replay applies a record, and reports whether the numbers and names of its streams are still valid.
func (x *engine) replay(now int64, r *record, seq uint64) (current bool) {
	g := x.named(r.Group.Name)
	if g == nil {
		g = x.newGroup(r.Group.Name, r.Group.Creator)
	}
	g.shared = r.Group.Shared
	if r.Snapshot {
		g.clear()
		g.settings = nil
		x.index(g) // deletes the earlier group, which may have had another creator
		g = x.restoreGroup(now, &r.Group)
	} else if r.Group.Members != nil && (g.brokerAssigns || g.members == nil) {
		g.restoreMembers(now, &r.Group)
	}
	current = r.Coordinator == x.owner.ID() // else only the names count, even if the numbers are the same
	for _, o := range r.Group.Offsets {
		name := o.Stream
		x.stamp = max(x.stamp, o.Stamp)
		number := x.owner.Number(&o, r.Coordinator)
		current = current && number == o.Number && name == o.Stream
		if number != 0 {
			o.Number = number
			g.setOffset(o)
		}
	}
	g.records = append(g.records, seq)
	if g.isDead() {
		x.settleBefore(g, seq+1) // it may have no row
	}
	x.index(g)
	return current
}
