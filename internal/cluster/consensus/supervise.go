package consensus

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

const (
	goneAfter      = 10 * time.Minute // downtime after which a node's mirrors move to other nodes
	maxMoves       = 1000             // moves attempted in one round, including those of queues in use
	manyDeclared   = 100              // new queues between two checks, above which moves pause for moveTime
	moveTime       = 2 * time.Second  // longest wait for the moves of one round
	superviseTime  = 2 * time.Second  // timeout for one round of requests
	superviseAgain = time.Second      // pause between two rounds, if the first has changed nothing
)

// supervise is the leader's second loop. It looks for nodes whose processes have ended, for queues whose copies have to
// be compared, and for queues whose leader should move. supervise waits for other nodes, so it runs apart from lead. On
// a follower, supervise only watches for the end of the leader's process.
func (g *Group) supervise() {
	var seen uint64        // log index at the last check
	var next time.Duration // time of the next check if the log does not advance; 0: never
	var round moveRound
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
		if index != seen || next != 0 && g.now() >= next {
			unled, moves := g.electLeaders(ctx), g.move(ctx, &round)
			seen, next = index, 0
			if unled > 0 {
				next = g.now()
			} else if moves {
				next = g.now() + superviseAgain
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
func (g *Group) Rebalance(ctx context.Context) { g.askToMove(ctx, g.moves(math.MaxInt), true) }

// moves returns up to limit leaderships that should move.
func (g *Group) moves(limit int) []mirror.Move {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Moves(limit, rand.Uint32()) // queues in use decline
}

// askToMove sends each leader one request for its moves of a kind, and returns the moves that the leaders have begun.
// With all, queues in use are also moved for balance.
func (g *Group) askToMove(ctx context.Context, moves []mirror.Move, all bool) (begun []mirror.Move) {
	ids := map[mirror.NodeID]cluster.ID{}
	for _, n := range g.Registry() {
		ids[n.Number] = n.Who.Node
	}
	type call struct {
		to   mirror.NodeID
		what byte
	}
	calls := map[call][]mirror.Move{}
	for _, m := range moves {
		c := call{m.From, callBalance}
		if m.Must || all {
			c.what = callHandOver
		}
		calls[c] = append(calls[c], m)
	}
	for c, list := range calls {
		var body []byte
		for _, m := range list {
			body = binary.AppendUvarint(binary.AppendUvarint(body, uint64(m.Group)), uint64(m.To))
		}
		answer, err := g.askNode(ctx, ids[c.to], c.what, body)
		if err != nil {
			g.log.Debug("queue leaders not transferred", "error", err)
		}
		for i, m := range list {
			if i < len(answer) && answer[i] != 0 {
				begun = append(begun, m)
			}
		}
	}
	return begun
}

// A moveRound is the moves that the supervisor has begun at once.
type moveRound struct {
	moves []mirror.Move
	ends  time.Duration // the moves that are not decided by then count as failed

	queues  int           // number of all queues at the last check
	resumes time.Duration // earliest start of the next round
}

// move begins the next round of moves, and reports whether any queues may have to move. A round begins only after the
// previous round. That limits the queues that are paused for a move. And the numbers of leaders are final by then, so
// no more queues move than necessary. For the same reason no round begins while many queues are being declared.
func (g *Group) move(ctx context.Context, r *moveRound) bool {
	g.state.mu.RLock()
	queues := g.state.table.Len()
	g.state.mu.RUnlock()
	if queues-r.queues > manyDeclared {
		r.resumes = g.now() + moveTime
	}
	r.queues = queues
	undecided := func(m mirror.Move) bool {
		d := g.Decision(m.Group)
		return d != nil && d.Leader.Node == m.From
	}
	if g.now() < r.resumes || g.now() < r.ends && slices.ContainsFunc(r.moves, undecided) {
		return true
	}
	moves := g.moves(maxMoves)
	r.moves, r.ends = g.askToMove(ctx, moves, false), g.now()+moveTime
	return len(moves) > 0
}

// askNode sends a request to any node, including this one.
func (g *Group) askNode(ctx context.Context, id cluster.ID, what byte, body []byte) ([]byte, error) {
	switch {
	case id != g.self.Node:
		return g.ask(ctx, id, append([]byte{CallPrefix, what}, body...))
	case what == callLogInfo:
		return g.logInfos(body)
	}
	return g.handOver(body, what == callHandOver)
}

// handOver answers callHandOver and callBalance. body has pairs of a queue and its next leader. The answer has a byte
// for each queue: 1 if its hand-over has begun, else 0.
func (g *Group) handOver(body []byte, must bool) (answer []byte, err error) {
	for len(body) > 0 {
		var q, to uint64
		body, err = readUvarints(body, &q, &to)
		if err != nil {
			return nil, err
		}
		answer = append(answer, 0)
		if g.options.Queues.HandOver(mirror.GroupID(q), mirror.NodeID(to), must) {
			answer[len(answer)-1] = 1
		}
	}
	return answer, nil
}
