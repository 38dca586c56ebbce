package stream

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
)

// This file implements the single active consumer of streams. The consumers of a group may be on different nodes, so
// the leader elects the active consumer. The leader keeps nothing on disk: each node tells the next leader of its
// members again.

// A Member is a consumer's place in a group of which only one consumer is active at a time. It only decides whose turn
// it is: the client starts and ends its own consumer.
type Member struct {
	Group string
	// Partition is the index of the stream in its super stream. The member with that index, modulo their number, is
	// active, in order of joining. If Partition is negative, a member stays active until it quits.
	Partition int
	// Elected is called by the stream's runner, and must not block. After a call with false the client must stop
	// reading and call Yield; until then no other member becomes active.
	Elected func(active bool)

	reads bool // the member belongs to a consumer that is one of the stream's readers even while it waits

	// owned by the runner
	id     uint32 // identifies the member between the nodes
	joined int64  // Unix nanoseconds
	state  memberState
}

type memberState uint8

const (
	standby memberState = iota
	active
	revoking // the member was active, and has not yielded yet
)

// A groupMember is a Member of any node, as the leader knows it.
type groupMember struct {
	memberID
	group     string
	partition int
	joined    int64
	reads     bool
	state     memberState
}

type memberID struct {
	peer *queue.Peer // nil: this node
	id   uint32
}

// groups is a stream's part in elections. A stream without members has none.
type groups struct {
	local   map[uint32]*Member // members on this node
	session uint64             // RPC session in which the local members have joined; 0: none

	// on the leader
	members map[memberID]*groupMember // on all nodes
	byName  map[string][]*groupMember // in order of joining
	changed map[string]bool           // groups that need an election
	waiting int                       // members that are neither active nor counted as readers

	leaderlessSince int64 // since when this node has had no valid leader; 0: it has one
	checkAt         int64 // when that is checked again; 0: never
}

const (
	// electAfter is the time in milliseconds for which no member is made active after the leader has changed or
	// has lost a link. The member that is active already may be about to join again.
	electAfter = 1000
	// revokeAfter is the time in milliseconds for which members stay active without a valid leader. After that
	// the majority has probably chosen other members.
	revokeAfter = 3000
)

// Join adds m to its group. Like Yield and Quit it takes effect after the events submitted before, and does not wait.
func (st *Stream) Join(m *Member) { st.host.Post(func(int64) { st.join(m) }, nil) }

// Yield reports that m has stopped reading, after Elected was called with false.
func (st *Stream) Yield(m *Member) { st.host.Post(func(int64) { st.yield(m) }, nil) }

// Groups returns the names of the groups that have members on any node, and how many of the members count as Readers.
// Only the leader knows the groups. Groups waits for the current batch.
func (st *Stream) Groups() (names []string, readers int) {
	st.host.Do(func(int64) {
		if g := st.groups; g != nil {
			names, readers = slices.Collect(maps.Keys(g.byName)), len(g.members)-g.waiting
		}
	})
	return names, readers
}

// Quit removes m from its group.
func (st *Stream) Quit(m *Member) { st.host.Post(func(int64) { st.quit(m) }, nil) }

func (st *Stream) join(m *Member) {
	st.lastMemberID++
	m.id, m.joined = st.lastMemberID, clock.Now().UnixNano()
	st.openGroups().local[m.id] = m
	st.announce(rpc.Join, m)
}

func (st *Stream) yield(m *Member) {
	if st.hasMember(m) && m.state == revoking {
		m.state = standby
		st.announce(rpc.Yield, m)
	}
}

func (st *Stream) quit(m *Member) {
	if st.hasMember(m) {
		delete(st.groups.local, m.id)
		st.announce(rpc.Quit, m)
	}
}

func (st *Stream) hasMember(m *Member) bool { return st.groups != nil && st.groups.local[m.id] == m }

func (st *Stream) openGroups() *groups {
	if st.groups == nil {
		st.groups = &groups{
			local: map[uint32]*Member{}, members: map[memberID]*groupMember{},
			byName: map[string][]*groupMember{}, changed: map[string]bool{},
		}
	}
	return st.groups
}

// announce tells the leader of a change of m, unless the leader will hear of all members anyway.
func (st *Stream) announce(kind rpc.Kind, m *Member) {
	n := rpc.Message{Kind: kind, Consumer: m.id}
	if kind == rpc.Join {
		n.Number, n.Amount, n.Flags = uint64(m.state), uint64(m.joined), rpc.Reads.If(m.reads)
		n.More = &rpc.More{Name: []byte(m.Group), Partition: m.Partition}
	}
	if px := st.host.Proxy(); px == nil {
		st.handleMember(nil, &n)
	} else if px.Session() != 0 && st.groups.session == px.Session() {
		px.Send(n)
	}
}

// handleMember handles an rpc.Join, Yield or Quit on the leader. from is nil for a member of this node.
func (st *Stream) handleMember(from *queue.Peer, n *rpc.Message) {
	g, id := st.openGroups(), memberID{from, n.Consumer}
	switch gm := g.members[id]; {
	case n.Kind == rpc.Join && gm == nil && n.More != nil:
		gm = &groupMember{
			memberID: id, group: string(n.More.Name), partition: n.More.Partition, joined: int64(n.Amount),
			reads: n.Has(rpc.Reads), state: memberState(n.Number),
		}
		g.waiting += gm.waits()
		list := g.byName[gm.group]
		i := sort.Search(len(list), func(i int) bool { return list[i].joined > gm.joined })
		g.members[id], g.byName[gm.group], g.changed[gm.group] = gm, slices.Insert(list, i, gm), true
	case gm == nil:
	case n.Kind == rpc.Yield:
		g.setState(gm, standby)
		g.changed[gm.group] = true
	case n.Kind == rpc.Quit:
		g.remove(gm)
	}
}

