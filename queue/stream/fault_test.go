package stream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

func pass(milliseconds int) {
	time.Sleep(time.Duration(milliseconds) * time.Millisecond)
	synctest.Wait()
}

// Small publishes that a former leader keeps for the next one do not take a pooled buffer each.
func TestStreamStepsDownInLittleMemory(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Paused.Store(true)
		n.Submit(n.Nodes[0], 100, 20)
		n.Nodes[0].Follow(nil)
		h, tight := stream.Of(n.Nodes[0]).Host(), 0
		h.Do(func(int64) {
			h.Proxy().TakeUnanswered(func(_ uint64, m *amqp.Message, _ queue.Reply) {
				if m.Dense() {
					tight++
				}
			})
		})
		n.Want("messages in buffers of at most twice their size", tight, "100")
	})
}

// Reads for which no node answers do not keep other consumers from chunks that are available.
func TestStreamReadsPastFailingReads(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(stream.BlockReadsMax+1, 1, 20)
		var clients []*queuetest.Client
		for offset := range int64(stream.BlockReadsMax + 1) {
			c := new(queuetest.Client)
			c.Session, c.Prefetch, c.Full = c, 100, true
			c.Args = c.Args.With(queue.OffsetHeader, offset)
			n.Nodes[1].Consume(&c.Consumer, func() {})
			clients = append(clients, c)
		}
		pass(3 * stream.CacheLife)
		n.Copies[1].Silent.Store(stream.BlockReadsMax)
		for _, c := range clients {
			c.Full = false
		}
		n.Nodes[1].Resume()
		pass(10 * stream.RereadAfter)
		n.Want("the last consumer", clients[stream.BlockReadsMax].Offsets, "4")
		n.Copies[1].Silent.Store(0)
		pass(10 * stream.RereadAfter)
		n.Want("the first consumer", clients[0].Offsets, "0-4")
	})
}

// A new leader cannot read its oldest chunk, and the node with another copy is down. Readers wait for that node.
func TestStreamKeepsOldestChunkWhileNoCopyAnswers(t *testing.T) {
	for _, chunks := range []int{1, 3} {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			n.Queue = n.Nodes[0]
			n.Publish(chunks, 10, 20)
			n.Copies[1].Silent.Store(1)
			n.Lead(1)
			pass(10 * queue.LeaderTimeout)
			c := n.Consume(n.Nodes[1], 100, queue.OffsetHeader, "first")
			n.Want("meanwhile", c.Offsets, "")
			n.Copies[1].Silent.Store(0)
			pass(10 * stream.RereadAfter)
			n.Want("offsets", c.Offsets, fmt.Sprint("0-", 10*chunks-1))
			n.Want("reported", n.SkippedRanges, "[]")
		})
	}
}

// The same after retention has truncated the stream. The leader waits for one chunk, not for each number before that
// chunk.
func TestStreamAwaitsOldestChunkOfTruncatedStream(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Change(func(set *queue.Settings) { set.MaxBytes = 2000 })
		n.Publish(100, 10, 20)
		pass(queue.LeaderTimeout)
		stats, _ := n.Queue.Stats()
		n.Copies[1].Silent.Store(stats.Stream.FirstChunk)
		n.Lead(1)
		n.Acks = nil
		n.Submit(n.Nodes[1], 1, 20)
		pass(3 * queue.LeaderTimeout)
		n.Want("confirmed", n.Acks, "1000")
		n.Copies[1].Silent.Store(0)
	})
}

// A new leader's own repeats wait behind the empty chunk that follows a damaged one.
func TestStreamAnswersRepeatsWhenItStepsDown(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Nodes[1].Stats() // opens the RPC session
		n.Unanswered(1, 2)
		n.Submit(n.Nodes[0], 1, 20)
		synctest.Wait()
		n.Flip(2, 20)
		n.Links[1][0].Sever(true)
		n.Paused.Store(true)
		n.Lead(1)
		n.Paused.Store(false)
		n.Lead(2)
		n.Want("confirmed", n.Acks, "2 0-1")
	})
}

// The end of the damage is not the leader's next offset while this node knows of fewer chunks.
func TestStreamSkipsOnlyDamageOnLaggingCopy(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(1, 10, 20)
		n.Copies[1].Last.Store(1)
		c := n.Consume(n.Nodes[1], 10, queue.OffsetHeader, "first")
		n.Publish(2, 10, 20)
		n.Flip(13, 20)
		n.Copies[1].Last.Store(2)
		c.Drain()
		pass(3 * stream.TailDelay)
		n.Want("offsets", c.Offsets, "0-9 20-29")
		n.Want("reported", n.SkippedRanges, "[10-19]")
	})
}

