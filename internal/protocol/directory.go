package protocol

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// An Address is the place at which clients can reach a node.
type Address struct {
	Host string
	Port int
}

// A Node is a node of the cluster, for clients that know nodes by numbers.
type Node struct {
	ID int32
	Address
}

// A Placement has the ids of the nodes with a queue.
type Placement struct {
	Leader           int32
	Replicas, InSync []int32
}

// A Directory tells the clients of one protocol where the nodes of the cluster are. The addresses depend on how the
// client c has connected. Any goroutine may call the methods, which do not wait.
type Directory interface {
	// Self returns the address of this node.
	Self(c *transport.Conn) Address
	// Locate returns the leader of a queue, and the other nodes that are up and have a current copy. ok is false if
	// the queue has no leader now.
	Locate(q *broker.Queue, c *transport.Conn) (leader Address, ok bool, replicas []Address)
	// Nodes returns the nodes that are up and that c can reach; at least one. The first node stands in for all nodes
	// that are missing. It is this node, unless its listeners are suspended.
	Nodes(c *transport.Conn) []Node
	// Placement returns the nodes of q. ok is false if q has no leader now.
	Placement(q *broker.Queue) (p Placement, ok bool)
	// LacksReplicas reports whether q has a leader, but too few replicas in sync to confirm anything.
	LacksReplicas(q *broker.Queue) bool
	// Members returns the name of the node that leads q, and those of all nodes that have q.
	Members(q *broker.Queue) (leader string, members []string)
}
