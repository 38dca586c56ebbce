package workload

import (
	"errors"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// subscriptions: each subscription gets all messages of its stream, and holds the stream's retention back for that.
func subscriptions(e *Env) {
	e.declare("events", Object{"x-queue-type": "stream", "x-max-length-bytes": 20_000,
		"x-stream-max-segment-size-bytes": 5000, "x-subscription-hold-bytes": 1 << 30})
	e.declare("audit", Object{"x-subscribe": "events"})
	e.declare("workers", Object{"x-subscribe": "events", "x-message-group": "key", "x-delayed-retry-min": 100})
	e.produce("events", amqp091("", "events", nil), never)
	e.expect(history.Promise{Source: "events", Reader: "audit", Order: history.UnlessMarked,
		Repeats: e.repeats(history.Marked)})
	e.expectByKey("events", "workers")

	// A subscription without consumers knows its lag.
	e.declare("unused", Object{"x-queue-type": "stream"})
	e.declare("lagging", Object{"x-subscribe": "unused"})
	e.produce("unused", e.anyProtocol("unused"), never)
	e.promise(history.Promise{Source: "unused", Reader: "lagging", Order: history.Strict})
	go func() {
		e.await(Drain)
		e.connectAMQP("the count of lagging", func(ch *amqp.Channel) error {
			var lag, length amqp.Queue
			var errs [2]error
			lag, errs[0] = ch.QueueDeclarePassive("lagging", true, false, false, false, nil)
			length, errs[1] = ch.QueueDeclarePassive("unused", true, false, false, false, nil)
			if lag.Messages != length.Messages && !e.Damage {
				return fmt.Errorf("the lag is %d of %d messages", lag.Messages, length.Messages)
			}
			return errors.Join(errs[:]...)
		})
		e.Read("lagging")
	}()
}
