package clients

import (
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func listChannels(r *rest.Request) error {
	var all []connection.ChannelInfo
	for _, c := range Accessible(r) {
		all = append(all, connection.ListedChannels(c)...)
	}
	return writeChannels(r, all)
}

func listConnectionChannels(r *rest.Request, c connection.Client) error {
	return writeChannels(r, connection.ListedChannels(c))
}

func writeChannels(r *rest.Request, all []connection.ChannelInfo) error {
	return rest.WriteMergedList(r, view.Source[connection.ChannelInfo]{
		Items: all,
		Name:  func(c connection.ChannelInfo) string { return c.Name() },
		Put:   func(e *view.Encoder, c connection.ChannelInfo) { WriteChannel(r, e, &c) },
	})
}

func getChannel(r *rest.Request) error {
	for _, c := range r.Broker().Clients.All() {
		for _, ch := range connection.ListedChannels(c) {
			if ch.Name() != r.Param("channel") {
				continue
			}
			if !canAccessOthers(r) && c.User() != r.User.UserName {
				return errNotOwner
			}
			return r.WriteObject(func(e *view.Encoder) {
				WriteChannel(r, e, &ch)
				WriteConsumers(r, e, ch.Consumers)
				e.EmptyArrays("deliveries", "publishes")
			})
		}
	}
	return rest.ErrNotFound
}

// WriteChannel writes the members of a channel of this node.
func WriteChannel(r *rest.Request, e *view.Encoder, c *connection.ChannelInfo) {
	e.Int("acks_uncommitted", int64(c.UncommittedAcks))
	e.Bool("confirm", c.Confirm)
	if e.Object("connection_details") {
		WriteClientName(e, c.ClientName)
		e.String("name", c.Connection)
		e.String("peer_host", c.PeerHost)
		e.Int("peer_port", int64(c.PeerPort))
		e.End()
	}
	e.Int("consumer_count", int64(len(c.Consumers)))
	e.Int("global_prefetch_count", int64(c.GlobalPrefetch))
	statistics.WriteIdle(e, &c.Statistics)
	r.Stats.WriteMessageStats(e, &c.Statistics, statistics.Publishes, statistics.Deliveries)
	e.Int("messages_unacknowledged", int64(c.Unacked))
	e.Int("messages_uncommitted", int64(c.UncommittedMessages))
	e.Int("messages_unconfirmed", int64(c.Unconfirmed))
	e.String("name", c.Name())
	e.String("node", r.Node())
	e.Int("number", int64(c.Number))
	e.Int("pending_raft_commands", 0)
	e.Int("prefetch_count", int64(c.Prefetch))
	e.String("state", c.State)
	e.Bool("transactional", c.Transactional)
	e.String("user", c.User)
	e.String("user_who_performed_action", c.User)
	e.String("vhost", c.VHost)
}
