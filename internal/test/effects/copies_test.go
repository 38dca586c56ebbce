package effects

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

const (
	copiedMessages = 200
	copiedBytes    = 10_000 // of each message
	copyQueues     = 20     // so all copies have several times the bytes of the allowance
)

// fanOut declares the exchange fan, which has the queues f0 to f19.
func fanOut(r *rig, ch *amqp.Channel, kind string, args object) {
	r.must(ch.ExchangeDeclare("fan", kind, true, false, false, false, args))
	for i := range copyQueues {
		name := fmt.Sprint("f", i)
		r.admin("PUT", "queues/%2F/"+name, object{"durable": true})
		r.must(ch.QueueBind(name, "", "fan", false, nil))
	}
}

func publishToCopy(r *rig, ch *amqp.Channel, exchange, key string, mode uint8, headers object) {
	for range copiedMessages {
		r.must(ch.Publish(exchange, key, false, false,
			amqp.Publishing{DeliveryMode: mode, Headers: headers, Body: make([]byte, copiedBytes)}))
	}
}

// copyLimits impose what starts the allowance for copies.
var copyLimits = map[string]func(*rig) (lift func()){
	"max-bytes": func(r *rig) func() { return r.fillVHost(nil) },
	"a disk alarm": func(r *rig) func() {
		r.admin("PUT", "warren/disk-free-limit", object{"absolute": "1000000GB"})
		return func() { r.admin("PUT", "warren/disk-free-limit", object{"absolute": "1"}) }
	},
}

func TestLaterCopiesWaitBeyondTheAllowance(t *testing.T) {
	expired := func(kind string, args object, mode uint8) func(*rig, *amqp.Channel) func() {
		return func(r *rig, ch *amqp.Channel) func() {
			fanOut(r, ch, kind, args)
			r.admin("PUT", "queues/%2F/source", object{"durable": true,
				"arguments": object{"x-message-ttl": delayTime.Milliseconds(), "x-dead-letter-exchange": "fan"}})
			publishToCopy(r, ch, "", "source", mode, nil)
			return func() {}
		}
	}
	for source, prepare := range map[string]func(*rig, *amqp.Channel) (release func()){
		"dead letters":           expired("fanout", nil, amqp.Persistent),
		"transient dead letters": expired("fanout", nil, amqp.Transient),
		"dead letters through a deduplicating exchange": expired("x-message-deduplication",
			object{"x-cache-size": 10}, amqp.Persistent),
		"delayed": func(r *rig, ch *amqp.Channel) func() {
			fanOut(r, ch, "x-delayed-message", object{"x-delayed-type": "fanout"})
			publishToCopy(r, ch, "fan", "", amqp.Persistent, object{"x-delay": delayTime.Milliseconds()})
			return func() {}
		},
		"committed": func(r *rig, ch *amqp.Channel) func() {
			fanOut(r, ch, "fanout", nil)
			publishToCopy(r, ch, "fan", "", amqp.Persistent, prepare)
			commit := object{"x-transaction": "commit", "x-transaction-id": "t"}
			return func() { send(ch, "amq.transactions", 0, commit) }
		},
	} {
		for limit, impose := range copyLimits {
			bubble.Subtest(t, source+"/"+limit, func(t *testing.T) {
				r := start(t, false)
				release := prepare(r, open(r, connect091(r)))
				r.settle()
				lift := impose(r)
				r.settle()
				release()
				time.Sleep(2 * delayTime)
				if n := r.number("queues/%2F/f0", "messages"); n == 0 || n > copiedMessages/2 {
					t.Errorf("a queue has got %d of %d messages", n, copiedMessages)
				}
				lift()
				time.Sleep(2 * time.Minute)
				for _, name := range []string{"f0", "f19"} {
					if n := r.number("queues/%2F/"+name, "messages"); n != copiedMessages {
						t.Errorf("in the end %s has %d of %d messages", name, n, copiedMessages)
					}
				}
			})
		}
	}
}

