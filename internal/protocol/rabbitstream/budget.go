package rabbitstream

import "github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"

// Approximate bytes of memory, see docs/limits.md.
const (
	publisherOverhead    = 1 << 10
	subscriptionOverhead = 2 << 10
	propertyOverhead     = 64
)

func propertiesFootprint(p wire.Properties) int { return p.Size() + propertyOverhead*len(p) }

func subscriptionFootprint(p wire.Properties) int64 {
	return int64(subscriptionOverhead + propertiesFootprint(p))
}

// hasRoomFor reports whether the user's budget has room for a new publisher or subscription. The protocol's refusal has
// only a code, so the log gives the reason.
func (c *conn) hasRoomFor(bytes int64) bool {
	account := c.memory.Account
	if bytes <= account.Room() {
		return true
	}
	account.Report("the user's new publishers and subscriptions are refused")
	return false
}
