package amqp091

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
)

// A client that reads more slowly than two queues fill gets messages of both, though one of them never gets empty.
func TestBusyQueueStarvesNone(t *testing.T) {
	long.SkipIfShort(t)
	for _, channels := range []amqp.ChannelID{1, 2} {
		for _, noAck := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d channels, no-ack %v", channels, noAck), func(t *testing.T) {
				h := start(t, func(o *options) { o.OutboxMax = 64 << 10 })
				r, p := h.raw(), h.raw()
				p.open(1)
				body := strings.Repeat("x", 32<<10)
				const backlog = 600 // more than the sockets' buffers hold
				for _, q := range []string{"busy", "quiet"} {
					p.call(1, &amqp.QueueDeclare{Queue: q}, &amqp.QueueDeclareOk{})
					for range backlog {
						p.publish(1, "", q, false, body)
						p.flush()
					}
				}
				p.call(1, &amqp.QueueDeclare{Queue: "quiet", Passive: true}, &amqp.QueueDeclareOk{})
				for ch := range channels {
					r.open(ch + 1)
				}
				r.send(1, &amqp.BasicConsume{Queue: "busy", ConsumerTag: "busy", NoAck: noAck, NoWait: true})
				r.send(channels, &amqp.BasicConsume{Queue: "quiet", ConsumerTag: "quiet", NoAck: noAck, NoWait: true})
				r.flush()
				got := map[string]int{}
				for got["quiet"] < backlog {
					d := r.delivery()
					got[d.ConsumerTag]++
					if d.ConsumerTag == "busy" {
						p.publish(1, "", "busy", false, body)
						p.flush()
					}
					if got["busy"] > 3*backlog {
						t.Fatalf("%d deliveries from the busy queue and %d from the other", got["busy"], got["quiet"])
					}
				}
				if got["busy"] < backlog/3 {
					t.Errorf("only %d deliveries from the busy queue", got["busy"])
				}
			})
		}
	}
}

// delivery returns the next basic.deliver.
func (r *raw) delivery() *amqp.BasicDeliver {
	r.t.Helper()
	for {
		if f := r.frame(); f.Type == amqp.FrameMethod {
			if d, ok := r.parse(f).(*amqp.BasicDeliver); ok {
				return d
			}
		}
	}
}

// The slots of a shared prefetch rotate among the queues, however they become free.
func TestSharedPrefetchGoesRound(t *testing.T) {
	const queues, each = 3, 60
	for _, c := range []struct {
		name     string
		prefetch uint16
		tx       bool
		settle   func(r *raw, tag uint64) // all deliveries up to tag
	}{
		{"ack", 1, false, func(r *raw, tag uint64) { r.send(1, &amqp.BasicAck{DeliveryTag: tag}) }},
		{"ack of several", 10, false,
			func(r *raw, tag uint64) { r.send(1, &amqp.BasicAck{DeliveryTag: tag, Multiple: true}) }},
		{"reject", 1, false, func(r *raw, tag uint64) { r.send(1, &amqp.BasicReject{DeliveryTag: tag}) }},
		{"commit", 5, true, func(r *raw, tag uint64) {
			r.send(1, &amqp.BasicAck{DeliveryTag: tag, Multiple: true})
			r.send(1, &amqp.TxCommit{})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := start(t, nil).raw()
			r.open(1)
			r.open(2)
			for q := range queues {
				name := fmt.Sprint(q)
				r.call(2, &amqp.QueueDeclare{Queue: name}, &amqp.QueueDeclareOk{})
				for range each {
					r.publish(2, "", name, false, "")
				}
			}
			if c.tx {
				r.call(1, &amqp.TxSelect{}, &amqp.TxSelectOk{})
			}
			r.call(1, &amqp.BasicQos{PrefetchCount: c.prefetch, Global: true}, &amqp.BasicQosOk{})
			for q := range queues {
				r.send(1, &amqp.BasicConsume{Queue: fmt.Sprint(q), ConsumerTag: fmt.Sprint(q), NoWait: true})
			}
			r.flush()
			got := map[string]int{}
			for n := uint64(1); n <= each; n++ {
				got[r.delivery().ConsumerTag]++
				if n%uint64(c.prefetch) == 0 {
					c.settle(r, n)
					r.flush()
				}
			}
			for q := range queues { // the first has had the whole prefetch at the beginning
				if n := got[fmt.Sprint(q)]; n < each/queues/2 {
					t.Errorf("of %d deliveries the queues had %v", each, got)
					break
				}
			}
		})
	}
}