// All messages become due before the vhost is measured again, or for the first time.
func TestBurstOfCopiesStopsNearMaxBytes(t *testing.T) {
	for _, when := range []string{"running", "stopped"} {
		bubble.Subtest(t, when, func(t *testing.T) {
			r := start(t, false)
			ch := open(r, connect091(r))
			r.admin("PUT", "vhost-limits/%2F/max-bytes", object{"value": copiedMessages * copiedBytes * 3 / 2})
			fanOut(r, ch, "x-delayed-message", object{"x-delayed-type": "fanout"})
			publishToCopy(r, ch, "fan", "", amqp.Persistent, object{"x-delay": delayTime.Milliseconds()})
			r.settle()
			if when == "stopped" {
				r.must(r.node.StopApp())
				time.Sleep(delayTime)
				r.must(r.node.StartApp())
			}
			time.Sleep(2 * delayTime)
			// 75 messages reach the bound. A measurement misses the copies on their way, which may double that.
			if n := r.number("queues/%2F/f0", "messages"); n == 0 || n > 160 {
				t.Errorf("a queue has got %d of %d messages", n, copiedMessages)
			}
		})
	}
}

// rejectAll rejects the messages of a queue until it stays empty for some seconds, and returns their number.
func rejectAll(r *rig, ch *amqp.Channel, queue string) (n int) {
	for ; n < copiedMessages/2; n++ {
		r.settle()
		d, ok, err := ch.Get(queue, false)
		r.must(err)
		if !ok {
			return n
		}
		r.must(d.Reject(false))
	}
	r.Fatal("the message still goes round")
	return n
}

// A consumer rejects a message into its own queue and 20 others, again and again.
func TestRejectionsCannotFillTheDisk(t *testing.T) {
	for limit, impose := range copyLimits {
		bubble.Subtest(t, limit, func(t *testing.T) {
			r := start(t, false)
			ch := open(r, connect091(r))
			fanOut(r, ch, "fanout", nil)
			for name, args := range map[string]object{
				"loop":   {"x-dead-letter-exchange": "fan"},
				"single": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"},
			} {
				r.admin("PUT", "queues/%2F/"+name, object{"durable": true, "arguments": args})
				send(ch, name, copiedBytes, nil)
			}
			r.must(ch.QueueBind("loop", "", "fan", false, nil))
			impose(r)
			rejectAll(r, ch, "loop")
			if rejectAll(r, ch, "single") != 1 || r.number("queues/%2F/q", "messages") != 2 {
				t.Error("a dead letter for one queue waits too")
			}
		})
	}
}

// The stream keeps each message that its subscription rejects, so even a single dead letter is a further copy.
func TestRejectionsCannotFillAStream(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		ch := open(r, connect091(r))
		r.admin("PUT", "queues/%2F/loop", object{"durable": true,
			"arguments": object{"x-subscribe": "s", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "s"}})
		send(ch, "s", 1<<20, nil)
		r.settle()
		copyLimits["a disk alarm"](r)
		if n := rejectAll(r, ch, "loop"); n < 2 {
			t.Errorf("%d rejections", n)
		}
	})
}

// Each delayed message becomes five, and each of these two. The waiting letters alone exceed twice max-bytes.
func TestConsumersDrainWaitingCopies(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		ch := open(r, connect091(r))
		r.must(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
			object{"x-delayed-type": "fanout"}))
		var consumed atomic.Int64
		for i := range 7 {
			name, to, args := fmt.Sprint("f", i), "amq.fanout", object{}
			if i >= 2 {
				to, args = "later", object{"x-message-ttl": 1000, "x-dead-letter-exchange": "amq.fanout"}
			}
			r.admin("PUT", "queues/%2F/"+name, object{"durable": true, "arguments": args})
			r.must(ch.QueueBind(name, "", to, false, nil))
		}
		for _, name := range []string{"f0", "f1"} {
			deliveries, err := ch.Consume(name, "", true, false, false, false, nil)
			r.must(err)
			go func() { // ends with the connection
				for range deliveries {
					consumed.Add(1)
				}
			}()
		}
		for range 2 {
			publishToCopy(r, ch, "later", "", amqp.Persistent, object{"x-delay": delayTime.Milliseconds()})
		}
		r.settle()
		r.fillVHost(nil)
		time.Sleep(30 * time.Minute) // the refill alone would take an hour
		if n, want := consumed.Load(), int64(2*copiedMessages*5*2); n != want {
			t.Errorf("%d of %d messages were consumed", n, want)
		}
	})
}
