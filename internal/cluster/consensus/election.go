package consensus

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// maxLeaderless is the number of queues whose copies are compared at once.
const maxLeaderless = 10_000

// A leaderless is a queue that has no leader and waits for no node.
type leaderless struct {
	id         mirror.GroupID
	decision   *mirror.Decision
	candidates []mirror.Member
	infos      []mirror.LogInfo
}

// electLeaders elects leaders for the queues that have no proven copy on a running node, by comparing their copies: see
// mirror.Table.Choose. It returns the number of such queues that are worth another attempt.
func (g *Group) electLeaders(ctx context.Context) (again int) {
	var unled []leaderless
	waiting := map[mirror.NodeID]int{}
	s := g.state
	s.mu.RLock()
	s.table.Leaderless(func(q mirror.GroupID, d *mirror.Decision, awaited []mirror.NodeID) bool {
		for _, n := range awaited {
			waiting[n]++
		}
		if len(awaited) > 0 {
			return true
		}
		if candidates := s.table.Candidates(d); len(candidates) > 0 {
			unled = append(unled, leaderless{id: q, decision: d, candidates: candidates})
		}
		return true
	})
	up := g.upNodes(false)
	s.mu.RUnlock()
	for some := range slices.Chunk(unled, maxLeaderless) {
		if !g.collectLogInfos(ctx, up, some) {
			return len(unled) // a silent node may have the best copy
		}
		again += g.promote(ctx, some, waiting)
	}
	g.logWaiting(waiting)
	return again
}

// collectLogInfos asks the nodes to describe their copies, and reports whether all nodes have answered.
func (g *Group) collectLogInfos(ctx context.Context, up map[mirror.Member]cluster.ID, unled []leaderless) bool {
	byID := make(map[mirror.GroupID]*leaderless, len(unled))
	for i := range unled {
		byID[unled[i].id] = &unled[i]
	}
	for m, id := range up {
		var req []byte
		for _, o := range unled {
			if slices.Contains(o.candidates, m) {
				req = binary.AppendUvarint(req, uint64(o.id))
			}
		}
		if len(req) == 0 {
			continue
		}
		answer, err := g.askNode(ctx, id, callLogInfo, req)
		for err == nil && len(answer) > 0 {
			var q mirror.GroupID
			var info mirror.LogInfo
			q, info, answer, err = mirror.ParseLogInfo(answer)
			if err == nil && byID[q] != nil {
				info.Member = m
				byID[q].infos = append(byID[q].infos, info)
			}
		}
		if err != nil {
			g.log.Debug("node not showing its copies of leaderless queues", "node", id.String(), "error", err)
			return false
		}
	}
	return true
}

// promote proposes leaders for the queues whose candidates have all described their copies. It returns the number of
// the remaining queues: a candidate that has just started may have no replica yet. promote adds the nodes that queues
// wait for to waiting.
func (g *Group) promote(ctx context.Context, unled []leaderless, waiting map[mirror.NodeID]int) (again int) {
	var commands []Command
	s := g.state
	s.mu.RLock()
	for _, o := range unled {
		if len(o.infos) < len(o.candidates) || s.table.Decision(o.id) != o.decision {
			again++
			continue
		}
		best, awaited := s.table.Choose(o.id, o.infos)
		for _, n := range awaited {
			waiting[n]++
		}
		if best == nil {
			continue
		}
		commands = append(commands, promoteTo(o.id, best, o.decision.Version))
		if s.table.Unclean(o.decision) {
			g.log.Warn("unsynchronised mirror promoted: confirmed messages may be lost",
				"queue", uint64(o.id), "node", best.Member.String())
		}
	}
	s.mu.RUnlock()
	if len(commands) == 0 {
		return again
	}
	if _, err := g.Propose(ctx, commands...); err != nil {
		g.log.Warn("queues remain without a leader", "error", err)
		return len(unled)
	}
	return again
}

// logWaiting logs the nodes that queues wait for, each only once.
func (g *Group) logWaiting(waiting map[mirror.NodeID]int) {
	for n, queues := range waiting {
		if _, logged := g.awaited[n]; !logged {
			g.log.Warn("queues waiting for a node: no running node can prove that it has all of their messages",
				"node", g.names([]uint64{uint64(n)}), "queues", queues)
		}
	}
	g.awaited = waiting
}

// logInfos answers callLogInfo.
func (g *Group) logInfos(req []byte) (answer []byte, err error) {
	for len(req) > 0 {
		var q uint64
		req, err = readUvarints(req, &q)
		if err != nil {
			return nil, err
		}
		if p, ok := g.options.Queues.LogInfo(mirror.GroupID(q)); ok {
			answer = mirror.AppendLogInfo(answer, mirror.GroupID(q), &p)
		}
	}
	return answer, nil
}
