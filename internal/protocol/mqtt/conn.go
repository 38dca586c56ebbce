package mqtt

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/transport"
)

// A conn is the MQTT state of one client connection. It is also the handler of its only channel. There may be a million
// idle connections, so all that only some clients need is behind pointers.
type conn struct {
	protocol.Session
	channel protocol.Channel
	srv     *Server // immutable

	// set by the CONNECT, immutable after
	persistent *broker.Queue // the queue for QoS 1 if it is durable, else nil
	epoch      uint64        // see state.Writer.Epoch
	willNumber uint64        // see state.WillOwner; 0 if the connection has no will
	sendMax    uint32        // bytes of the largest packet to the client
	window     uint16        // most deliveries with QoS 1 or 2 in flight
	aliasMax   uint16        // most topic aliases toward the client
	version    packet.Version
	bridge     bool // see packet.Connect
	terse      bool // the client wants reason strings only in CONNACK and DISCONNECT

	// owned by the reader
	phase     phase
	dropsWill bool              // the client has sent a normal DISCONNECT
	left      bool              // the client has sent any DISCONNECT
	consumes  [2]bool           // by queueIndex
	shareTags map[string]string // of the consumers for shared subscriptions, by filter
	in        *publisher        // nil until the client publishes

	// The reader changes these fields with Out locked, and may read them without the lock.
	subscriptions []subscription
	shares        []*subscription

	// guarded by Out
	answers  answers
	out      *subscriber // nil until the first delivery
	replay   *replay     // nil unless retained messages are on their way
	accepted bool        // the client has its CONNACK. Then the reader also changes expiry with Out locked
	woken    bool        // the reader will call catchUp

	// owned by the reader, and here to fill a gap
	takenOver bool   // another connection waits for the client id
	expiry    uint32 // Session Expiry Interval, in seconds
}

// A phase is a stage in the life of a connection.
type phase uint8

const (
	connecting phase = iota
	open
	leaving // the client has sent DISCONNECT, and its held publishes may still pass
	closed
)

// Serve implements transport.Handler.
func (c *conn) Serve() {
	var err error
	if c.phase != connecting {
		err = c.Receive() // parking has interrupted a read
	} else {
		err = c.handshake()
	}
	for err == nil && c.phase != closed {
		c.takePackets()
		c.flush()
		if c.takenOver {
			c.giveWay()
		}
		if c.phase != closed {
			c.Out.WaitRoom()
			err = c.Receive()
		}
	}
	if err == transport.ErrIdle {
		c.shrink()
		return
	}
	if err != nil && c.phase == open && c.Closing() { // see LastInputTime
		c.RecordReadError(err)
	}
	c.close()
	c.flush()
	// Closing a socket with unread input resets it. That may destroy the last packet.
	if err == nil && !c.left {
		c.DiscardInput(time.Second)
	}
	c.End(err == nil)
}

// Abort implements protocol.Handler.
func (c *conn) Abort() {
	c.close()
	c.flush()
	c.End(false)
}

// nextPacket returns the next packet and all its bytes, without consuming them. raw is nil if the packet is incomplete.
func (c *conn) nextPacket() (p packet.Packet, raw []byte, err error) {
	if c.In.Len() < 2 {
		return p, nil, nil
	}
	header, size, err := packet.Measure(c.In.Peek(min(c.In.Len(), packet.HeaderMax)))
	if size > c.FrameMax {
		err = packet.Errorf(packet.PacketTooLarge, "a packet has %d bytes; the limit is %d", size, c.FrameMax)
	}
	if size == 0 || err != nil {
		return p, nil, err
	}
	raw = c.In.Want(size)
	if raw != nil {
		p = packet.Split(raw, header)
	}
	return p, raw, nil
}

// takePackets handles the packets that have arrived.
func (c *conn) takePackets() {
	for c.phase != closed {
		p, raw, err := c.nextPacket()
		if raw != nil {
			c.In.Skip(len(raw))
			err = c.handle(p, raw)
		}
		if err != nil {
			c.fail(err)
		} else if raw == nil {
			break
		}
	}
	if c.phase == leaving && !c.CloseWaits() {
		c.close()
	}
}

