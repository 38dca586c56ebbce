package mgmt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// This file has the calls of RabbitMQ's plugin rabbitmq_stream_management that describe clients of the stream protocol.

// streamClients returns those of r.clients that speak the stream protocol.
func (r *request) streamClients() (out []broker.StreamClient) {
	for _, c := range r.clients() {
		if s, ok := c.(broker.StreamClient); ok {
			out = append(out, s)
		}
	}
	return out
}

func (r *request) streamConnections() error {
	return merged(r, view.Source[broker.StreamClient]{
		Items: r.streamClients(),
		Name:  broker.StreamClient.Name,
		Put:   func(e *view.Encoder, c broker.StreamClient) { r.putConnection(e, c) },
	})
}

// ofStreamClient executes the request on the node that has the path's connection, which must speak the stream protocol
// and be in the path's vhost.
func ofStreamClient(do func(*request, broker.StreamClient) error) func(*request) error {
	return anywhere(func(r *request) error {
		c, err := r.client()
		if err != nil {
			return err
		}
		if s, ok := c.(broker.StreamClient); ok && c.VHost() == r.vhost.Name {
			return do(r, s)
		}
		return errNotFound
	})
}

func (r *request) oneStreamConnection(broker.StreamClient) error { return r.oneConnection() }

func (r *request) closeStreamConnection(broker.StreamClient) error { return r.closeConnection() }

func (r *request) connectionPublishers(c broker.StreamClient) error {
	return list(r, view.Source[broker.PublisherInfo]{Items: c.Publishers(), Put: r.putPublisher})
}

func (r *request) connectionSubscriptions(c broker.StreamClient) error {
	return list(r, view.Source[broker.SubscriptionInfo]{Items: c.Subscriptions(), Put: r.putSubscription})
}

func (r *request) streamPublishers() error {
	stream := ""
	if r.path.arg("queue") >= 0 {
		if _, err := r.queue(); err != nil {
			return err
		}
		stream = r.arg("queue")
	}
	var all []broker.PublisherInfo
	for _, c := range r.streamClients() {
		for _, p := range c.Publishers() {
			if stream == "" || p.Stream == stream {
				all = append(all, p)
			}
		}
	}
	return merged(r, view.Source[broker.PublisherInfo]{Items: all, Put: r.putPublisher})
}

func (r *request) streamConsumers() error {
	var all []broker.SubscriptionInfo
	for _, c := range r.streamClients() {
		all = append(all, c.Subscriptions()...)
	}
	return merged(r, view.Source[broker.SubscriptionInfo]{Items: all, Put: r.putSubscription})
}

func (r *request) putPublisher(e *view.Encoder, p broker.PublisherInfo) {
	e.Int("confirmed", p.Confirmed)
	r.putPeer(e, &p.Peer)
	e.Int("errored", p.Errored)
	e.Int("published", p.Published)
	e.Int("publisher_id", int64(p.ID))
	putQueueName(e, p.VHost, p.Stream)
	e.String("reference", p.Reference)
}

func (r *request) putSubscription(e *view.Encoder, s broker.SubscriptionInfo) {
	e.Bool("active", s.Active)
	e.String("activity_status", activityStatus(&s.ConsumerInfo))
	r.putPeer(e, &s.Peer)
	e.Int("consumed", s.Delivered)
	e.Int("credits", s.Credit)
	e.Int("offset", int64(s.Position.Offset))
	e.Int("offset_lag", int64(s.Position.Lag))
	e.Table("properties", s.Arguments)
	putQueueName(e, s.VHost, s.Queue)
	e.Int("subscription_id", int64(s.ID))
}

func (r *request) putPeer(e *view.Encoder, p *broker.Peer) {
	if e.Object("connection_details") {
		e.String("name", p.Connection)
		e.String("node", r.srv.opt.Node)
		e.String("peer_host", p.PeerHost)
		e.Int("peer_port", int64(p.PeerPort))
		e.String("user", p.User)
		e.End()
	}
}
