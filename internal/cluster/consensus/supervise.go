package consensus

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/pulse"
	"github.com/warrenmq/warren/mirror"
)

const (
	giveUpAfter    = 10 * time.Minute // downtime after which a node's mirrors move to other nodes
	maxOrphans     = 10_000           // leaderless queues whose positions are requested in one round
	maxMoves       = 100              // moves attempted in one round, including those of queues in use
	superviseTime  = 2 * time.Second  // timeout for one round of requests
	superviseAgain = time.Second      // pause between two rounds, if the first has changed nothing
)

// supervise is the leader's second loop. It looks for nodes whose processes have ended, for queues that no node can
// lead without losing messages, and for queues whose leader should move. It waits for other nodes, so it runs apart
// from lead. On the other nodes it only looks for the end of the leader's process.
func (g *Group) supervise() {
	var seen uint64        // log index at the last check
	var next time.Duration // time of the next check if the log does not advance; 0: never
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-g.elected:
		case <-g.net.Broken():
		case <-time.After(pulse.Until(lookAround)):
		}
		ctx, stop := context.WithTimeout(g.ctx, superviseTime)
		if g.leader() != g.self.Node {
			g.hastenElection(ctx)
			stop()
			continue
		}
		g.findEnded(ctx)
		g.state.mu.RLock()
		index := g.state.index
		g.state.mu.RUnlock()
		if index != seen || next != 0 && now() >= next {
			orphans, moves := g.adopt(ctx), g.move(ctx, maxMoves, false)
			if seen, next = index, 0; orphans+moves > 0 {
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

// hastenElection starts an election if the process of the group's leader has ended. Raft would wait for one to three
// times leaderSilent, and the queues of that node with it. Two candidates at once would split the votes, so only the
// second of the remaining voters acts, and it nominates the first. If that one cannot win, raft's own timeouts apply.
func (g *Group) hastenElection(ctx context.Context) {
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
		g.log.Debug("election not hastened", "error", err)
	}
}

// adopt handles queues that no node can lead without losing messages: it promotes the copy that is furthest ahead. It
// returns the number of such queues. Queues that wait for a particular node are left alone.
func (g *Group) adopt(ctx context.Context) int {
	orphans := map[mirror.GroupID][]mirror.Member{} // with their candidates for leader
	waiting := map[mirror.NodeID]int{}
	s := g.state
	s.mu.RLock()
	s.table.Leaderless(func(q mirror.GroupID, d *mirror.Decision, awaited []mirror.NodeID) bool {
		for _, n := range awaited {
			waiting[n]++
		}
		if len(awaited) == 0 && len(orphans) < maxOrphans {
			orphans[q] = s.table.Candidates(d)
		}
		return true
	})
	up := g.upNodes(false)
	s.mu.RUnlock()
	g.logWaiting(waiting)
	if len(orphans) == 0 {
		return 0
	}
	type position struct {
		mirror.Position
		of mirror.Member
	}
	said := map[mirror.GroupID][]position{}
	for m, id := range up {
		var question []byte
		for q, candidates := range orphans {
			if slices.Contains(candidates, m) {
				question = binary.AppendUvarint(question, uint64(q))
			}
		}
		if len(question) == 0 {
			continue
		}
		answer, err := g.askNode(ctx, id, isPosition, question)
		if err != nil {
			g.log.Warn("node not reporting its copies of leaderless queues", "node", id.String(), "error", err)
			return len(orphans) // this node may have the best copy: retry later
		}
		for len(answer) > 0 {
			var q, epoch, last uint64
			if answer, err = take(answer, &q, &epoch, &last); err != nil {
				return len(orphans)
			}
			has := mirror.Position{Epoch: mirror.Epoch(epoch), Last: mirror.Index(last)}
			said[mirror.GroupID(q)] = append(said[mirror.GroupID(q)], position{has, m})
		}
	}
	var commands []Command
	for q, candidates := range orphans {
		// An answer is missing if a candidate has just started and has not read its position yet.
		if list := said[q]; len(list) > 0 && len(list) == len(candidates) {
			best := slices.MaxFunc(list, func(a, b position) int { return a.Compare(b.Position) })
			commands = append(commands, promoteTo(q, best.of))
			g.log.Warn("unsynchronised mirror promoted: confirmed messages may be lost",
				"queue", uint64(q), "node", best.of.String())
		}
	}
	if len(commands) > 0 {
		if _, err := g.Propose(ctx, commands...); err != nil {
			g.log.Warn("queues remain without a leader", "error", err)
		}
	}
	return len(orphans)
}

// logWaiting logs the nodes that queues wait for, each only once.
func (g *Group) logWaiting(waiting map[mirror.NodeID]int) {
	for n, queues := range waiting {
		if _, logged := g.awaited[n]; !logged {
			g.log.Warn("queues waiting for the only node with all of their messages",
				"node", g.names([]uint64{uint64(n)}), "queues", queues)
		}
	}
	g.awaited = waiting
}

// Rebalance spreads the leaders of queues evenly over the nodes now, even if that causes redeliveries.
func (g *Group) Rebalance(ctx context.Context) { g.move(ctx, math.MaxInt, true) }

// move asks the leaders of up to limit queues to hand them over, and returns the number of requests. With all, queues
// in use are also moved for balance.
func (g *Group) move(ctx context.Context, limit int, all bool) int {
	s := g.state
	s.mu.RLock()
	moves := s.table.Moves(limit)
	ids := map[mirror.NodeID]cluster.ID{}
	for _, n := range s.reg.Nodes {
		ids[n.Number] = n.Who.Node
	}
	s.mu.RUnlock()
	for _, m := range moves {
		what := isBalance
		if m.Must || all {
			what = isHandOver
		}
		if _, err := g.askNode(ctx, ids[m.From], what, numbers(0, uint64(m.Group), uint64(m.To))[1:]); err != nil {
			g.log.Debug("queue leader not transferred", "error", err)
		}
	}
	return len(moves)
}

// askNode sends a request to any node, including this one.
func (g *Group) askNode(ctx context.Context, id cluster.ID, what byte, body []byte) ([]byte, error) {
	switch {
	case id != g.self.Node:
		return g.ask(ctx, id, append([]byte{Mark, what}, body...))
	case what == isPosition:
		return g.positions(body)
	}
	return nil, g.handOver(body, what == isHandOver)
}

func (g *Group) positions(question []byte) (answer []byte, err error) {
	for len(question) > 0 {
		var q uint64
		if question, err = take(question, &q); err != nil {
			return nil, err
		}
		if p, ok := g.options.Queues.Position(mirror.GroupID(q)); ok {
			answer = append(answer, numbers(0, q, uint64(p.Epoch), uint64(p.Last))[1:]...)
		}
	}
	return answer, nil
}

func (g *Group) handOver(body []byte, must bool) error {
	var q, to uint64
	if _, err := take(body, &q, &to); err != nil {
		return err
	}
	g.options.Queues.HandOver(mirror.GroupID(q), mirror.NodeID(to), must)
	return nil
}
