package node

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/pulse"
	"github.com/warrenmq/warren/mirror"
)

// This file implements cluster_partition_handling = pause_minority. RabbitMQ stops its application; Warren only closes
// its clients, so that a RAM node keeps its messages, and the management API can show the cause.

// pauseAfter is the number of checks in a row, one every mirror.LeaseRenew, that must find the node without a lease. An
// election or a short break of the network takes fewer. With the lease's own duration they take less than 5 seconds.
// Checks are counted, not time, because a process that was suspended needs a moment to get its lease back.
const pauseAfter = 12

// errPaused has the text that RabbitMQ's clients get in a pause.
var errPaused = amqp.Errorf(amqp.ConnectionForced, "broker forced connection closure with reason 'shutdown'")

// A spell is the time between two pauses of a member. Its end cancels the clients' proposals.
type spell struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (m *member) beginSpell() {
	ctx, end := context.WithCancelCause(m.ctx)
	m.spell.Store(&spell{ctx, end})
}

func (m *member) paused() bool { return context.Cause(m.spell.Load().ctx) == errPaused }

// watchMajority pauses the node while it has no majority.
func (n *Node) watchMajority(m *member) {
	for missed := 0; ; {
		select {
		case <-n.stop:
			return
		case <-time.After(pulse.Until(mirror.LeaseRenew)):
		}
		if m.valid() {
			missed = 0
			n.unpause(m)
		} else if missed++; missed == pauseAfter {
			n.pauseMinority(m)
		}
	}
}

func (n *Node) pauseMinority(m *member) {
	n.log.Warn("paused by pause_minority: clients are disconnected and refused until a majority is reachable")
	n.gate.Lock()
	n.paused = true
	n.front.Suspend()
	n.gate.Unlock()
	n.front.Dismiss()
	m.spell.Load().end(errPaused) // a connection's reader sends connection.close only when its request has ended
	n.broker.GiveUp()
}

// unpause accepts clients again if the node is paused, unless the operator has suspended its listeners.
func (n *Node) unpause(m *member) {
	n.gate.Lock()
	defer n.gate.Unlock()
	if !n.paused {
		return
	}
	if m.paused() {
		m.beginSpell()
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
