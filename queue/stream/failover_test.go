package stream_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A new leader stores no message twice, whichever node repeats it, and whether or not that node is the new leader.
func TestStreamRecognisesRepeats(t *testing.T) {
	for next := range 3 {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			var clients []*queuetest.Client
			for _, q := range n.Nodes {
				clients = append(clients, n.Consume(q, 100))
			}
			n.Want("consumers", n.Nodes[0].StatsSnapshot().Consumers, "3")
			n.Unanswered(1, 5)
			n.Unanswered(2, 5)
			hangs := make(chan struct{})
			n.Disk.Hook(func(storetest.Op) error { <-hangs; return nil })
			n.Submit(n.Nodes[0], 5, 20) // appended
			n.Submit(n.Nodes[0], 5, 20) // waiting behind these
			n.Unanswered(1, 5)
			n.Nodes[0].Follow(nil)
			close(hangs)
			for i := 1; i < 3; i++ {
				n.Links[i][0].Slow = false
				n.Links[i][0].Sever(false)
			}
			n.Want("confirmed by the first leader", n.Acks, "")
			n.Lead(next)
			n.Want("confirmed", slices.Sorted(slices.Values(n.Acks)), "0-24")
			for _, c := range clients {
				n.Want("offsets", c.Offsets, "0-24")
				n.Want("messages", slices.Sorted(slices.Values(c.Numbers)), "0-24")
			}
			time.Sleep(2 * stream.ReportEvery * time.Millisecond)
			synctest.Wait()
			n.Want("consumers", n.Nodes[next].StatsSnapshot().Consumers, "3")
			n.Want("producers that are still listed", stream.Of(n.Nodes[next]).Producers(), "[]")
		})
	}
}

// A repeat is not confirmed just because later messages are in the stream.
func TestStreamRefusesRepeatOfLostMessage(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		c := n.Consume(n.Nodes[1], 100)
		n.Unanswered(1, 2)
		n.Disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		n.Unanswered(1, 2)
		n.Disk.Hook(nil)
		time.Sleep(5 * time.Second)
		n.Unanswered(1, 2)
		n.Links[1][0].Sever(true)
		n.Lead(2)
		n.Want("confirmed", n.Acks, "0-1 4-5")
		n.Want("refused", n.Nacks, "2-3")
		n.Want("messages", c.Numbers, "0-1 4-5")
	})
}

// Publishes wait for a leader much longer than those to other queues, but not when the node stops.
func TestStreamWaitsForLeader(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Nodes[0].Follow(nil)
		for range 2 {
			n.Submit(n.Nodes[0], 2, 20)
			time.Sleep(time.Hour)
		}
		n.Lead(1)
		n.Want("confirmed", n.Acks, "0-3")
		n.Nodes[0].Follow(nil)
		n.Submit(n.Nodes[0], 2, 20)
		time.Sleep(time.Hour)
		n.Nodes[0].Halt()
		time.Sleep(2 * queue.HaltTimeout * time.Millisecond)
		synctest.Wait()
		n.Want("refused", n.Nacks, "4-5")
	})
}

// If all copies are lost, offsets begin anew. Consumers must not wait for their old ones in silence.
func TestStreamCancelsConsumersAfterLoss(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		var clients []*queuetest.Client
		for _, q := range n.Nodes {
			clients = append(clients, n.Consume(q, 100))
		}
		n.Submit(n.Nodes[0], 2, 20)
		synctest.Wait()
		n.Nodes[0].Follow(nil)
		n.Store.Queue(1).Drop()
		n.Lead(1)
		for i, c := range clients {
			if !c.WasCancelled {
				t.Errorf("the consumer on node %d is not cancelled", i)
			}
		}
	})
}

// The leader knows of a consumer on another node by the time that it starts.
func TestStreamIsInUseAtOnce(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		c := new(queuetest.Client)
		c.Session, c.Prefetch = c, 1
		n.Nodes[1].Consume(&c.Consumer, n.Links[1][0].Delay)
		_, err := n.Nodes[0].Delete(true, false)
		n.Want("if-unused", err, "PRECONDITION_FAILED - queue 's' in vhost '/' in use")
	})
}

func TestStreamCountsMemoryOnAllNodes(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Submit(n.Nodes[0], 100, 1000)
		synctest.Wait()
		n.Consume(n.Nodes[1], 1, queue.OffsetHeader, "first")
		if n.Cache.Used() < 100_000 {
			t.Errorf("%d bytes count against the cache", n.Cache.Used())
		}
	})
}
