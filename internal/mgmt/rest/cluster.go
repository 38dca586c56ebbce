package rest

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// A Host is the node that serves the API.
type Host interface {
	Cluster() Cluster // nil for a standalone node
}

// A Cluster provides information about the other nodes, and operations on them.
type Cluster interface {
	Nodes() []ClusterNode // including this node
	// Forget removes a node that has stopped for good. Without force Forget refuses if queues depend on the node's
	// copies.
	Forget(ctx context.Context, name string, force bool) error
	// Leader returns the node that leads the queue with the given Number, "" if there is none.
	Leader(queue uint64) string
	// Copies returns the nodes that have the queue with the given Number.
	Copies(queue uint64) Copies
	// QueuesBehind returns, for each node, the number of queues of which the node lacks some messages. Nodes that lack
	// nothing are omitted.
	QueuesBehind() map[string]int
	// MirrorLag returns the number of messages that each mirror of a queue still lacks. Only the node that leads the
	// queue knows the numbers.
	MirrorLag(queue uint64) map[string]int
	// MirrorPositions is like MirrorLag for a stream. The result is the number of the last chunk that each mirror has.
	MirrorPositions(queue uint64) map[string]uint64
	// MoveLeader makes another node the leader of a queue.
	MoveLeader(ctx context.Context, queue uint64, node string) error
	// DescribeCopies asks the nodes about their copies of a queue.
	DescribeCopies(ctx context.Context, queue uint64) ([]Copy, error)
	// ChooseCopy makes a stopped queue go on with the copy of a node. The other copies are quarantined and rebuilt.
	ChooseCopy(ctx context.Context, queue uint64, node string) error
	// Rebalance distributes the leaders of queues evenly over the nodes.
	Rebalance(ctx context.Context)
	// Synchronise starts copying existing messages to a queue's new mirrors, or stops the copying.
	Synchronise(ctx context.Context, queue uint64, on bool) error
	// Request sends a request to the API of another node, where Server.ServeNodes receives the request. The host in the
	// URL is ignored.
	Request(node string, r *http.Request) (*http.Response, error)
}

// A ClusterNode describes a node.
type ClusterNode struct {
	Name     string
	Type     string // disc, ram or witness
	Running  bool
	Draining bool
	Plain    bool // the link to the node has no TLS
	Slow     bool // as a mirror of this node's queues, the node is far slower than the others

	Skew time.Duration // how far the node's clock is ahead of the local clock, as last measured

	Lease  bool // the node may deliver and confirm messages
	Leads  int  // number of queues that the node leads
	Copies int  // number of queues assigned to the node, including the queues that it leads
}

// Copies are the names of the nodes to which a queue is assigned.
type Copies struct {
	Leader   string // "" if no node leads the queue
	Epoch    uint64 // rises with each new leader
	Mirrors  []string
	InSync   []string // the Mirrors that have all messages
	Down     []string // may include the leader
	Awaited  []string // nodes that a queue without a leader waits for, see mirror.Table.Awaited
	NoQuorum bool     // no messages are accepted: too few nodes are in sync, or this node is cut off

	Copying bool // a new mirror is getting existing messages; known to the leader only
	Copied  int  // number of messages copied so far; of a stream: chunks
}

// errStandalone is the error for requests about other nodes on a standalone node.
var errStandalone = &Error{http.StatusConflict, "alone",
	"this node is not part of a cluster: see warren.cluster_secret"}

// Cluster returns the node's cluster, nil for a standalone node.
func (r *Request) Cluster() Cluster { return r.srv.opt.Host.Cluster() }

// RequireCluster is like Cluster, but returns an error with status 409 for a standalone node.
func (r *Request) RequireCluster() (Cluster, error) {
	if c := r.Cluster(); c != nil {
		return c, nil
	}
	return nil, errStandalone
}

// OtherNodes returns the other nodes. The result is nil for a forwarded request, which concerns only this node.
func (r *Request) OtherNodes() []ClusterNode {
	c := r.Cluster()
	if c == nil || r.Forwarded() {
		return nil
	}
	return slices.DeleteFunc(c.Nodes(), func(n ClusterNode) bool { return n.Name == r.Node() })
}

// Copies returns the nodes that have q. For a partitioned queue they are those of the partition in the worst state.
func (r *Request) Copies(q *broker.Queue) Copies {
	c := r.Cluster()
	if c == nil {
		return Copies{Leader: r.Node(), Epoch: 1}
	}
	worst := c.Copies(q.Number())
	for _, part := range q.Partitions() {
		if copies := c.Copies(part.Number()); copies.trouble() > worst.trouble() {
			worst = copies
		}
	}
	return worst
}

// trouble ranks the copies of partitions, so that a partitioned queue looks no healthier than its partitions.
func (c *Copies) trouble() int {
	lacking := len(c.Mirrors) - len(c.Running(c.InSync))
	return 2*slices.Index([]string{"running", "syncing", "minority", "down"}, c.State()) + min(max(lacking, 0), 1)
}

// Members returns all nodes that have the queue.
func (c *Copies) Members() []string {
	if c.Leader == "" {
		return c.Mirrors
	}
	return append([]string{c.Leader}, c.Mirrors...)
}

// Home returns the node that leads the queue. For a queue without a leader that only one node has, Home returns that
// node: the queue is available again when the node runs.
func (c *Copies) Home() string {
	if c.Leader == "" && len(c.Mirrors) == 1 {
		return c.Mirrors[0]
	}
	return c.Leader
}

// Online returns the Members that are running.
func (c *Copies) Online() []string { return c.Running(c.Members()) }

// Running returns nodes without the nodes that are Down.
func (c *Copies) Running(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return slices.Contains(c.Down, n) })
}

// State returns RabbitMQ's word for the queue's state. The queue accepts messages only in the states running and
// syncing.
func (c *Copies) State() string {
	switch {
	case c.Leader == "" || slices.Contains(c.Down, c.Leader):
		return "down"
	case c.NoQuorum:
		return "minority"
	case c.Copying:
		return "syncing"
	}
	return "running"
}

// A Copy describes one node's copy of a queue. The numbers are 0 if the node is down.
type Copy struct {
	Node                 string
	State                string // intact, repairable, incomplete or down
	Leader               bool
	Records              int    // that are not settled
	LastEpoch, LastIndex uint64 // of the last entry
}

// Stops returns the queues that damage stops on this node, as far as the user may know of them.
func (r *Request) Stops() []integrity.Stop {
	return slices.DeleteFunc(r.Broker().Incidents().Stops(), func(s integrity.Stop) bool {
		return !r.CanMonitor() && (s.VHost == "" || !r.CanRead(s.VHost))
	})
}
