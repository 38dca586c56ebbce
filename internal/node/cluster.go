package node

import (
	"errors"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/mirror"
)

// setClusterKeys gives a running member the keys of new settings.
func (n *Node) setClusterKeys(cfg *config.Config) error {
	m := n.member.Load()
	if m == nil {
		return nil
	}
	return m.SetKeys(cfg)
}

// Cluster implements mgmt.Host.
func (n *Node) Cluster() rest.Cluster {
	if m := n.member.Load(); m != nil && m.IsRunning() {
		return m
	}
	return nil
}

// VerifyDefinitions checks the files and checksums of the node's log of definitions, and returns an error that
// describes any damage. A member with damage then restarts its application, and repairs the log from the other nodes. A
// single node logs the damage and continues with the definitions in its memory. VerifyDefinitions takes about as long
// as reading the log. It may be called from any goroutine; while the application is stopped it returns an error.
func (n *Node) VerifyDefinitions() error {
	if m := n.member.Load(); m != nil && m.Definitions() != nil {
		return m.Definitions().Verify()
	}
	if !n.change.TryLock() { // waiting could block a stop that waits for the caller
		return errNotVerified
	}
	defer n.change.Unlock()
	if n.standalone == nil {
		return errNotVerified
	}
	err := n.standalone.Verify()
	if err != nil {
		n.log.Error("definitions on disk not intact", "reason", err)
	}
	return err
}

var errNotVerified = errors.New("definitions not verified: the application is stopped, or is being changed")

// checkClock lets the steady time follow the wall clock, and warns of a jump.
func (n *Node) checkClock() {
	if jump := clock.Check(); jump != 0 {
		n.log.Warn("the system clock has jumped: running timers are not affected, but a restart adopts its time",
			"by", jump.Round(time.Millisecond), "ahead_of_node_time", clock.Offset().Round(time.Millisecond))
	}
}

// standalone is the broker's log of definitions on a node without a cluster. The broker proposes nothing until log is
// set.
type standalone struct {
	log *consensus.Standalone
}

// The broker finds this interface by a type assertion.
var _ broker.Standalone = (*standalone)(nil)

func (*standalone) Self() mirror.NodeID { return 0 }

func (a *standalone) Ready() error { return a.log.Ready() }

func (a *standalone) Propose(ops ...[]byte) ([]any, error) {
	return a.log.Propose(true, consensus.DefineAll(ops)...)
}

func (a *standalone) ProposeLazily(ops ...[]byte) ([]any, error) {
	return a.log.Propose(false, consensus.DefineAll(ops)...)
}
