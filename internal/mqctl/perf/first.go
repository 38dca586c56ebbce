package perf

import (
	"context"
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// Hold receives n messages from a queue and acknowledges none. Hold then calls measure, and closes its connection, so
// the messages are requeued.
func Hold(ctx context.Context, e Endpoint, queue string, n int, measure func() error) error {
	c, err := dialChannel(ctx, e, 0)
	if err != nil {
		return err
	}
	defer c.drop()
	if _, err := call[*amqp.BasicConsumeOk](c, 1, &amqp.BasicConsume{Queue: queue}); err != nil {
		return err
	}
	s := scanner{subs: make([]subscription, 1)}
	for {
		used, err := s.scan(c.buf[c.r:c.w])
		if err != nil {
			return err
		}
		if s.delivered >= int64(n) {
			return measure()
		}
		c.r += used
		c.nc.SetReadDeadline(time.Now().Add(callTimeout))
		if err := c.fill(readBuffer); err != nil {
			return fmt.Errorf("%d of %d deliveries from %s: %w", s.delivered, n, queue, err)
		}
	}
}

// First consumes from a queue until a message arrives. First does not acknowledge the message, so the message is
// requeued when First closes its connection. args are the consumer's arguments.
func First(ctx context.Context, e Endpoint, queue string, args ...amqp.Field) error {
	c, err := dialChannel(ctx, e, 0)
	if err != nil {
		return err
	}
	defer c.drop()
	if _, err := call[*amqp.BasicQosOk](c, 1, &amqp.BasicQos{PrefetchCount: 1}); err != nil {
		return err
	}
	if _, err := call[*amqp.BasicConsumeOk](c, 1, &amqp.BasicConsume{Queue: queue, Arguments: args}); err != nil {
		return err
	}
	if _, err := wait[*amqp.BasicDeliver](c, 1); err != nil {
		return fmt.Errorf("first delivery from %s: %w", queue, err)
	}
	return nil
}
