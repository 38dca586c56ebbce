package workload

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// delays: a delayed message arrives, and not before its time.
func delays(e *Env) {
	delay := oneOf(200*time.Millisecond, 3*time.Second, 15*time.Second)
	e.declare("due", nil)
	e.declareExchange("delayed", "x-delayed-message", Object{"x-delayed-type": "fanout"}, "due")
	e.produce("delayed", amqp091("delayed", "", func(_ history.Message, p *amqp.Publishing) {
		p.Headers["x-delay"] = delay.Milliseconds()
	}), never)
	p := history.Promise{Source: "delayed", Reader: "due", Repeats: e.repeats(history.Any)}
	if !e.ClockJumps {
		p.Delay = delay - time.Millisecond // the broker counts whole milliseconds
	}
	e.expect(p)
}
