package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// LeaveTimeout is the time for the other nodes to admit this one, and again for them to remove it.
const LeaveTimeout = 20 * time.Second

// CopyTimeout is how long a reset waits for other nodes to copy the queues that depend on this one. Tests change it.
var CopyTimeout = 40 * time.Second

// Leave waits for copies of the queues that depend on this node, and removes the node from its cluster.
func (m *Member) Leave(ctx context.Context) (elsewhere map[mirror.GroupID]bool, err error) {
	ends, err := m.awaitCopies(ctx)
	if err != nil {
		return nil, err
	}
	if err := m.verifyOthers(ctx); err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, LeaveTimeout)
	defer stop()
	if len(ends) > 0 { // these queues must stay empty: without a lease they confirm nothing
		if err := m.Group.Retire(ctx); err != nil {
			return nil, err
		}
	}
	var empty []mirror.GroupID
	for id, end := range ends {
		if m.opt.Store.Queue(uint64(id)).Last() == end {
			empty = append(empty, id)
		}
	}
	_, elsewhere = m.Group.LastCopies(m.Self())
	err = m.Group.Leave(ctx, empty...)
	if refusal, ok := errors.AsType[*consensus.LastCopyError](err); ok {
		advice := "Run 'mqctl start_app', and then start their other nodes, " +
			"mirror them with a policy (ha-mode) and 'mqctl sync_queue', or let consumers empty them"
		if !slices.ContainsFunc(refusal.Queues, func(c mirror.LastCopy) bool { return !c.Copying }) {
			advice = "Their new copies take longer: run the command again, or 'mqctl start_app' to serve them meanwhile"
		}
		err = fmt.Errorf("%w: %s. Nothing was deleted. %s", err, m.listCopies(refusal.Queues), advice)
	}
	return elsewhere, err
}

// awaitCopies waits until only empty queues depend on this node, or until waiting is in vain. It returns the empty
// queues, each with the last number that its log had before it was found empty.
func (m *Member) awaitCopies(ctx context.Context) (ends map[mirror.GroupID]uint64, err error) {
	late, logged := time.Now().Add(CopyTimeout), false
	err = m.await(func() bool {
		ends = map[mirror.GroupID]uint64{}
		last, _ := m.Group.LastCopies(m.Self())
		last = slices.DeleteFunc(last, func(c mirror.LastCopy) bool {
			end := m.opt.Store.Queue(uint64(c.Group)).Last()
			empty := m.isEmpty(c.Group)
			if empty {
				ends[c.Group] = end
			}
			return empty
		})
		if len(last) == 0 || slices.ContainsFunc(last, func(c mirror.LastCopy) bool { return !c.Copying }) {
			return true
		}
		if !logged {
			logged = true
			m.log.Info("reset delayed until other nodes have copied the queues", "queues", m.listCopies(last))
		}
		return ctx.Err() != nil || time.Now().After(late)
	})
	return ends, cmp.Or(err, ctx.Err())
}

// verifyOthers returns when this node has no message that only this node can read, among the queues that do not depend
// on it. The time is not limited while the other nodes make progress: they read all messages.
func (m *Member) verifyOthers(ctx context.Context) error {
	_, others := m.Group.LastCopies(m.Self())
	for id := range others {
		if d := m.Group.Decision(id); d == nil || d.Policy.Transient {
			continue
		}
		err := m.Replicas.VerifyOther(ctx, id, LeaveTimeout)
		if errors.Is(err, replica.ErrNotVerified) {
			last := []mirror.LastCopy{{Group: id}}
			return &consensus.LastCopyError{Queues: last, Reason: fmt.Errorf(
				"%w of %s. Nothing was deleted. Start all nodes that have the queue, and run the command again",
				err, m.listCopies(last))}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// isEmpty reports whether a queue that depends on this node is known to have no messages.
func (m *Member) isEmpty(id mirror.GroupID) bool {
	if records, _ := m.opt.Store.Queue(uint64(id)).Count(1, math.MaxUint64); records == 0 {
		return m.Role() == config.DiskNode
	}
	// The records may all be marks, or ids. Only a queue that this node leads can tell.
	q, d := m.broker.QueueNumbered(id), m.Group.Decision(id)
	if q == nil || q.IsSystem() || d == nil || d.Leader.Node != m.Self() || !d.CanConfirm {
		return false
	}
	st, exists, err := q.Touch()
	return err == nil && exists && st.Ready+st.Unacked == 0
}

// maxListed is the number of queues that an error names.
const maxListed = 20

// queueNames describes queues for the operator.
func (m *Member) queueNames(list []mirror.GroupID) (names []string) {
	for _, id := range list {
		if q := m.broker.QueueNumbered(id); q != nil {
			names = append(names, q.ReadableName())
		}
	}
	slices.Sort(names)
	return names
}

// Listed returns names as a part of a sentence.
func Listed(names []string) string {
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}

// listCopies names queues as a part of a sentence.
func (m *Member) listCopies(last []mirror.LastCopy) string {
	ids := make([]mirror.GroupID, len(last))
	for i, c := range last {
		ids[i] = c.Group
	}
	return Listed(m.queueNames(ids))
}

// admittedAs returns the type that the cluster has recorded for this node, or otherwise if there is no record. A node
// that leaves must use the recorded type: the cluster may refuse another type, and would then keep the node as a member
// for good.
func (h *Host) admittedAs(otherwise string) string {
	b := h.OfflineBroker()
	defer b.Stop()
	past, err := consensus.ReadOffline(h.Machine.Disk, h.Settings().DataDir, b.StateMachine())
	if err != nil {
		return otherwise // opening the group will report the error
	}
	i := slices.IndexFunc(past.Nodes, func(o consensus.Node) bool { return o.Who.Node == past.Self })
	return KindOf(past.Nodes[i].Role)
}
