package perf

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// countEvery is the interval at which Count polls the queue.
const countEvery = 20 * time.Millisecond

// Count declares a durable queue, and calls check with the number of messages until check returns true.
func Count(ctx context.Context, e Endpoint, queue string, check func(n int64) (enough bool, err error)) error {
	c, err := dialChannel(ctx, e, 0)
	if err != nil {
		return err
	}
	defer c.drop()
	for {
		ok, err := call[*amqp.QueueDeclareOk](c, 1, &amqp.QueueDeclare{Queue: queue, Durable: true})
		if err != nil {
			return err
		}
		if enough, err := check(int64(ok.MessageCount)); enough || err != nil {
			return err
		}
		if err := sleep(ctx, countEvery); err != nil {
			return err
		}
	}
}