// Slots that a queue does not need, because its messages went elsewhere or it was deleted, go to the other queues.
func TestPlaceThatIsNotNeeded(t *testing.T) {
	h := start(t, nil)
	r, other := h.raw(), h.raw()
	r.open(1)
	other.open(1)
	for _, q := range []string{"first", "emptied", "deleted", "last"} {
		other.call(1, &amqp.QueueDeclare{Queue: q}, &amqp.QueueDeclareOk{})
		other.publish(1, "", q, false, "")
		other.publish(1, "", q, false, "")
	}
	other.call(1, &amqp.QueueDeclare{Queue: "last", Passive: true}, &amqp.QueueDeclareOk{})
	r.call(1, &amqp.BasicQos{PrefetchCount: 1, Global: true}, &amqp.BasicQosOk{})
	for _, q := range []string{"first", "emptied", "deleted", "last"} {
		r.send(1, &amqp.BasicConsume{Queue: q, ConsumerTag: q, NoWait: true})
	}
	r.flush()
	r.delivery()
	r.call(1, &amqp.QueueDeclare{Queue: "last", Passive: true}, &amqp.QueueDeclareOk{})
	other.call(1, &amqp.QueuePurge{Queue: "emptied"}, &amqp.QueuePurgeOk{})
	other.call(1, &amqp.QueueDelete{Queue: "deleted"}, &amqp.QueueDeleteOk{})
	for i, want := range []string{"first", "last", "last"} {
		r.send(1, &amqp.BasicAck{DeliveryTag: uint64(i + 1)})
		r.flush()
		if got := r.delivery().ConsumerTag; got != want {
			t.Fatalf("delivery %d is from queue %s, want %s", i+2, got, want)
		}
	}
}

// While a channel's shared prefetch is used up, its no-ack consumers get nothing either, whichever consumer started
// first.
func TestSharedPrefetchHoldsBackNoAck(t *testing.T) {
	for _, late := range []bool{false, true} {
		t.Run(fmt.Sprintf("prefetch set late %v", late), func(t *testing.T) {
			r := start(t, nil).raw()
			r.open(1)
			r.open(2)
			for _, q := range []string{"acks", "no-ack"} {
				r.call(2, &amqp.QueueDeclare{Queue: q}, &amqp.QueueDeclareOk{})
			}
			consume := func() {
				r.call(1, &amqp.BasicConsume{Queue: "no-ack", ConsumerTag: "no-ack", NoAck: true},
					&amqp.BasicConsumeOk{})
			}
			if late {
				consume()
				r.publish(2, "", "no-ack", false, "")
				r.flush()
				r.delivery()
			}
			r.call(1, &amqp.BasicQos{PrefetchCount: 1, Global: true}, &amqp.BasicQosOk{})
			r.call(1, &amqp.BasicConsume{Queue: "acks", ConsumerTag: "acks"}, &amqp.BasicConsumeOk{})
			r.publish(2, "", "acks", false, "")
			r.flush()
			tag := r.delivery().DeliveryTag
			if !late {
				consume()
			}
			for range 3 {
				r.publish(2, "", "no-ack", false, "")
			}
			r.send(2, &amqp.QueueDeclare{Queue: "no-ack", Passive: true})
			r.flush()
			for {
				f := r.frame()
				if f.Type != amqp.FrameMethod {
					continue
				}
				m := r.parse(f)
				if _, ok := m.(*amqp.BasicDeliver); ok {
					t.Fatal("a message comes though the prefetch is used up")
				}
				if ok, is := m.(*amqp.QueueDeclareOk); is {
					if ok.MessageCount != 3 {
						t.Errorf("%d messages are ready, want 3", ok.MessageCount)
					}
					break
				}
			}
			r.send(1, &amqp.BasicAck{DeliveryTag: tag})
			r.flush()
			for range 3 {
				if d := r.delivery(); d.ConsumerTag != "no-ack" {
					t.Errorf("a message comes to consumer %s", d.ConsumerTag)
				}
			}
		})
	}
}
