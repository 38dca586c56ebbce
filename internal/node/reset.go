package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// Many errors advise a reset, and their reader cannot know whether other nodes have this node's messages. So a reset
// deletes messages only if the cluster has other copies of them. Otherwise the reset is refused, or quarantines the
// data folder.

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
	if err := folder.FinishMove(n.machine.Disk, n.Settings().DataDir, n.log); err != nil {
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
		return folder.Move(n.machine.Disk, n.Settings().DataDir, n.log, folder.Membership{})
	}
	n.log.Warn("deleting all definitions and messages")
	var faults []error
	for _, name := range folder.ContentsOf(n.machine.Disk, dir) {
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
	s, report, err := store.Open(n.machine.Disk, dir, folder.StoreOptions(n.machine))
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
	for err = member.ErrOutdated; member.NeedsRestart(err); {
		elsewhere, err = n.tryLeave(ctx)
	}
	switch {
	case errors.As(err, new(*consensus.LastCopyError)):
	case errors.Is(err, context.DeadlineExceeded):
		err = errors.New("no quorum: the node cannot leave its cluster without a majority of the voters")
	case errors.As(err, new(cluster.Refused)) && !member.Incompatible(err):
		return nil, nil // the others do not count this node as a member
	}
	return elsewhere, err
}

// tryLeave makes one attempt to leave. If NeedsRestart holds for the error, the caller should retry.
func (n *Node) tryLeave(ctx context.Context) (elsewhere map[mirror.GroupID]bool, err error) {
	admission, stop := context.WithTimeout(ctx, member.LeaveTimeout)
	defer stop()
	if err := n.openBroker(admission, nodeName(n.cfg), auth.New(n.cfg)); err != nil {
		n.release(false)
		return nil, err
	}
	m := n.member.Load()
	elsewhere, err = m.Leave(ctx)
	if err != nil {
		m.Retire() // the node stays a member, and stops like one
	}
	n.broker.Stop()
	n.release(err != nil)
	return elsewhere, err
}

// QuarantinedFolders implements control.Application.
func (n *Node) QuarantinedFolders() []string {
	return folder.Former(n.machine.Disk, n.Settings().DataDir)
}
