package amqp1

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/protocol"
)

// This file describes sessions and links for the management API. All fields read here are immutable, atomic, or guarded
// by Out, so inspecting a connection never waits for its reader.

// A progress is a copy of a serial number that the reader owns, and of how far the client may advance that number. Any
// goroutine may load it.
type progress struct{ both atomic.Uint64 }

func (p *progress) store(count, left uint32) { p.both.Store(uint64(count)<<32 | uint64(left)) }

func (p *progress) load() (count, left uint32) {
	both := p.both.Load()
	return uint32(both >> 32), uint32(both)
}

// showWindow copies the state of the incoming window for Sessions.
func (s *session) showWindow() { s.shown.store(s.nextIncomingID, s.incomingLeft) }

// showCredit copies the delivery-count and the credit for Sessions.
func (in *incoming) showCredit() { in.shown.store(in.count, in.limit-in.count) }

// The values of broker.LinkInfo.Kind and SettleMode.
var (
	nodeNames = [...]string{
		addressedNode: "exchange", relayNode: "anonymous", managementNode: "management", coordinatorNode: "coordinator",
	}
	sourceNames = [...]string{
		fromQueue: "queue", fromBrowser: "browser", fromReplies: "replies", fromManagement: "management",
	}
	settleModeNames = [...]string{sendUnsettled: "unsettled", sendSettled: "settled", sendMixed: "mixed"}
)

// Sessions implements broker.SessionClient.
func (c *conn) Sessions() (all []connection.SessionInfo) {
	peer := c.PeerInfo()
	c.EachChannel(func(h protocol.ChannelHandler) { all = append(all, h.(*session).info(peer)) })
	byHandle := func(a, b connection.LinkInfo) int { return cmp.Compare(a.Handle, b.Handle) }
	for _, s := range all {
		slices.SortFunc(s.Incoming, byHandle)
		slices.SortFunc(s.Outgoing, byHandle)
	}
	slices.SortFunc(all, func(a, b connection.SessionInfo) int { return cmp.Compare(a.Channel, b.Channel) })
	return all
}

// info describes the session. Out is locked.
func (s *session) info(peer connection.Peer) connection.SessionInfo {
	srv := s.conn.srv
	info := connection.SessionInfo{
		Peer: peer, Channel: s.channel, HandleMax: uint32(srv.opt.LinkMax - 1), NextOutgoingID: s.nextID,
		RemoteIncomingWindow: uint32(min(max(s.left, 0), math.MaxUint32)), RemoteOutgoingWindow: s.remoteWindow.Load(),
	}
	info.NextIncomingID, info.IncomingWindow = s.shown.load()
	uses, unconfirmed := s.Deliveries.CreditUses(), map[uint32]int{}
	for _, r := range s.unconfirmed.list[s.unconfirmed.head:] {
		unconfirmed[r.handle]++
	}
	for _, l := range s.links {
		one := connection.LinkInfo{Handle: l.handle, Name: l.name, Address: l.address}
		switch {
		case l.detached:
		case l.in != nil:
			count, credit := l.in.shown.load()
			one.Kind, one.SettleMode = nodeNames[l.in.node], settleModeNames[min(l.in.settleMode, sendMixed)]
			if l.in.node == addressedNode && l.in.address.isQueue() {
				one.Kind = "queue"
			}
			one.MessageSizeMax = uint64(srv.service.MaxMessageSize)
			one.DeliveryCount, one.Credit, one.Unsettled = count, int64(credit), unconfirmed[l.handle]
			info.Incoming = append(info.Incoming, one)
		default:
			l.out.describe(&one, uses[&l.out.credit])
			info.Outgoing, info.Unsettled = append(info.Outgoing, one), info.Unsettled+one.Unsettled
		}
	}
	return info
}

// describe completes the description of an outgoing link. Out is locked.
func (o *outgoing) describe(to *connection.LinkInfo, use protocol.CreditUse) {
	to.Kind, to.SettleMode, to.Filter = sourceNames[o.source], settleModeNames[sendUnsettled], o.filter
	to.DeliveryCount, to.Credit, to.Queue, to.Unsettled = o.count, o.credit.Left(), use.Queue, use.Unsettled
	if o.settled {
		to.SettleMode = settleModeNames[sendSettled]
	}
	if o.sizeMax != noSizeLimit {
		to.MessageSizeMax = o.sizeMax
	}
	if o.source == fromBrowser {
		to.Queue = o.browser.queue.Name() // both pointers are immutable
	}
}
