package node

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/logging"
)

// embeddedSegmentSize is the size in bytes of the segments of an embedded node's message log.
const embeddedSegmentSize = 256 << 10

// An Embedded is a node that shares its process with another program, and whose data is deleted before that process
// ends. It differs from other nodes as follows:
//
//   - It leaves the garbage collector alone, and reads no environment variables.
//   - Its files are small. It reserves no disk space, and syncs neither messages nor definitions.
//   - It has no socket for the operator, because the path of a temporary folder is often too long for one.
//   - It creates the default user even if it imports definitions.
//
// Any goroutine may call the methods, but only one at a time.
type Embedded struct{ node *Node }

// StartEmbedded is Start for an embedded node.
func StartEmbedded(ctx context.Context, cfg *config.Config, logs *logging.Log) (*Embedded, error) {
	n := newNode(cfg, logs)
	n.embedded = new(embedding)
	n.disk = embeddedFS{n.embedded}
	err := n.open(false)
	if err == nil {
		err = n.startApp(ctx)
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	return &Embedded{n}, nil
}

// Close stops the node as SIGTERM stops the program.
func (e *Embedded) Close() { e.node.Close() }

// Ended is Node.Ended.
func (e *Embedded) Ended() <-chan struct{} { return e.node.Ended() }

// Kill stops the node as SIGKILL stops the program. Clients, other nodes and the next start see a crash. The node's
// goroutines still have to end, and they log errors meanwhile.
func (e *Embedded) Kill() {
	n := e.node
	n.embedded.kill()
	if m := n.member.Load(); m != nil && n.api.Load() != nil {
		m.failPending() // no answer can arrive any more
	}
	n.Close()
}

// dropTimeout limits the wait in DropConnections. A connection ends at once, unless it waits for a majority.
const dropTimeout = 5 * time.Second

// DropConnections closes the sockets of the AMQP and stream clients without notifying them. It returns when the node
// has released their consumers and exclusive queues, or after dropTimeout.
func (e *Embedded) DropConnections() {
	n := e.node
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
func (e *Embedded) SetMemoryAlarm(on bool) {
	if alarms := e.node.alarms.Load(); alarms != nil {
		alarms.SetMemory(on)
	}
}

// ServingVoters returns the number of the cluster's nodes that serve and vote, as this node sees them. It is 0 if this
// node does not serve, and 1 for a node without a cluster.
func (e *Embedded) ServingVoters() (count int) {
	m := e.node.member.Load()
	switch {
	case e.node.api.Load() == nil, m != nil && !m.valid():
		return 0
	case m == nil:
		return 1
	}
	for _, one := range m.group.Nodes() {
		if one.Voter && one.Mirrors.Up && (one.Number == m.Self() || m.nodes.isLinked(one.Who.Node)) {
			count++
		}
	}
	return count
}
