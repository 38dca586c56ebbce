package rabbitstream

import (
	"cmp"

	"github.com/warrenmq/warren/internal/broker/connection"
)

// ApplyRevocation implements protocol.Handler: it ends the use of each stream for which a permission is lost. A
// MetadataUpdate concerns a whole stream, so the client has to declare the publishers or subscriptions again that it
// may still have there.
func (c *conn) ApplyRevocation(r connection.Revocation) {
	if c.phase != open {
		return
	}
	for q, u := range c.uses {
		name := q.Config().Name
		if refusal := cmp.Or(r.Read[name], r.Write[name]); refusal != nil {
			u.evict()
			c.Warn("publishers and subscriptions ended", refusal.Error())
		}
	}
}
