package stream_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// repeatToPausedLeader makes node 1 repeat the stored messages 1 to 3 to a new leader, which has no lease yet. Each
// message has a chunk of its own.
func repeatToPausedLeader(n *queuetest.Cluster, leader int) {
	n.Submit(n.Nodes[1], 1, 20)
	pass(100)
	for range 3 {
		n.Unanswered(1, 1)
		pass(100)
	}
	n.Paused.Store(true)
	n.Nodes[0].Follow(nil)
	n.Links[1][0].Slow = false
	n.Links[1][0].Sever(false)
	n.Lead(leader)
	n.Queue = n.Nodes[leader]
}

// grantLease ends the pause of the leader n.Queue.
func grantLease(n *queuetest.Cluster) {
	n.Paused.Store(false)
	queuetest.Apply(n.Queue, queue.Tick())
	pass(100)
}

// holdReads makes the reads of a node wait until release is called.
func holdReads(n *queuetest.Cluster, node int) (release func()) {
	released := make(chan struct{})
	hookReads(n, node, func(from, to uint64, maxBytes int, done readDone) {
		go func() {
			<-released
			n.Log().Read(from, to, maxBytes, done)
		}()
	})
	return func() {
		close(released)
		pass(100)
	}
}

// The damage comes after the leader's recovery. The log cannot tell whether message 3 was in the lost chunk too.
func TestRepeatFindsItsFirstCopyLost(t *testing.T) {
	for name, leader := range map[string]int{"own repeat": 1, "repeat of a peer": 2} {
		t.Run(name, func(t *testing.T) {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				repeatToPausedLeader(n, leader)
				n.Flip(2, 20)
				grantLease(n)
				n.Want("confirmed", n.Acks, "0-3")
				n.Want("messages", n.ConsumeAll().Numbers, "0-1 3 2-3")
			})
		})
	}
}

// The next leader gets the repeats and the publish behind them. The late result of the reads has no effect, even if the
// same node leads again.
func TestStepDownDuringAVerification(t *testing.T) {
	for _, c := range []struct{ first, next int }{{1, 1}, {1, 2}, {2, 1}, {2, 2}} {
		t.Run(fmt.Sprint(c.first, " then ", c.next), func(t *testing.T) {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				repeatToPausedLeader(n, c.first)
				release := holdReads(n, c.first)
				grantLease(n)
				n.Submit(n.Nodes[1], 1, 20)
				pass(100)
				n.Want("confirmed during the reads", n.Acks, "0")
				n.Paused.Store(true)
				hookReads(n, c.first, n.Log().Read)
				n.Lead(c.next)
				n.Queue = n.Nodes[c.next]
				releaseNext := holdReads(n, c.next)
				grantLease(n)
				release()
				n.Want("confirmed after the earlier leader's reads", n.Acks, "0")
				releaseNext()
				n.Want("confirmed in the end", n.Acks, "0-4")
				n.Want("refused", n.Nacks, "")
				n.Want("messages", n.ConsumeAll().Numbers, "0-4")
			})
		})
	}
}

// A node that stops refuses the unverified repeats, and stores the publish behind them.
func TestHaltDuringAVerification(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		repeatToPausedLeader(n, 1)
		release := holdReads(n, 1)
		grantLease(n)
		n.Publish(1, 1, 20)
		n.Queue.Halt()
		release()
		n.Want("confirmed", n.Acks, "0 4")
		n.Want("refused", n.Nacks, "1-3")
	})
}

func TestRetentionDuringAVerificationIsNoLoss(t *testing.T) {
	for k := int64(1); k < 12; k++ {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			n.Queue = n.Nodes[0]
			n.Publish(3, 1, 3000)
			produceOne(n.Rig, 1, 0)
			n.Publish(20, 1, 3000)
			var reads atomic.Int64
			hookReads(n, 0, func(from, to uint64, maxBytes int, done readDone) {
				if reads.Add(1) == k {
					time.AfterFunc(50*time.Millisecond, func() { n.Log().Read(from, to, maxBytes, done) })
					return
				}
				n.Log().Read(from, to, maxBytes, done)
			})
			produceOne(n.Rig, 1, 0)
			n.Change(func(s *queue.Settings) { s.MaxBytes = 30000 })
			pass(5000)
			n.Want(fmt.Sprint("slow read ", k), n.Queue.StatsSnapshot().Stream.Next, "24")
		})
	}
}

// A fullLog stores no record and reports no outcome, like a mirrored log on a full disk.
type fullLog struct{ queue.Log }

func (fullLog) Message(m *store.Message) { m.Memory.Release(1) }

func TestTruncationWaitsForItsRecordOnlyForSomeTime(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(10, 1, 3000)
		for _, truncated := range []string{"false", "false", "true"} {
			n.Queue.Follow(nil)
			n.Change(func(s *queue.Settings) { s.MaxBytes = 10_000 })
			open := func() queue.Log { return fullLog{n.Log()} }
			n.Queue.Lead(queue.Storage{Open: open, Recovered: true, Cache: &n.Cache, Mode: n.Mode})
			pass(6000)
			n.Want("truncated", n.Log().Bytes() < 20_000, truncated)
		}
	})
}
