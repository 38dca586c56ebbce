package clients

import (
	"fmt"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// This file has the calls that describe the sessions and links of AMQP 1.0. The members are those of RabbitMQ 4.2.

// sessionsOf returns the sessions of a connection; none if it speaks another protocol.
func sessionsOf(c connection.Client) []connection.SessionInfo {
	if c, ok := c.(connection.SessionClient); ok {
		return c.Sessions()
	}
	return nil
}

func listSessions(r *rest.Request) error {
	var all []connection.SessionInfo
	for _, c := range Accessible(r) {
		all = append(all, sessionsOf(c)...)
	}
	return writeSessions(r, all)
}

func listConnectionSessions(r *rest.Request, c connection.Client) error {
	return writeSessions(r, sessionsOf(c))
}

func writeSessions(r *rest.Request, all []connection.SessionInfo) error {
	return rest.WriteMergedList(r, view.Source[connection.SessionInfo]{Items: all,
		Put: rest.WithRequest(r, writeSession)})
}

func writeSession(r *rest.Request, e *view.Encoder, s connection.SessionInfo) {
	e.Int("channel_number", int64(s.Channel))
	e.Int("handle_max", int64(s.HandleMax))
	e.Int("next_incoming_id", int64(s.NextIncomingID))
	e.Int("incoming_window", int64(s.IncomingWindow))
	e.Int("next_outgoing_id", int64(s.NextOutgoingID))
	e.Int("remote_incoming_window", int64(s.RemoteIncomingWindow))
	e.Int("remote_outgoing_window", int64(s.RemoteOutgoingWindow))
	e.Int("outgoing_unsettled_deliveries", int64(s.Unsettled))
	writeLinks(e, "incoming_links", s.Incoming, writeIncoming)
	writeLinks(e, "outgoing_links", s.Outgoing, writeOutgoing)

	// Warren's own
	if e.Object("connection_details") {
		WriteClientName(e, s.ClientName)
		e.String("name", s.Connection)
		e.End()
	}
	e.String("node", r.Node())
	e.String("user", s.User)
	e.String("vhost", s.VHost)
}

// writeLinks writes the links of one direction. writeOwn writes the members that only this direction has.
func writeLinks(
	e *view.Encoder, name string, all []connection.LinkInfo, writeOwn func(*view.Encoder, *connection.LinkInfo),
) {
	for _, l := range view.Objects(e, name, all) {
		e.Int("handle", int64(l.Handle))
		e.String("link_name", connection.AbridgeText(l.Name))
		writeOwn(e, &l)
		if l.MessageSizeMax == 0 {
			e.String("max_message_size", "unlimited")
		} else {
			e.Uint("max_message_size", l.MessageSizeMax)
		}
		e.Int("delivery_count", int64(l.DeliveryCount))
		e.Int("credit", l.Credit)
		e.String("kind", l.Kind) // Warren's own
	}
}

func writeIncoming(e *view.Encoder, l *connection.LinkInfo) {
	e.String("snd_settle_mode", l.SettleMode)
	e.StringOrNull("target_address", connection.AbridgeText(l.Address))
	e.Int("unconfirmed_messages", int64(l.Unsettled))
}

func writeOutgoing(e *view.Encoder, l *connection.LinkInfo) {
	e.StringOrNull("source_address", connection.AbridgeText(l.Address))
	e.String("queue_name", l.Queue)
	e.Bool("send_settled", l.SettleMode == "settled")
	e.Int("unsettled_deliveries", int64(l.Unsettled)) // Warren's own
	const filterMax = 4 << 10                         // bytes
	filters := amqp10.Map{{Key: "…", Value: fmt.Sprintf("filters of %d bytes are not shown", len(l.Filter))}}
	if len(l.Filter) <= filterMax {
		decoded, _ := amqp10.Decode(l.Filter) // the broker has encoded the map
		filters, _ = decoded.(amqp10.Map)
	}
	for _, f := range view.Objects(e, "filter", filters) {
		described, ok := f.Value.(amqp10.Described)
		if !ok {
			described.Value = f.Value
		}
		e.AMQP10("name", f.Key)
		e.AMQP10("descriptor", described.Descriptor)
		e.AMQP10("value", described.Value)
	}
}
