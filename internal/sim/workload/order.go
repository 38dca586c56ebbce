package workload

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// orderByKey: competing consumers get the messages of a key in order, also if they requeue some.
func orderByKey(e *Env) {
	e.declare("keyed", Object{"x-message-group": "key", "x-delayed-retry-min": oneOf(1, 200)})
	e.produce("keyed", e.anyProtocol("keyed"), unconfirmed)
	e.expectByKey("keyed", "keyed")
}

// expectByKey starts two consumers of a queue with x-message-group.
func (e *Env) expectByKey(source, queue string) {
	e.promise(history.Promise{Source: source, Reader: queue, Order: history.ByKey, Settles: true})
	for range 2 {
		go e.consume(queue, false, nil, func(d amqp.Delivery) error {
			pause(20 * time.Millisecond)
			if e.misbehaves(8) {
				e.recordDelivery(history.Requeued, queue, d)
				return d.Reject(true)
			}
			e.recordDelivery(history.Delivered, queue, d)
			return d.Ack(false)
		})
	}
}
