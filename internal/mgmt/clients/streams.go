package clients

import (
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// This file has the calls of RabbitMQ's plugin rabbitmq_stream_management that describe clients of the stream protocol.

var listStreamConnections = ListOf(func(*view.Encoder, connection.StreamClient) {})

// onStreamClient executes the request on the node that has the path's connection, which must speak the stream protocol
// and be in the path's vhost.
func onStreamClient(do func(*rest.Request, connection.StreamClient) error) rest.Handler {
	return onClient(func(r *rest.Request, c connection.Client) error {
		if s, ok := c.(connection.StreamClient); ok && c.VHost() == r.VHost.Name {
			return do(r, s)
		}
		return rest.ErrNotFound
	})
}

func getStreamConnection(r *rest.Request, c connection.StreamClient) error {
	return getConnection(r, c)
}

func closeStreamConnection(r *rest.Request, c connection.StreamClient) error {
	return closeConnection(r, c)
}

func listConnectionPublishers(r *rest.Request, c connection.StreamClient) error {
	return rest.WriteList(r, view.Source[connection.PublisherInfo]{
		Items: c.Publishers(),
		Put:   rest.WithRequest(r, writePublisher),
	})
}

func listConnectionSubscriptions(r *rest.Request, c connection.StreamClient) error {
	return rest.WriteList(r, view.Source[connection.SubscriptionInfo]{
		Items: c.Subscriptions(),
		Put:   rest.WithRequest(r, writeSubscription),
	})
}

func listStreamPublishers(r *rest.Request) error {
	stream := ""
	if r.HasParam("queue") {
		if _, err := r.Queue(); err != nil {
			return err
		}
		stream = r.Param("queue")
	}
	var all []connection.PublisherInfo
	for _, c := range accessibleOf[connection.StreamClient](r) {
		for _, p := range c.Publishers() {
			if stream == "" || p.Stream == stream {
				all = append(all, p)
			}
		}
	}
	return rest.WriteMergedList(r, view.Source[connection.PublisherInfo]{
		Items: all,
		Put:   rest.WithRequest(r, writePublisher),
	})
}

func listStreamConsumers(r *rest.Request) error {
	var all []connection.SubscriptionInfo
	for _, c := range accessibleOf[connection.StreamClient](r) {
		all = append(all, c.Subscriptions()...)
	}
	return rest.WriteMergedList(r, view.Source[connection.SubscriptionInfo]{
		Items: all,
		Put:   rest.WithRequest(r, writeSubscription),
	})
}

func writePublisher(r *rest.Request, e *view.Encoder, p connection.PublisherInfo) {
	e.Int("confirmed", p.Confirmed)
	writeConnectionDetails(r, e, &p.Peer)
	e.Int("errored", p.Errored)
	e.Int("published", p.Published)
	e.Int("publisher_id", int64(p.ID))
	writeQueueName(e, p.VHost, p.Stream)
	e.String("reference", p.Reference)
}

func writeSubscription(r *rest.Request, e *view.Encoder, s connection.SubscriptionInfo) {
	e.Bool("active", s.Active)
	e.String("activity_status", activityStatus(&s.ConsumerInfo))
	writeConnectionDetails(r, e, &s.Peer)
	e.Int("consumed", s.Delivered)
	e.Int("credits", s.Credit)
	e.Int("offset", int64(s.Position.Offset))
	e.Int("offset_lag", int64(s.Position.Lag))
	e.Table("properties", connection.Abridge(s.Arguments))
	writeQueueName(e, s.VHost, s.Queue)
	e.Int("subscription_id", int64(s.ID))
}

func writeConnectionDetails(r *rest.Request, e *view.Encoder, p *connection.Peer) {
	if e.Object("connection_details") {
		WriteClientName(e, p.ClientName)
		e.String("name", p.Connection)
		e.String("node", r.Node())
		e.String("peer_host", p.PeerHost)
		e.Int("peer_port", int64(p.PeerPort))
		e.String("user", p.User)
		e.End()
	}
}
