package amqp1

import (
	"math"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
)

// A session is a protocol.Channel with links. Spec: 2.5.
type session struct {
	protocol.Channel

	// immutable
	conn    *conn
	channel uint16

	// owned by the reader
	ending         bool   // the broker has sent end; everything but the answer is ignored
	nextIncomingID uint32 // counts the client's transfers
	incomingLeft   uint32 // transfers that the client may still send
	recent         *link  // of the last transfer
	requeuedUpTo   uint64 // the newest delivery tag when the broker last detached a receiver
	removedLinks   int    // see protocol.Compacted

	// for info.go
	shown        progress
	remoteWindow atomic.Uint32 // the client's outgoing-window

	// guarded by Out
	links       map[uint32]*link // by handle. Only the reader changes the map, and may read it without the lock
	unconfirmed unconfirmed
	window
}

// incomingWindow is the number of transfers that a client may send at once. Credit and TCP limit the client, so the
// window need not. Some clients take the number as signed.
const incomingWindow = math.MaxInt32

// begin handles the client's begin. An error ends the connection.
func (c *conn) begin(channel uint16, body []byte) error {
	var p amqp10.Begin
	switch _, err := p.Decode(body); {
	case err != nil:
		return faultf(decodeError, "%v", err)
	case p.RemoteChannel.Set:
		return faultf(illegalState, "begin answers a session that the broker has not begun")
	case int(channel) >= c.srv.opt.SessionMax:
		return faultf(framingError, "channel %d is above channel-max %d", channel, c.srv.opt.SessionMax-1)
	case c.sessions[channel] != nil:
		return faultf(illegalState, "channel %d has a session already", channel)
	}
	s := &session{conn: c, channel: channel, nextIncomingID: p.NextOutgoingID, incomingLeft: incomingWindow}
	s.window.left = int64(p.IncomingWindow)
	s.remoteWindow.Store(p.OutgoingWindow)
	s.showWindow()
	if err := c.OpenChannel(&s.Channel, amqp.ChannelID(channel)+1, s); err != nil {
		return faultf(limitExceeded, "%s", faultOf(err).Description)
	}
	s.EnableConfirms() // cannot fail: the channel is new
	container.Put(&c.sessions, channel, s)
	c.send(channel, &amqp10.Begin{
		RemoteChannel: amqp10.Some(channel), IncomingWindow: incomingWindow, OutgoingWindow: incomingWindow,
		HandleMax: uint32(c.srv.opt.LinkMax - 1),
	})
	return nil
}

// frame handles a performative of the session. An error means that the performative is malformed.
func (s *session) frame(typ amqp10.Descriptor, body []byte) error {
	if s.ending && typ != amqp10.TypeEnd {
		s.conn.doom(transactionIn(typ, body), errSessionEnded)
		return nil
	}
	switch typ {
	case amqp10.TypeTransfer:
		return s.transfer(body)
	case amqp10.TypeDisposition:
		return s.disposition(body)
	case amqp10.TypeFlow:
		return s.flow(body)
	case amqp10.TypeAttach:
		return s.attach(body)
	case amqp10.TypeDetach:
		return s.detach(body)
	}
	var p amqp10.End
	if _, err := p.Decode(body); err != nil {
		return err
	}
	orderly := p.Error == nil
	s.conn.afterHeld(func() { s.remove(orderly) })
	return nil
}

// link returns the link with a handle. If there is none, link ends the session and returns nil.
func (s *session) link(handle uint32) *link {
	l := s.links[handle]
	if l == nil {
		s.fail(faultf(unattachedHandle, "no link has the handle %d", handle))
	}
	return l
}

// flow handles the client's flow.
func (s *session) flow(body []byte) error {
	var p amqp10.Flow
	if _, err := p.Decode(body); err != nil {
		return err
	}
	s.setWindow(p.NextIncomingID.Or(0), p.IncomingWindow)
	s.remoteWindow.Store(p.OutgoingWindow)
	if !p.Handle.Set {
		if p.Echo {
			s.sendFlow()
		}
		return nil
	}
	switch l := s.link(p.Handle.Value); {
	case l == nil || l.detached:
	case l.out != nil:
		l.receiverFlow(&p)
	default:
		l.senderFlow(&p)
	}
	return nil
}

// sendFlow sends the state of the session alone.
func (s *session) sendFlow() {
	out := &s.conn.Out
	out.Lock()
	defer out.Unlock()
	s.appendFlow(&amqp10.Flow{})
}

// appendFlow completes f with the state of the session, and appends it to the outbox. It renews the incoming window.
// The caller is the reader, and has locked Out.
func (s *session) appendFlow(f *amqp10.Flow) {
	f.NextIncomingID, f.IncomingWindow = amqp10.Some(s.nextIncomingID), incomingWindow
	f.NextOutgoingID, f.OutgoingWindow = s.window.nextID, incomingWindow
	s.incomingLeft = incomingWindow
	s.showWindow()
	s.conn.PrepareAnswer()
	out := &s.conn.Out
	at := len(out.Buf)
	out.Buf = f.Append(amqp10.BeginFrame(out.Buf, amqp10.FrameAMQP, s.channel))
	amqp10.SetFrameSize(out.Buf[at:], len(out.Buf)-at)
}

// remove handles the client's end. Unless orderly is true, the unsettled deliveries count as failed.
func (s *session) remove(orderly bool) {
	c, answered := s.conn, s.ending
	if orderly {
		s.Deliveries.EndWithoutFault()
	}
	s.end()
	s.Remove()
	delete(c.sessions, s.channel)
	c.recent = nil
	if !answered {
		c.send(s.channel, &amqp10.End{})
	}
}

// Fail implements protocol.ChannelHandler.
func (s *session) Fail(e *amqp.Error) { s.fail(e) }

// fail ends the session with an error.
func (s *session) fail(err error) {
	c := s.conn
	if s.ending || c.phase != open {
		return
	}
	c.Warn("AMQP 1.0 session ended", faultOf(err).Error(), "channel", s.channel)
	s.end()
	c.send(s.channel, &amqp10.End{Error: c.encodeFault(err)})
}

// end releases all that the session holds, except its channel.
func (s *session) end() {
	if s.ending {
		return
	}
	s.ending = true
	s.conn.dropHeld(s)
	var temporary []string
	for _, l := range s.links {
		s.conn.rollbackAllOf(l)
		if l.temporary != "" && !l.detached {
			temporary = append(temporary, l.temporary)
		}
	}
	s.End()
	s.forgetLinks()
	for _, name := range temporary {
		s.conn.deleteTemporary(name)
	}
}

// forgetLinks drops the links and the stalled frames, without a frame and without a call to a queue.
func (s *session) forgetLinks() {
	for _, l := range s.links {
		l.stop()
		s.conn.ChargeMemory(-l.bytes)
	}
	out := &s.conn.Out
	out.Lock()
	defer out.Unlock()
	s.links, s.recent = nil, nil
	s.dropStalled()
}
