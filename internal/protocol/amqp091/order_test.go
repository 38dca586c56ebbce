package amqp091

import (
	"cmp"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
)

// queue.delete-ok precedes the basic.cancel for consumers of the same connection, on any channel.
func TestDeleteIsAnsweredBeforeCancel(t *testing.T) {
	for name, consumer := range map[string]amqp.ChannelID{"same channel": 1, "another channel": 2} {
		t.Run(name, func(t *testing.T) {
			r := start(t, nil).raw()
			r.open(1)
			r.open(2)
			r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
			r.call(consumer, &amqp.BasicConsume{Queue: "q", ConsumerTag: "t"}, &amqp.BasicConsumeOk{})
			r.send(1, &amqp.QueueDelete{Queue: "missing"})
			r.send(1, &amqp.QueueDelete{Queue: "q"})
			r.flush()
			for i, want := range []amqp.MethodID{amqp.IDQueueDeleteOk, amqp.IDQueueDeleteOk, amqp.IDBasicCancel} {
				if got := r.parse(r.frame()).ID(); got != want {
					t.Fatalf("answer %d is %v, want %v", i+1, got, want)
				}
			}
		})
	}
}

// Deliveries come after the answer to the method that made room for them, or made their messages ready again.
func TestAnswerComesBeforeWhatItSetsFree(t *testing.T) {
	for _, c := range []struct {
		name string
		free amqp.Method
		want amqp.MethodID
	}{
		{"recover", &amqp.BasicRecover{Requeue: true}, amqp.IDBasicRecoverOk},
		{"commit", &amqp.TxCommit{}, amqp.IDTxCommitOk},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := start(t, nil).raw()
			r.open(1)
			r.call(1, &amqp.QueueDeclare{Queue: "q"}, &amqp.QueueDeclareOk{})
			for range 2 {
				r.publish(1, "", "q", false, "")
			}
			r.call(1, &amqp.BasicQos{PrefetchCount: 1}, &amqp.BasicQosOk{})
			if c.want == amqp.IDTxCommitOk {
				r.call(1, &amqp.TxSelect{}, &amqp.TxSelectOk{})
			}
			r.call(1, &amqp.BasicConsume{Queue: "q"}, &amqp.BasicConsumeOk{})
			for tag := uint64(1); tag <= 100; tag++ {
				r.delivery()
				if c.want == amqp.IDTxCommitOk {
					r.send(1, &amqp.BasicReject{DeliveryTag: tag, Requeue: true})
				}
				r.send(1, c.free)
				r.flush()
				if got, err := r.tryMethod(); err != nil || got.ID() != c.want {
					t.Fatalf("after delivery %d comes %+v, %v, want %v", tag, got, err, c.want)
				}
			}
		})
	}
}

// The answer to basic.recover or tx.commit implies that messages are requeued: another connection finds them.
func TestAnswerComesAfterItsEffect(t *testing.T) {
	for _, c := range []struct {
		name   string
		tx     bool
		giveUp func(*client.Channel, client.Delivery) error
	}{
		//lint:ignore SA1019 clients still do it
		{"recover", false, func(ch *client.Channel, _ client.Delivery) error { return ch.Recover(true) }},
		{"commit", true,
			func(ch *client.Channel, d client.Delivery) error { return cmp.Or(d.Nack(false, true), ch.TxCommit()) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := start(t, nil)
			ch, other := h.channel(), h.channel()
			q := declare(t, ch, "q", nil)
			if c.tx {
				must(t, other.Tx())
			}
			publish(t, ch, "", q, "m")
			for round := range long.Rounds(2000) {
				// publish and nack have no answer; this one comes after them
				if _, err := ch.QueueDeclarePassive(q, false, false, false, false, nil); err != nil {
					t.Fatal(err)
				}
				d, ok, err := other.Get(q, false)
				must(t, err)
				if !ok {
					t.Fatalf("round %d: the queue is empty", round)
				}
				must(t, c.giveUp(other, d))
				d, ok, err = ch.Get(q, false)
				must(t, err)
				if !ok {
					t.Fatalf("round %d: the message is not ready when the answer is there", round)
				}
				must(t, d.Nack(false, true))
			}
		})
	}
}
