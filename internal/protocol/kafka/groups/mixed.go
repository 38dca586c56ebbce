package groups

import (
	"cmp"
	"slices"
)

// A group changes its protocol member by member. The broker assigns as long as one member uses the consumer protocol.
// A classic member then has its epoch as its generation, and is never the leader. It joins again only if its own
// partitions change. Source: KIP-848, "Supporting Online Consumer Group Upgrade".

// builtIn are the clients' own assignors. Their user data only say what the member had.
var builtIn = []string{"range", "roundrobin", "sticky", "cooperative-sticky"}

// replaceable returns the subscription of a classic member, if the broker can do the work of the member's assignor.
func replaceable(m *Member, protocolType string) (s subscription, ok bool) {
	s, ok = parseSubscription(m.Protocols[0].Metadata)
	return s, ok && protocolType == consumerType && (!s.hasUserData || slices.Contains(builtIn, m.Protocols[0].Name))
}

// upgrade makes the broker assign.
func (g *group) upgrade() Code {
	if g.brokerAssigns {
		return OK
	}
	for _, m := range g.members {
		if _, ok := replaceable(&m.Member, g.protocolType); !ok {
			return NotFound // as in Kafka
		}
	}
	if g.state != Stable && g.state != Empty { // nobody knows who has which partitions
		return Loading
	}
	for _, m := range g.members {
		s, _ := replaceable(&m.Member, g.protocolType)
		to, assigned := m.Member, m.Partitions()
		to.Assignment, to.Consumer = nil, &Consumer{
			Epoch: g.generation, CommitsFrom: g.generation, Topics: s.topics,
			Assigned: assigned, Revoking: s.owned.without(assigned),
		}
		g.update(m, to)
		m.target, m.revokeBy = assigned, m.expires+int64(m.RebalanceTimeout)
	}
	g.brokerAssigns, g.protocolType, g.protocol, g.leader = true, consumerType, "", nil
	g.generation++
	g.state, g.membersUnsaved = Stable, true
	return OK
}

// downgrade lets the classic members rebalance among themselves. Their epochs count until then.
func (g *group) downgrade(now int64) {
	g.brokerAssigns, g.targeted, g.topics = false, false, nil
	g.membersUnsaved = true
	g.prepare(now)
}

// generationOf returns the generation that a classic member has to name.
func (g *group) generationOf(m *member) int32 {
	if m.Consumer != nil {
		return m.Consumer.Epoch
	}
	return g.generation
}

// joinMixed handles the join of a classic member c, which is or replaces m if that is not nil.
func (g *group) joinMixed(now int64, m *member, c *Member, protocolType string) Response {
	s, ok := replaceable(c, protocolType)
	if !ok {
		return Response{Code: InconsistentProtocol}
	}
	m = g.enter(m, *c)
	m.touch(now)
	if !slices.ContainsFunc(g.members, isModern) { // it has replaced the last such member
		g.downgrade(now)
		return g.awaitJoin(now, m)
	}
	state := *m.Consumer
	state.Topics, state.Regex, state.Matched, state.Assignor = s.topics, "", nil, ""
	g.subscribe(m, state)
	g.reconcile(now, m, s.owned, true)
	return g.joinedMixed(m)
}

func isModern(m *member) bool { return !m.IsClassic() }

func (g *group) joinedMixed(m *member) Response {
	return Response{Groups: []Group{{
		Name: g.name, ProtocolType: consumerType, Protocol: m.Protocols[0].Name, Generation: m.Consumer.Epoch,
	}}}
}

// handleMixed handles the other requests of a classic member.
func (g *group) handleMixed(m *member, r *Request) Response {
	g.updateTargets()
	response, c := g.joinedMixed(m), m.Consumer
	switch {
	case r.Operation == AwaitJoin:
		m.newcomer = false
	case r.Operation == Sync && cmp.Or(r.Protocol, m.Protocols[0].Name) != m.Protocols[0].Name:
		return Response{Code: Rebalancing} // it had joined before the upgrade
	case r.Operation == Sync:
		response.Assignment = c.Assigned.Encode()
	case c.Revoking != nil || !c.Assigned.equal(m.target.without(g.held(m))):
		return Response{Code: Rebalancing}
	}
	return response
}
