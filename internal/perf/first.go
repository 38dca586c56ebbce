package perf

import (
	"context"
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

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
