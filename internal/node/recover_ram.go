package node

import (
	"context"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt"
	"github.com/warrenmq/warren/mirror"
)

// A recovery stops the application, and a RAM node loses its messages by that. They may be the last copies. So such a
// node keeps running until its messages are on disk, and then recovers the cluster as a disk node.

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
	for ; runs() == m; time.Sleep(foundedEvery) {
		if n.change.TryLock() {
			if runs() == m {
				return m
			}
			n.change.Unlock()
		}
	}
	return nil
}

// remains is Node.remains for a running RAM node.
func (m *member) remains(ctx context.Context) (*mgmt.Remains, error) {
	if m.keepsLease(ctx) {
		return nil, errHasMajority
	}
	self, err := m.named(m.book.name(m.Self()))
	if err != nil {
		return nil, err
	}
	inspect := func(id mirror.GroupID) (state string, messages int) {
		if copied := m.replicas.Memory(id); copied != nil {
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
func (m *member) recoverFromMemory(ctx context.Context, lost string) (*mgmt.Recovery, error) {
	n := m.node
	left, err := m.remains(ctx)
	if err != nil {
		return nil, err
	}
	out := &mgmt.Recovery{Left: left, Starts: true}
	if out.Needed, err = n.mayRecover(left, lost); err != nil || len(out.Needed) > 0 {
		return out, err
	}
	if err := m.save(); err != nil {
		return nil, fmt.Errorf("%w. The node still has its messages in memory: do not stop it, "+
			"make room on its disk, and run the command again", err)
	}
	n.warnOfLoss(left)
	n.resuming = true
	n.stopApp()
	defer n.background(n.goOn)
	return out, consensus.Recover(m.dir)
}

// save writes the copies of a RAM node to its disk, and makes it a disk node from its next start on.
func (m *member) save() error {
	for _, v := range m.broker.VHosts() {
		for _, q := range durableQueues(v) {
			var err error
			switch copied := m.replicas.Memory(mirror.GroupID(q.Number())); {
			case copied == nil:
			case copied.Shared:
				log := m.node.store.Queue(q.Number())
				err = broker.ReplaceRecords(log, copied.Records(log.Last()))
			default: // a log without marks must have the queue's own numbers, which a failed attempt would use up
				err = q.Quarantine(copied.Records(0))
			}
			if err != nil {
				return fmt.Errorf("write the messages of %s to disk: %w", q.ReadableName(), err)
			}
		}
	}
	said, err := readMembership(m.dir)
	said.Role = config.DiskNode
	if err == nil {
		err = said.write(m.dir)
	}
	m.saved = err == nil
	return err
}