// handle handles one packet. An error ends the connection.
func (c *conn) handle(p packet.Packet, raw []byte) error {
	if err := p.CheckHeader(c.version); err != nil {
		return err
	}
	switch p.Type() {
	case packet.TypePublish:
		return c.publish(p, raw)
	case packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
		return c.acknowledgement(p)
	case packet.TypeSubscribe:
		return c.subscribe(p)
	case packet.TypeUnsubscribe:
		return c.unsubscribe(p)
	case packet.TypeDisconnect:
		return c.disconnect(p)
	case packet.TypePingreq:
		if len(p.Body) > 0 {
			return packet.Errorf(packet.MalformedPacket, "a PINGREQ is not empty")
		}
		c.send([]byte(packet.Pingresp))
		return nil
	}
	return packet.Errorf(packet.ProtocolError, "unexpected %s", p.Type())
}

// acknowledgement handles a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *conn) acknowledgement(p packet.Packet) error {
	id, code, err := packet.ParseAck(p, c.version)
	switch {
	case err != nil:
		return err
	case p.Type() == packet.TypePuback:
		c.puback(id, code)
	case p.Type() == packet.TypePubrec:
		return c.pubrec(id, code)
	case p.Type() == packet.TypePubrel:
		return c.pubrel(id)
	default:
		c.pubcomp(id)
	}
	return nil
}

// disconnect handles the client's DISCONNECT.
func (c *conn) disconnect(p packet.Packet) error {
	code, properties, err := packet.ParseDisconnect(p, c.version)
	if err != nil {
		return err
	}
	if v, ok := properties.Find(packet.SessionExpiry); ok {
		// Spec: 3.14.2.2.2. The limit of the settings, or a missing permission, may have made the interval 0.
		if c.expiry == 0 && v.Number > 0 {
			return packet.Errorf(packet.ProtocolError, "a session that ends with its connection cannot get an expiry")
		}
		c.Out.Lock()
		c.expiry = min(v.Number, c.srv.opt.MaxSessionExpiry)
		c.Out.Unlock()
	}
	c.phase, c.left, c.dropsWill = leaving, true, code == packet.Success
	c.In.Skip(c.In.Len())
	return nil
}

// ReadPaused implements protocol.Handler.
func (c *conn) ReadPaused() bool {
	return c.Session.ReadPaused() || c.phase == leaving || c.defersPublish()
}

// flush submits the collected events, and then writes the answers. So an answer follows its effect.
func (c *conn) flush() {
	c.settleCompleted()
	c.FlushAnswers()
}

// send appends packets to the outbox. They are written with the next flush at the latest.
func (c *conn) send(packets []byte) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.PrepareAnswer()
	c.Out.Buf = append(c.Out.Buf, packets...)
}

// wake has the reader call catchUp. Out is locked.
func (c *conn) wake() {
	if !c.woken {
		c.woken = true
		c.Interrupt(c.catchUp)
	}
}

// catchUp does the work that queues' runners have left to the reader.
func (c *conn) catchUp() {
	c.Out.Lock()
	c.woken = false
	c.Out.Unlock()
	if c.phase == closed {
		return
	}
	c.settleUnsent()
	if err := errors.Join(c.saveFlows(), c.continueReplay()); err != nil {
		c.fail(err)
	}
}

