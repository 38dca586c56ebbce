package amqp091

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/logging"
)

// ExclusiveQueues implements broker.Client.
func (c *conn) ExclusiveQueues() []*broker.Queue {
	c.Out.Lock()
	defer c.Out.Unlock()
	return slices.Collect(maps.Keys(c.exclusive.queues))
}

// Revoke implements broker.Client.
func (c *conn) Revoke(r broker.Revocation) { c.InterruptWithin(closeTimeout, func() { c.revoke(r) }) }

// revoke cancels the consumers that may no longer read. A client that does not accept basic.cancel would not notice
// that, so its channel is closed instead.
func (c *conn) revoke(r broker.Revocation) {
	if c.phase != open {
		return
	}
	for _, ch := range c.channels {
		c.Out.Lock()
		consumers := slices.Collect(maps.Values(ch.consumers))
		c.Out.Unlock()
		for _, cons := range consumers {
			refusal, revoked := errors.AsType[*amqp.Error](r.Read[cons.queue.Config().Name])
			switch {
			case !revoked:
			case c.canCancel:
				ch.cancelRefused(cons, refusal)
			default:
				ch.fail(refusal)
			}
		}
	}
}

// cancelRefused cancels a consumer. Its unacknowledged deliveries stay with the channel, as after any cancellation.
func (ch *channel) cancelRefused(cons *consumer, refusal *amqp.Error) {
	c := ch.conn
	c.flush()
	last := cons.queue.Cancel(&cons.Consumer) // first, so that no delivery follows the basic.cancel
	ch.Cancelled(&cons.Consumer)
	if last {
		c.vhost.Unused(cons.queue)
	}
	if c.ShouldLog(refusal.Text) {
		text := fmt.Sprintf("Consumer '%s' on connection %s, channel %d is cancelled: %s",
			logging.Clean(cons.Tag), c.called(c.place()...), ch.id, logging.Clean(refusal.Text))
		c.say(slog.LevelWarn, c.srv.channelLog, text)
	}
}
