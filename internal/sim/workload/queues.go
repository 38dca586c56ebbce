package workload

import "github.com/warrenmq/warren/internal/sim/history"

// queues: each queue behind an exchange keeps the confirmed messages in order, and marks what it delivers again.
func queues(e *Env) {
	e.declare("plain", nil)
	e.produce("plain", e.anyProtocol("plain"), oneOf(never, unconfirmed))
	e.produce("plain", e.anyProtocol("plain"), never)
	e.expect(history.Promise{Source: "plain", Order: history.UnlessMarked, Repeats: e.repeats(history.Marked)})

	e.declareAnyhow("left")
	e.declare("right", Object{"x-message-ttl": 3_600_000})
	e.declareExchange("fanout", "fanout", Object{}, "left", "right")
	e.produce("fanout", amqp091("fanout", "", nil), never)
	e.ExpectBacklog(history.Promise{Source: "fanout", Reader: "left", Order: history.Strict})
	e.ExpectBacklog(history.Promise{
		Source: "fanout", Reader: "right", Order: history.Strict, Repeats: e.repeats(history.Marked),
	})
}

// Backlog fills a queue that has no reader, for backups. The source has the queue's name.
func (e *Env) Backlog(queue string) {
	e.declare(queue, Object{"x-queue-type": "quorum"})
	e.produce(queue, e.anyProtocol(queue), never)
}
