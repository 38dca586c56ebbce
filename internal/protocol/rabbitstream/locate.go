package rabbitstream

import (
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
)

// locate returns the nodes of a stream for this client, as Directory.Locate does.
//
// The Java client has a quirk: as guest on localhost it connects to its first address, whatever it is told, and tries
// for ever to find the leader there. So its locator, the connection that asks, is told that this node is the leader.
func (c *conn) locate(q *broker.Queue) (leader protocol.Address, ok bool, replicas []protocol.Address) {
	d := c.srv.opt.Directory
	leader, ok, replicas = d.Locate(q, c.Conn)
	if ok && strings.HasPrefix(c.ClientName(), "rabbitmq-stream-locator") && c.User() == "guest" {
		if self := d.Self(c.Conn); self.Host == "localhost" {
			return self, true, nil
		}
	}
	return leader, ok, replicas
}
