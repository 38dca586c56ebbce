package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// Many errors advise a reset, and their reader cannot know whether other nodes have this node's messages. So a reset
// deletes messages only if the cluster has other copies of them. Otherwise the reset is refused, or quarantines the
// data folder.

const leaveTimeout = 20 * time.Second // for the other nodes to admit this one, and again for them to remove it

// copyTimeout is how long a reset waits for other nodes to copy the queues that depend on this one. Tests change it.
var copyTimeout = 40 * time.Second

// Reset implements control.Application.
func (n *Node) Reset(ctx context.Context, force bool) error {
	n.change.Lock()
	defer n.change.Unlock()
	if n.api.Load() != nil {
		return errRuns
	}
	return n.reset(ctx, force)
}

func (n *Node) reset(ctx context.Context, force bool) error {
	dir := n.Settings().DataDir
	if err := n.finishFolderMove(); err != nil {
		return err
	}
	var elsewhere map[mirror.GroupID]bool
	if !force {
		var err error
		elsewhere, err = n.leave(ctx)
		if errors.As(err, new(*consensus.LastCopyError)) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w ('mqctl force_reset' does not ask the other nodes, and sets the messages aside)", err)
		}
	}
	if n.mayHaveMessages(dir, elsewhere) {
		return n.moveFolder(membership{})
	}
	n.log.Warn("deleting all definitions and messages")
	var faults []error
	for _, name := range contentsOf(n.machine.Disk, dir) {
		faults = append(faults, n.machine.Disk.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(faults...)
}

// mayHaveMessages reports whether a data folder has messages of other queues than those in except, or is too damaged to
// tell.
func (n *Node) mayHaveMessages(dir string, except map[mirror.GroupID]bool) bool {
	dir = filepath.Join(dir, "messages")
	if _, err := n.machine.Disk.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	s, report, err := store.Open(n.machine.Disk, dir, storeOptions(n.machine))
	if err != nil {
		return true
	}
	defer s.Close()
	for id := range s.Queues() {
		if !except[mirror.GroupID(id)] && rawlog.CountMessages(s.Queue(id)) > 0 {
			return true
		}
	}
	return except == nil && len(report.Damaged) > 0
}

// leave removes the node from its cluster, if the cluster has other nodes. The node first rejoins, without clients: the
// others may have to copy its queues, and a cluster of two cannot decide anything while one node is stopped. elsewhere
// are the queues that the cluster has without this node.
func (n *Node) leave(ctx context.Context) (elsewhere map[mirror.GroupID]bool, err error) {
	others, err := consensus.PeerAddresses(n.machine.Disk, n.Settings().DataDir)
	if err != nil || len(others) == 0 {
		return nil, err
	}
	n.cfg, n.leaving = n.now.Load(), true
	defer func() { n.leaving = false }()
	for err = errOutdated; needsRestart(err); {
		elsewhere, err = n.tryLeave(ctx)
	}
	switch {
	case errors.As(err, new(*consensus.LastCopyError)):
	case errors.Is(err, context.DeadlineExceeded):
		err = errors.New("no quorum: the node cannot leave its cluster without a majority of the voters")
	case errors.As(err, new(cluster.Refused)) && !incompatible(err):
		return nil, nil // the others do not count this node as a member
	}
	return elsewhere, err
}

// admittedAs returns the type that the cluster has recorded for this node, or otherwise if there is no record. A node
// that leaves must use the recorded type: the cluster may refuse another type, and would then keep the node as a member
// for good.
func (n *Node) admittedAs(otherwise string) string {
	b := n.offlineBroker()
	defer b.Stop()
	past, err := consensus.ReadOffline(n.machine.Disk, n.cfg.DataDir, b.StateMachine())
	if err != nil {
		return otherwise // opening the group will report the error
	}
	i := slices.IndexFunc(past.Nodes, func(o consensus.Node) bool { return o.Who.Node == past.Self })
	return kindOf(past.Nodes[i].Role)
}

// tryLeave makes one attempt to leave. If needsRestart holds for the error, the caller should retry.
func (n *Node) tryLeave(ctx context.Context) (elsewhere map[mirror.GroupID]bool, err error) {
	admission, stop := context.WithTimeout(ctx, leaveTimeout)
	defer stop()
	if err := n.openBroker(admission, nodeName(n.cfg), auth.New(n.cfg)); err != nil {
		n.release(false)
		return nil, err
	}
	m := n.member.Load()
	elsewhere, err = m.leave(ctx)
	if err != nil {
		m.retire() // the node stays a member, and stops like one
	}
	n.broker.Stop()
	n.release(err != nil)
	return elsewhere, err
}

// leave waits for copies of the queues that depend on this node, and removes the node from its cluster.
func (m *member) leave(ctx context.Context) (elsewhere map[mirror.GroupID]bool, err error) {
	ends, err := m.awaitCopies(ctx)
	if err != nil {
		return nil, err
	}
	if err := m.verifyOthers(ctx); err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, leaveTimeout)
	defer stop()
	if len(ends) > 0 { // these queues must stay empty: without a lease they confirm nothing
		if err := m.group.Retire(ctx); err != nil {
			return nil, err
		}
	}
	var empty []mirror.GroupID
	for id, end := range ends {
		if m.node.store.Queue(uint64(id)).Last() == end {
			empty = append(empty, id)
		}
	}
	_, elsewhere = m.group.LastCopies(m.Self())
	var refusal *consensus.LastCopyError
	err = m.group.Leave(ctx, empty...)
	if errors.As(err, &refusal) {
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
func (m *member) awaitCopies(ctx context.Context) (ends map[mirror.GroupID]uint64, err error) {
	late, logged := time.Now().Add(copyTimeout), false
	err = m.await(func() bool {
		ends = map[mirror.GroupID]uint64{}
		last, _ := m.group.LastCopies(m.Self())
		last = slices.DeleteFunc(last, func(c mirror.LastCopy) bool {
			end := m.node.store.Queue(uint64(c.Group)).Last()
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
func (m *member) verifyOthers(ctx context.Context) error {
	_, others := m.group.LastCopies(m.Self())
	for id := range others {
		if d := m.group.Decision(id); d == nil || d.Policy.Transient {
			continue
		}
		err := m.replicas.VerifyOther(ctx, id, leaveTimeout)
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
func (m *member) isEmpty(id mirror.GroupID) bool {
	if records, _ := m.node.store.Queue(uint64(id)).Count(1, math.MaxUint64); records == 0 {
		return m.role() == config.DiskNode
	}
	// The records may all be marks, or ids. Only a queue that this node leads can tell.
	q, d := m.broker.QueueNumbered(id), m.group.Decision(id)
	if q == nil || q.IsSystem() || d == nil || d.Leader.Node != m.Self() || !d.CanConfirm {
		return false
	}
	st, exists, err := q.Touch()
	return err == nil && exists && st.Ready+st.Unacked == 0
}

// maxListed is the number of queues that an error names.
const maxListed = 20

// queueNames describes queues for the operator.
func (m *member) queueNames(list []mirror.GroupID) (names []string) {
	for _, id := range list {
		if q := m.broker.QueueNumbered(id); q != nil {
			names = append(names, q.ReadableName())
		}
	}
	slices.Sort(names)
	return names
}

// listed returns names as a part of a sentence.
func listed(names []string) string {
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}

// listCopies names queues as a part of a sentence.
func (m *member) listCopies(last []mirror.LastCopy) string {
	ids := make([]mirror.GroupID, len(last))
	for i, c := range last {
		ids[i] = c.Group
	}
	return listed(m.queueNames(ids))
}
