package workload

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// deadLetters: a message that expires or is rejected reaches the dead-letter queue, even if that is full at first.
func deadLetters(e *Env) {
	arguments := Object{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-dead-letter-strategy": "at-least-once",
	}
	expires, repeats := oneIn(2), history.Any
	if expires {
		arguments["x-message-ttl"] = oneOf(0, 300, 5000)
	}
	limit := oneOf(nil, Object{"x-max-length": 100, "x-overflow": "reject-publish"})
	if expires && limit == nil {
		repeats = e.repeats(history.Any)
	}
	e.declare("dead", limit)
	e.declare("dying", arguments)
	if !expires {
		go e.consume("dying", false, nil, func(d amqp.Delivery) error { return d.Reject(false) })
	}
	e.produce("dying", e.anyProtocol("dying"), never)
	e.promise(history.Promise{Source: "dying", Reader: "dead", Repeats: repeats})
	go func() {
		pause(20 * time.Second)
		e.Read("dead")
	}()
}
