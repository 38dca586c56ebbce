package mqtt

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
)

// connInfo describes a connection at one moment. It is zero before the CONNACK.
type connInfo struct {
	persistent, hasWill bool
	expiry              uint32   // Session Expiry Interval, in seconds
	shares              []string // the whole filters of the shared subscriptions
}

// info may be called by any goroutine.
func (c *conn) info() (info connInfo) {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.accepted {
		info.persistent, info.expiry, info.hasWill = c.persistent != nil, c.expiry, c.willNumber != 0
		for _, s := range c.shares {
			info.shares = append(info.shares, s.filter)
		}
	}
	return info
}

// clientProperties returns what operators see of a CONNECT: the client id, and the first user property of each name.
func clientProperties(clientID string, properties packet.Properties) amqp.Table {
	var user amqp.Table
	var names nameSet
	for v := range properties.All() {
		if v.Property == packet.UserProperty && len(v.Name) <= amqp.ShortMax && names.add(amqp.StringView(v.Name)) {
			user = append(user, amqp.Field{Name: string(v.Name), Value: string(v.Data)})
		}
	}
	all := amqp.Table{{Name: "client_id", Value: clientID}}
	if user != nil {
		all = append(all, amqp.Field{Name: "user_property", Value: user})
	}
	return all
}
