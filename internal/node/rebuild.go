package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/scrub"
	"github.com/warrenmq/warren/mirror"
)

// handOverAgain is the pause before a node repeats its request for a leadership. A leader ignores the request during
// another hand-over.
const handOverAgain = time.Second

// rebuilds are the queues whose wrong copies this node is replacing with its own copy. The balancing of leaders must
// leave these queues alone: a wrong copy could take over, and backfill the discarded copy with its wrong messages.
type rebuilds struct {
	running sync.Map // by group, a chan struct{} that is closed at the end
}

// begin adds q, after the end of an earlier rebuild of q. The error is that of ctx.
func (r *rebuilds) begin(ctx context.Context, q group) (end func(), err error) {
	done := make(chan struct{})
	for err == nil {
		if _, busy := r.running.LoadOrStore(q, done); !busy {
			return func() {
				r.running.Delete(q)
				close(done)
			}, nil
		}
		err = r.await(ctx, q)
	}
	return nil, err
}

func (r *rebuilds) has(q group) bool {
	_, ok := r.running.Load(q)
	return ok
}

// await waits for the end of the current rebuild of q, if there is any. The error is that of ctx.
func (r *rebuilds) await(ctx context.Context, q group) error {
	if done, ok := r.running.Load(q); ok {
		select {
		case <-done.(chan struct{}):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// quarantineOutvoted saves this node's version of some entries of q.
func (m *member) quarantineOutvoted(q group, entries mirror.Range) error {
	queue := m.broker.QueueNumbered(q)
	last, shared := m.replicas.Last(q)
	if queue == nil || !shared {
		return errors.New("the node has no copy")
	}
	if queue.Settings().Compaction.On { // the result of a compaction can be restored only from the whole log
		entries = mirror.Range{From: 1, To: last}
	}
	return m.replicas.Quarantine(q, entries)
}

var errLeaderChanged = errors.New("the leader has changed")

// rebuildAll replaces the copies of some nodes with this node's copy. It takes one mirror at a time, so that the queue
// keeps enough mirrors to confirm messages.
func (m *member) rebuildAll(ctx context.Context, q group, nodes []mirror.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, scrub.RebuildTimeout)
	defer cancel()
	end, err := m.rebuilds.begin(ctx, q)
	if err != nil {
		return err
	}
	defer end()
	for _, node := range nodes {
		err := m.rebuild(ctx, q, node)
		if errors.Is(err, errLeaderChanged) { // a hand-over may have been under way before begin
			err = m.rebuild(ctx, q, node)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rebuild makes this node the leader of q, and rebuilds a mirror. It returns when the mirror is in sync again.
func (m *member) rebuild(ctx context.Context, q group, node mirror.NodeID) error {
	before, err := m.takeLeadership(ctx, q)
	if before == nil {
		return err
	}
	least := before.Version + 2 // one decision takes the mirror out, and another takes it in again
	if !before.IsComplete(node) {
		least-- // the mirror is out already
	}
	m.replicas.Rebuild(q, node)
	var failure error
	_, err = m.awaitDecision(ctx, q, func(d *mirror.Decision) bool {
		if d.Epoch != before.Epoch {
			failure = errLeaderChanged
		} else if !m.IsLinked(node) {
			failure = errors.New("the node does not answer")
		}
		back := slices.ContainsFunc(d.InSync, func(o mirror.Member) bool { return o.Node == node })
		return failure != nil || d.Version >= least && (back || !d.Has(node))
	})
	return cmp.Or(err, failure)
}

// takeLeadership makes this node the leader of q. The results are as in awaitDecision.
func (m *member) takeLeadership(ctx context.Context, q group) (*mirror.Decision, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	var asked time.Time
	var refusal error
	d, err := m.awaitDecision(ctx, q, func(d *mirror.Decision) bool {
		if d.Leader.Node != m.Self() && time.Since(asked) >= handOverAgain {
			asked, refusal = time.Now(), m.MoveLeader(ctx, uint64(q), m.nodes.name(m.Self()))
		}
		return d.Leader.Node == m.Self() && m.queues.here(q)
	})
	if err != nil {
		return nil, fmt.Errorf("the leadership has not moved to a node with a right copy: %w", cmp.Or(refusal, err))
	}
	return d, nil
}

// awaitDecision returns the decision about q when done accepts it. The decision is nil after an error, or if q is gone.
func (m *member) awaitDecision(
	ctx context.Context, q group, done func(*mirror.Decision) bool,
) (*mirror.Decision, error) {
	for {
		if d := m.group.Decision(q); d == nil || done(d) {
			return d, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-m.ctx.Done():
			return nil, errClosing
		case <-time.After(pollEvery):
		}
	}
}
