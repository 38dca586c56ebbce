package mgmt

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// A Cluster provides information about the other nodes, and operations on them.
type Cluster interface {
	Nodes() []ClusterNode // including this one
	// Forget removes a node that has stopped for good. Without force it refuses if queues depend on the node's copies.
	Forget(ctx context.Context, name string, force bool) error
	// Leader returns the node that leads the queue with the given Number, "" if there is none.
	Leader(queue uint64) string
	// Copies returns the nodes that have the queue with the given Number.
	Copies(queue uint64) Copies
	// Behind returns, for each node, the number of queues of which it lacks some messages. Nodes that lack nothing are
	// omitted.
	Behind() map[string]int
	// Lacking returns the number of messages that each mirror of a queue still lacks. Only the node that leads the
	// queue knows it.
	Lacking(queue uint64) map[string]int
	// Reached is like Lacking for a stream. It returns the number of the last chunk that each mirror has.
	Reached(queue uint64) map[string]uint64
	// Lead makes another node the leader of a queue.
	Lead(ctx context.Context, queue uint64, node string) error
	// Rebalance distributes the leaders of queues evenly over the nodes.
	Rebalance(ctx context.Context)
	// Synchronise starts copying existing messages to a queue's new mirrors, or stops it.
	Synchronise(ctx context.Context, queue uint64, on bool) error
	// Request sends a request to the API of another node, where Server.ServeNodes receives it. The host in the URL is
	// ignored.
	Request(node string, r *http.Request) (*http.Response, error)
}

// A ClusterNode describes a node.
type ClusterNode struct {
	Name     string
	Type     string // disc, ram or witness
	Running  bool
	Draining bool
	Plain    bool // the link to it has no TLS
	Slow     bool // the queues that this node leads find it far slower than the other nodes

	Skew time.Duration // how far its time is ahead of this node's, as last measured

	Lease  bool // the node may deliver and confirm messages
	Leads  int  // number of queues that it leads
	Copies int  // number of queues assigned to it, including those it leads
}

// Copies are the names of the nodes to which a queue is assigned.
type Copies struct {
	Leader  string // "" if no node leads the queue
	Epoch   uint64 // rises with each new leader
	Mirrors []string
	InSync  []string // those of Mirrors that have all messages
	Down    []string // may include the leader
	Awaited []string // nodes that a queue without a leader waits for, see mirror.Table.Awaited
	Few     bool     // no messages are accepted: too few nodes are in sync, or this node is cut off

	Copying bool // a new mirror is getting existing messages; known to the leader only
	Copied  int  // number of messages copied so far; of a stream: chunks
}

// clustering are the routes that a single node does not have.
var clustering = []route{
	{"DELETE", "warren/nodes/{node}", admin, (*request).forgetNode},
	{"PUT", "warren/leaders/{vhost}/{queue}", admin, (*request).leadQueue},
	{"POST", "warren/queues", member, (*request).numberedQueues},
}

// errAlone is the error for requests about other nodes if there are none.
var errAlone = &fault{http.StatusConflict, "alone", "this node is not part of a cluster: see warren.cluster_secret"}

func (r *request) cluster() (Cluster, error) {
	if c := r.srv.opt.Host.Cluster(); c != nil {
		return c, nil
	}
	return nil, errAlone
}

func (r *request) forgetNode() error {
	c, err := r.cluster()
	if err == nil {
		err = c.Forget(r.Context(), r.arg("node"), r.flag("force"))
	}
	if err != nil {
		return refusedByCluster(err)
	}
	return r.done()
}

func (r *request) leadQueue() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("node")
	if b.err != nil {
		return b.err
	}
	q, err := r.queue()
	if err != nil {
		return err
	}
	c, err := r.cluster()
	if err == nil {
		err = c.Lead(r.Context(), q.Number(), b.string("node", ""))
	}
	if err != nil {
		return refusedByCluster(err)
	}
	return r.done()
}

