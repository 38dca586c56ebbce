package workload

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// compaction: no reader of a compacted stream misses the newest message of a key, or a message without a key.
func compaction(e *Env) {
	e.declare("state", Object{"x-queue-type": "stream", "x-compact": true,
		"x-topic-config": Object{"segment.ms": "1000", "max.compaction.lag.ms": "2000"}})
	e.declareExchange("updates", "fanout", Object{}, "state")
	for range 2 {
		e.produce("updates", amqp091("updates", "", func(m history.Message, p *amqp.Publishing) {
			p.Headers["x-kafka-key"] = m.CompactionKey()
		}), never)
	}
	keyless := e.produce("updates", amqp091("", "nowhere", func(_ history.Message, p *amqp.Publishing) {
		p.Headers["CC"] = []any{"state"}
	}), never)
	e.expectStream("state", history.Promise{Source: "updates", Compacted: true, Keyless: keyless})
}
