package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
)

var errRuns = errors.New("the application runs")

var errNoSecret = errors.New("this node has no warren.cluster_secret: set that of the cluster, and restart the process")

// mayChangeMembership returns an error unless the application is stopped, and the node has a cluster secret.
func (n *Node) mayChangeMembership(cfg *config.Config) error {
	switch {
	case n.api.Load() != nil:
		return errRuns
	case cfg.Cluster.Secret == "":
		return errNoSecret
	}
	return nil
}

// Join implements control.Application.
func (n *Node) Join(ctx context.Context, node, kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	if err := n.mayChangeMembership(cfg); err != nil {
		return err
	}
	if kind != "" && !config.IsNodeType(kind) {
		return errNoType(kind)
	}
	address, err := member.Find(ctx, node)
	if err != nil {
		return err
	}
	if err := n.host.MayJoin(ctx, cfg, node, address); err != nil {
		return err
	}
	if err := n.reset(ctx, false); err != nil {
		return err
	}
	return folder.Membership{Join: []string{address}, Role: kind}.Write(n.machine.Disk, cfg.DataDir)
}

// SetNodeType implements control.Application.
func (n *Node) SetNodeType(kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	if err := n.mayChangeMembership(cfg); err != nil {
		return err
	}
	if !config.IsNodeType(kind) {
		return errNoType(kind)
	}
	saved, err := folder.ReadMembership(n.machine.Disk, cfg.DataDir)
	if err != nil {
		return err
	}
	saved.Role = kind
	return saved.Write(n.machine.Disk, cfg.DataDir)
}

func errNoType(kind string) error {
	return fmt.Errorf("a node is of the type disc, ram or witness, not %q", kind)
}
