package mirror

import (
	"fmt"

	"github.com/warrenmq/warren/internal/container"
)

// A NodeID is the number of a node. The cluster never gives it to another node.
type NodeID uint32

// A Member is a node and its incarnation. Boot rises with each start of the node's process. A new process has lost its
// memory, so it is another member, and what the previous process has acknowledged does not count for it.
type Member struct {
	Node NodeID
	Boot uint32
}

// An Admission is the latest admission of a node's process to its cluster. A process that loses its lease is admitted
// again.
type Admission struct {
	Member
	Index uint64 // of its entry in the consensus log
	Up    bool   // the node has not lost its lease since
}

func (m Member) String() string { return fmt.Sprintf("%d.%d", m.Node, m.Boot) }

// Number packs the member into one number, which MemberOf unpacks. The zero Member is 0.
func (m Member) Number() uint64 { return uint64(m.Node)<<32 | uint64(m.Boot) }

// MemberOf returns the member with a Number.
func MemberOf(number uint64) Member { return Member{NodeID(number >> 32), uint32(number)} }

// An Epoch is the term of one leader, like Kafka's leader epoch. Each new leader has a higher epoch. An entry carries
// the epoch in which it was made.
type Epoch uint32

// An Index is the position of an entry in a queue's log: 1 and up, without gaps.
type Index uint64

// A Range is a range of entries.
type Range = container.Range[Index]

// A DeliveryCount is the number of failed deliveries of an entry, as counted by the leader's queue.
type DeliveryCount struct {
	Entry Index
	Count uint32
}

// A GroupID is the number of a queue, the same on all nodes.
type GroupID uint64
