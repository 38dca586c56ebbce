package member

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

const (
	moveTimeout = 30 * time.Second // for the next leader to move away from a draining node
	moveEvery   = 50 * time.Millisecond
	movesAtOnce = 256 // a queue pauses while it moves, and a larger entry would take longer to decide

	// These apply to a node that stops.
	stopDrainTimeout  = time.Second     // for the cluster to bar the node from leading
	stopMoveTimeout   = 3 * time.Second // for all its leaders to move
	stopCommitTimeout = time.Second     // of that, for clients to commit
	stopMoveEvery     = 10 * time.Millisecond
)

// Drain bars the node from leading queues, or allows it again. It returns when all nodes that serve know that, and all
// earlier decisions.
func (m *Member) Drain(on bool) error {
	ctx, stop := context.WithTimeout(m.ctx, ProposeTimeout)
	defer stop()
	_, err := m.Group.Propose(ctx, consensus.Drain(m.Self(), on))
	return err
}

// MoveLeaders hands over the queues that a draining node leads. It returns the names of the queues that no other node
// can lead.
func (m *Member) MoveLeaders(ctx context.Context) (staying []string, err error) {
	fewest, late := -1, time.Time{}
	for {
		moves, stay := m.Group.Led(m.Self())
		if !m.opt.Node.Draining() {
			return nil, fmt.Errorf("the node was revived while %d of its queues had not moved", len(moves))
		}
		if len(moves) == 0 {
			stay = slices.DeleteFunc(stay, func(id mirror.GroupID) bool { // these end with their connections
				q := m.broker.QueueNumbered(id)
				return q == nil || q.Config().Exclusive
			})
			return m.queueNames(stay), m.Drain(true) // so that every node shows the new leaders
		}
		if fewest < 0 || len(moves) < fewest {
			fewest, late = len(moves), time.Now().Add(moveTimeout)
		}
		if over := time.Since(late); over > commitsTimeout || over > 0 && m.queues.awaiting.Load() == 0 {
			var stuck []mirror.GroupID
			for _, move := range moves {
				stuck = append(stuck, move.Group)
			}
			return nil, fmt.Errorf("the node is in maintenance mode, but still leads %s", Listed(m.queueNames(stuck)))
		}
		m.beginMoves(moves)
		if !pulse.Sleep(ctx.Done(), moveEvery) {
			return nil, ctx.Err()
		}
	}
}

// beginMoves begins the first movesAtOnce moves, unless they have begun.
func (m *Member) beginMoves(moves []mirror.Move) {
	for _, move := range moves[:min(len(moves), movesAtOnce)] {
		m.queues.move(move.Group, move.To, true)
	}
}

// moveLeadersBeforeStop hands over the mirrored queues of a node that stops. The other nodes would also take them over
// when the node returns its lease, but as after a crash: the messages in flight would be duplicated.
func (m *Member) moveLeadersBeforeStop() {
	if !m.leadsMirroredQueue() {
		return
	}
	// Otherwise balancing would move leaders back. The node's next start lifts the bar.
	ctx, stop := context.WithTimeout(m.ctx, stopDrainTimeout)
	defer stop()
	m.Group.Propose(ctx, consensus.Drain(m.Self(), true)) // it may take effect despite an error, if a node is silent
	defer time.AfterFunc(stopCommitTimeout, func() { m.queues.hurried.Store(true) }).Stop()
	for late := time.Now().Add(stopMoveTimeout); m.Valid(); time.Sleep(stopMoveEvery) {
		moves, _ := m.Group.Led(m.Self())
		if len(moves) == 0 {
			return
		}
		if time.Now().After(late) {
			m.log.Warn("queue leaders not transferred in time: messages in flight may be duplicated",
				"queues", len(moves))
			return
		}
		m.beginMoves(moves)
	}
}

// leadsMirroredQueue reports whether the node leads a queue that has a synchronised mirror.
func (m *Member) leadsMirroredQueue() bool {
	moves, others := m.Group.Led(m.Self())
	return len(moves) > 0 || slices.ContainsFunc(others, func(id mirror.GroupID) bool {
		d := m.Group.Decision(id)
		return d != nil && len(d.InSync) > 1
	})
}
