package node

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/node/member"
)

// An upgrader changes the cluster version: a consensus.Group, or a consensus.Standalone.
type upgrader interface {
	Finalize(ctx context.Context, changed int64) error
	Hold(ctx context.Context, on bool) error
}

// FinalizeUpgrade implements operations.Host.
func (n *Node) FinalizeUpgrade(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, member.ProposeTimeout)
	defer stop()
	return n.upgrader.Finalize(ctx, 0)
}

// HoldUpgrade implements operations.Host.
func (n *Node) HoldUpgrade(ctx context.Context, on bool) error {
	ctx, stop := context.WithTimeout(ctx, member.ProposeTimeout)
	defer stop()
	return n.upgrader.Hold(ctx, on)
}

// upgradeCheckEvery is the interval of watchUpgrade.
const upgradeCheckEvery = time.Second

// watchUpgrade finalises an upgrade when it is due, and completes a finalisation whose node has failed halfway. All
// nodes do so, because a repeated command has no effect. watchUpgrade returns when the application stops.
func (n *Node) watchUpgrade() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	n.tasks.Go(func() { <-n.stop; cancel() }) // ends when stop is closed
	for logged := ""; pulse.Sleep(ctx.Done(), pulse.Until(upgradeCheckEvery)); {
		if err := n.finalizeIfDue(ctx); err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			n.log.Warn("automatic finalisation of the upgrade delayed", "category", "upgrade", "reason", err)
		}
	}
}

func (n *Node) finalizeIfDue(ctx context.Context) error {
	s := n.broker.Gate().State()
	at, planned := s.FinalizeAt(n.Settings().FinalizeAfter)
	due := planned && clock.Until(at) <= 0
	if !due && s.Active == s.Finalized {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, member.ProposeTimeout)
	defer stop()
	if m := n.member.Load(); m != nil && !due {
		return m.Group.Activate(ctx)
	}
	return n.upgrader.Finalize(ctx, s.Changed)
}
