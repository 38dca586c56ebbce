package amqp091

import "github.com/warrenmq/warren/internal/broker"

// Tap implements broker.Tapped for publishes, which belong to the channel of the last frame.
func (c *conn) Tap() broker.Tap { return c.recent.Tap() }

// Tap implements broker.Tapped.
func (ch *channel) Tap() broker.Tap {
	c := ch.conn
	return broker.Tap{Connection: c.name, Client: c.givenName(), Channel: ch.id, User: c.user.UserName}
}
