package workload

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// overflow: the publishes that a full queue refuses are not lost. An MQTT 3 client repeats them in their order.
func overflow(e *Env) {
	e.declare("bounded", Object{"x-overflow": "reject-publish", "x-max-length-bytes": 4500})
	e.define("POST", "bindings/%2F/e/amq.topic/q/bounded", Object{"routing_key": "bounded.#"})
	e.produce("bounded", e.mqtt("bounded", 0), unconfirmed)
	holes := e.Damage || e.Single && e.PowerCuts
	e.promise(history.Promise{Source: "bounded", Order: history.UnlessMarked, Pipelined: !holes})
	go e.consume("bounded", false, nil, func(d amqp.Delivery) error {
		e.recordDelivery(history.Delivered, "bounded", d)
		if e.Phase == Faults {
			pause(500 * time.Millisecond)
		}
		return d.Ack(false)
	})
}
