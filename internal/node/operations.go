package node

import (
	"context"
	"fmt"

	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// Ended returns a channel that is closed when the process should end: at the operator's request, or after a failed
// restart. The caller of Start must then close the node.
func (n *Node) Ended() <-chan struct{} { return n.ended }

// Failure returns the error that has ended the node, nil if there is none or the operator has ended the node.
func (n *Node) Failure() error {
	if err := n.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Name implements control.Application.
func (n *Node) Name() string { return nodeName(n.Settings()) }

// Shutdown implements operations.Host.
func (n *Node) Shutdown() { n.end() }

// Logs implements operations.Host.
func (n *Node) Logs() *logging.Log { return n.logs }

// Suspend implements operations.Host.
func (n *Node) Suspend() {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	if !n.suspended {
		n.suspended = true
		n.suspend()
		n.log.Warn("listeners suspended: new clients are refused")
	}
}

// Resume implements operations.Host.
func (n *Node) Resume() error {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	if !n.suspended {
		return nil
	}
	if !n.paused {
		if err := n.reopen(); err != nil {
			return err
		}
	}
	n.suspended = false
	return nil
}

// reopen opens the ports for clients again. n.listenMu is held.
func (n *Node) reopen() error {
	p, err := n.listen()
	if err == nil {
		n.opened.Store(&p)
		n.accept(p)
	}
	return err
}

// Drain implements operations.Host.
func (n *Node) Drain(ctx context.Context) (staying []string, err error) {
	n.draining.Store(true)
	m := n.member.Load()
	if m != nil {
		err = m.Drain(true)
	}
	n.Suspend()
	for _, c := range n.broker.Clients.All() {
		c.Close("Node was put into maintenance mode")
	}
	n.log.Warn("maintenance mode on: no clients are served")
	if err != nil {
		err = fmt.Errorf("the node is in maintenance mode, but its queue leaders cannot move: %w", err)
	} else if m != nil {
		staying, err = m.MoveLeaders(ctx)
	}
	if err != nil {
		n.log.Warn("queue leaders not transferred", "error", err)
	} else if len(staying) > 0 {
		n.log.Warn("queue leaders stay: no other node can lead these queues", "queues", member.Listed(staying))
	}
	return staying, err
}

// Revive implements operations.Host.
func (n *Node) Revive() error {
	if err := n.Resume(); err != nil {
		return err
	}
	if n.draining.Swap(false) {
		if m := n.member.Load(); m != nil {
			if err := m.Drain(false); err != nil {
				return err
			}
		}
		n.log.Info("maintenance mode off")
	}
	return nil
}

// Draining implements status.Host.
func (n *Node) Draining() bool { return n.draining.Load() }

// ChannelMax implements operations.Host.
func (n *Node) ChannelMax() uint16 { return n.sessions.Limits().ChannelMax }

// SetChannelMax implements operations.Host.
func (n *Node) SetChannelMax(most uint16) {
	n.change.Lock()
	defer n.change.Unlock()
	l := n.sessions.Limits()
	l.ChannelMax = most
	n.sessions.SetLimits(l)
}
