package rabbitstream

import (
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/transport"
)

// This file describes a connection for the management API, the metrics and events. All fields read here are immutable,
// atomic, or guarded by the outbox's mutex, so inspecting a connection never waits for its reader.

var protocol = broker.Protocol{Name: "stream", Term: "stream"}

// counts are the message counters of a connection or a publisher. A sub-entry batch counts with all its messages.
type counts struct{ published, confirmed, errored int64 }

// Name implements broker.Client.
func (c *conn) Name() string { return c.name }

// VHost implements broker.Client.
func (c *conn) VHost() string { return c.vhost.Name }

// User implements broker.Client.
func (c *conn) User() string { return c.user.UserName }

// Channels implements broker.Client. The protocol has none.
func (*conn) Channels() []broker.ChannelInfo { return nil }

// Connection implements broker.Client.
func (c *conn) Connection() broker.ConnectionInfo {
	info := broker.ConnectionInfo{
		Protocol: protocol, ID: c.ID, Name: c.name, VHost: c.vhost.Name, User: c.user.UserName, State: "running",
		Mechanism: c.user.Mechanism(), TLS: c.TLS(), ConnectedAt: c.Since, Heartbeat: c.heartbeat, FrameMax: c.frameMax,
		Properties: tableOf(c.properties), Login: c.user,
	}
	if c.Closing() {
		info.State = "closing"
	} else if c.holding.Load() {
		info.State = "blocked"
	}
	info.PeerHost, info.PeerPort = transport.HostPort(c.Remote)
	info.Host, info.Port = transport.HostPort(c.Local)
	c.Out.Lock()
	defer c.Out.Unlock()
	info.WaitingBytes, info.Publishers, info.Subscriptions = c.Out.Size(), len(c.publishers), len(c.subscriptions)
	info.Statistics = c.numbers.Snapshot(c.srv.opt.Broker.Tick())
	info.Statistics.Values = c.values()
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

func (c *conn) peer() broker.Peer {
	p := broker.Peer{Connection: c.name, VHost: c.vhost.Name, User: c.user.UserName}
	p.PeerHost, p.PeerPort = transport.HostPort(c.Remote)
	return p
}

// Publishers implements broker.StreamClient.
func (c *conn) Publishers() (all []broker.PublisherInfo) {
	peer := c.peer()
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.publishers)) {
		p := c.publishers[id]
		all = append(all, broker.PublisherInfo{
			Peer: peer, ID: int(id), Stream: p.use.q.Config().Name, Reference: p.reference,
			Published: p.counts.published, Confirmed: p.counts.confirmed, Errored: p.counts.errored,
		})
	}
	return all
}

// Subscriptions implements broker.StreamClient.
func (c *conn) Subscriptions() (all []broker.SubscriptionInfo) {
	c.Out.Lock()
	subscriptions := maps.Clone(c.subscriptions)
	c.Out.Unlock()
	for _, id := range slices.Sorted(maps.Keys(subscriptions)) {
		all = append(all, subscriptions[id].info())
	}
	return all
}

func (s *subscription) info() broker.SubscriptionInfo {
	info := broker.SubscriptionInfo{ConsumerInfo: s.consumer(), ID: int(s.id)}
	if s.member != nil {
		info.Group = broker.Membership{Name: s.member.Group, Partition: s.member.Partition, Joined: s.since}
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
func (s *subscription) consumer() broker.ConsumerInfo {
	return broker.ConsumerInfo{
		Peer: s.c.peer(), Queue: s.use.q.Config().Name, Tag: "stream.subid-" + strconv.Itoa(int(s.id)),
		Arguments: tableOf(s.properties), Single: s.member != nil, Stream: true,
	}
}

// tell counts a subscription that is added or removed, and publishes its event.
func (s *subscription) tell(added bool) {
	b, info := s.c.srv.opt.Broker, s.consumer()
	if added {
		b.StreamCounts().Subscriptions.Add(1)
		b.EmitConsumerCreated(s.c, &info)
	} else {
		b.StreamCounts().Subscriptions.Add(-1)
		b.EmitConsumerDeleted(s.c, &info)
	}
}

// counted counts a code that is about to be sent, and returns it.
func (c *conn) counted(code wire.Code) wire.Code {
	if code != wire.OK {
		c.srv.opt.Broker.StreamCounts().Codes[code].Add(1)
	}
	return code
}

// values returns the connection's numbers. c.Out is locked.
func (c *conn) values() stats.Values {
	n := &c.counts
	v := stats.Values{
		stats.Publish: n.published, stats.Expecting: n.published, stats.Confirm: n.confirmed,
		stats.Publishers: int64(len(c.publishers)),
	}
	v[stats.ReadBytes], v[stats.Reads], v[stats.WrittenBytes], v[stats.Writes] = c.Traffic()
	return v
}

// Collect implements stats.Source.
func (c *conn) Collect(to *stats.Collector) {
	c.reported.Store(false)
	c.Out.Lock()
	v := c.values()
	c.Out.Unlock()
	change := to.Set(c.numbers, &v)
	c.vhost.SumStream(&change)
}

// Wrote implements transport.Handler.
func (c *conn) Wrote(n int) {
	if n > len(heartbeat) {
		c.active()
	}
	c.checkOwing()
}

// active notifies the collector that the numbers have changed, unless that is already done.
func (c *conn) active() {
	if c.numbers != nil && !c.reported.Load() && c.reported.CompareAndSwap(false, true) {
		c.srv.opt.Broker.Active(c.numbers)
	}
}

// tellLogin counts and publishes the outcome of a login. user and err are the results of Login.
func (c *conn) tellLogin(mechanism string, user *auth.Session, err error) {
	l := broker.Login{Protocol: protocol, Connection: c.name, Mechanism: mechanism, TLS: c.secure}
	l.PeerHost, l.PeerPort = transport.HostPort(c.Remote)
	l.Host, _ = transport.HostPort(c.Local)
	counts := c.srv.opt.Broker.StreamCounts()
	counts.Logins.Add(1)
	if refused := (*auth.LoginError)(nil); errors.As(err, &refused) {
		counts.Refused.Add(1)
		l.User, l.Refused = refused.User, refused.Reason
	} else {
		l.User = user.UserName
	}
	c.srv.opt.Broker.EmitLogin(&l)
}
