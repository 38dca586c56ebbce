package workload

import (
	"errors"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// rewinds: after a rewind, a subscription or a queue with keep-acked delivers all its messages again.
func rewinds(e *Env) {
	source := oneOf("rewound", "journal")
	if source == "journal" {
		e.declare(source, Object{"x-queue-type": "stream"})
		e.declare("rewound", Object{"x-subscribe": source})
	} else {
		e.declare(source, Object{"x-keep-acked": "1h"})
	}
	e.produce(source, e.anyProtocol(source), never)
	e.promise(history.Promise{Source: source, Reader: "rewound", Settles: true})
	e.Awaited["the rewind"] = true
	go func() {
		e.readFor("rewound", rand.N(20*time.Second))
		for {
			_, err := e.Call("POST", "queues/%2F/rewound/rewind", Object{"to": "first"})
			if err == nil {
				break
			}
			e.Detailf("%v", err)
			pause(2 * time.Second)
		}
		e.Notef("the rewind has returned")
		e.Add(history.Event{Kind: history.Rewound, Subject: "rewound"})
		e.Provoke()
		delete(e.Awaited, "the rewind")
		pause(10 * time.Second)
		e.Read("rewound")
	}()
	e.Finally = append(e.Finally, e.rewindIdle, e.Missing)
}

// rewindIdle rewinds the queue at a new leader, which has seen no message.
func (e *Env) rewindIdle() error {
	var nodes []struct{ Name string }
	if err := e.Get("nodes?columns=name", &nodes); err != nil {
		return err
	}
	e.Call("PUT", "warren/leaders/%2F/rewound", Object{"node": oneOf(nodes...).Name}) // the node may have no copy
	time.Sleep(time.Second)
	e.Notef("a second rewind")
	e.Add(history.Event{Kind: history.Rewound, Subject: "rewound"})
	_, err := e.Call("POST", "queues/%2F/rewound/rewind", Object{"to": "first"})
	return err
}

// readFor acknowledges messages for some time. It then waits until the queue has no consumer, so that no
// acknowledgement is under way any more.
func (e *Env) readFor(queue string, d time.Duration) {
	end := time.Now().Add(d)
	e.connectAMQP("the first consumer of "+queue, func(ch *amqp.Channel) error {
		deliveries, err := ch.Consume(queue, "consumer", false, false, false, false, nil)
		if err != nil {
			return err
		}
		time.AfterFunc(time.Until(end), func() { ch.Cancel("consumer", false) })
		for d := range deliveries {
			if time.Now().Before(end) {
				e.recordDelivery(history.Delivered, queue, d)
				d.Ack(false)
			}
		}
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if q.Consumers > 0 {
			return errors.New("an earlier consumer is still there")
		}
		return err
	})
}