// waits returns the share of gm in groups.waiting.
func (gm *groupMember) waits() int {
	if gm.reads || gm.state == active {
		return 0
	}
	return 1
}

func (g *groups) setState(gm *groupMember, to memberState) {
	g.waiting -= gm.waits()
	gm.state = to
	g.waiting += gm.waits()
}

func (g *groups) remove(gm *groupMember) {
	g.waiting -= gm.waits()
	delete(g.members, gm.memberID)
	list := slices.DeleteFunc(g.byName[gm.group], func(o *groupMember) bool { return o == gm })
	g.byName[gm.group], g.changed[gm.group] = list, true
	if len(list) == 0 {
		delete(g.byName, gm.group)
		delete(g.changed, gm.group)
	}
}

// removeMembers removes the members of a peer whose RPC session has ended.
func (st *Stream) removeMembers(now int64, peer *queue.Peer) {
	if g := st.groups; g != nil {
		for _, gm := range g.members {
			if gm.peer == peer {
				g.remove(gm)
				st.electAt = now + electAfter
			}
		}
	}
}

// forgetMembers forgets the members of all nodes, because the leader has changed. g may be nil.
func (g *groups) forgetMembers() {
	if g != nil {
		g.waiting = 0
		clear(g.members)
		clear(g.byName)
		clear(g.changed)
	}
}

// rejoin makes this node's members join at a new leader.
func (st *Stream) rejoin() {
	if g := st.groups; g != nil {
		g.forgetMembers()
		for _, m := range g.local {
			st.announce(rpc.Join, m)
		}
	}
}

// handleElected handles an rpc.Elected.
func (st *Stream) handleElected(id uint32, on bool) {
	if st.groups == nil {
		return
	}
	switch m := st.groups.local[id]; {
	case m == nil:
	case on && m.state == standby:
		m.state = active
		m.Elected(true)
	case !on && m.state == active:
		m.state = revoking
		m.Elected(false)
	}
}

// runGroups is called after each batch.
func (st *Stream) runGroups(now int64) {
	g, px := st.groups, st.host.Proxy()
	if g == nil {
		return
	}
	if len(g.local)+len(g.members) == 0 {
		st.groups = nil
		return
	}
	if px == nil && st.host.Mode() != queue.Paused || px != nil && px.Session() != 0 {
		g.leaderlessSince = 0
	} else {
		g.leaderlessSince = cmp.Or(g.leaderlessSince, now)
	}
	if st.copies != nil && clock.Elapsed(now, g.checkAt, electAfter) {
		g.checkAt = now + electAfter // nothing reports the end of a lease
	}
	switch {
	case px == nil:
		st.electAll(now)
	case px.Session() != 0 && g.session != px.Session():
		g.session = px.Session()
		st.rejoin()
	case g.fenced(now):
		for id := range g.local {
			st.handleElected(id, false)
		}
	}
}

// fenced reports whether this node has been without a valid leader for too long.
func (g *groups) fenced(now int64) bool {
	return g.leaderlessSince != 0 && now-g.leaderlessSince >= revokeAfter
}

// electAll holds the elections that are due.
func (st *Stream) electAll(now int64) {
	g := st.groups
	if g.fenced(now) {
		for name, list := range g.byName {
			st.revoke(list, nil)
			g.changed[name] = true
		}
	}
	if g.leaderlessSince != 0 || !clock.Elapsed(now, st.electAt, electAfter) {
		return
	}
	for name := range g.changed {
		list := g.byName[name]
		i := max(0, slices.IndexFunc(list, func(gm *groupMember) bool { return gm.state == active }))
		if p := list[0].partition; p >= 0 {
			i = p % len(list)
		}
		if vacant := st.revoke(list, list[i]); vacant {
			st.notify(list[i], active)
		}
	}
	clear(g.changed)
}

// revoke tells the active members of a group to yield, apart from except. It reports whether all members are on
// standby.
func (st *Stream) revoke(list []*groupMember, except *groupMember) (vacant bool) {
	vacant = true
	for _, gm := range list {
		if gm.state == active && gm != except {
			st.notify(gm, revoking)
		}
		vacant = vacant && gm.state == standby
	}
	return vacant
}

// notify changes the state of gm, and tells the member's node.
func (st *Stream) notify(gm *groupMember, to memberState) {
	st.groups.setState(gm, to)
	if gm.peer == nil {
		st.handleElected(gm.id, to == active)
	} else {
		gm.peer.Send(rpc.Message{Kind: rpc.Elected, Consumer: gm.id, Flags: rpc.Accepted.If(to == active)})
	}
}

// groupsDeadline returns when runGroups has to be called again; 0: after the next event.
func (st *Stream) groupsDeadline() int64 {
	g := st.groups
	switch {
	case g == nil:
		return 0
	case len(g.changed) > 0 && g.leaderlessSince == 0:
		return clock.Sooner(g.checkAt, st.electAt)
	}
	return g.checkAt
}
