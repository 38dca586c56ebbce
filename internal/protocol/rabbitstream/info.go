package rabbitstream

import (
	"maps"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// This file describes a connection for the management API, the metrics and events. All fields read here are immutable,
// atomic, or guarded by the outbox's mutex, so inspecting a connection never waits for its reader.

// counts are the message counters of a publisher. A sub-entry batch counts with all its messages.
type counts struct{ published, confirmed, errored int64 }

// countPublished counts messages for the connection. All of them expect a confirm. c.Out is locked.
func (c *conn) countPublished(messages int64) {
	c.Counts.Published += messages
	c.Counts.Expecting += messages
}

// Connection implements connection.Client.
func (c *conn) Connection() connection.Info {
	info := c.Session.Connection()
	if info.State == "blocking" { // RabbitMQ's stream connections have no such state
		info.State = "running"
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	info.Publishers, info.Subscriptions = len(c.publishers), len(c.subscriptions)
	return info
}

// tableOf converts properties. Of a repeated name it keeps the last value, as Properties.Lookup does.
func tableOf(properties wire.Properties) (t amqp.Table) {
	for _, p := range slices.Backward(properties) {
		t = append(t, amqp.Field{Name: p.Name, Value: p.Value})
	}
	t = t.Unique()
	slices.Reverse(t)
	return t
}

// Publishers implements broker.StreamClient.
func (c *conn) Publishers() (all []connection.PublisherInfo) {
	peer := c.PeerInfo()
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.publishers)) {
		p := c.publishers[id]
		all = append(all, connection.PublisherInfo{
			Peer: peer, ID: int(id), Stream: p.use.q.Config().Name, Reference: p.reference,
			Published: p.counts.published, Confirmed: p.counts.confirmed, Errored: p.counts.errored,
		})
	}
	return all
}

// Subscriptions implements broker.StreamClient.
func (c *conn) Subscriptions() (all []connection.SubscriptionInfo) {
	c.Out.Lock()
	subscriptions := maps.Clone(c.subscriptions)
	c.Out.Unlock()
	for _, id := range slices.Sorted(maps.Keys(subscriptions)) {
		all = append(all, subscriptions[id].info())
	}
	return all
}

func (s *subscription) info() connection.SubscriptionInfo {
	info := connection.SubscriptionInfo{ConsumerInfo: s.consumer(), ID: int(s.id)}
	if s.member != nil {
		info.Group = connection.Membership{Name: s.member.Group, Partition: s.member.Partition, Joined: s.since}
	}
	s.c.Out.Lock()
	defer s.c.Out.Unlock()
	info.Credit, info.Delivered = s.credit, s.delivered
	info.Active = s.reading != nil
	if info.Active {
		info.Position.Offset, info.Position.Lag = s.reading.Position()
	}
	return info
}

// consumer returns the immutable part of the description of s.
func (s *subscription) consumer() connection.ConsumerInfo {
	return connection.ConsumerInfo{
		Peer: s.c.PeerInfo(), Queue: s.use.q.Config().Name, Tag: "stream.subid-" + strconv.Itoa(int(s.id)),
		Arguments: tableOf(s.properties), Single: s.member != nil, Stream: true,
	}
}

// emitEvent counts a subscription that is added or removed, and publishes its event.
func (s *subscription) emitEvent(added bool) {
	service, info := s.c.srv.service, s.consumer()
	if added {
		service.Counters.Consumers.Add(1)
		service.Broker.Events.ConsumerCreated(s.c, &info)
	} else {
		service.Counters.Consumers.Add(-1)
		service.Broker.Events.ConsumerDeleted(s.c, &info)
	}
}

// counted counts a code that is about to be sent, and returns it.
func (c *conn) counted(code wire.Code) wire.Code {
	if code != wire.OK {
		c.srv.service.Counters.Errors[code].Add(1)
	}
	return code
}

// Wrote implements transport.Handler.
func (c *conn) Wrote(n int) {
	c.Session.Wrote(n)
	c.closeWriteIfAnswered()
}
