package consensus

import (
	"cmp"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/mirror"
)

// maxVoters limits the number of voters. More would slow down every decision without making the loss of a node less
// harmful.
const maxVoters = 5

// updateVoters brings raft's configuration in line with the registry. It makes the changes in immediate succession,
// because two voters are worse than one or three. A node becomes a voter only when it receives the log and holds a
// lease: an unreachable node must not count towards the majority.
func (c *leaderLoop) updateVoters() {
	for range 2 * maxVoters {
		f := c.g.raft.GetConfiguration()
		if f.Error() != nil {
			return
		}
		servers := f.Configuration().Servers
		change := c.nextChange(servers)
		if change == nil {
			c.proposeRemoved(servers)
			return
		}
		if err := c.g.await(change()); err != nil {
			c.g.log.Debug("voters not changed", "error", err)
			return
		}
	}
}

// nextChange returns the next change to raft's configuration, or nil. Additions and promotions come first, removals
// last.
func (c *leaderLoop) nextChange(servers []raft.Server) func() raft.Future {
	r, s, t := c.g.raft, c.g.state, c.g.now()
	s.mu.RLock()
	defer s.mu.RUnlock()
	suffrage := map[raft.ServerID]raft.ServerSuffrage{}
	for _, x := range servers {
		suffrage[x.ID] = x.Suffrage
	}
	votes := func(id raft.ServerID) bool { v, ok := suffrage[id]; return ok && v == raft.Voter }
	name := func(n Node) raft.ServerID { return raft.ServerID(n.Who.Node.String()) }

	for _, n := range s.reg.Nodes {
		if id := name(n); !has(suffrage, id) {
			return func() raft.Future { return r.AddNonvoter(id, raft.ServerAddress(id), 0, 0) }
		}
	}
	rank := func(n Node) int {
		m, _ := s.table.Node(n.Number)
		switch {
		case m.Gone:
			return 3
		case n.Role == mirror.Witness: // voting is its purpose
			return 0
		case votes(name(n)):
			return 1
		}
		return 2
	}
	nodes := slices.Clone(s.reg.Nodes)
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(rank(a), rank(b)) })
	for i, n := range nodes {
		id := name(n)
		heard, ok := c.renewedAt[n.Number]
		if i < maxVoters && !votes(id) && ok && t-heard < mirror.LeaseHeld {
			return func() raft.Future { return r.AddVoter(id, raft.ServerAddress(id), 0, 0) }
		}
	}
	for _, n := range nodes[min(maxVoters, len(nodes)):] {
		if id := name(n); votes(id) {
			return c.without(id, func() raft.Future { return r.DemoteVoter(id, 0, 0) })
		}
	}
	for _, gone := range s.reg.Leaving {
		if id := raft.ServerID(gone.String()); has(suffrage, id) {
			return c.without(id, func() raft.Future { return r.RemoveServer(id, 0, 0) })
		}
	}
	return nil
}

// proposeRemoved proposes the command removed for each removed node that is no longer in raft's configuration.
func (c *leaderLoop) proposeRemoved(servers []raft.Server) {
	var commands []Command
	c.g.state.mu.RLock()
	for _, id := range c.g.state.reg.Leaving {
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id.String()) }) {
			commands = append(commands, append(Command{removed}, id.String()...))
		}
	}
	c.g.state.mu.RUnlock()
	if len(commands) > 0 {
		c.propose(nil, commands...)
	}
}

func has(m map[raft.ServerID]raft.ServerSuffrage, id raft.ServerID) bool { _, ok := m[id]; return ok }

// without returns change, which takes the vote from node id. If id is this node, without returns a leadership transfer
// instead, which must come first.
func (c *leaderLoop) without(id raft.ServerID, change func() raft.Future) func() raft.Future {
	if id == raft.ServerID(c.g.self.Node.String()) {
		return c.g.raft.LeadershipTransfer
	}
	return change
}
