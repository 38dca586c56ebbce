package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/mirror"
)

// PreviewRecovery implements control.Application.
func (n *Node) PreviewRecovery(ctx context.Context) (*control.RecoveryPreview, error) {
	if m := n.lockRAMNode(); m != nil {
		defer n.change.Unlock()
		left, err := m.PreviewRecovery(ctx)
		if err == nil {
			err = n.host.CheckNoMajority(left)
		}
		return left, err
	}
	_, resume, err := n.pause(ctx)
	if err != nil {
		return nil, err
	}
	defer resume()
	left, err := n.host.PreviewRecovery(ctx)
	if err == nil {
		err = n.host.CheckNoMajority(left)
	}
	return left, err
}

// Recover implements control.Application.
func (n *Node) Recover(ctx context.Context, lost string) (*control.Recovery, error) {
	if m := n.lockRAMNode(); m != nil {
		defer n.change.Unlock()
		return n.recoverFromMemory(ctx, m, lost)
	}
	ran, resume, err := n.pause(ctx)
	if err != nil {
		return nil, err
	}
	defer resume()
	left, err := n.host.PreviewRecovery(ctx)
	if err != nil {
		return nil, err
	}
	out := &control.Recovery{Left: left, Starts: ran}
	out.Needed, err = n.host.MayRecover(left, lost)
	if err != nil || len(out.Needed) > 0 {
		return out, err
	}
	n.host.WarnOfLoss(left)
	return out, consensus.Recover(n.machine.Disk, n.Settings().DataDir)
}

// pause closes the application's files, whether the application is running, waiting for its cluster or stopped. pause
// fails, and changes nothing, if the node needs no recovery or would lose messages by a recovery. ran means that the
// application was not stopped before. resume then starts the application again in the background.
func (n *Node) pause(ctx context.Context) (ran bool, resume func(), err error) {
	m := n.member.Load()
	if m == nil && n.api.Load() != nil {
		return false, nil, errors.New("this node is in no cluster: it has all that it needs")
	}
	if m != nil {
		if m.KeepsLease(ctx) {
			return false, nil, member.ErrHasMajority
		}
		if err := member.Recoverable(n.Name(), m.Role()); err != nil {
			return false, nil, err
		}
	}
	for !n.change.TryLock() { // a start that waits for the cluster holds it
		ran = n.cancelStart() || ran
		if !pulse.Sleep(ctx.Done(), member.PollEvery) {
			return false, nil, ctx.Err()
		}
	}
	// A recovery pauses twice, and the second pause may come before resumeApp has run.
	n.resuming = n.resuming || ran || n.api.Load() != nil
	n.stopApp()
	return n.resuming, func() {
		n.change.Unlock()
		n.background(n.resumeApp)
	}, nil
}

// offlineBroker returns an empty broker that can only show definitions.
func (n *Node) offlineBroker() *broker.Broker {
	cfg := n.Settings()
	return broker.New(broker.Options{
		Node: n.Name(), Log: slog.New(slog.DiscardHandler), Users: auth.New(cfg),
		Defaults: transfer.Defaults(n.vhostDefaults),
		Cluster:  noCluster{}, EventVHost: cfg.EventVhost, Settings: n.Settings, SystemQueues: plugin.SystemQueues(),
	})
}

// noCluster is the broker.Cluster of a broker that only shows definitions.
type noCluster struct{}

func (noCluster) Propose(...[]byte) ([]any, error) { return nil, errOffline }
func (noCluster) Self() mirror.NodeID              { return 0 }
func (noCluster) Ready() error                     { return errOffline }

var errOffline = errors.New("the application is stopped")

// A recovery stops the application, and a RAM node then loses its messages. These may be the last copies. So a RAM node
// keeps running until its messages are on disk, and then recovers the cluster as a disk node.

// lockRAMNode returns the member of a running RAM node, with n.change held; nil for any other node.
func (n *Node) lockRAMNode() *member.Member {
	runs := func() *member.Member {
		if m := n.member.Load(); m != nil && n.api.Load() != nil && m.Role() == config.RAMNode {
			return m
		}
		return nil
	}
	m := runs()
	if m == nil {
		return nil // without the lock: a start that waits for the cluster holds it
	}
	// A restart may take the lock meanwhile, and then wait for the cluster.
	for ; runs() == m; time.Sleep(member.PollEvery) {
		if n.change.TryLock() {
			if runs() == m {
				return m
			}
			n.change.Unlock()
		}
	}
	return nil
}

// recoverFromMemory is Recover for a running RAM node. n.change is held.
func (n *Node) recoverFromMemory(ctx context.Context, m *member.Member, lost string) (*control.Recovery, error) {
	left, err := m.PreviewRecovery(ctx)
	if err != nil {
		return nil, err
	}
	out := &control.Recovery{Left: left, Starts: true}
	out.Needed, err = n.host.MayRecover(left, lost)
	if err != nil || len(out.Needed) > 0 {
		return out, err
	}
	if err := m.Save(); err != nil {
		return nil, fmt.Errorf("%w. The node still has its messages in memory: do not stop it, "+
			"make room on its disk, and run the command again", err)
	}
	n.host.WarnOfLoss(left)
	n.resuming = true
	n.stopApp()
	defer n.background(n.resumeApp)
	return out, consensus.Recover(n.machine.Disk, n.cfg.DataDir)
}
