package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/node/folder"
)

// checkFolderVersion must succeed before anything in the data folder is read. It refuses a folder whose version this
// program does not support. It marks a new folder, or a folder from before the first release, with versions.First. It
// refuses the latter while other nodes of the cluster still run the old build, so that the operator can go back to it.
func (n *Node) checkFolderVersion(ctx context.Context) error {
	dir := n.cfg.DataDir
	last, err := folder.ReadableVersion(n.machine.Disk, dir)
	n.wasMarked.Store(last >= versions.First)
	switch {
	case err != nil || last >= versions.First:
		return err
	case last == 0: // all builds that leave a mark have the current format
		if err := consensus.CheckFormat(dir); err != nil {
			return err
		}
	}
	if n.cfg.Cluster.Secret != "" && folder.Exists(n.machine.Disk, dir, consensus.Folder) {
		if err := n.host.CheckPeers(ctx); errors.Is(err, cluster.ErrVersion) {
			return fmt.Errorf("data folder not converted: %w", err)
		} else if err != nil {
			return err
		}
	}
	return folder.MarkVersion(n.machine.Disk, dir, versions.First)
}

// A markingStateMachine is the broker's state machine, and keeps the data folder's mark at the cluster version.
type markingStateMachine struct {
	broker.StateMachine
	node *Node
}

func (n *Node) stateMachine() consensus.Definitions {
	return markingStateMachine{n.broker.StateMachine(), n}
}

// SetVersion implements consensus.Definitions.
func (d markingStateMachine) SetVersion(s *versions.State) error {
	dir := d.node.cfg.DataDir
	if s.Finalized > versions.First && !folder.HasVersion(d.node.machine.Disk, dir, s.Finalized) {
		if err := folder.MarkVersion(d.node.machine.Disk, dir, s.Finalized); err != nil {
			if d.node.member.Load() == nil { // a member ends, see consensus.Options.Halted
				d.node.restart(err)
			}
			return err
		}
		if d.node.wasMarked.Load() { // a new folder has no earlier release to go back to
			d.node.log.Info("cluster version finalised: releases without it can no longer start on this data folder",
				"category", "upgrade", "version", s.Finalized)
		}
	}
	return d.StateMachine.SetVersion(s)
}