func refusedByCluster(err error) error {
	if f, ok := err.(*fault); ok {
		return f
	}
	return &fault{http.StatusConflict, "refused", err.Error()}
}

// otherNodes returns the other nodes. It returns nil for a request from one of them.
func (r *request) otherNodes() []ClusterNode {
	c := r.srv.opt.Host.Cluster()
	if c == nil || r.near {
		return nil
	}
	return slices.DeleteFunc(c.Nodes(), func(n ClusterNode) bool { return n.Name == r.srv.opt.Node })
}

// putMembership writes this node's role in its cluster. A single node is a disc node.
func (r *request) putMembership(e *view.Encoder) {
	if c := r.srv.opt.Host.Cluster(); c != nil {
		for _, n := range c.Nodes() {
			if n.Name == r.srv.opt.Node {
				e.String("type", n.Type)
				putDuties(e, c, &n)
				e.Strings("slow_mirrors", r.slowMirrors())
				return
			}
		}
	}
	e.String("type", "disc")
}

// slowMirrors returns the nodes that this node has found slow.
func (r *request) slowMirrors() (names []string) {
	if c := r.srv.opt.Host.Cluster(); c != nil {
		for _, n := range c.Nodes() {
			if n.Slow {
				names = append(names, n.Name)
			}
		}
	}
	return names
}

// putDuties writes a node's responsibilities for queues. These members are Warren's own.
func putDuties(e *view.Encoder, c Cluster, n *ClusterNode) {
	e.Bool("lease", n.Lease)
	e.Int("queues_led", int64(n.Leads))
	e.Int("queues_held", int64(n.Copies))
	e.Int("queues_behind", int64(c.Behind()[n.Name]))
}

// putSilentNode writes the known facts about a node that does not answer.
func (r *request) putSilentNode(e *view.Encoder, n *ClusterNode) {
	e.Strings("partitions", nil)
	e.String("type", n.Type)
	if c := r.srv.opt.Host.Cluster(); c != nil {
		putDuties(e, c, n)
	}
	e.Bool("running", false)
	e.Bool("being_drained", n.Draining)
	e.String("name", n.Name)
}

// copies returns the nodes that have q.
func (r *request) copies(q *broker.Queue) Copies {
	if c := r.srv.opt.Host.Cluster(); c != nil {
		return c.Copies(q.Number())
	}
	return Copies{Leader: r.srv.opt.Node, Epoch: 1}
}

// members returns all nodes that have the queue.
func (c *Copies) members() []string {
	if c.Leader == "" {
		return c.Mirrors
	}
	return append([]string{c.Leader}, c.Mirrors...)
}

// home returns the node that leads the queue. If there is none but only one node has the queue, it returns that one: it
// must be started to make the queue available.
func (c *Copies) home() string {
	if c.Leader == "" && len(c.Mirrors) == 1 {
		return c.Mirrors[0]
	}
	return c.Leader
}

func (c *Copies) online() []string { return c.up(c.members()) }

// up returns the nodes that are running.
func (c *Copies) up(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return slices.Contains(c.Down, n) })
}

// needs reports whether a mirrored queue depends on node. That is the case if no other replica in sync is running or,
// for a quorum queue or a stream, if the remaining ones would be too few to confirm messages.
func (c *Copies) needs(node string, t queue.Type) bool {
	synced := c.up(append(slices.Clone(c.InSync), c.Leader))
	if len(c.Mirrors) == 0 || !slices.Contains(synced, node) {
		return false
	}
	least := 1
	if t.Replicated() {
		least = (len(c.members()) + 1) / 2
	}
	return len(synced)-1 < least
}

// state returns RabbitMQ's word for the queue's state. The queue accepts messages only if it is running or syncing.
func (c *Copies) state() string {
	switch {
	case c.Leader == "" || slices.Contains(c.Down, c.Leader):
		return "down"
	case c.Few:
		return "minority"
	case c.Copying:
		return "syncing"
	}
	return "running"
}
