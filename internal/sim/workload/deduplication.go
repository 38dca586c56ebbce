package workload

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// deduplication: of all attempts of a message, exactly one is stored. Each of the three kinds of id has a producer.
func deduplication(e *Env) {
	byNumber := func(m history.Message, p *amqp.Publishing) {
		p.Headers["x-producer-id"], p.Headers["x-producer-sequence"] = m.Producer, m.Number
	}
	byID := func(m history.Message, p *amqp.Publishing) { p.Headers["x-deduplication-header"] = m.ID.String() }
	e.declare("window", Object{"x-deduplication-window-size": 10_000})
	e.declare("once", nil)
	e.declare("narrow", Object{"x-max-length": 8, "x-overflow": "reject-publish"})
	e.declareExchange("filter", "x-message-deduplication", Object{"x-cache-size": 10_000}, "once", "narrow")
	e.produce("window", amqp091("", "window", byNumber), confirmedToo)
	e.produce("window", amqp091("", "window", byID), confirmedToo)
	e.produce("filter", amqp091("filter", "", byID), confirmedToo)

	exact := !e.Damage // a queue forgets its ids when the only copy of a message is lost, even of an unconfirmed one
	e.expect(history.Promise{Source: "window", Deduplicated: exact})
	e.expect(history.Promise{Source: "filter", Reader: "once", Deduplicated: exact})
	e.promise(history.Promise{Source: "filter", Reader: "narrow", Deduplicated: exact})
	go e.Read("narrow")
}
