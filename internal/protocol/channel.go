package protocol

import (
	"iter"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// A ChannelHandler is a protocol's part of a Channel. Its Append methods encode frames into Session.Out.Buf. Any
// goroutine may call them, with the outbox locked and prepared, and then wakes the writer. The messages are borrowed.
type ChannelHandler interface {
	// AppendDeliveries encodes a batch for one consumer. The delivery tags count up from firstTag.
	AppendDeliveries(c *Consumer, firstTag uint64, batch []queue.Delivery)
	// AppendConfirms encodes the outcome of the publishes from first to last. They are numbered from 1, and each call
	// continues where the previous call ended.
	AppendConfirms(first, last uint64, o Outcome)
	// AppendReturn encodes a message that the broker has not accepted: a mandatory message without a queue, or a
	// message that its transaction refuses. The return precedes the confirm.
	AppendReturn(m *amqp.Message, code amqp.Code, text string)
	// AppendCancel encodes that the broker has cancelled a consumer.
	AppendCancel(c *Consumer)

	// Fail must end the channel or its connection, because a delivery has timed out. The reader calls it without the
	// lock; the channel may have ended already.
	Fail(e *amqp.Error)
}

// A Channel is the scope in which publishes and deliveries are numbered. A protocol embeds it in its ChannelHandler.
// Session.OpenChannel initializes a Channel, which must not be copied afterwards.
type Channel struct {
	Publisher  Publisher
	Deliveries Deliveries

	// immutable
	session *Session
	handler ChannelHandler
	id      amqp.ChannelID

	// The reader changes these fields with Out locked, and may read them without the lock.
	mode     mode
	ended    bool
	detached bool // CloseChannels has removed the channel

	tx *transaction // nil unless the mode is transactional; owned by the reader

	// guarded by Out
	counts      counts
	uncommitted struct {
		settlements       []settlement // shares the memory of tx.settlements
		publishes         int32
		atomicSettlements int32 // in the session's AtomicTransactions
	}
	statistics *stats.Member // nil until something was counted
}

// A mode is the way in which a channel publishes.
type mode uint8

const (
	plain mode = iota
	confirming
	transactional
)

// OpenChannel opens ch, if the limits and the user's budget allow it. id must not be 0, and not be in use. The error is
// for the client.
func (s *Session) OpenChannel(ch *Channel, id amqp.ChannelID, h ChannelHandler) error {
	if s.ChannelMax > 0 && s.channels.len() >= s.ChannelMax {
		return amqp.Errorf(amqp.NotAllowed,
			"number of channels opened (%d) has reached the negotiated channel_max (%d)",
			s.channels.len(), s.ChannelMax)
	}
	if err := s.reserve(channelOverhead, amqp.NotAllowed, "channel"); err != nil {
		return err
	}
	if err := s.countChannel(); err != nil {
		s.ChargeMemory(-channelOverhead)
		return err
	}
	ch.session, ch.handler, ch.id = s, h, id
	ch.Publisher.ch, ch.Deliveries.ch = ch, ch
	s.Out.Lock()
	s.channels.set(id, ch)
	s.Out.Unlock()
	if s.hasChannels() {
		s.service.Broker.Totals.Count(stats.ChannelsCreated, 1)
		s.service.Broker.Events.Channel(s.handler, int(id), true)
	}
	return nil
}

// hasChannels is the opposite of Spec.WithoutChannels.
func (s *Session) hasChannels() bool { return !s.service.spec.WithoutChannels }

// countChannel counts a new channel towards the limits. The error is for the client.
func (s *Session) countChannel() error {
	if !s.hasChannels() {
		return nil
	}
	e := s.service.Env
	if most := e.Limits().Channels; e.channels.Add(1) > int64(most) && most > 0 {
		e.channels.Add(-1)
		return amqp.Errorf(amqp.NotAllowed,
			"number of channels opened on node '%s' has reached the maximum allowed limit of (%d)",
			e.Broker.Node(), most)
	}
	err := s.vhost.CountObject(s.account, s.user.UserName, quota.Channel)
	if err != nil {
		e.channels.Add(-1)
	}
	return err
}

// uncountChannels is the reverse of n calls of countChannel.
func (s *Session) uncountChannels(n int) {
	if n > 0 && s.hasChannels() {
		s.service.channels.Add(-int64(n))
		s.account.Remove(quota.Channel, n)
	}
}

// shownNumber returns the number by which operators know the channel.
func (ch *Channel) shownNumber() int {
	if !ch.session.hasChannels() {
		return 0
	}
	return int(ch.id)
}

// ChannelHandler returns the handler of the channel with the given number; nil if the number is free.
func (s *Session) ChannelHandler(id amqp.ChannelID) ChannelHandler {
	if ch := s.channels.get(id); ch != nil {
		return ch.handler
	}
	return nil
}

// Number returns the number with which the channel was opened. Any goroutine may call it.
func (ch *Channel) Number() amqp.ChannelID { return ch.id }

// EnableConfirms makes the channel confirm its later publishes. The error is for the client.
func (ch *Channel) EnableConfirms() error {
	if ch.mode == transactional {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	ch.setMode(confirming)
	return nil
}

func (ch *Channel) setMode(m mode) {
	s := ch.session
	s.Flush()
	s.Out.Lock()
	ch.mode = m
	s.Out.Unlock()
}

// End releases everything that the channel holds: it sends the confirms that are due, cancels the consumers, requeues
// the unacknowledged deliveries, and rolls back an open transaction. No Append method is called afterwards. The channel
// keeps its number until Remove. End may be called twice.
func (ch *Channel) End() {
	if ch.ended {
		return
	}
	s := ch.session
	s.Flush()
	s.Out.Lock()
	ch.Publisher.end()
	ch.ended = true
	if s.hasChannels() {
		s.service.Broker.Totals.Count(stats.ChannelsClosed, 1)
	}
	consumers := ch.Deliveries.end()
	ch.uncommitted.settlements = nil
	s.Out.Unlock()
	if reply := ch.Deliveries.reply; reply != nil { // the field stays set, for the publishes that are still in transit
		s.service.Broker.Replies.Close(reply.replyName)
	}
	if ch.tx != nil {
		ch.tx.drop(s)
	}
	for _, c := range consumers.all {
		c.emitDeleted(nil)
	}
	ch.Deliveries.leaveQueues()
	if s.hasChannels() {
		s.service.Broker.Events.Channel(s.handler, int(ch.id), false)
	}
}

// closing reports whether the channel has ended, or is about to end with its connection. Out is locked.
func (ch *Channel) closing() bool { return ch.ended || ch.session.closingChannels }

// Remove ends the channel, and frees its number and its share of the limits. Call it once, before the answer to a
// client's close: the client may then open another channel at once, even if only one channel is allowed.
func (ch *Channel) Remove() {
	ch.End()
	s := ch.session
	s.uncountChannels(1)
	s.Out.Lock()
	s.channels.delete(ch.id)
	s.memory.Shrink(channelOverhead)
	s.adopt(&ch.counts)
	history := ch.statistics
	s.Out.Unlock()
	s.dropHistory(history)
	if s.publishing == ch {
		s.publishing = nil
	}
}

// CloseChannels ends and removes all channels, and deletes the session's exclusive queues. End does that too. No
// channel may be opened afterwards.
//
// CloseChannels returns the channels by number. They still accept publishes, without confirms and returns, so that a
// protocol can save the messages that a client's close has overtaken.
func (s *Session) CloseChannels() iter.Seq2[amqp.ChannelID, *Channel] {
	s.Flush()
	s.Out.Lock()
	s.closingChannels = true
	s.Out.Unlock()
	for _, ch := range s.channels.all {
		ch.End()
	}
	s.uncountChannels(s.channels.len())
	s.Out.Lock()
	closed, exclusive := s.channels, s.exclusive.queues
	s.channels, s.exclusive = smallMap[amqp.ChannelID, *Channel]{}, queueSet{}
	var histories []*stats.Member
	for _, ch := range closed.all {
		s.adopt(&ch.counts)
		ch.counts, ch.detached = counts{}, true
		histories = append(histories, ch.statistics)
	}
	s.Out.Unlock()
	for _, m := range histories {
		s.dropHistory(m)
	}
	s.publishing = nil
	if exclusive.len() > 0 { // the next connection with a claimed id replaces the queues that it finds
		s.service.Broker.Abandon(exclusive.keys(), s.claim == nil)
	}
	return closed.all
}

// Handler returns the protocol's part of the channel.
func (ch *Channel) Handler() ChannelHandler { return ch.handler }

// Tap implements broker.Tapped. Any goroutine may call it.
func (ch *Channel) Tap() connection.Tap {
	s := ch.session
	return connection.Tap{Connection: s.name, Client: s.ClientName(), Channel: ch.id, User: s.user.UserName}
}

// A publishTap is the broker.Tapped of a session's Sender.
type publishTap Session

// Tap implements broker.Tapped.
func (s *publishTap) Tap() connection.Tap { return s.publishing.Tap() }
