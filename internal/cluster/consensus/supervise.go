package consensus

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/pulse"
	"github.com/warrenmq/warren/mirror"
)

const (
	goneAfter      = 10 * time.Minute // downtime after which a node's mirrors move to other nodes
	maxMoves       = 100              // moves attempted in one round, including those of queues in use
	superviseTime  = 2 * time.Second  // timeout for one round of requests
	superviseAgain = time.Second      // pause between two rounds, if the first has changed nothing
)

// supervise is the leader's second loop. It looks for nodes whose processes have ended, for queues whose copies have to
// be compared, and for queues whose leader should move. supervise waits for other nodes, so it runs apart from lead. On
// a follower, supervise only watches for the end of the leader's process.
func (g *Group) supervise() {
	var seen uint64        // log index at the last check
	var next time.Duration // time of the next check if the log does not advance; 0: never
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-g.elected:
		case <-g.net.Broken():
		case <-time.After(pulse.Until(checkEvery)):
		}
		ctx, stop := context.WithTimeout(g.ctx, superviseTime)
		if g.leader() != g.self.Node {
			g.triggerElection(ctx)
			stop()
			continue
		}
		g.findEnded(ctx)
		g.state.mu.RLock()
		index := g.state.index
		g.state.mu.RUnlock()
		if index != seen || next != 0 && now() >= next {
			unled, moves := g.electLeaders(ctx), g.move(ctx, maxMoves, false)
			seen, next = index, 0
			if unled > 0 {
				next = now()
			} else if moves > 0 {
				next = now() + superviseAgain
			}
		}
		stop()
	}
}

// findEnded looks for nodes whose processes have ended, so that failover need not wait for their leases to expire.
// Frozen or disconnected nodes do not count as ended.
func (g *Group) findEnded(ctx context.Context) {
	g.state.mu.RLock()
	up := g.upNodes(true)
	g.state.mu.RUnlock()
	for m, id := range up {
		if id == g.self.Node || !g.net.Ended(ctx, cluster.Identity{Node: id, Start: m.Boot}) {
			continue
		}
		select {
		case g.ended <- m:
		case <-ctx.Done():
			return
		}
	}
}

// triggerElection starts an election if the process of the group's leader has ended. Raft would wait for one to three
// times electionTimeout, and so would the queues of the ended node. Two candidates at once would split the votes. So
// only the second of the remaining voters acts, and nominates the first. If the first voter cannot win, raft's own
// timeouts apply.
func (g *Group) triggerElection(ctx context.Context) {
	leader := g.leader()
	if leader == (cluster.ID{}) || g.net.Reaches(leader) {
		return
	}
	rest := slices.DeleteFunc(g.voters(), func(id cluster.ID) bool { return id == leader })
	if len(rest) < 2 || rest[1] != g.self.Node || !g.net.Reaches(rest[0]) {
		return
	}
	var who cluster.Identity
	g.state.mu.RLock()
	if n := g.state.reg.find(leader); n != nil {
		who = n.Who
	}
	g.state.mu.RUnlock()
	if !g.net.Ended(ctx, who) || g.leader() != leader {
		return
	}
	to, request := rest[0].String(), raft.TimeoutNowRequest{RPCHeader: g.header()}
	err := g.transport.TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), &request, new(raft.TimeoutNowResponse))
	if err != nil {
		g.log.Debug("election not triggered", "error", err)
	}
}

// Rebalance spreads the leaders of queues evenly over the nodes now, even if that causes redeliveries.
func (g *Group) Rebalance(ctx context.Context) { g.move(ctx, math.MaxInt, true) }

// move asks the leaders of up to limit queues to hand them over, and returns the number of requests. With all, queues
// in use are also moved for balance.
func (g *Group) move(ctx context.Context, limit int, all bool) int {
	s := g.state
	s.mu.RLock()
	moves := s.table.Moves(limit, rand.Uint32()) // queues in use decline
	ids := map[mirror.NodeID]cluster.ID{}
	for _, n := range s.reg.Nodes {
		ids[n.Number] = n.Who.Node
	}
	s.mu.RUnlock()
	for _, m := range moves {
		what := callBalance
		if m.Must || all {
			what = callHandOver
		}
		if _, err := g.askNode(ctx, ids[m.From], what, newCommand(0, uint64(m.Group), uint64(m.To))[1:]); err != nil {
			g.log.Debug("queue leader not transferred", "error", err)
		}
	}
	return len(moves)
}

// askNode sends a request to any node, including this one.
func (g *Group) askNode(ctx context.Context, id cluster.ID, what byte, body []byte) ([]byte, error) {
	switch {
	case id != g.self.Node:
		return g.ask(ctx, id, append([]byte{CallPrefix, what}, body...))
	case what == callLogInfo:
		return g.logInfos(body)
	}
	return nil, g.handOver(body, what == callHandOver)
}

func (g *Group) handOver(body []byte, must bool) error {
	var q, to uint64
	if _, err := readUvarints(body, &q, &to); err != nil {
		return err
	}
	g.options.Queues.HandOver(mirror.GroupID(q), mirror.NodeID(to), must)
	return nil
}
