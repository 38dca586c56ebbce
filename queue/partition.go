package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
)

// PartitionOf returns the index of the partition, among n, that has to get m. ok is false if any partition will do.
//
// Messages with the same key must meet in one partition, for their order. So must a message and its repetition. The key
// comes first, because a repetition has the key of its original. The result must be the same in all versions of Warren.
func PartitionOf(m *amqp.Message, g *Grouping, n int) (index int, ok bool) {
	hash := uint64(g.idOf(m))
	if hash == 0 && dedup.MayHaveIDs(m) {
		hash = dedup.HashOf(m)
	}
	return int((hash >> 32) * uint64(n) >> 32), hash != 0
}

// Leads reports whether this node leads the queue. Any goroutine may call Leads; the result may be out of date.
func (q *Queue) Leads() bool { return q.leads.Load() }

// AddPartition adds the numbers of messages and consumers of another partition to st. Each consumer is a consumer of
// all partitions, and so counts once.
func (st *Stats) AddPartition(p *Stats) {
	st.Ready += p.Ready
	st.ReadyBytes += p.ReadyBytes
	st.Unacked += p.Unacked
	st.UnackedBytes += p.UnackedBytes
	st.Consumers = max(st.Consumers, p.Consumers)
	st.Local = st.Local || p.Local
	st.LocalOpen = st.LocalOpen || p.LocalOpen
}
