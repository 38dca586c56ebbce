package amqp091

import (
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

func TestDelayedRetry(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	declare(t, ch, "failed", nil)
	declare(t, ch, "work", client.Table{
		"x-delayed-retry-type": "failed", "x-delayed-retry-min": int32(20), "x-delayed-retry-multiplier": int32(2),
		"x-delivery-limit": int32(2), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed",
	})
	got, err := ch.Consume("work", "", false, false, false, false, nil)
	must(t, err)
	failed, err := ch.Consume("failed", "", true, false, false, false, nil)
	must(t, err, ch.Publish("", "work", false, false, client.Publishing{Body: []byte("m")}))
	must(t, next(t, "a delivery", got).Nack(false, true)) // which does not wait, but counts
	begin := time.Now()
	must(t, next(t, "a delivery", got).Reject(true))
	d := next(t, "a delivery", got)
	if wait := time.Since(begin); wait < 39*time.Millisecond || // the queue's clock has whole milliseconds
		d.Headers["x-delivery-count"] != int64(2) {
		t.Errorf("came back after %v, %v", wait, d.Headers)
	}
	must(t, d.Reject(true))
	if d := next(t, "a dead letter", failed); d.Headers["x-first-death-reason"] != "delivery_limit" {
		t.Errorf("dead-lettered with %v", d.Headers)
	}
}
