package workload

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/sim/history"
)

// retention: a subscription that the stream's retention overtakes counts each message that it has skipped.
func retention(e *Env) {
	e.declare("short", Object{"x-queue-type": "stream", "x-max-length-bytes": 20_000,
		"x-stream-max-segment-size-bytes": 5000})
	e.declare("laggard", Object{"x-subscribe": "short"})
	e.produce("short", e.anyProtocol("short"), never)
	e.promise(history.Promise{Source: "short", Reader: "laggard", Offsets: true, Before: 1}) // no message is due
	got, end := map[int64]bool{}, int64(0)                                                   // offsets
	go func() {
		pause(30 * time.Second)
		e.consume("laggard", false, nil, func(d amqp.Delivery) error {
			offset := e.recordDelivery(history.Delivered, "laggard", d)
			got[offset], end = true, max(end, offset+1)
			return d.Ack(false)
		})
	}()
	e.Finally = append(e.Finally, func() error {
		var q struct {
			Messages     int
			Subscription struct{ Skipped int }
		}
		err := e.Get("queues/%2F/laggard", &q)
		if q.Messages > 0 {
			return fmt.Errorf("progress: laggard still has %d messages", q.Messages)
		}
		if missed := int(end) - len(got); err != nil || end == 0 || q.Subscription.Skipped < missed && !e.Damage {
			return fmt.Errorf("report: laggard has missed %d of %d messages, and counts %d (error %v)", missed, end,
				q.Subscription.Skipped, err)
		}
		return nil
	})
}
