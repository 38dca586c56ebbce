package member

import (
	"context"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// A node checks its lease every mirror.LeaseRenew. These are numbers of consecutive checks without a lease. Checks are
// counted, not time, because a process that was suspended needs a moment to get its lease back.
const (
	pauseAlone  = 10 // without links to a majority; with the lease's own duration they take less than 5 seconds
	pauseLinked = 40 // with them: an election may be slow, or the node is treated as cut off in a partial partition
)

// Pauses reports whether a node pauses after a number of checks without a lease.
func Pauses(missed int, reachesMajority bool) bool {
	return missed >= pauseLinked || missed >= pauseAlone && !reachesMajority
}

// errPaused has the text that RabbitMQ's clients get in a pause and at a shutdown.
var errPaused = amqp.Errorf(amqp.ConnectionForced, "broker forced connection closure with reason 'shutdown'")

// An uptime is the time between two pauses of a member. Its end cancels the clients' proposals.
type uptime struct {
	ctx context.Context
	end context.CancelCauseFunc
}

// BeginUptime lets clients propose changes again, after FailPending.
func (m *Member) BeginUptime() {
	ctx, end := context.WithCancelCause(m.ctx)
	m.uptime.Store(&uptime{ctx, end})
}

// Paused reports whether FailPending was called after the last BeginUptime.
func (m *Member) Paused() bool { return context.Cause(m.uptime.Load().ctx) == errPaused }

// FailPending fails the clients' requests that wait for a majority: a connection's reader sends connection.close only
// when its request has ended.
func (m *Member) FailPending() {
	m.uptime.Load().end(errPaused)
	m.broker.FailPending()
}

// FailPendingWithoutLease calls failPending as soon as the node has no lease, until end is called. It is for a node
// that stops. m is nil on a standalone node.
func (m *Member) FailPendingWithoutLease() (end func()) {
	if m == nil {
		return func() {}
	}
	var task sync.WaitGroup
	ended := make(chan struct{})
	task.Go(func() { // ends with end
		for m.Valid() {
			if !pulse.Sleep(ended, pulse.Until(mirror.LeaseRenew)) {
				return
			}
		}
		m.FailPending()
	})
	return func() { close(ended); task.Wait() }
}
