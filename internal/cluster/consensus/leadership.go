package consensus

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// Leases are granted only while it is certain that no other node leads the group. A deposed leader would extend leases
// that its successor regards as expired. Raft can verify its leadership, but not while it writes to its log, so nodes
// would lose their leases to a slow disk. The leader therefore relies on the answers to raft's heartbeats, and sends
// more heartbeats if the answers are too old.

// maxConfirmationAge is how much older than a renewal request the majority's confirmation may be. The lease then
// expires at most mirror.LeaseHeld + maxConfirmationAge after the confirmation. A successor cannot have started before
// the confirmation, and waits for mirror.LeaseGiven, which is longer.
const maxConfirmationAge = 500 * time.Millisecond

// A leadershipCheck tracks the extra heartbeats to the voters. Group.lead owns it.
type leadershipCheck struct {
	results  chan heartbeatResult // has room for all heartbeats in flight
	inFlight map[cluster.ID]bool
}

// A heartbeatResult is the result of asking a voter to confirm that this node leads.
type heartbeatResult struct {
	node   cluster.ID
	failed bool
}

const maxHeartbeats = 1000 // nodes

func newLeadershipCheck() leadershipCheck {
	return leadershipCheck{results: make(chan heartbeatResult, maxHeartbeats), inFlight: map[cluster.ID]bool{}}
}

// handleRenewal queues a renewal request, and sends heartbeats if the voters' last confirmation is getting old.
func (c *leaderLoop) handleRenewal(r *request) {
	c.waitingRenewals = append(c.waitingRenewals, r)
	if since := c.grantLeases(); r.at-since > maxConfirmationAge*3/4 {
		c.checkLeadership()
	}
}

// handleHeartbeat grants the leases that have waited for a heartbeat. If the answer was so slow that it is too old for
// the latest request, handleHeartbeat sends heartbeats again: nothing else does that while an entry is in flight.
func (c *leaderLoop) handleHeartbeat(p heartbeatResult) {
	c.check.inFlight[p.node] = false
	if p.failed {
		return
	}
	c.grantLeases()
	sent := c.g.transport.confirmed(raft.ServerID(p.node.String()), c.term)
	tooLate := func(r *request) bool { return r.at-sent > maxConfirmationAge }
	if slices.ContainsFunc(c.waitingRenewals, tooLate) {
		c.checkLeadership()
	}
}

// grantLeases renews the leases for which the leadership was confirmed recently enough, and returns the time of that
// confirmation.
func (c *leaderLoop) grantLeases() (since time.Duration) {
	since = c.confirmedAt()
	c.waitingRenewals = slices.DeleteFunc(c.waitingRenewals, func(r *request) bool {
		switch {
		case r.at-since <= maxConfirmationAge:
			r.done <- c.renew(r.body)
		case c.g.now()-r.at > mirror.LeaseHeld: // the requester has timed out
			r.done <- reply{err: errNoLeader}
		default:
			return false
		}
		return true
	})
	return since
}

// confirmedAt returns the latest time at which a majority accepted this node as the leader.
func (c *leaderLoop) confirmedAt() time.Duration {
	var times []time.Duration
	for _, s := range c.g.voters() {
		if s == c.g.self.Node {
			times = append(times, c.g.now())
		} else {
			times = append(times, c.g.transport.confirmed(raft.ServerID(s.String()), c.term))
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[(len(times)-1)/2] // a majority: three of four
}

// voters returns the voters of the newest configuration, committed or not. Raft uses the same configuration.
func (g *Group) voters() (list []cluster.ID) {
	f := g.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	for _, s := range f.Configuration().Servers {
		var id cluster.ID
		if s.Suffrage == raft.Voter && id.UnmarshalText([]byte(s.ID)) == nil {
			list = append(list, id)
		}
	}
	return list
}

// ReachesMajority reports whether this node has links to a majority of the voters, counting itself.
func (g *Group) ReachesMajority() bool {
	voters, reached := g.voters(), 0
	for _, id := range voters {
		if id == g.self.Node || g.net.Reaches(id) {
			reached++
		}
	}
	return 2*reached > len(voters)
}

// header returns the header of this node's requests to raft on other nodes.
func (g *Group) header() raft.RPCHeader {
	self := []byte(g.self.Node.String())
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}
}

// checkLeadership sends a heartbeat to each voter that has none in flight.
func (c *leaderLoop) checkLeadership() {
	heartbeat := raft.AppendEntriesRequest{RPCHeader: c.g.header(), Term: c.term}
	for _, id := range c.g.voters() {
		if id == c.g.self.Node || c.check.inFlight[id] {
			continue
		}
		c.check.inFlight[id] = true
		c.g.tasks.Go(func() { // ends with the answer, or with the transport
			var answer raft.AppendEntriesResponse
			to := id.String()
			err := c.g.transport.heartbeat(raft.ServerID(to), raft.ServerAddress(to), &heartbeat, &answer)
			failed := err != nil || !answer.Success || answer.Term != heartbeat.Term
			c.check.results <- heartbeatResult{node: id, failed: failed}
		})
	}
}
