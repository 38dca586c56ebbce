package consensus

import (
	"context"
	"encoding/binary"
	"errors"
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
		commands = append(commands, promoteTo(promote, o.id, best.Member, best.End(), o.decision.Version))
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

// LogInfos returns the decision about a queue, and describes its copies on the running nodes.
func (g *Group) LogInfos(ctx context.Context, q mirror.GroupID) (*mirror.Decision, []mirror.LogInfo, error) {
	s := g.state
	s.mu.RLock()
	one, up := []leaderless{{id: q, decision: s.table.Decision(q)}}, g.upNodes(false)
	if d := one[0].decision; d != nil {
		one[0].candidates = s.table.Candidates(d)
	}
	s.mu.RUnlock()
	if one[0].decision == nil || !g.collectLogInfos(ctx, up, one) {
		return nil, nil, errors.New("the queue is gone, or a node with a copy does not answer")
	}
	return one[0].decision, one[0].infos, nil
}

var errCopiesChanged = errors.New("the queue's nodes have changed meanwhile: look at the copies again")

// ChooseCopy makes a stopped queue go on with the copy of a node: see mirror.Table.Force. The cluster version must
// include versions.EntryIDs. The error is for the operator.
func (g *Group) ChooseCopy(ctx context.Context, q mirror.GroupID, n mirror.NodeID) error {
	d, infos, err := g.LogInfos(ctx, q)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(infos, func(p mirror.LogInfo) bool { return p.Member.Node == n })
	stopped := func(p mirror.LogInfo) bool { return p.Stopped || p.Member == d.Leader && p.End().Damaged }
	switch {
	case i < 0:
		return errors.New("that node is down, or has no copy of the queue")
	case d.Leader.Node != 0 && !slices.ContainsFunc(infos, stopped):
		return errors.New("the queue has not stopped")
	}
	end := infos[i].End()
	if end.Damaged || slices.ContainsFunc(infos, func(p mirror.LogInfo) bool { return p.Differs }) {
		end.Last = 0 // epochs do not show what the chosen copy lacks
	}
	_, err = g.Propose(ctx, promoteTo(force, q, infos[i].Member, end, d.Version))
	return err
}
