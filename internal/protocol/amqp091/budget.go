package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/budget"
)

// Approximate bytes of memory, see docs/limits.md.
const (
	channelOverhead  = 1536 // with its statistics, and a consumer of direct replies
	consumerOverhead = 1024
	publishOverhead  = 384 // of a message in a transaction
	eventOverhead    = 128 // for each of its queues, at the commit
	partOverhead     = 48  // for each body frame of an incomplete message
)

// reserve charges the user for a new object. If there is no room, it returns an error with the given code.
func (c *conn) reserve(bytes int64, code amqp.Code, object string) error {
	c.Out.Lock()
	defer c.Out.Unlock()
	return broker.Reserve(&c.memory, bytes, code, object)
}

// unreserve undoes reserve.
func (c *conn) unreserve(bytes int64) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.memory.Shrink(bytes)
}

// footprint returns the approximate memory of a consumer, in bytes.
func (c *consumer) footprint() int64 {
	return int64(consumerOverhead + 2*len(c.Tag) + c.Args.Footprint() + exchange.SelectorFootprint(c.Args))
}

// reserveTx charges the user for a message that waits for tx.commit. A transaction may grow while it is smaller than
// budget.Alpha times the user's room. So one large transaction leaves room for the user's other channels, and the first
// message may have any size.
func (ch *channel) reserveTx(p *broker.Publishing) error {
	c, t := ch.conn, ch.tx
	bytes := int64(publishOverhead + p.Message.Footprint() + eventOverhead*len(p.Queues))
	c.Out.Lock()
	defer c.Out.Unlock()
	if account := c.memory.Account; t.reserved >= budget.Alpha*account.Room() {
		account.Report("a transaction is rolled back, and its channel is closed")
		return amqp.Errorf(amqp.PreconditionFailed,
			"transaction of %d bytes is too large for the user's memory budget (warren.budget.connections)",
			t.reserved+bytes)
	}
	t.reserved += bytes
	c.memory.Resize(c.memory.Bytes() + bytes)
	return nil
}

// checkPinned returns an error if the incomplete messages of a user without room need more memory than any single
// message can. The connection that has the user's turn would otherwise grow without a limit, by interleaving messages
// on many channels, or by scattering a message over mostly unused buffers.
func (c *conn) checkPinned() error {
	const slack = 1 << 20
	if c.pinned <= slack || !c.InputOverBudget() {
		return nil
	}
	received := 0
	for _, ch := range c.partial {
		received = max(received, ch.content.got)
	}
	if c.pinned <= 2*received+slack {
		return nil
	}
	return amqp.Errorf(amqp.ResourceError,
		"%d incomplete messages need %d bytes, which exceeds the user's memory budget (warren.budget.buffers)",
		len(c.partial), c.pinned)
}
