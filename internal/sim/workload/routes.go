package workload

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// routes: once a binding is answered, it holds for the publishes on every node. Its queue is never called missing.
func routes(e *Env) {
	e.declareExchange("routes", "direct", Object{})
	p := e.newProducer("", "router")
	go p.repeat(func() error {
		queue := fmt.Sprint("route-", len(p.attempts))
		e.connectAMQP(p.name, func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
			return cmp.Or(err, ch.QueueBind(queue, queue, "routes", false, nil))
		})
		if e.misbehaves(5) {
			e.Provoke()
		}
		go e.connectAMQP("the lookup of "+queue, func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
			if err != nil && strings.Contains(err.Error(), "no queue") {
				e.Fail(fmt.Errorf("final: a declared queue is called missing: %w", err))
			}
			return nil
		})
		p.source = queue
		e.connectAMQP(p.name, func(ch *amqp.Channel) error {
			confirm := func(m history.Message) { e.record(history.Confirmed, queue, m) }
			return amqpSender(ch, "routes", queue, nil)(p.next(1), confirm)
		})
		e.ExpectBacklog(history.Promise{Source: queue})
		pause(3 * time.Second)
		return nil
	})
}
