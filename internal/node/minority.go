package node

import (
	"context"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// This file closes the clients of a node without a majority: when it stops, and with cluster_partition_handling =
// pause_minority. In a pause RabbitMQ stops its application; Warren keeps running, so that a RAM node keeps its
// messages, and the management API can show the cause.

// A node checks its lease every mirror.LeaseRenew. These are numbers of consecutive checks without a lease. Checks are
// counted, not time, because a process that was suspended needs a moment to get its lease back.
const (
	pauseAlone  = 10 // without links to a majority; with the lease's own duration they take less than 5 seconds
	pauseLinked = 40 // with them: an election may be slow, or the node is treated as cut off in a partial partition
)

// pauses reports whether a node pauses after a number of checks without a lease.
func pauses(missed int, reachesMajority bool) bool {
	return missed >= pauseLinked || missed >= pauseAlone && !reachesMajority
}

// errPaused has the text that RabbitMQ's clients get in a pause and at a shutdown.
var errPaused = amqp.Errorf(amqp.ConnectionForced, "broker forced connection closure with reason 'shutdown'")

// An uptime is the time between two pauses of a member. Its end cancels the clients' proposals.
type uptime struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (m *member) beginUptime() {
	ctx, end := context.WithCancelCause(m.ctx)
	m.uptime.Store(&uptime{ctx, end})
}

func (m *member) paused() bool { return context.Cause(m.uptime.Load().ctx) == errPaused }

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
		} else {
			missed++
			if !m.paused() && pauses(missed, m.group.ReachesMajority()) {
				n.pauseMinority(m)
			}
		}
	}
}

func (n *Node) pauseMinority(m *member) {
	n.log.Warn("paused by pause_minority: clients are disconnected and refused until a majority is reachable")
	n.listenMu.Lock()
	n.paused = true
	n.suspend()
	n.listenMu.Unlock()
	n.transport.ShutdownConns()
	m.failPending()
}

// failPending fails the clients' requests that wait for a majority: a connection's reader sends connection.close only
// when its request has ended.
func (m *member) failPending() {
	m.uptime.Load().end(errPaused)
	m.broker.FailPending()
}

// failPendingWithoutLease calls failPending as soon as the node has no lease, until end is called. It is for a node
// that stops. m is nil on a standalone node.
func (m *member) failPendingWithoutLease() (end func()) {
	if m == nil {
		return func() {}
	}
	var task sync.WaitGroup
	ended := make(chan struct{})
	task.Go(func() { // ends with end
		for m.valid() {
			select {
			case <-ended:
				return
			case <-time.After(pulse.Until(mirror.LeaseRenew)):
			}
		}
		m.failPending()
	})
	return func() { close(ended); task.Wait() }
}

// unpause accepts clients again if the node is paused, unless the operator has suspended its listeners.
func (n *Node) unpause(m *member) {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	if !n.paused {
		return
	}
	if m.paused() {
		m.beginUptime()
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
