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
	p := e.delayed("delayed", delay)
	p.Reader = "due"
	e.expect(p)
}

// delayed returns the promise for messages that have a delay.
func (e *Env) delayed(source string, delay time.Duration) history.Promise {
	p := history.Promise{Source: source, Repeats: e.repeats(history.Any)}
	if !e.ClockJumps {
		p.Delay = delay - time.Millisecond // the broker counts whole milliseconds
	}
	return p
}
