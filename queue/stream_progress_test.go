package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// rest lets all elections and stores happen.
func rest() {
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

// ackAt acknowledges c's unacknowledged delivery with the index i.
func (c *streamClient) ackAt(i int) {
	h := c.unacked[i]
	c.unacked = slices.Delete(c.unacked, i, i+1)
	c.queue.Submit([]Event{Ack(h)})
	synctest.Wait()
}

func TestGroupConsumerContinuesAtTheOldestUnsettled(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.submit(n.nodes[0], 10, 20)
		a := n.consume(n.nodes[1], 3, GroupArgument, "g", OffsetHeader, int64(2))
		rest()
		b := n.consume(n.nodes[2], 100, GroupArgument, "g", OffsetHeader, "next")
		a.ackAt(0)
		a.ackAt(1) // offset 4, before 3
		rest()
		n.want("the active one", a.offsets, "2-6")
		n.want("the other", b.offsets, "")
		n.want("served", []bool{a.queue.Serves(&a.Consumer), b.queue.Serves(&b.Consumer)}, "[true false]")
		n.want("stored", markOf(n.nodes[0], chunk.Offset, "g"), "2")
		a.unacked = nil
		n.nodes[1].Recover(a)
		rest()
		n.want("after basic.recover", a.offsets, "2-6 3-5")
		a.ackAt(0)
		n.nodes[1].Leave(a) // before the next regular store
		rest()
		n.want("the next one", b.offsets, "4-9")
	})
}

func TestGroupConsumerHandsOverWhenItHasSettled(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 4, 20)
		args := []any{GroupArgument, "g", superArgument, "1", OffsetHeader, "first"}
		a := r.consume(r.q, 3, args...)
		rest()
		b := r.consume(r.q, 10, args...)
		a.settle(2, Ack)
		rest()
		r.want("while one is unsettled", []string{spans(a.offsets), spans(b.offsets)}, "[0-2 ]")
		a.settle(1, Ack)
		rest()
		b.drain()
		r.q.Leave(b)
		r.publish(1, 2, 20)
		rest()
		r.want("there and back", []string{spans(a.offsets), spans(b.offsets)}, "[0-2 4-5 3]")
		a.drain()
		rest()
		r.restart()
		r.publish(1, 1, 20)
		c := r.consume(r.q, 10, args...)
		rest()
		r.want("after a restart", c.offsets, "6")
	})
}

// pika, for one, requeues the messages that it has not passed on when its consumer is cancelled.
func TestGroupConsumerGetsRequeuedMessagesAgain(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 6, 20)
		c := r.consume(r.q, 3, GroupArgument, "g", OffsetHeader, "first")
		c.settle(1, func(h Handle) Event { return Reject(h, false) })
		c.settle(3, Return)
		rest()
		r.want("delivered", c.offsets, "0-3 1-3")
	})
}

func TestGroupConsumerForgetsSettledDeliveries(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 500, 20)
		c := r.consume(r.q, 5, GroupArgument, "g", OffsetHeader, int64(1))
		for c.unacked = c.unacked[1:]; c.settle(4, Ack) > 0; {
		}
		rest()
		r.want("delivered", c.offsets, "1-499")
		r.want("stored", markOf(r.q, chunk.Offset, "g"), "0")
		r.want("few are remembered", len(c.reader.progress.unsettled) <= 10, "true")
	})
}

func TestGroupConsumerArguments(t *testing.T) {
	withStream(t, func(r *streamRig) {
		for _, args := range []amqp.Table{
			{{Name: GroupArgument, Value: ""}}, {{Name: GroupArgument, Value: true}},
			{{Name: superArgument, Value: "s"}},
		} {
			err := r.q.Consume(&Consumer{Prefetch: 1, Args: args}, nil)
			if e, _ := err.(*amqp.Error); e == nil || e.Code != amqp.PreconditionFailed {
				t.Errorf("%v: %v", args, err)
			}
		}
	})
}

// Offset 0 has none before it that could be stored, but x-stream-offset must not count a second time.
func TestGroupRemembersThatItBeganAtZero(t *testing.T) {
	withStream(t, func(r *streamRig) {
		a := r.consume(r.q, 10, GroupArgument, "g")
		r.publish(1, 3, 20)
		r.q.Recover(a)
		rest()
		r.want("after basic.recover", a.offsets, "0-2 0-2")
		r.restart()
		r.want("the next consumer", r.consume(r.q, 10, GroupArgument, "g").offsets, "0-2")
		r.want("for clients of the stream protocol", markOf(r.q, chunk.Offset, "g"), "none")
	})
}

// The node may crash before the first regular store.
func TestGroupStoresItsBeginningAtOnce(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 3, 20)
		r.consume(r.q, 10, GroupArgument, "g")
		r.want("stored", markOf(r.q, chunk.Offset, "g"), "2")
	})
}

// The offsets of lost messages are used again, so an offset from before the loss would skip new messages.
func TestGroupStoresNoOffsetOfLostMessages(t *testing.T) {
	for node := range 3 {
		withStreamNodes(t, func(n *streamNodes) {
			a := n.consume(n.nodes[node], 100, GroupArgument, "g")
			rest()
			n.submit(n.nodes[0], 5, 20)
			synctest.Wait()
			a.drain()
			n.nodes[0].Follow(nil)
			n.store.Queue(1).Drop()
			n.lead(1)
			n.submit(n.nodes[1], 3, 20)
			b := n.consume(n.nodes[2], 100, GroupArgument, "g", OffsetHeader, "first")
			rest()
			n.want("the next consumer", b.offsets, "0-2")
		})
	}
}
