package groups

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
)

// A group is a consumer group or a share group. As in Kafka, its settings may precede and outlast it.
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
	settings               Settings

	brokerAssigns bool
	catalog       Catalog
	topics        map[string]Topic // those of the members' targets, by name
	topicsVersion any              // see Catalog.Version
	targeted      bool             // the members' targets are up to date

	bytes   int64 // memory of the members and the offsets
	charged int64 // memory according to the engine's tables; 0 unless the group is in them

	records        []uint64 // in the log, ascending
	commitBytes    int64    // of the records after the last snapshot
	membersUnsaved bool     // the members need a snapshot
	unsavedMember  *member  // the only member that has changed; nil if there is none
	failed         bool     // a record has failed since the last snapshot
}

// A member is a Member with its state in the coordinator.
type member struct {
	Member
	joined   bool  // in the state Preparing: the member waits for the next generation
	newcomer bool  // its client has not learnt its id yet
	expires  int64 // end of its session

	// Only with a Consumer.

	target   Partitions
	untold   bool  // its client lacks the present assignment
	revokeBy int64 // when it must have given up Consumer.Revoking
}

// A Topic is what an assignor knows of a topic. The zero Topic is a missing one.
type Topic struct {
	ID         topic.ID
	Partitions int
}

// A Catalog has the topics of a vhost. Its methods do not block.
type Catalog interface {
	Topic(name string) Topic
	// Version returns a comparable value that changes whenever a topic does.
	Version() any
}

// Approximate bytes of memory, besides names and metadata.
const (
	groupOverhead    = 640
	memberOverhead   = 320
	protocolOverhead = 48
	offsetOverhead   = 128
	topicOverhead    = 64
)

func (x *engine) newGroup(name, creator string) *group {
	return &group{name: name, creator: creator, state: Empty, catalog: x.owner}
}

// restoreGroup returns the group of a snapshot, without the offsets. All sessions begin anew.
func (x *engine) restoreGroup(now int64, s *Group) *group {
	g := x.newGroup(s.Name, s.Creator)
	g.shared, g.settings = s.Shared, s.Settings
	g.state, g.protocolType, g.protocol = s.State, s.ProtocolType, s.Protocol
	g.restoreMembers(now, s)
	g.leader = g.byID[s.Leader]
	if g.state == Preparing {
		g.prepare(now)
	}
	return g
}

// restoreMembers adds or replaces the members of a record.
func (g *group) restoreMembers(now int64, s *Group) {
	g.generation, g.brokerAssigns = s.Generation, s.BrokerAssigns
	for _, one := range s.Members {
		m := g.byID[one.ID]
		if m == nil {
			m = &member{Member: one}
			g.add(m)
		}
		g.update(m, one)
		m.touch(now)
		if c := one.Consumer; c != nil {
			m.target, m.untold, m.revokeBy = c.Assigned, true, now+int64(m.RebalanceTimeout)
		}
	}
}

func (g *group) allows(c Caller) bool { return c.Trusted || c.User == g.creator && !g.shared }

// exists reports whether clients see g.
func (g *group) exists() bool { return len(g.members)+len(g.offsets) > 0 || g.isShare() }

func (g *group) isDead() bool { return !g.exists() && g.settings == nil }

// clear leaves only the settings of g.
func (g *group) clear() { g.offsets, g.members, g.brokerAssigns, g.bytes = nil, nil, false, 0 }

// memory returns the approximate memory of g, in bytes.
func (g *group) memory() int64 {
	return groupOverhead + int64(len(g.name)+len(g.creator)+len(g.protocolType)) + g.bytes + g.settings.memory()
}

// Memory returns the approximate memory of m, in bytes.
func (m *Member) Memory() int64 {
	n := memberOverhead + len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.Host) + len(m.Assignment)
	for _, p := range m.Protocols {
		n += protocolOverhead + len(p.Name) + len(p.Metadata)
	}
	if c := m.Consumer; c != nil { // the target is about as large as the assignment
		n += memberOverhead + len(c.Regex) + len(c.Rack) + namesMemory(c.Topics) + namesMemory(c.Matched) +
			2*c.Assigned.memory() + c.Revoking.memory()
	}
	return int64(n)
}

func namesMemory(topics []string) (n int) {
	for _, name := range topics {
		n += topicOverhead + len(name)
	}
	return n
}

func (o *Offset) memory() int64 { return offsetOverhead + int64(len(o.Stream)+len(o.Metadata)) }

// growth returns the most memory that r adds to g, in bytes.
func (g *group) growth(r *Request) (more int64) {
	if r.Settings != nil {
		more = g.settings.With(r.Settings).memory() - g.settings.memory()
	}
	if c := r.Candidate; c != nil {
		more += c.Memory()
		if m := cmp.Or(g.byID[cmp.Or(r.Member.ID, c.ID)], g.byInstance[r.Member.Instance]); m != nil {
			more -= m.Memory() - int64(len(m.Assignment))
		}
	}
	if r.Operation == ConsumerHeartbeat {
		before := Member{Consumer: new(Consumer)}
		if m := g.byID[r.Member.ID]; m != nil && m.Consumer != nil && r.Candidate == nil {
			before.Consumer = m.Consumer
		}
		after := Member{Consumer: new(*before.Consumer)}
		r.Update.applyTo(after.Consumer)
		more += after.Memory() - before.Memory()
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
	g.bytes += m.Memory()
}

// update replaces the description of m. Its instance id must stay the same.
func (g *group) update(m *member, to Member) {
	delete(g.byID, m.ID)
	g.bytes += to.Memory() - m.Memory()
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
		g.bytes -= m.Memory()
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
		ProtocolType: g.protocolType, Protocol: g.protocol, Generation: g.generation, BrokerAssigns: g.brokerAssigns,
		Settings: g.settings,
	}
	if g.isShare() && len(g.members) > 0 {
		d.State = Stable
	} else if g.brokerAssigns {
		d.State, d.Protocol = g.consumerState(), g.assignor()
	}
	if g.leader != nil {
		d.Leader = g.leader.ID
	}
	if withMembers {
		for _, m := range g.members {
			d.Members = append(d.Members, m.Member)
			d.Members[len(d.Members)-1].Target = m.target
		}
	}
	if withOffsets {
		d.Offsets = slices.SortedFunc(maps.Values(g.offsets), func(a, b Offset) int {
			return cmp.Compare(a.Number, b.Number)
		})
	}
	return d
}
