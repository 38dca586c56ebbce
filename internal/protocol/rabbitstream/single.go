package rabbitstream

import (
	"errors"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// Single active consumer. The stream elects (stream.Member); this file is the dialogue with the client. An elected
// consumer gets nothing until it has answered where to begin, and the next one is not elected until a revoked one has
// answered, because it stores its offset first.

// An update is a ConsumerUpdate that the client has not answered.
type update struct {
	to     *subscription
	active bool
	at     time.Time
}

// updateTimeout is how long a client may take to answer a ConsumerUpdate, as in RabbitMQ.
const updateTimeout = time.Minute

// onElected is the Elected of s's member.
func (s *subscription) onElected(active bool) {
	c := s.c
	c.onReader(func() {
		if c.subscriptions[s.id] != s {
			return
		}
		s.elected = active
		s.stop()
		container.Put(&c.updates, c.correlation, update{s, active, time.Now()})
		c.sweepWanted.Store(true)
		var flag uint8
		if active {
			flag = 1
		}
		c.send(wire.Begin(nil, wire.ConsumerUpdate).U32(c.correlation).U8(s.id).U8(flag))
		c.correlation++
	})
}

// consumerUpdated handles the response to a ConsumerUpdate. It ignores one that nobody waits for.
func (c *conn) consumerUpdated(cmd *wire.Command) {
	u, asked := c.updates[cmd.Correlation]
	delete(c.updates, cmd.Correlation)
	switch s := u.to; {
	case !asked || c.subscriptions[s.id] != s:
	case !u.active:
		s.use.q.AsStream().Yield(s.member)
	case s.elected && s.reading == nil:
		at := cmd.Offset
		if at.Type == wire.None {
			at = s.offset
		}
		if s.start(at, nil) != nil {
			s.use.Gone()
		}
	}
}

// checkUpdates closes the connection if the client has not answered in time, so that its groups can go on.
func (c *conn) checkUpdates(now time.Time) {
	for id, u := range c.updates {
		switch {
		case c.subscriptions[u.to.id] != u.to:
			delete(c.updates, id)
		case now.Sub(u.at) >= updateTimeout:
			c.hangUp(errors.New("no response to ConsumerUpdate"))
		default:
			c.sweepWanted.Store(true)
		}
	}
}
