package clients

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

func listConsumers(r *rest.Request) error {
	all := []connection.ConsumerInfo{}
	for _, c := range Accessible(r) {
		all = append(all, connection.ConsumersOf(c)...)
	}
	return rest.WriteMergedList(r, view.Source[connection.ConsumerInfo]{
		Items: all,
		Put:   rest.WithRequest(r, writeConsumer),
	})
}

// ConsumersOf returns the consumers of a queue that are connected to this node, whoever their users are.
func ConsumersOf(r *rest.Request, q *broker.Queue) (out []connection.ConsumerInfo) {
	cfg := q.Config()
	// A stream counts only the consumers that wait on the leader.
	if q.StatsSnapshot().Consumers == 0 && !q.IsStream() {
		return nil
	}
	for _, c := range r.Broker().Clients.All() {
		if c.VHost() != cfg.VHost {
			continue
		}
		for _, cons := range connection.ConsumersOf(c) {
			if cons.Queue == cfg.Name {
				out = append(out, cons)
			}
		}
	}
	return out
}

// WriteConsumers writes the member consumer_details: this node's consumers, and then the decoded JSON of remote
// consumers.
func WriteConsumers(r *rest.Request, e *view.Encoder, all []connection.ConsumerInfo, remote ...any) {
	if !e.Array("consumer_details") {
		return
	}
	for _, c := range all {
		e.Object("")
		writeConsumer(r, e, c)
		e.End()
	}
	for _, c := range remote {
		e.Value("", c)
	}
	e.End()
}

func writeConsumer(r *rest.Request, e *view.Encoder, c connection.ConsumerInfo) {
	e.Table("arguments", connection.Abridge(c.Arguments))
	e.Bool("ack_required", c.AckRequired)
	// A quirk of RabbitMQ's: in AMQP 0-9-1 a consumer of a stream is never active, though its activity_status is "up".
	e.Bool("active", c.Active && (!c.Stream || c.Channel == 0 || c.Credited))
	e.String("activity_status", activityStatus(&c))
	if e.Object("channel_details") {
		if r.CanSeeClientsOf(c.User) { // as in RabbitMQ, a queue shows the other members to every user of the vhost
			WriteClientName(e, c.ClientName)
		}
		e.String("connection_name", c.Connection)
		if c.Channel == 0 {
			e.String("name", "")
		} else {
			e.String("name", c.ChannelName())
		}
		e.String("node", r.Node())
		e.Int("number", int64(c.Channel))
		e.String("peer_host", c.PeerHost)
		e.Int("peer_port", int64(c.PeerPort))
		e.String("user", c.User)
		e.End()
	}
	e.String("consumer_tag", c.Tag)
	if c.Timeout > 0 {
		e.Int("consumer_timeout", c.Timeout.Milliseconds())
	} else {
		e.Null("consumer_timeout")
	}
	if c.Credited { // Warren's own
		e.Int("credit", c.Credit)
	}
	e.Bool("exclusive", c.Exclusive)
	if c.Stream { // Warren's own
		if c.Single && e.Object("group") {
			e.Int("joined_at", c.Group.Joined.UnixMicro())
			e.String("name", c.Group.Name)
			e.Int("partition_index", int64(c.Group.Partition))
			e.End()
		}
		e.Int("offset", int64(c.Position.Offset))
		e.Int("offset_lag", int64(c.Position.Lag))
	}
	if c.AckRequired { // Warren's own
		e.Int("messages_unacknowledged", int64(c.Unacked.Count))
	}
	if c.Unacked.Count > 0 { // Warren's own
		e.Int("oldest_unacknowledged_age", statistics.Age(c.Unacked.Since.UnixMilli()))
	}
	e.Int("prefetch_count", int64(c.Prefetch))
	writeQueueName(e, c.VHost, c.Queue)
}

func activityStatus(c *connection.ConsumerInfo) string {
	switch {
	case !c.Active:
		return "waiting"
	case c.Single:
		return "single_active"
	}
	return "up"
}

func writeQueueName(e *view.Encoder, vhost, name string) {
	if e.Object("queue") {
		e.String("name", name)
		e.String("vhost", vhost)
		e.End()
	}
}
