package control

import "time"

// A RecoveryPreview describes the data that a node would have if it continued without the rest of its cluster.
type RecoveryPreview struct {
	Node   string         `json:"node"`
	Seen   time.Time      `json:"seen"` // last time that the node was in contact with its cluster
	Others []LostNode     `json:"others"`
	Queues []LocalReplica `json:"queues"` // durable queues, sorted by vhost and name
	// InMemory is true for a running RAM node. A recovery writes the node's messages to disk, and changes its type to
	// disc.
	InMemory bool `json:"in_memory,omitempty"`
}

// A LostNode is a node that would be left behind.
type LostNode struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Answers bool   `json:"answers"` // a process at its address responds
}

// A LocalReplica describes the node's replica of a queue.
type LocalReplica struct {
	VHost    string `json:"vhost"`
	Name     string `json:"name"`
	Messages int    `json:"messages"`
	Copy     string `json:"copy"` // one of the values below
}

// AddPartition adds a further partition of the same queue. If the copies of the partitions are in different states, the
// node has only a part of the queue's messages.
func (r *LocalReplica) AddPartition(p LocalReplica) {
	r.Messages += p.Messages
	if r.Copy != p.Copy {
		r.Copy = OutOfSync
	}
}

// A Recovery is the result of Application.Recover.
type Recovery struct {
	Left   *RecoveryPreview `json:"left"`
	Starts bool             `json:"starts"` // the application starts automatically; false: stays stopped
	// Nodes that were not declared lost. Nothing happens before these nodes return or are declared lost too.
	Needed []string `json:"needed"`
}

// States of the node's replica of a queue, as far as the node knows.
const (
	InSync    = "synchronised"
	OutOfSync = "not synchronised"
	NoReplica = "none"
)
