package stream_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// rest lets all elections and stores happen.
func rest() {
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

// ackAt acknowledges c's unacknowledged delivery with the index i.
func ackAt(c *queuetest.Client, i int) {
	h := c.Unacked[i]
	c.Unacked = slices.Delete(c.Unacked, i, i+1)
	c.Queue().Submit([]queue.Event{queue.Ack(h)})
	synctest.Wait()
}

func TestGroupConsumerContinuesAtTheOldestUnsettled(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		n.Submit(n.Nodes[0], 10, 20)
		a := n.Consume(n.Nodes[1], 3, queue.GroupArgument, "g", queue.OffsetHeader, int64(2))
		rest()
		b := n.Consume(n.Nodes[2], 100, queue.GroupArgument, "g", queue.OffsetHeader, "next")
		ackAt(a, 0)
		ackAt(a, 1) // offset 4, before 3
		rest()
		n.Want("the active one", a.Offsets, "2-6")
		n.Want("the other", b.Offsets, "")
		n.Want("served", []bool{a.Queue().IsActive(&a.Consumer), b.Queue().IsActive(&b.Consumer)}, "[true false]")
		n.Want("stored", tracked(n.Nodes[0], chunk.Offset, "g"), "2")
		a.Unacked = nil
		n.Nodes[1].Recover(a)
		rest()
		n.Want("after basic.recover", a.Offsets, "2-6 3-5")
		ackAt(a, 0)
		n.Nodes[1].Leave(a) // before the next regular store
		rest()
		n.Want("the next one", b.Offsets, "4-9")
	})
}

func TestGroupConsumerHandsOverWhenItHasSettled(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 4, 20)
		args := []any{queue.GroupArgument, "g", superArgument, "1", queue.OffsetHeader, "first"}
		a := r.Consume(r.Queue, 3, args...)
		rest()
		b := r.Consume(r.Queue, 10, args...)
		a.Settle(2, queue.Ack)
		rest()
		r.Want("while one is unsettled", []string{queuetest.Spans(a.Offsets), queuetest.Spans(b.Offsets)}, "[0-2 ]")
		a.Settle(1, queue.Ack)
		rest()
		b.Drain()
		r.Queue.Leave(b)
		r.Publish(1, 2, 20)
		rest()
		r.Want("there and back", []string{queuetest.Spans(a.Offsets), queuetest.Spans(b.Offsets)}, "[0-2 4-5 3]")
		a.Drain()
		rest()
		r.Restart()
		r.Publish(1, 1, 20)
		c := r.Consume(r.Queue, 10, args...)
		rest()
		r.Want("after a restart", c.Offsets, "6")
	})
}

// pika, for one, requeues the messages that it has not passed on when its consumer is cancelled.
func TestGroupConsumerGetsRequeuedMessagesAgain(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 6, 20)
		c := r.Consume(r.Queue, 3, queue.GroupArgument, "g", queue.OffsetHeader, "first")
		c.Settle(1, func(h queue.Handle) queue.Event { return queue.Reject(h, false) })
		c.Settle(3, queue.Return)
		rest()
		r.Want("delivered", c.Offsets, "0-3 1-3")
	})
}

func TestGroupConsumerForgetsSettledDeliveries(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 500, 20)
		c := r.Consume(r.Queue, 5, queue.GroupArgument, "g", queue.OffsetHeader, int64(1))
		for c.Unacked = c.Unacked[1:]; c.Settle(4, queue.Ack) > 0; {
		}
		rest()
		r.Want("delivered", c.Offsets, "1-499")
		r.Want("stored", tracked(r.Queue, chunk.Offset, "g"), "0")
		r.Want("few are remembered", stream.Of(r.Queue).Unsettled() <= 10, "true")
	})
}

func TestGroupConsumerArguments(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		for _, args := range []amqp.Table{
			{{Name: queue.GroupArgument, Value: ""}}, {{Name: queue.GroupArgument, Value: true}},
			{{Name: superArgument, Value: "s"}},
		} {
			err := r.Queue.Consume(&queue.Consumer{Prefetch: 1, Args: args}, nil)
			if e, _ := err.(*amqp.Error); e == nil || e.Code != amqp.PreconditionFailed {
				t.Errorf("%v: %v", args, err)
			}
		}
	})
}

// Offset 0 has none before it that could be stored, but x-stream-offset must not count a second time.
func TestGroupRemembersThatItBeganAtZero(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		a := r.Consume(r.Queue, 10, queue.GroupArgument, "g")
		r.Publish(1, 3, 20)
		r.Queue.Recover(a)
		rest()
		r.Want("after basic.recover", a.Offsets, "0-2 0-2")
		r.Restart()
		r.Want("the next consumer", r.Consume(r.Queue, 10, queue.GroupArgument, "g").Offsets, "0-2")
		r.Want("for clients of the stream protocol", tracked(r.Queue, chunk.Offset, "g"), "none")
	})
}

// The node may crash before the first regular store.
func TestGroupStoresItsBeginningAtOnce(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 3, 20)
		r.Consume(r.Queue, 10, queue.GroupArgument, "g")
		r.Want("stored", tracked(r.Queue, chunk.Offset, "g"), "2")
	})
}

// The offsets of lost messages are used again, so an offset from before the loss would skip new messages.
func TestGroupStoresNoOffsetOfLostMessages(t *testing.T) {
	for node := range 3 {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			a := n.Consume(n.Nodes[node], 100, queue.GroupArgument, "g")
			rest()
			n.Submit(n.Nodes[0], 5, 20)
			synctest.Wait()
			a.Drain()
			n.Nodes[0].Follow(nil)
			n.Store.Queue(1).Drop()
			n.Lead(1)
			n.Submit(n.Nodes[1], 3, 20)
			b := n.Consume(n.Nodes[2], 100, queue.GroupArgument, "g", queue.OffsetHeader, "first")
			rest()
			n.Want("the next consumer", b.Offsets, "0-2")
		})
	}
}
