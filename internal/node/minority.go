package node

import (
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/mirror"
)

// This file closes the clients of a node without a majority: when it stops, and with cluster_partition_handling =
// pause_minority. In a pause RabbitMQ stops its application; Warren keeps running, so that a RAM node keeps its
// messages, and the management API can show the cause.

// watchMajority pauses the node while it has no majority.
func (n *Node) watchMajority(m *member.Member) {
	for missed := 0; pulse.Sleep(n.stop, pulse.Until(mirror.LeaseRenew)); {
		if m.Valid() {
			missed = 0
			n.unpause(m)
		} else {
			missed++
			if !m.Paused() && member.Pauses(missed, m.Group.ReachesMajority()) {
				n.pauseMinority(m)
			}
		}
	}
}

func (n *Node) pauseMinority(m *member.Member) {
	n.log.Warn("paused by pause_minority: clients are disconnected and refused until a majority is reachable")
	n.listenMu.Lock()
	n.paused = true
	n.suspend()
	n.listenMu.Unlock()
	n.transport.ShutdownConns()
	m.FailPending()
}

// unpause accepts clients again if the node is paused, unless the operator has suspended its listeners.
func (n *Node) unpause(m *member.Member) {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	if !n.paused {
		return
	}
	if m.Paused() {
		m.BeginUptime()
	}
	if !n.suspended {
		if err := n.reopen(); err != nil {
			n.log.Error("ports for clients not reopened", "error", err) // retried at the next check
			return
		}
	}
	n.paused = false
	n.log.Info("pause ended")
}
