package coordinator

import (
	"encoding/json"
	"slices"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A record is the JSON in the body of a message in the log.
type record struct {
	// Snapshot says that Group is the whole group. A snapshot without members and offsets deletes the group. Any other
	// record has the name, some new offsets, and the creator, because the group's snapshot may be gone or damaged.
	Snapshot    bool   `json:",omitempty"`
	Coordinator uint64 // see Owner.ID
	Group       Group
}

func (r *record) deletes() bool { return r.Snapshot && len(r.Group.Members)+len(r.Group.Offsets) == 0 }

// appended is what the engine remembers between the append of a record and its outcome.
type appended struct {
	group             *group
	snapshot, deletes bool
}

// save appends a snapshot of g.
func (x *engine) save(now int64, g *group, reply queue.Reply) {
	g.membersUnsaved, g.failed, g.commitBytes = false, false, 0
	snapshot := g.describe(true, true)
	if g.state == Preparing || g.state == Completing { // the next leader begins the rebalance again
		snapshot.State = Preparing
	}
	x.append(now, g, &record{Snapshot: true, Group: snapshot}, reply)
}

func (x *engine) append(now int64, g *group, r *record, reply queue.Reply) {
	r.Coordinator = x.owner.ID()
	text, _ := json.Marshal(r) // cannot fail for this type
	m := compose(text)
	defer m.Release(1)
	g.records = append(g.records, x.log.Append(m, now, reply))
	x.uncommitted.PushBack(appended{g, r.Snapshot, r.deletes()})
	if !r.Snapshot {
		g.commitBytes += int64(len(text))
	}
}

// needsSnapshot reports whether the next record of g has to be a snapshot. Snapshots take about half of the writes at
// most.
func (g *group) needsSnapshot() bool {
	return len(g.records) == 0 || g.failed || g.commitBytes > g.memory()
}

func (x *engine) Committed(_ int64, upTo uint64, ok bool, out *queue.Effects) {
	for e, more := x.log.TakeUncommitted(upTo); more; e, more = x.log.TakeUncommitted(upTo) {
		switch a := x.uncommitted.PopFront(); {
		case a.deletes: // even if it has failed: no later record of this group would settle the earlier ones
			x.settleBefore(a.group, e.Seq+1)
		case !ok:
			a.group.failed = true
		case a.snapshot:
			x.settleBefore(a.group, e.Seq)
		}
		out.Confirm(e.Reply, 1, ok)
		e.Message.Release(1)
	}
}

// settleBefore settles the records of g with lower numbers than seq. The oldest goes first, so that a crash brings no
// state back that a later record has replaced.
func (x *engine) settleBefore(g *group, seq uint64) {
	n, _ := slices.BinarySearch(g.records, seq)
	for _, old := range g.records[:n] {
		x.log.Settle(old, old)
	}
	g.records = slices.Delete(g.records, 0, n)
}

// Recover applies the log's records in order.
func (x *engine) Recover() {
	x.log.Recover()
	now, stale := clock.Millis(), map[string]bool{}
	x.log.Scan(func(e *queue.LogEntry) {
		var r record
		if json.Unmarshal(e.Message.AppendBody(nil), &r) != nil {
			x.log.Settle(e.Seq, e.Seq)
			x.host.ReportLost(1)
		} else if !x.replay(now, &r, e.Seq) {
			stale[r.Group.Name] = true
		}
	})
	for name := range stale { // a restore from a backup would give their offsets to later streams of those names
		if g := x.groups[name]; g != nil {
			x.unsaved = append(x.unsaved, g)
		}
	}
}

func (*engine) Lost(int64, uint64, uint64) {}

// replay applies a record, and reports whether the numbers and names of its streams are still valid.
func (x *engine) replay(now int64, r *record, seq uint64) (current bool) {
	g := x.groups[r.Group.Name]
	if g == nil {
		g = newGroup(r.Group.Name, r.Group.Creator)
	}
	g.shared = r.Group.Shared
	if r.Snapshot {
		x.settleBefore(g, seq)
		g.offsets, g.members, g.bytes = nil, nil, 0
		x.index(g) // the earlier group may have had another creator
		g = restoreGroup(now, &r.Group)
	}
	current = r.Coordinator == x.owner.ID() // else only the names count, even if the numbers are the same
	for _, o := range r.Group.Offsets {
		name := o.Stream
		number := x.owner.Number(&o, r.Coordinator)
		current = current && number == o.Number && name == o.Stream
		if number != 0 {
			o.Number = number
			g.setOffset(o)
		}
	}
	g.records = append(g.records, seq)
	if g.isDead() {
		x.settleBefore(g, seq+1)
	}
	x.index(g)
	return current
}
