package groups

import (
	"bytes"
	"cmp"
	"slices"
)

// This file is the state machine of the classic group protocol. Sources: Kafka's "Client-side Assignment Proposal", and
// KIP-345 for static members.

// handle applies a request of a member.
func (g *group) handle(now int64, r *Request) Response {
	switch r.Operation {
	case Join:
		return g.join(now, r)
	case Leave:
		return g.leave(now, r.Leaving)
	case ConsumerHeartbeat:
		if r.ProtocolType == ShareType {
			return g.shareHeartbeat(now, r)
		}
		return g.consumerHeartbeat(now, r)
	}
	m, code := g.member(r.Member)
	switch {
	case code != OK:
		return Response{Code: code}
	case !m.IsClassic():
		return Response{Code: UnknownMember}
	case r.Operation != AwaitJoin && r.Generation != g.generationOf(m):
		return Response{Code: IllegalGeneration}
	}
	m.touch(now)
	switch {
	case g.brokerAssigns:
		return g.handleMixed(m, r)
	case r.Operation == AwaitJoin:
		return g.awaitJoin(now, m)
	case g.state == Preparing:
		return Response{Code: Rebalancing}
	case r.Operation == Sync:
		return g.sync(m, r)
	}
	return Response{}
}

// member returns the member with an id.
func (g *group) member(id MemberID) (*member, Code) {
	m := g.byID[id.ID]
	switch static := g.byInstance[id.Instance]; {
	case static != nil && static != m:
		return nil, Fenced
	case m == nil || id.Instance != "" && static == nil:
		return nil, UnknownMember
	}
	return m, OK
}

// newcomerTimeout limits the session of a member whose client has not learnt its id, in milliseconds. That client's
// node asks several times a second. If the client gives up, it cannot leave, and joins again under another id.
const newcomerTimeout = 5000

// touch begins the session of m anew.
func (m *member) touch(now int64) {
	m.expires = now + int64(m.SessionTimeout)
	if m.newcomer && m.Instance == "" {
		m.expires = min(m.expires, now+newcomerTimeout)
	}
}

func (g *group) join(now int64, r *Request) Response {
	c, m := r.Candidate, g.byInstance[r.Member.Instance]
	if c == nil {
		return Response{Code: InconsistentProtocol}
	}
	if r.Member.ID != "" || g.byID[c.ID] != nil { // the second case is a repeated request
		var code Code
		m, code = g.member(MemberID{cmp.Or(r.Member.ID, c.ID), r.Member.Instance})
		if code != OK {
			return Response{Code: code}
		}
		c.MemberID = m.MemberID
	}
	if !g.suits(c, r.ProtocolType, m) {
		return Response{Code: InconsistentProtocol}
	}
	if len(g.members) == 0 {
		g.brokerAssigns = false
	} else if g.brokerAssigns {
		return g.joinMixed(now, m, c, r.ProtocolType)
	}
	sameType := g.protocolType == r.ProtocolType
	g.protocolType = r.ProtocolType
	if m == nil {
		m = &member{Member: *c, newcomer: true}
		g.add(m)
		m.touch(now)
		return g.rebalanceFor(now, m)
	}
	replaced, same := m.ID != c.ID, sameType && slices.EqualFunc(m.Protocols, c.Protocols, sameProtocol)
	c.Assignment, c.Consumer = m.Assignment, m.Consumer
	g.update(m, *c)
	m.touch(now)
	switch {
	case replaced && g.state == Stable && sameType && g.chooseProtocol() == g.protocol:
		g.membersUnsaved = true
		response := g.joined(m)
		response.Assigned = m == g.leader
		return response
	case replaced || !same || g.state == Preparing || g.state == Stable && m == g.leader:
		return g.rebalanceFor(now, m) // the leader joins again when it has seen a change of the topics
	}
	return g.joined(m) // the member has missed the response
}

func sameProtocol(a, b Protocol) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) }

// suits reports whether c has a protocol in common with all classic members but except, which may be nil.
func (g *group) suits(c *Member, protocolType string, except *member) bool {
	others := len(g.members) > 1 || len(g.members) == 1 && except == nil
	if protocolType == "" || others && protocolType != g.protocolType {
		return false
	}
	return slices.ContainsFunc(c.Protocols, func(p Protocol) bool { return g.allHave(p.Name, except) })
}

func (g *group) allHave(protocol string, except *member) bool {
	return !slices.ContainsFunc(g.members, func(m *member) bool {
		_, has := m.Metadata(protocol)
		return !has && m != except && m.IsClassic()
	})
}

// chooseProtocol returns the protocol that most members prefer, of those that all members have.
func (g *group) chooseProtocol() (best string) {
	votes := map[string]int{}
	for _, p := range g.members[0].Protocols {
		if g.allHave(p.Name, nil) {
			votes[p.Name] = 0
		}
	}
	most := 0
	for _, m := range g.members {
		for _, p := range m.Protocols {
			if n, common := votes[p.Name]; common {
				votes[p.Name] = n + 1
				if n == most {
					best, most = p.Name, n+1
				}
				break
			}
		}
	}
	return best
}

// rebalanceFor begins a rebalance unless one is being prepared, and lets m wait for the next generation.
func (g *group) rebalanceFor(now int64, m *member) Response {
	if g.state != Preparing {
		g.prepare(now)
	}
	return g.awaitJoin(now, m)
}

