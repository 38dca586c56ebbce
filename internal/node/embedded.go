package node

import "time"

// The methods of this file are for a program that runs a node for its tests. Only one may be called at a time.

// Abort is Close for a node whose machine has failed: it waits neither for clients nor for other nodes.
func (n *Node) Abort() {
	n.aborted.Store(true)
	if m := n.member.Load(); m != nil && n.api.Load() != nil {
		m.FailPending() // no answer can arrive any more
	}
	n.Close()
}

// dropTimeout limits the wait in DropConnections. A connection ends at once, unless it waits for a majority.
const dropTimeout = 5 * time.Second

// DropConnections closes the sockets of the AMQP and stream clients without notifying them. It returns when the node
// has released their consumers and exclusive queues, or after dropTimeout.
func (n *Node) DropConnections() {
	if n.api.Load() == nil { // the application is restarting
		return
	}
	n.change.Lock()
	ended := n.transport.AbortConns()
	n.change.Unlock()
	for late := time.Now().Add(dropTimeout); !ended() && time.Now().Before(late); {
		time.Sleep(time.Millisecond)
	}
}

// SetMemoryAlarm raises or clears the memory alarm, which blocks publishers.
func (n *Node) SetMemoryAlarm(on bool) {
	if alarms := n.alarms.Load(); alarms != nil {
		alarms.SetMemory(on)
	}
}

// ServingVoters returns the number of the cluster's nodes that serve and vote, as this node sees them. It is 0 if this
// node does not serve, and 1 for a node without a cluster.
func (n *Node) ServingVoters() (count int) {
	m := n.member.Load()
	switch {
	case n.api.Load() == nil, m != nil && !m.Valid():
		return 0
	case m == nil:
		return 1
	}
	for _, one := range m.Group.Nodes() {
		if one.Voter && one.Mirrors.Up && (one.Number == m.Self() || m.IsLinked(one.Number)) {
			count++
		}
	}
	return count
}
