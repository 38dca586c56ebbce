package amqp091

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// This file describes a connection for the management API and the metrics. All fields read here are immutable, atomic,
// or guarded by the outbox's mutex, so inspecting a connection never waits for its reader.

var protocol = broker.Protocol{Name: "AMQP 0-9-1", Term: "{0,9,1}"}

// Name implements broker.Client.
func (c *conn) Name() string { return c.name }

// VHost implements broker.Client.
func (c *conn) VHost() string { return c.vhost.Name }

// User implements broker.Client.
func (c *conn) User() string { return c.user.UserName }

// Connection implements broker.Client.
func (c *conn) Connection() broker.ConnectionInfo {
	info := broker.ConnectionInfo{
		Protocol: protocol, ID: c.ID, Name: c.name, VHost: c.vhost.Name, User: c.user.UserName,
		State: c.state(), Mechanism: c.user.Mechanism(), Login: c.user,
		ConnectedAt: c.Since, Heartbeat: c.heartbeat, FrameMax: c.frameMax, ChannelMax: c.channelMax,
		Properties: c.properties,
	}
	info.PeerHost, info.PeerPort = transport.HostPort(c.Remote)
	info.Host, info.Port = transport.HostPort(c.Local)
	info.TLS = c.TLS()
	c.Out.Lock()
	defer c.Out.Unlock()
	info.Channels = len(c.channels)
	info.WaitingBytes = c.Out.Size()
	info.Statistics = c.numbers.Snapshot(c.srv.opt.Broker.Tick())
	info.Statistics.Values = c.values()
	return info
}

// state returns the connection's state, in RabbitMQ's terms.
func (c *conn) state() string {
	switch {
	case c.Closing():
		return "closing"
	case c.parked.Load() && c.srv.opt.Broker.Alarms.Blocked():
		return "blocked"
	case c.srv.opt.Broker.Alarms.Blocked():
		return "blocking" // its next publish will be blocked
	}
	return "running"
}

// Channels implements broker.Client.
func (c *conn) Channels() []broker.ChannelInfo {
	host, port := transport.HostPort(c.Remote)
	c.Out.Lock()
	all := make([]broker.ChannelInfo, 0, len(c.channels))
	var consumers []*consumer // in the order of all
	for _, ch := range c.channels {
		info := broker.ChannelInfo{
			Connection: c.name, VHost: c.vhost.Name, User: c.user.UserName, PeerHost: host, PeerPort: port,
		}
		consumers = ch.describe(&info, consumers)
		all = append(all, info)
	}
	c.Out.Unlock()
	for _, info := range all {
		for i := range info.Consumers {
			to, cons := &info.Consumers[i], consumers[0]
			to.Active = cons.queue.Serves(&cons.Consumer)
			to.Position.Offset, to.Position.Lag, to.Stream = cons.Position()
			consumers = consumers[1:]
		}
		slices.SortFunc(info.Consumers, func(a, b broker.ConsumerInfo) int { return cmp.Compare(a.Tag, b.Tag) })
	}
	slices.SortFunc(all, func(a, b broker.ChannelInfo) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// describe fills in the channel's part of info, and appends the channel's consumers to consumers. conn.Out is locked.
func (ch *channel) describe(info *broker.ChannelInfo, consumers []*consumer) []*consumer {
	info.Number = int(ch.id)
	info.State = "running"
	if ch.ended {
		info.State = "closing"
	}
	info.Confirm, info.Transactional = ch.mode == confirming, ch.mode == transactional
	info.Prefetch, info.GlobalPrefetch = ch.prefetch, ch.shared.limit
	info.Unacked, info.Unconfirmed = ch.unacked.left, ch.confirms.n
	info.UncommittedMessages, info.UncommittedAcks = ch.held.publishes, ch.held.settles
	info.Statistics.Now = ch.conn.srv.opt.Broker.Tick()
	if ch.numbers != nil {
		info.Statistics = ch.numbers.Snapshot(info.Statistics.Now)
	}
	info.Statistics.Values = ch.counts.values()
	for _, cons := range ch.consumers {
		i := ch.consumerInfo(cons)
		i.PeerHost, i.PeerPort = info.PeerHost, info.PeerPort
		if cons.InGroup() {
			i.Group.Name, i.Group.Partition, i.Group.Joined = cons.Group()
		}
		info.Consumers = append(info.Consumers, i)
		consumers = append(consumers, cons)
	}
	return consumers
}

// consumerInfo describes a consumer, except for the client's address. The caller is the reader, or has locked conn.Out.
func (ch *channel) consumerInfo(c *consumer) broker.ConsumerInfo {
	q := c.queue.Config()
	return broker.ConsumerInfo{
		Peer:    broker.Peer{Connection: ch.conn.name, VHost: q.VHost, User: ch.conn.user.UserName},
		Channel: int(ch.id), Queue: q.Name, Tag: c.Tag,
		Exclusive: c.Exclusive, AckRequired: !c.NoAck, Prefetch: c.Prefetch, Arguments: c.Args,
		Single:  q.SingleActive || c.InGroup(),
		Timeout: ch.timeout(c.timeout, c.queue.Queue, ch.conn.srv.opt.ConsumerTimeout),
	}
}

// Close implements broker.Client.
func (c *conn) Close(reason string) {
	c.Interrupt(func() { c.fail(amqp.Errorf(amqp.ConnectionForced, "%s", reason)) })
	if !c.Closing() {
		c.CloseIn(closeTimeout) // a reader that waits for a queue does not run the interrupt
	}
}

var _ broker.Client = (*conn)(nil)
