package protocol

import (
	"cmp"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// This file describes a session for the management API and the metrics. Any goroutine may call its exported methods
// after Open. All fields read here are immutable, atomic, or guarded by Out, so they never wait for the reader.

// Name implements connection.Client.
func (s *Session) Name() string { return s.name }

// VHost implements connection.Client.
func (s *Session) VHost() string { return s.vhost.Name }

// User implements connection.Client.
func (s *Session) User() string { return s.user.UserName }

// PeerInfo returns the part of a consumer's or a publisher's description that identifies the connection.
func (s *Session) PeerInfo() connection.Peer {
	p := connection.Peer{Connection: s.name, ClientName: s.ClientName(), VHost: s.vhost.Name, User: s.user.UserName}
	p.PeerHost, p.PeerPort = transport.HostPort(s.Remote)
	return p
}

// Connection implements connection.Client.
func (s *Session) Connection() connection.Info {
	info := connection.Info{
		Protocol: s.protocol(), ID: s.ID, Name: s.name, VHost: s.vhost.Name, User: s.user.UserName,
		State: s.state(), Mechanism: s.user.Mechanism(), Login: s.user, TLS: s.TLS(),
		ConnectedAt: s.Since, Heartbeat: s.Heartbeat, FrameMax: s.FrameMax, ChannelMax: s.ChannelMax,
		Properties: s.Properties, Container: connection.AbridgeText(s.Container), ClientName: s.ClientName(),
	}
	info.PeerHost, info.PeerPort = transport.HostPort(s.Remote)
	info.Host, info.Port = transport.HostPort(s.Local)
	s.Out.Lock()
	defer s.Out.Unlock()
	if s.hasChannels() {
		info.Channels = s.channels.len()
	}
	info.WaitingBytes = s.Out.Size()
	info.Statistics = s.statistics.Snapshot(s.service.Broker.Totals.Now())
	info.Statistics.Values = s.values()
	return info
}

// protocol returns the names of the client's protocol.
func (s *Session) protocol() connection.Protocol {
	if s.OverWebSocket() {
		return s.service.spec.Protocol.OverWebSocket()
	}
	return s.service.spec.Protocol
}

// state returns the connection's state, in RabbitMQ's terms, except for throttled.
func (s *Session) state() string {
	switch {
	case s.Closing():
		return "closing"
	case !s.service.Broker.Alarms.Blocked() && s.recently(&s.throttledAt):
		return "throttled"
	case !s.service.Broker.Alarms.Blocked():
		return "running"
	case s.holding.Load():
		return "blocked"
	}
	return "blocking" // its next publish will be blocked
}

// Channels implements connection.Client.
func (s *Session) Channels() []connection.ChannelInfo {
	peer := s.PeerInfo()
	s.Out.Lock()
	all := make([]connection.ChannelInfo, 0, s.channels.len())
	var consumers []*Consumer // in the order of all
	for _, ch := range s.channels.all {
		info := ch.info(peer)
		held := ch.withUncommitted(ch.Deliveries.unacked.byHolder())
		for _, c := range ch.Deliveries.consumers.all {
			one := c.infoWithGroup(peer)
			for h := range c.holders() {
				one.Unacked = addUnacked(one.Unacked, held[h])
			}
			info.Consumers = append(info.Consumers, one)
			consumers = append(consumers, c)
		}
		info.WithoutConsumer = ch.Deliveries.withoutConsumer(held)
		all = append(all, info)
	}
	s.Out.Unlock()
	for _, info := range all {
		for i := range info.Consumers {
			to, c := &info.Consumers[i], consumers[0]
			to.Active = c.isActive()
			to.Position.Offset, to.Position.Lag, to.Stream = c.inQueue.Position()
			consumers = consumers[1:]
		}
		slices.SortFunc(info.Consumers, func(a, b connection.ConsumerInfo) int { return cmp.Compare(a.Tag, b.Tag) })
	}
	slices.SortFunc(all, func(a, b connection.ChannelInfo) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// EachChannel calls f for each channel that has not ended, in any order, with Out locked.
func (s *Session) EachChannel(f func(ChannelHandler)) {
	s.Out.Lock()
	defer s.Out.Unlock()
	for _, ch := range s.channels.all {
		if !ch.ended {
			f(ch.handler)
		}
	}
}

// A CreditUse is what the consumer with a Credit has from its queue.
type CreditUse struct {
	Queue     string // the present name
	Unsettled int
}

// CreditUses describes the channel's consumers with a Credit. Out is locked.
func (d *Deliveries) CreditUses() map[*Credit]CreditUse {
	uses, held := map[*Credit]CreditUse{}, d.unacked.byHolder()
	for _, c := range d.consumers.all {
		use := CreditUse{Queue: c.queue.Name()}
		for h := range c.holders() {
			use.Unsettled += held[h].Count
		}
		uses[c.credit] = use
	}
	return uses
}

// A holder is a consumer or the caller of basic.get, with the queue from which it has deliveries.
type holder struct {
	queue    *queue.Queue
	consumer uint8 // see unackedDelivery
}

// addUnacked returns the sum of two sets of deliveries.
func addUnacked(a, b connection.Unacked) connection.Unacked {
	if a.Count == 0 || b.Count > 0 && b.Since.Before(a.Since) {
		a.Since = b.Since
	}
	a.Count += b.Count
	return a
}

// byHolder sums up the unsettled deliveries. The result is nil if there are none.
func (u *unacked) byHolder() map[holder]connection.Unacked {
	if u.left == 0 {
		return nil
	}
	held := map[holder]connection.Unacked{}
	for i := 0; i < u.n; {
		first, start := u.at(i), i
		for i < u.n && u.at(i).queue == first.queue && u.at(i).consumer == first.consumer {
			i++ // deliveries come in batches, so the map is needed only once for many
		}
		if first.queue == nil {
			continue
		}
		h := holder{first.queue, first.consumer}
		sum, known := held[h]
		if !known {
			sum.Since = time.Unix(int64(first.at), 0)
		}
		sum.Count += i - start
		held[h] = sum
	}
	return held
}

// withUncommitted adds the deliveries that are settled only in the channel's transaction to held, which may be nil.
// Their queues still wait for these deliveries. Out is locked.
func (ch *Channel) withUncommitted(held map[holder]connection.Unacked) map[holder]connection.Unacked {
	if held == nil && len(ch.uncommitted.settlements) > 0 {
		held = map[holder]connection.Unacked{}
	}
	for _, one := range ch.uncommitted.settlements {
		if one.queue == nil {
			continue
		}
		h, at := holder{one.queue, one.consumer}, time.Unix(int64(one.at), 0)
		held[h] = addUnacked(held[h], connection.Unacked{Count: 1, Since: at})
	}
	return held
}

// withoutConsumer returns the part of held that belongs to no present consumer. It changes held. Out is locked.
func (d *Deliveries) withoutConsumer(held map[holder]connection.Unacked) map[string]connection.Unacked {
	for _, c := range d.consumers.all {
		for h := range c.holders() {
			delete(held, h)
		}
	}
	if len(held) == 0 {
		return nil
	}
	byQueue := map[string]connection.Unacked{}
	for h, u := range held {
		name := h.queue.Config().Name
		byQueue[name] = addUnacked(byQueue[name], u)
	}
	return byQueue
}

// info describes the channel without its consumers. Out is locked.
func (ch *Channel) info(peer connection.Peer) connection.ChannelInfo {
	d := &ch.Deliveries
	info := connection.ChannelInfo{
		Connection: peer.Connection, ClientName: peer.ClientName, VHost: peer.VHost, User: peer.User,
		PeerHost: peer.PeerHost, PeerPort: peer.PeerPort,
		Number: ch.shownNumber(), State: "running",
		Confirm: ch.mode == confirming, Transactional: ch.mode == transactional,
		Prefetch: int(d.prefetch), GlobalPrefetch: d.shared.limit,
		Unacked: d.unacked.left, Unconfirmed: ch.Publisher.confirms.n,
		UncommittedMessages: int(ch.uncommitted.publishes), UncommittedAcks: ch.uncommittedSettlements(),
	}
	if ch.ended {
		info.State = "closing"
	}
	info.Statistics.Now = ch.session.service.Broker.Totals.Now()
	if ch.statistics != nil {
		info.Statistics = ch.statistics.Snapshot(info.Statistics.Now)
	}
	info.Statistics.Values = ch.counts.values()
	return info
}

// info describes the consumer, without what its queue knows. Out is locked.
func (c *Consumer) info(peer connection.Peer) connection.ConsumerInfo {
	ch, qc, cfg := c.Channel(), &c.inQueue, c.queue.Config()
	info := connection.ConsumerInfo{
		Peer: peer, Channel: ch.shownNumber(), Queue: cfg.Name, Tag: qc.Tag,
		Exclusive: qc.Exclusive, AckRequired: !qc.NoAck, Prefetch: qc.Prefetch, Arguments: qc.Args,
		Single:  cfg.SingleActive || qc.InGroup(),
		Timeout: ch.Deliveries.timeout(c.timeout, c.queue.Queue),
	}
	if c.credit != nil {
		info.Prefetch, info.Credited, info.Credit = 0, true, c.credit.Left()
	}
	return info
}

// infoWithGroup is info with the consumer's group, if it has one.
func (c *Consumer) infoWithGroup(peer connection.Peer) connection.ConsumerInfo {
	info := c.info(peer)
	if c.inQueue.InGroup() {
		info.Group.Name, info.Group.Partition, info.Group.Joined = c.inQueue.Group()
	}
	return info
}
