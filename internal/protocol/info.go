package protocol

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// This file describes a session for the management API and the metrics. Any goroutine may call its exported methods
// after Open. All fields read here are immutable, atomic, or guarded by Out, so they never wait for the reader.

// Name implements broker.Client.
func (s *Session) Name() string { return s.name }

// VHost implements broker.Client.
func (s *Session) VHost() string { return s.vhost.Name }

// User implements broker.Client.
func (s *Session) User() string { return s.user.UserName }

// PeerInfo returns the part of a consumer's or a publisher's description that identifies the connection.
func (s *Session) PeerInfo() broker.Peer {
	p := broker.Peer{Connection: s.name, VHost: s.vhost.Name, User: s.user.UserName}
	p.PeerHost, p.PeerPort = transport.HostPort(s.Remote)
	return p
}

// Connection implements broker.Client.
func (s *Session) Connection() broker.ConnectionInfo {
	info := broker.ConnectionInfo{
		Protocol: s.service.spec.Protocol, ID: s.ID, Name: s.name, VHost: s.vhost.Name, User: s.user.UserName,
		State: s.state(), Mechanism: s.user.Mechanism(), Login: s.user, TLS: s.TLS(),
		ConnectedAt: s.Since, Heartbeat: s.Heartbeat, FrameMax: s.FrameMax, ChannelMax: s.ChannelMax,
		Properties: s.Properties,
	}
	info.PeerHost, info.PeerPort = transport.HostPort(s.Remote)
	info.Host, info.Port = transport.HostPort(s.Local)
	s.Out.Lock()
	defer s.Out.Unlock()
	info.Channels = len(s.channels)
	info.WaitingBytes = s.Out.Size()
	info.Statistics = s.statistics.Snapshot(s.service.Broker.Tick())
	info.Statistics.Values = s.values()
	return info
}

// state returns the connection's state, in RabbitMQ's terms.
func (s *Session) state() string {
	switch {
	case s.Closing():
		return "closing"
	case !s.service.Broker.Alarms.Blocked():
		return "running"
	case s.holding.Load():
		return "blocked"
	}
	return "blocking" // its next publish will be blocked
}

// Channels implements broker.Client.
func (s *Session) Channels() []broker.ChannelInfo {
	peer := s.PeerInfo()
	s.Out.Lock()
	all := make([]broker.ChannelInfo, 0, len(s.channels))
	var consumers []*Consumer // in the order of all
	for _, ch := range s.channels {
		info := ch.info(peer)
		for _, c := range ch.Deliveries.consumers {
			info.Consumers = append(info.Consumers, c.infoWithGroup(peer))
			consumers = append(consumers, c)
		}
		all = append(all, info)
	}
	s.Out.Unlock()
	for _, info := range all {
		for i := range info.Consumers {
			to, c := &info.Consumers[i], consumers[0]
			to.Active = c.queue.IsActive(&c.inQueue)
			to.Position.Offset, to.Position.Lag, to.Stream = c.inQueue.Position()
			consumers = consumers[1:]
		}
		slices.SortFunc(info.Consumers, func(a, b broker.ConsumerInfo) int { return cmp.Compare(a.Tag, b.Tag) })
	}
	slices.SortFunc(all, func(a, b broker.ChannelInfo) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// info describes the channel without its consumers. Out is locked.
func (ch *Channel) info(peer broker.Peer) broker.ChannelInfo {
	d := &ch.Deliveries
	info := broker.ChannelInfo{
		Connection: peer.Connection, VHost: peer.VHost, User: peer.User,
		PeerHost: peer.PeerHost, PeerPort: peer.PeerPort,
		Number: int(ch.id), State: "running",
		Confirm: ch.mode == confirming, Transactional: ch.mode == transactional,
		Prefetch: d.prefetch, GlobalPrefetch: d.shared.limit,
		Unacked: d.unacked.left, Unconfirmed: ch.Publisher.confirms.n,
		UncommittedMessages: ch.uncommitted.publishes, UncommittedAcks: ch.uncommitted.settlements,
	}
	if ch.ended {
		info.State = "closing"
	}
	info.Statistics.Now = ch.session.service.Broker.Tick()
	if ch.statistics != nil {
		info.Statistics = ch.statistics.Snapshot(info.Statistics.Now)
	}
	info.Statistics.Values = ch.counts.values()
	return info
}

// info describes the consumer, without what its queue knows. Out is locked.
func (c *Consumer) info(peer broker.Peer) broker.ConsumerInfo {
	ch, qc, cfg := c.Channel(), &c.inQueue, c.queue.Config()
	return broker.ConsumerInfo{
		Peer: peer, Channel: int(ch.id), Queue: cfg.Name, Tag: qc.Tag,
		Exclusive: qc.Exclusive, AckRequired: !qc.NoAck, Prefetch: qc.Prefetch, Arguments: qc.Args,
		Single:  cfg.SingleActive || qc.InGroup(),
		Timeout: ch.Deliveries.timeout(c.timeout, c.queue.Queue),
	}
}

// infoWithGroup is info with the consumer's group, if it has one.
func (c *Consumer) infoWithGroup(peer broker.Peer) broker.ConsumerInfo {
	info := c.info(peer)
	if c.inQueue.InGroup() {
		info.Group.Name, info.Group.Partition, info.Group.Joined = c.inQueue.Group()
	}
	return info
}
