package queue

import (
	"cmp"
	"slices"
	"sort"

	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue/rpc"
)

// Single active consumer of streams. The consumers of a group may be on different nodes, so the serving node elects the
// active one. It keeps nothing on disk: each node tells the next serving node of its members again.

// A Member is a consumer's place in a group of which only one is active at a time. It only decides whose turn it is:
// the client starts and ends its own consumer.
type Member struct {
	Group string
	// Partition is the index of the stream in its super stream. The member with that index, modulo their number, is
	// active, in order of joining. If it is negative, a member stays active until it quits.
	Partition int
	// Elected is called by the stream's runner, and must not block. After a call with false the client must stop
	// reading and call Yield; until then no other member becomes active.
	Elected func(active bool)

	reads bool // it belongs to a consumer that is one of the stream's readers even while it waits

	// owned by the runner
	id     uint32 // identifies it between the nodes
	joined int64  // Unix nanoseconds
	state  memberState
}

type memberState uint8

const (
	standby memberState = iota
	active
	deposed // it was active, and has not yielded yet
)

// A seat is a Member of any node, as the serving node knows it.
type seat struct {
	seatID
	group     string
	partition int
	joined    int64
	reads     bool
	state     memberState
}

type seatID struct {
	peer *Peer // nil: this node
	id   uint32
}

// groups is a stream's part in elections. A stream without members has none.
type groups struct {
	members      map[uint32]*Member // of this node
	conversation uint64             // Proxy.conversation in which the members have joined; 0: none

	// on the serving node
	seats   map[seatID]*seat
	byName  map[string][]*seat // in order of joining
	changed map[string]bool    // groups that need an election
	waiting int                // seats that are neither active nor counted as readers

	cutOff int64 // since when this node has had no valid serving node; 0: it has one
	lookAt int64 // when that is checked again; 0: never
}

const (
	// electAfter is the time in milliseconds for which no member is made active after the serving node has changed or
	// has lost a link. The member that is active already may be about to join again.
	electAfter = 1000
	// deposeAfter is the time in milliseconds for which members stay active without a valid serving node. After that
	// the majority has probably chosen others.
	deposeAfter = 3000
)

// Join adds m to its group. Like Yield and Quit it takes effect after the events submitted before, and does not wait.
// q must be a stream, served by any node.
func (q *Queue) Join(m *Member) { q.post(inTurn, func(int64) { q.stream().join(m) }, nil) }

// Yield reports that m has stopped reading, after Elected was called with false.
func (q *Queue) Yield(m *Member) { q.post(inTurn, func(int64) { q.stream().yield(m) }, nil) }

// Quit removes m from its group.
func (q *Queue) Quit(m *Member) { q.post(inTurn, func(int64) { q.stream().quit(m) }, nil) }

func (st *stream) join(m *Member) {
	st.named++
	m.id, m.joined = st.named, clock.Now().UnixNano()
	st.openGroups().members[m.id] = m
	st.announce(rpc.Join, m)
}

func (st *stream) yield(m *Member) {
	if st.hasMember(m) && m.state == deposed {
		m.state = standby
		st.announce(rpc.Yield, m)
	}
}

func (st *stream) quit(m *Member) {
	if st.hasMember(m) {
		delete(st.groups.members, m.id)
		st.announce(rpc.Quit, m)
	}
}

func (st *stream) hasMember(m *Member) bool { return st.groups != nil && st.groups.members[m.id] == m }

func (st *stream) openGroups() *groups {
	if st.groups == nil {
		st.groups = &groups{
			members: map[uint32]*Member{}, seats: map[seatID]*seat{},
			byName: map[string][]*seat{}, changed: map[string]bool{},
		}
	}
	return st.groups
}

// announce tells the serving node of a change of m, unless it will hear of all members anyway.
func (st *stream) announce(kind rpc.Kind, m *Member) {
	n := rpc.Note{Kind: kind, Consumer: m.id}
	if kind == rpc.Join {
		n.Number, n.Amount, n.Flags = uint64(m.state), uint64(m.joined), rpc.Reads.If(m.reads)
		n.More = &rpc.More{Name: []byte(m.Group), Partition: m.Partition}
	}
	if a := st.q.proxy; a == nil {
		st.heardMember(nil, &n)
	} else if a.open && st.groups.conversation == a.conversation {
		a.send(n)
	}
}

// heardMember handles a rpc.Join, Yield or Quit on the serving node. from is nil for a member of this node.
func (st *stream) heardMember(from *Peer, n *rpc.Note) {
	g, id := st.openGroups(), seatID{from, n.Consumer}
	switch s := g.seats[id]; {
	case n.Kind == rpc.Join && s == nil && n.More != nil:
		s = &seat{
			seatID: id, group: string(n.More.Name), partition: n.More.Partition, joined: int64(n.Amount),
			reads: n.Has(rpc.Reads), state: memberState(n.Number),
		}
		g.waiting += s.waits()
		list := g.byName[s.group]
		i := sort.Search(len(list), func(i int) bool { return list[i].joined > s.joined })
		g.seats[id], g.byName[s.group], g.changed[s.group] = s, slices.Insert(list, i, s), true
	case s == nil:
	case n.Kind == rpc.Yield:
		g.setState(s, standby)
		g.changed[s.group] = true
	case n.Kind == rpc.Quit:
		g.remove(s)
	}
}

