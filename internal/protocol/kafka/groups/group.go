package groups

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// A group is a consumer group. It exists as long as it has members or offsets.
type group struct {
	name, creator          string
	shared                 bool // see Group.Shared
	state                  State
	protocolType, protocol string
	generation             int32
	leader                 *member // of the last generation; nil if that had no members
	members                []*member
	byID, byInstance       map[string]*member
	deadline               int64             // of the state Preparing or Completing
	offsets                map[uint64]Offset // by the number of the stream

	bytes   int64 // memory of the members and the offsets
	charged int64 // memory according to the engine's tables; 0 unless the group is in them

	records        []uint64 // in the log, ascending
	commitBytes    int64    // of the records after the last snapshot
	membersUnsaved bool     // the members need a snapshot
	failed         bool     // a record has failed since the last snapshot
}

// A member is a Member with its state in the coordinator.
type member struct {
	Member
	joined   bool  // in the state Preparing: the member waits for the next generation
	newcomer bool  // its client has not learnt its id yet
	expires  int64 // end of its session
}

// Approximate bytes of memory, besides names and metadata.
const (
	groupOverhead    = 640
	memberOverhead   = 320
	protocolOverhead = 48
	offsetOverhead   = 128
)

func newGroup(name, creator string) *group { return &group{name: name, creator: creator, state: Empty} }

// restoreGroup returns the group of a snapshot, without the offsets. All sessions begin anew.
func restoreGroup(now int64, s *Group) *group {
	g := newGroup(s.Name, s.Creator)
	g.shared = s.Shared
	g.state, g.protocolType, g.protocol, g.generation = s.State, s.ProtocolType, s.Protocol, s.Generation
	for _, one := range s.Members {
		m := &member{Member: one}
		m.touch(now)
		g.add(m)
	}
	g.leader = g.byID[s.Leader]
	if g.state == Preparing {
		g.prepare(now)
	}
	return g
}

func (g *group) allows(c Caller) bool { return c.Trusted || c.User == g.creator && !g.shared }

func (g *group) isDead() bool { return len(g.members)+len(g.offsets) == 0 }

// memory returns the approximate memory of g, in bytes.
func (g *group) memory() int64 {
	return groupOverhead + int64(len(g.name)+len(g.creator)+len(g.protocolType)) + g.bytes
}

func (m *Member) memory() int64 {
	n := memberOverhead + len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.Host) + len(m.Assignment)
	for _, p := range m.Protocols {
		n += protocolOverhead + len(p.Name) + len(p.Metadata)
	}
	return int64(n)
}

func (o *Offset) memory() int64 { return offsetOverhead + int64(len(o.Stream)+len(o.Metadata)) }

// growth returns the most memory that r adds to g, in bytes.
func (g *group) growth(r *Request) (more int64) {
	if c := r.Candidate; c != nil {
		more = c.memory()
		if m := cmp.Or(g.byID[cmp.Or(r.Member.ID, c.ID)], g.byInstance[r.Member.Instance]); m != nil {
			more -= m.memory() - int64(len(m.Assignment))
		}
	}
	for id, assignment := range r.Assignments {
		if m := g.byID[id]; m != nil {
			more += int64(len(assignment) - len(m.Assignment))
		}
	}
	for i := range r.Offsets {
		switch old, known := g.offsets[r.Offsets[i].Number]; {
		case !known:
			more += r.Offsets[i].memory()
		case len(r.Offsets[i].Metadata) > max(len(old.Metadata), freeMetadata):
			more += int64(len(r.Offsets[i].Metadata) - len(old.Metadata))
		}
	}
	return more
}

// freeMetadata is the size in bytes up to which the metadata of an offset may grow without room. Clients put their
// member ids there, and must be able to commit while the budget is used up.
const freeMetadata = 128

// isPast reports whether the group has committed a higher offset than o.
func (g *group) isPast(o Offset) bool {
	old, known := g.offsets[o.Number]
	return known && old.Next > o.Next
}

func (g *group) setOffset(o Offset) {
	g.deleteOffset(o.Number)
	container.Put(&g.offsets, o.Number, o)
	g.bytes += o.memory()
}

func (g *group) deleteOffset(number uint64) {
	if o, ok := g.offsets[number]; ok {
		delete(g.offsets, number)
		g.bytes -= o.memory()
	}
}

// add makes m the last member.
func (g *group) add(m *member) {
	if g.byID == nil {
		g.byID, g.byInstance = map[string]*member{}, map[string]*member{}
	}
	g.members, g.byID[m.ID] = append(g.members, m), m
	if m.Instance != "" {
		g.byInstance[m.Instance] = m
	}
	g.bytes += m.memory()
}

// update replaces the description of m. Its instance id must stay the same.
func (g *group) update(m *member, to Member) {
	delete(g.byID, m.ID)
	g.bytes += to.memory() - m.memory()
	m.Member, g.byID[to.ID] = to, m
}

// remove removes the members that satisfy which, and reports whether there were any.
func (g *group) remove(which func(*member) bool) bool {
	had := len(g.members)
	g.members = slices.DeleteFunc(g.members, func(m *member) bool {
		if !which(m) {
			return false
		}
		delete(g.byID, m.ID)
		delete(g.byInstance, m.Instance)
		g.bytes -= m.memory()
		return true
	})
	if len(g.members) == 0 {
		g.members, g.byID, g.byInstance = nil, nil, nil
	}
	return len(g.members) < had
}

// describe returns a description that shares memory with g.
func (g *group) describe(withMembers, withOffsets bool) Group {
	d := Group{
		Name: g.name, Creator: g.creator, Shared: g.shared, State: g.state,
		ProtocolType: g.protocolType, Protocol: g.protocol, Generation: g.generation,
	}
	if g.leader != nil {
		d.Leader = g.leader.ID
	}
	if withMembers {
		for _, m := range g.members {
			d.Members = append(d.Members, m.Member)
		}
	}
	if withOffsets {
		d.Offsets = slices.SortedFunc(maps.Values(g.offsets), func(a, b Offset) int {
			return cmp.Compare(a.Number, b.Number)
		})
	}
	return d
}
