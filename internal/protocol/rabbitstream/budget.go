package rabbitstream

import "github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"

// Approximate bytes of memory, see docs/reference/limits.md.
const (
	publisherOverhead    = 1 << 10
	subscriptionOverhead = 2 << 10
	propertyOverhead     = 64
)

func subscriptionFootprint(p wire.Properties) int64 {
	return int64(subscriptionOverhead + p.Size() + propertyOverhead*len(p))
}

// hasRoomFor reports whether the user's budget has room for a new publisher or subscription. The protocol's refusal has
// only a code, so the log gives the reason.
func (c *conn) hasRoomFor(bytes int64) bool {
	return c.HasMemory(bytes, "the user's new publishers and subscriptions are refused")
}
