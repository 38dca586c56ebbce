package everyday

import (
	"errors"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// In a cluster the durable queues are quorum queues.
var amqpLoads = []Load{
	{
		Protocol: AMQP, Name: "channel-each", Goals: [2]float64{0.2, 0.25},
		About: "a persistent message on a channel of its own, confirmed and consumed",
		setup: func(r *run) func(int, int) {
			c, queue := r.dial(0), r.workQueue(1, 100)
			return func(_, i int) {
				ch := must(c.Channel())
				check(ch.Confirm(false))
				publishConfirmed(ch, queue, job(i, 500))
				check(ch.Close())
			}
		},
	}, {
		Protocol: AMQP, Name: "rpc", Goals: [2]float64{0.2, 0.25}, callers: 4,
		About: "a request and its direct reply, 4 callers",
		setup: directReplies,
	}, {
		Protocol: AMQP, Name: "visit", callers: 8,
		About: "a client connects, declares an exclusive queue, binds it, gets a message and leaves; 8 at a time",
		setup: func(r *run) func(int, int) { return r.visitAMQP },
	}, {
		Protocol: AMQP, Name: "get", Goals: [2]float64{0.3, 0.1}, yield: 1000,
		About: "a persistent message, published in a batch, fetched by basic.get and acknowledged",
		setup: gets,
	}, {
		Protocol: AMQP, Name: "tx-each", Goals: [2]float64{0.25, 0.25},
		About: "a persistent message in a transaction of its own, consumed",
		setup: func(r *run) func(int, int) {
			ch, queue := r.channel(0), r.workQueue(1, 100)
			check(ch.Tx())
			return func(_, i int) {
				check(ch.Publish("", queue, false, false, job(i, 500)))
				check(ch.TxCommit())
			}
		},
	}, {
		Protocol: AMQP, Name: "50-workers", Goals: [2]float64{0.25, 0.5}, rate: 1000,
		About: "a confirmed job of 500 B, 1,000 a second, for 50 workers with a prefetch of 1",
		setup: func(r *run) func(int, int) {
			ch, queue := r.channel(0), r.workQueue(50, 1)
			check(ch.Confirm(false))
			return func(_, i int) { check(ch.Publish("", queue, false, false, job(i, 500))) }
		},
	}, {
		Protocol: AMQP, Name: "ttl-retry", Goals: [2]float64{0.45, 0.5}, rate: 2000,
		About: "a message that waits 200 ms, is dead-lettered and consumed; 2,000 a second",
		setup: func(r *run) func(int, int) {
			ch, retries := r.channel(0), r.declare("retries", amqp.Table{
				"x-message-ttl": 200, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": r.workQueue(1, 100),
			})
			return func(_, i int) { check(ch.Publish("", retries, false, false, job(i, 500))) }
		},
	}, {
		Protocol: AMQP, Name: "headers-500", Goals: [2]float64{0.02, 0.03}, yield: 500,
		About: "a message through a headers exchange with 500 bindings",
		setup: headers,
	}, {
		Protocol: AMQP, Name: "1MiB", Goals: [2]float64{0.4, 0.3},
		About: "a persistent message of 1 MiB, confirmed and consumed",
		setup: func(r *run) func(int, int) {
			ch, queue, m := r.channel(0), r.workQueue(1, 10), job(0, 1<<20)
			check(ch.Confirm(false))
			return func(int, int) { publishConfirmed(ch, queue, m) }
		},
	},
}

func directReplies(r *run) func(int, int) {
	const replyTo = "amq.rabbitmq.reply-to"
	server := r.channel(0)
	queue := must(server.QueueDeclare("", false, true, true, false, nil)).Name
	requests := must(server.Consume(queue, "", true, false, false, false, nil))
	go func() { // ends with the connection
		for d := range requests {
			server.Publish("", d.ReplyTo, false, false, amqp.Publishing{Body: d.Body})
		}
	}()
	var channels [4]*amqp.Channel
	var replies [len(channels)]<-chan amqp.Delivery
	for i := range channels {
		channels[i] = r.channel(i)
		replies[i] = must(channels[i].Consume(replyTo, "", true, false, false, false, nil))
	}
	return func(caller, i int) {
		request := amqp.Publishing{ReplyTo: replyTo, Body: payload(i, 200)}
		check(channels[caller].Publish("", queue, false, false, request))
		r.receive(replies[caller])
	}
}

func (r *run) visitAMQP(_, i int) {
	c := must(amqp.Dial("amqp://guest:guest@" + r.node(i)))
	defer c.Close()
	ch := must(c.Channel())
	queue := must(ch.QueueDeclare("", false, false, true, false, nil)).Name
	check(ch.QueueBind(queue, queue, "amq.direct", false, nil))
	replies := must(ch.Consume(queue, "", true, false, false, false, nil))
	check(ch.Publish("amq.direct", queue, false, false, amqp.Publishing{Body: payload(i, 200)}))
	r.receive(replies)
}

func gets(r *run) func(int, int) {
	ch, queue := r.channel(0), r.declare("polled", amqp.Table{})
	check(ch.Confirm(false))
	return func(int, int) {
		for i := range 999 {
			check(ch.Publish("", queue, false, false, job(i, 500)))
		}
		publishConfirmed(ch, queue, job(0, 500))
		for left := 1000; left > 0; {
			d, got, err := ch.Get(queue, false)
			check(err)
			if got {
				check(d.Ack(false))
				r.arrive()
				left--
			}
		}
	}
}

func headers(r *run) func(int, int) {
	ch, queue := r.channel(0), r.workQueue(1, 500)
	tenant := func(n int) amqp.Table { return amqp.Table{"tenant": fmt.Sprint(n), "kind": "invoice"} }
	check(ch.ExchangeDeclare(r.name, "headers", false, true, false, false, nil))
	for n := range 500 {
		check(ch.QueueBind(queue, "", r.name, false, tenant(n)))
	}
	return func(_, i int) {
		r.keepUp(int64(i-10) * 500)
		for n := range 500 {
			m := job(n, 200)
			m.Headers = tenant(n)
			check(ch.Publish(r.name, "", false, false, m))
		}
	}
}

func (r *run) dial(i int) *amqp.Connection {
	c := must(amqp.Dial("amqp://guest:guest@" + r.node(i)))
	r.atEnd(func() { c.Close() })
	return c
}

// channel returns a channel on a connection of its own.
func (r *run) channel(i int) *amqp.Channel { return must(r.dial(i).Channel()) }

// declare declares a durable queue, and returns its name.
func (r *run) declare(purpose string, arguments amqp.Table) string {
	if len(r.addrs) > 1 {
		arguments["x-queue-type"] = "quorum"
	}
	ch := r.channel(0)
	queue := must(ch.QueueDeclare(r.name+"-"+purpose, true, false, false, false, arguments)).Name
	r.atEnd(func() { ch.QueueDelete(queue, false, false, false) })
	return queue
}

// workQueue declares a queue with workers, which acknowledge each message by itself.
func (r *run) workQueue(workers, prefetch int) string {
	queue := r.declare("work", amqp.Table{})
	for i := range workers {
		ch := r.channel(i)
		check(ch.Qos(prefetch, 0, false))
		jobs := must(ch.Consume(queue, "", false, false, false, false, nil))
		go func() { // ends with the connection
			for d := range jobs {
				d.Ack(false)
				r.arrive()
			}
		}()
	}
	return queue
}

func (r *run) receive(from <-chan amqp.Delivery) {
	select {
	case _, open := <-from:
		if !open {
			check(amqp.ErrClosed)
		}
		r.arrive()
	case <-r.ctx.Done():
	}
}

func job(i, size int) amqp.Publishing {
	return amqp.Publishing{DeliveryMode: amqp.Persistent, Body: payload(i, size)}
}

func publishConfirmed(ch *amqp.Channel, queue string, m amqp.Publishing) {
	if !must(ch.PublishWithDeferredConfirm("", queue, false, false, m)).Wait() {
		check(errors.New("a publish is not confirmed"))
	}
}
