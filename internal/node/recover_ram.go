package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// A recovery stops the application, and a RAM node then loses its messages. These may be the last copies. So a RAM node
// keeps running until its messages are on disk, and then recovers the cluster as a disk node.

// lockRAMNode returns the member of a running RAM node, with n.change held; nil for any other node.
func (n *Node) lockRAMNode() *member {
	runs := func() *member {
		if m := n.member.Load(); m != nil && n.api.Load() != nil && m.role() == config.RAMNode {
			return m
		}
		return nil
	}
	m := runs()
	if m == nil {
		return nil // without the lock: a start that waits for the cluster holds it
	}
	// A restart may take the lock meanwhile, and then wait for the cluster.
	for ; runs() == m; time.Sleep(pollEvery) {
		if n.change.TryLock() {
			if runs() == m {
				return m
			}
			n.change.Unlock()
		}
	}
	return nil
}

// previewRecovery is Node.remains for a running RAM node.
func (m *member) previewRecovery(ctx context.Context) (*control.RecoveryPreview, error) {
	if m.keepsLease(ctx) {
		return nil, errHasMajority
	}
	self, err := m.named(m.nodes.name(m.Self()))
	if err != nil {
		return nil, err
	}
	inspect := func(id mirror.GroupID) (state string, messages int) {
		if copied := m.replicas.MemoryCopy(id); copied != nil {
			messages = copied.Messages()
		}
		return copyOf(m.group.Decision(id), self.Number), messages
	}
	left, err := m.node.describeRemains(ctx, m.broker, m.group.Registry(), self, inspect)
	if err == nil {
		left.InMemory = true
	}
	return left, err
}

// recoverFromMemory is Node.Recover for a running RAM node. Node.change is held.
func (m *member) recoverFromMemory(ctx context.Context, lost string) (*control.Recovery, error) {
	n := m.node
	left, err := m.previewRecovery(ctx)
	if err != nil {
		return nil, err
	}
	out := &control.Recovery{Left: left, Starts: true}
	out.Needed, err = n.mayRecover(left, lost)
	if err != nil || len(out.Needed) > 0 {
		return out, err
	}
	if err := m.save(); err != nil {
		return nil, fmt.Errorf("%w. The node still has its messages in memory: do not stop it, "+
			"make room on its disk, and run the command again", err)
	}
	n.warnOfLoss(left)
	n.resuming = true
	n.stopApp()
	defer n.background(n.resumeApp)
	return out, consensus.Recover(m.disk, m.dir)
}

// save writes the copies of a RAM node to its disk, and makes it a disk node from its next start on.
func (m *member) save() error {
	for _, v := range m.broker.VHosts() {
		for _, q := range durableQueues(v) {
			if err := m.saveQueue(q); err != nil {
				return fmt.Errorf("write the messages of %s to disk: %w", q.ReadableName(), err)
			}
		}
	}
	saved, err := readMembership(m.disk, m.dir)
	saved.Role = config.DiskNode
	if err == nil {
		err = saved.write(m.disk, m.dir)
	}
	m.saved = err == nil
	return err
}

// A queueSave is the state of the attempts to write the copy of one queue to disk.
type queueSave struct {
	logs.Save
	of *replica.MemoryCopy // the copy at the last attempt
}

// saveQueue writes the copy of a queue to disk, unless an earlier attempt has done that. The copy changes if the
// cluster has a majority between two attempts.
func (m *member) saveQueue(q *broker.Queue) error {
	copied := m.replicas.MemoryCopy(mirror.GroupID(q.Number()))
	if copied == nil {
		return nil
	}
	if m.saves == nil {
		m.saves = map[uint64]*queueSave{}
	}
	s := cmp.Or(m.saves[q.Number()], &queueSave{Save: q.NewSave()})
	if s.Complete() && copied.Same(s.of) {
		return nil
	}
	m.saves[q.Number()], s.of = s, copied
	if copied.Shared {
		return s.Mirrored(copied.Records)
	}
	return s.Unmirrored(copied.Records(0))
}