// awaitJoin returns the present generation for m, or Wait. A member that has missed a generation has joined the next.
func (g *group) awaitJoin(now int64, m *member) Response {
	if g.state == Preparing && !m.joined {
		m.joined = true
		g.completeIfJoined(now)
	}
	if g.state == Preparing {
		return Response{Code: Wait}
	}
	m.newcomer = false
	m.touch(now)
	return g.joined(m)
}

// joined returns the response to the join of m.
func (g *group) joined(m *member) Response {
	return Response{Groups: []Group{g.describe(m == g.leader, false)}}
}

// prepare begins a rebalance: all members have to join again.
func (g *group) prepare(now int64) {
	for _, m := range g.members {
		m.joined = false
	}
	g.state, g.deadline = Preparing, now+g.rebalanceTimeout()
}

func (g *group) rebalanceTimeout() (longest int64) {
	for _, m := range g.members {
		longest = max(longest, int64(m.RebalanceTimeout))
	}
	return longest
}

func hasJoined(m *member) bool    { return m.joined }
func hasNotJoined(m *member) bool { return !m.joined }

func (g *group) completeIfJoined(now int64) {
	if !slices.ContainsFunc(g.members, hasNotJoined) {
		g.complete(now)
	}
}

// complete begins the next generation. Either the group has no members, or some member has joined.
func (g *group) complete(now int64) {
	g.generation++
	if len(g.members) == 0 {
		g.state, g.protocol, g.leader = Empty, "", nil
		g.membersUnsaved = len(g.records) > 0 || len(g.offsets) > 0
		return
	}
	for _, m := range g.members { // see downgrade
		classic := m.Member
		classic.Consumer, m.target = nil, nil
		g.update(m, classic)
	}
	if l := g.leader; l == nil || g.byID[l.ID] != l || !l.joined {
		g.leader = g.members[slices.IndexFunc(g.members, hasJoined)]
	}
	g.state, g.protocol, g.deadline = Completing, g.chooseProtocol(), now+g.rebalanceTimeout()
}

func (g *group) sync(m *member, r *Request) Response {
	if cmp.Or(r.ProtocolType, g.protocolType) != g.protocolType || cmp.Or(r.Protocol, g.protocol) != g.protocol {
		return Response{Code: InconsistentProtocol}
	}
	if g.state == Completing && m != g.leader {
		return Response{Code: Wait}
	}
	if g.state == Completing {
		for _, one := range g.members {
			assigned := one.Member
			assigned.Assignment = r.Assignments[one.ID]
			g.update(one, assigned)
		}
		g.state, g.membersUnsaved = Stable, true
	}
	return Response{Groups: []Group{g.describe(false, false)}, Assignment: m.Assignment}
}

// leave removes members. An operator names a static member by its instance id alone.
func (g *group) leave(now int64, ids []MemberID) (response Response) {
	leaving := map[*member]bool{}
	for _, id := range ids {
		if static := g.byInstance[id.Instance]; static != nil && id.ID == "" {
			id.ID = static.ID
		}
		m, code := g.member(id)
		leaving[m], response.Codes = true, append(response.Codes, code)
	}
	g.drop(now, func(m *member) bool { return leaving[m] })
	return response
}

// drop removes the members that satisfy which, and lets the others rebalance. It reports whether there were any.
func (g *group) drop(now int64, which func(*member) bool) bool {
	if !g.remove(which) {
		return false
	}
	switch {
	case !g.brokerAssigns:
		if g.state != Preparing {
			g.prepare(now)
		}
		g.completeIfJoined(now)
		return true
	case len(g.members) == 0:
		g.state, g.topics = Empty, nil
	case !slices.ContainsFunc(g.members, isModern):
		g.downgrade(now)
	}
	g.retarget()
	g.membersUnsaved = true
	return true
}

// expire applies the timeouts, and reports whether g has changed.
func (g *group) expire(now int64) bool {
	changed := g.drop(now, func(m *member) bool {
		return m.expires <= now || g.brokerAssigns && m.Consumer.Revoking != nil && m.revokeBy <= now
	})
	switch {
	case now < g.deadline || g.brokerAssigns:
	case g.state == Completing: // the leader sends heartbeats, but does not assign
		return g.drop(now, func(m *member) bool { return m == g.leader })
	case g.state == Preparing: // a static member keeps its place until its session ends
		changed = g.remove(func(m *member) bool { return !m.joined && m.Instance == "" }) || changed
		if len(g.members) == 0 || slices.ContainsFunc(g.members, hasJoined) {
			g.complete(now)
			return true
		}
	}
	return changed
}

// postpone moves all timeouts by some milliseconds.
func (g *group) postpone(by int64) {
	g.deadline += by
	for _, m := range g.members {
		m.expires, m.revokeBy = m.expires+by, m.revokeBy+by
	}
}

// mayCommit checks the sender of a commit, which counts as a heartbeat.
func (g *group) mayCommit(now int64, r *Request) Code {
	if r.Generation < 0 && len(g.members) == 0 {
		return OK
	}
	m, code := g.member(r.Member)
	switch {
	case code != OK:
		return code
	case m.Consumer != nil:
		return m.consumerMayCommit(r.Generation)
	case r.Generation != g.generation:
		return IllegalGeneration
	case g.state == Completing:
		return Rebalancing
	}
	m.touch(now)
	return OK
}
