package member

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// PreviewRecovery is Host.PreviewRecovery for a running RAM node.
func (m *Member) PreviewRecovery(ctx context.Context) (*control.RecoveryPreview, error) {
	if m.KeepsLease(ctx) {
		return nil, ErrHasMajority
	}
	self, err := m.named(m.nodes.name(m.Self()))
	if err != nil {
		return nil, err
	}
	inspect := func(id mirror.GroupID) (state string, messages int) {
		if copied := m.Replicas.MemoryCopy(id); copied != nil {
			messages = copied.Messages()
		}
		return copyOf(m.Group.Decision(id), self.Number), messages
	}
	left, err := m.opt.DescribeRemains(ctx, m.broker, m.Group.Registry(), self, inspect)
	if err == nil {
		left.InMemory = true
	}
	return left, err
}

// Save writes the copies of a RAM node to its disk, and makes it a disk node from its next start on.
func (m *Member) Save() error {
	for _, v := range m.broker.VHosts() {
		for _, q := range durableQueues(v) {
			if err := m.saveQueue(q); err != nil {
				return fmt.Errorf("write the messages of %s to disk: %w", q.ReadableName(), err)
			}
		}
	}
	saved, err := folder.ReadMembership(m.disk, m.dir)
	saved.Role = config.DiskNode
	if err == nil {
		err = saved.Write(m.disk, m.dir)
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
func (m *Member) saveQueue(q *broker.Queue) error {
	copied := m.Replicas.MemoryCopy(mirror.GroupID(q.Number()))
	if copied == nil {
		return nil
	}
	if m.saves == nil {
		m.saves = map[uint64]*queueSave{}
	}
	s := cmp.Or(m.saves[q.Number()], &queueSave{Save: q.NewSave()})
	s.Queue = q.NewSave().Queue // it may have been renamed
	if s.Complete() && copied.Same(s.of) {
		return nil
	}
	m.saves[q.Number()], s.of = s, copied
	if copied.Replicated {
		return s.Mirrored(copied.Records)
	}
	return s.Unmirrored(copied.Records(0))
}