// shrink releases the memory that an idle connection does not need.
func (c *conn) shrink() {
	if c.in != nil {
		c.shrinkPublisher()
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	c.answers.list.shrink()
	if c.out != nil {
		c.out.shrink()
	}
}

// reasonOf returns what the client learns of an error.
func reasonOf(err error) *packet.Error {
	if e, ok := errors.AsType[*packet.Error](err); ok {
		return e
	}
	e, ok := errors.AsType[*amqp.Error](err)
	switch {
	case !ok:
		return &packet.Error{Code: packet.UnspecifiedError, Text: err.Error()}
	case e.Code == amqp.AccessRefused:
		return &packet.Error{Code: packet.NotAuthorized, Text: e.Text}
	case e.Limit:
		return &packet.Error{Code: packet.QuotaExceeded, Text: e.Text}
	}
	return &packet.Error{Code: packet.ImplementationSpecific, Text: e.Text}
}

// reasonString returns the property with a text, or nothing if a packet of the given size would exceed sendMax with it.
func (c *conn) reasonString(text string, size int) []byte {
	const most, overhead = 512, 16 // bytes
	text = strings.ToValidUTF8(strings.ReplaceAll(text[:min(len(text), most)], "\x00", ""), "")
	if text == "" || size+overhead+len(text) > int(c.sendMax) {
		return nil
	}
	return packet.AppendData(nil, packet.ReasonString, text)
}

// fail ends the connection. A client of MQTT 5 gets a DISCONNECT.
func (c *conn) fail(err error) {
	if c.phase == closed {
		return
	}
	c.SetCloseCause(err)
	c.CloseIn(protocol.CloseTimeout)
	c.endChannel() // first, because no packet may follow
	if e := reasonOf(err); c.version >= packet.V5 && c.phase == open {
		c.Send(packet.AppendDisconnect(nil, e.Code, c.reasonString(e.Text, 0)))
	}
	c.close()
}

// endChannel sends the answers that are due, and requeues the unsettled deliveries.
func (c *conn) endChannel() {
	socket.WakeMonitor() // requeuing may take long
	c.settleUnsent()
	c.settleCompleted()
	c.CloseChannels()
}

// close ends all that the connection has in the broker. It does not close the socket.
func (c *conn) close() {
	if c.phase == closed {
		return
	}
	wasOpen := c.phase != connecting
	c.phase = closed
	c.endChannel()
	if c.in != nil {
		c.in.held.Drop(&c.Session, nil)
	}
	c.endWill()
	if wasOpen {
		c.endSession()
	}
	c.ReleaseClientID()
}

// warn logs a problem that does not end the connection. text must be a constant. err may be nil.
func (c *conn) warn(text string, err error) {
	c.RecordRefused(text, err)
	switch {
	case !c.ShouldLog(text):
	case err == nil:
		c.Log(slog.LevelWarn, text)
	default:
		c.Log(slog.LevelWarn, text, "reason", err.Error())
	}
}

// failLater is fail for any goroutine.
func (c *conn) failLater(code packet.Code, text string) {
	c.Interrupt(func() { c.fail(&packet.Error{Code: code, Text: text}) })
}

// Disconnect implements protocol.Handler.
func (c *conn) Disconnect(reason string) {
	code := packet.AdministrativeAction
	if reason == auth.Expired {
		code = packet.MaximumConnectTime
	}
	c.fail(&packet.Error{Code: code, Text: reason})
}

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() { c.failLater(packet.ServerShuttingDown, "the node is shutting down") }

// TakenOver implements protocol.TakeoverHandler.
func (c *conn) TakenOver() { c.takenOver = true }

// giveWay ends a connection that is taken over. It first handles the packets that have arrived: a client that has
// reconnected at once has sent them before its new CONNECT, and the last one may be a DISCONNECT.
func (c *conn) giveWay() {
	until := time.Now().Add(protocol.TakeoverGrace)
	for c.phase == open && !c.ReadPaused() && c.ReadArrived(until) {
		c.takePackets()
		c.flush()
	}
	c.fail(packet.Errorf(packet.SessionTakenOver, "another connection has the same client id"))
}

// LastInputTime implements transport.LastInputHandler.
func (*conn) LastInputTime() time.Duration { return protocol.CloseTimeout }

// RevokeConsumer implements protocol.Handler. MQTT cannot end a single subscription.
func (c *conn) RevokeConsumer(_ *protocol.Consumer, refusal *amqp.Error) { c.fail(refusal) }

// AppendCancel implements protocol.ChannelHandler. The client subscribes again when it has reconnected.
func (c *conn) AppendCancel(*protocol.Consumer) {
	c.failLater(packet.AdministrativeAction, "a queue of the session was deleted, or is not available")
}

// AppendReturn implements protocol.ChannelHandler. The refusal follows as a confirm.
func (c *conn) AppendReturn(*amqp.Message, amqp.Code, string) {}

// Fail implements protocol.ChannelHandler.
func (c *conn) Fail(e *amqp.Error) { c.fail(e) }