// waits returns the share of s in groups.waiting.
func (s *seat) waits() int {
	if s.reads || s.state == active {
		return 0
	}
	return 1
}

func (g *groups) setState(s *seat, to memberState) {
	g.waiting -= s.waits()
	s.state = to
	g.waiting += s.waits()
}

func (g *groups) remove(s *seat) {
	g.waiting -= s.waits()
	delete(g.seats, s.seatID)
	list := slices.DeleteFunc(g.byName[s.group], func(o *seat) bool { return o == s })
	g.byName[s.group], g.changed[s.group] = list, true
	if len(list) == 0 {
		delete(g.byName, s.group)
		delete(g.changed, s.group)
	}
}

// unseat removes the members of a node whose conversation has ended.
func (st *stream) unseat(now int64, peer *Peer) {
	if g := st.groups; g != nil {
		for _, s := range g.seats {
			if s.peer == peer {
				g.remove(s)
				st.electAt = now + electAfter
			}
		}
	}
}

// reseat forgets all seats, because the serving node has changed. This node's members join again.
func (st *stream) reseat() {
	g := st.groups
	if g == nil {
		return
	}
	g.waiting = 0
	clear(g.seats)
	clear(g.byName)
	clear(g.changed)
	for _, m := range g.members {
		st.announce(rpc.Join, m)
	}
}

// heardElected handles a rpc.Elected.
func (st *stream) heardElected(id uint32, on bool) {
	if st.groups == nil {
		return
	}
	switch m := st.groups.members[id]; {
	case m == nil:
	case on && m.state == standby:
		m.state = active
		m.Elected(true)
	case !on && m.state == active:
		m.state = deposed
		m.Elected(false)
	}
}

// runGroups is called after each batch.
func (st *stream) runGroups(now int64) {
	g, a := st.groups, st.q.proxy
	if g == nil {
		return
	}
	if len(g.members)+len(g.seats) == 0 {
		st.groups = nil
		return
	}
	if a == nil && st.mode() != Paused || a != nil && a.open {
		g.cutOff = 0
	} else {
		g.cutOff = cmp.Or(g.cutOff, now)
	}
	if st.copies != nil && waited(now, g.lookAt, electAfter) {
		g.lookAt = now + electAfter // nothing reports the end of a lease
	}
	switch {
	case a == nil:
		st.electAll(now)
	case a.open && g.conversation != a.conversation:
		g.conversation = a.conversation
		st.reseat()
	case g.fenced(now):
		for id := range g.members {
			st.heardElected(id, false)
		}
	}
}

// fenced reports whether this node has been without a valid serving node for too long.
func (g *groups) fenced(now int64) bool { return g.cutOff != 0 && now-g.cutOff >= deposeAfter }

// electAll holds the elections that are due.
func (st *stream) electAll(now int64) {
	g := st.groups
	if g.fenced(now) {
		for name, list := range g.byName {
			st.depose(list, nil)
			g.changed[name] = true
		}
	}
	if g.cutOff != 0 || !waited(now, st.electAt, electAfter) {
		return
	}
	for name := range g.changed {
		list := g.byName[name]
		i := max(0, slices.IndexFunc(list, func(s *seat) bool { return s.state == active }))
		if p := list[0].partition; p >= 0 {
			i = p % len(list)
		}
		if vacant := st.depose(list, list[i]); vacant {
			st.notify(list[i], active)
		}
	}
	clear(g.changed)
}

// depose deposes the active members of a group other than except, and reports whether all are on standby.
func (st *stream) depose(list []*seat, except *seat) (vacant bool) {
	vacant = true
	for _, s := range list {
		if s.state == active && s != except {
			st.notify(s, deposed)
		}
		vacant = vacant && s.state == standby
	}
	return vacant
}

// notify changes the state of a seat, and tells its member.
func (st *stream) notify(s *seat, to memberState) {
	st.groups.setState(s, to)
	if s.peer == nil {
		st.heardElected(s.id, to == active)
	} else {
		s.peer.send(rpc.Note{Kind: rpc.Elected, Consumer: s.id, Flags: rpc.Accepted.If(to == active)})
	}
}

// groupsDeadline returns when runGroups has to be called again; 0: after the next event.
func (st *stream) groupsDeadline() int64 {
	g := st.groups
	switch {
	case g == nil:
		return 0
	case len(g.changed) > 0 && g.cutOff == 0:
		return sooner(g.lookAt, st.electAt)
	}
	return g.lookAt
}