// A consumer that retention overtakes just after it has passed an unreadable chunk has met no further damage.
func TestStreamOvertakesAfterDamage(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(2, 10, 20)
		n.Flip(13, 20)
		c := n.Consume(n.Nodes[1], 1000, queue.OffsetHeader, "first")
		n.Copies[1].Silent.Store(100)
		n.Change(func(set *queue.Settings) { set.MaxBytes = 2000 })
		n.Publish(10, 10, 20)
		n.Copies[1].Silent.Store(0)
		pass(10 * stream.RereadAfter)
		n.Want("offsets", c.Offsets, "0-9 80-119")
		n.Want("reported", n.SkippedRanges, "[10-19]")
	})
}

// Without a leader only a current copy can tell where the stream ends.
func TestStreamStartWithoutLeader(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(3, 10, 20)
		n.Copies[1].Last.Store(1)
		n.Copies[2].Last.Store(3)
		n.Copies[2].IsCurrent.Store(true)
		for _, q := range n.Nodes {
			q.Follow(nil)
		}
		first, next := n.Consume(n.Nodes[1], 100, queue.OffsetHeader, "first"), n.Consume(n.Nodes[2], 100)
		n.Want("from the beginning of a stale copy", first.Offsets, "0-9")
		time.AfterFunc(3*stream.DescribeTimeout, func() { n.Lead(0) })
		late := new(queuetest.Client)
		late.Session, late.Prefetch = late, 100
		n.Want("error", n.Nodes[1].Consume(&late.Consumer, func() {}), "<nil>")
		pass(5000)
		n.Publish(1, 1, 20)
		pass(3 * stream.TailDelay)
		n.Want("from the end of a current copy", next.Offsets, "30")
		n.Want("from the end of a stale copy", late.Offsets, "30")
	})
}

// Chunks that retention has removed do not pass for the lost beginning of a commit.
func TestStreamRecognisesRepeatsAfterTruncation(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Settings.MaxBytes = 2000
		n.Nodes[0].Set(n.Settings)
		n.Submit(n.Nodes[1], 1, 20)
		synctest.Wait()
		n.Unanswered(1, 100)
		n.Links[1][0].Sever(true)
		n.Lead(2)
		n.Want("confirmed", n.Acks, "0-100")
		n.Want("next offset", n.Nodes[2].StatsSnapshot().Stream.Next, "101")
	})
}

type streamMover struct{ *queuetest.Rig }

func (streamMover) Origin() *store.Origin { return nil }

// A node that stops waits for the answers to its dead letters, so a leader that cannot commit has to refuse them.
func TestStreamRefusesDeadLettersWhenItStops(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Paused.Store(true)
		m := amqp.Compose("", "s", &amqp.Properties{}, nil)
		defer m.Release(1)
		n.Nodes[0].Post(queue.PublishDeadLetter(m, streamMover{n.Rig}))
		pass(2 * queue.LeaderTimeout)
		n.Want("refused before", n.Nacks, "")
		n.Nodes[0].Halt()
		pass(5 * queue.HaltTimeout)
		n.Want("refused", n.Nacks, "0")
	})
}

// A slow connection has room for a stream only during its turns, and a block does not stay from one to the next.
func TestStreamUsesRareTurns(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		c := r.Consume(r.Queue, 100)
		c.Full = true
		r.Publish(1, 10, 20)
		pass(3 * stream.CacheLife)
		c.RoomOnce = true
		r.Queue.Submit([]queue.Event{queue.Resumed(turnEnd{c}, 1)})
		synctest.Wait()
		r.Want("offsets", c.Offsets, "0-9")
	})
}

// turnEnd takes a client's room away when the stream has answered its call.
type turnEnd struct{ *queuetest.Client }

func (e turnEnd) Confirmed([]uint64, bool) { e.RoomOnce = false }

// Consumers do not wait for the time by which the clock was set back.
func TestStreamAfterClockWasSetBack(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Queue = n.Nodes[0]
		n.Publish(1, 10, 20)
		n.Copies[1].Last.Store(1) // and it gets no more
		c := n.Consume(n.Nodes[1], 100)
		stream.Of(n.Nodes[1]).WaitFrom(time.Hour)
		n.Publish(1, 10, 20)
		pass(3 * stream.TailDelay)
		n.Want("offsets", c.Offsets, "10-19")
	})
}
