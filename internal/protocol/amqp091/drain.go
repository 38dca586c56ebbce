package amqp091

import (
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol"
)

// closingDrain handles the input that arrives after a client's connection.close.
//
// A library with a buffer for each channel may send the close ahead of messages that its program published earlier, and
// drops the unsent ones when the answer arrives. So the broker answers only after a pause in the input, and keeps
// reading until the client closes the socket. It accepts publishes on channels that were open, without confirms or
// returns, and ignores all other methods. If it closed the socket at once, the messages would be lost, and perhaps
// connection.close-ok too, because closing a socket with unread input resets it. RabbitMQ also keeps reading, but drops
// everything.
type closingDrain struct {
	// channels that were open at the close; nil if the broker had closed the connection. A channel that is closing
	// accepts no more publishes.
	channels   map[amqp.ChannelID]*protocol.Channel
	limit      int64 // Conn.ReadBytes beyond which the client is disconnected
	gotPublish bool  // a frame of a publish was accepted since answer last checked
	checked    bool  // answer has checked at least once
	seen       int64 // Conn.ReadBytes at the close, or when answer last checked
	waits      bool  // a timer will call answer again
	answered   bool
	dropped    int           // number of ignored methods that would have had an effect
	first      amqp.MethodID // first of those methods
	cutOff     bool          // the client was still sending at drainTimeout or drainBytesMax
}

const (
	drainPause    = 500 * time.Millisecond // time without input after which the client has sent everything
	firstPause    = 200 * time.Millisecond // wait for the first publish, if the client is known to send the close first
	drainTimeout  = 30 * time.Second       // until the broker closes the socket itself, as RabbitMQ does
	drainBytesMax = 256 << 20              // most bytes read after the close
)

// beginDrain begins the shutdown that the client has requested. From now on the client gets nothing but
// connection.close-ok. For channels, see closingDrain.
func (c *conn) beginDrain(channels map[amqp.ChannelID]*protocol.Channel) {
	for _, ch := range channels {
		if ch.Transactional() {
			ch.Handler().(*channel).stop()
		}
	}
	n := c.ReadBytes()
	c.closingDrain = &closingDrain{channels: channels, limit: n + drainBytesMax, seen: n}
	c.phase = draining
	c.CloseIn(drainTimeout)
}

// answer sends connection.close-ok. If more publishes may be on the way, it defers that until the input pauses.
func (d *closingDrain) answer(c *conn) {
	if d == nil || d.answered || d.waits {
		return
	}
	pause, n := time.Duration(0), c.ReadBytes()
	switch {
	case d.gotPublish || n != d.seen:
		pause = drainPause
	case !d.checked && len(d.channels) > 0 && overtakes(c.Product()):
		pause = firstPause
	}
	d.gotPublish, d.checked, d.seen = false, true, n
	d.waits = pause > 0
	if d.waits {
		time.AfterFunc(pause, func() {
			c.Interrupt(func() {
				d.waits = false
				d.answer(c)
			})
		})
		return
	}
	d.answered = true
	c.Socket().SetWriteDeadline(time.Now().Add(protocol.CloseTimeout))
	c.send(0, &amqp.ConnectionCloseOk{})
}

// overtakes reports whether the client's library is known to send connection.close ahead of publishes. Such a library
// may write the close separately, so that no publish has arrived yet when the close is read.
func overtakes(product string) bool { return product == "amqplib" }

// stop makes the channel ignore all further frames.
func (ch *channel) stop() {
	ch.closing = true
	ch.dropContent()
}

// frame handles a frame that is not for channel 0.
func (d *closingDrain) frame(f amqp.Frame) {
	if d.channels == nil {
		return
	}
	var id amqp.MethodID // 0 for content
	if f.Type == amqp.FrameMethod {
		id = amqp.PeekMethod(f.Payload)
	}
	var ch *channel
	if open := d.channels[f.Channel]; open != nil {
		ch = open.Handler().(*channel)
	}
	takes := ch != nil && !ch.closing
	switch id {
	case 0, amqp.IDBasicPublish:
		if takes {
			d.gotPublish = true
			if ch.frame(f) == nil {
				return
			}
			ch.stop() // the error would have closed the channel
			id = amqp.IDBasicPublish
		}
	case amqp.IDChannelClose, amqp.IDChannelOpen, amqp.IDTxSelect:
		if takes {
			ch.stop()
		}
	}
	if hasEffect(id) {
		if d.dropped == 0 {
			d.first = id
		}
		d.dropped++
	}
}

// hasEffect reports whether a method changes anything that outlasts the connection.
func hasEffect(id amqp.MethodID) bool {
	switch id {
	case amqp.IDBasicPublish, amqp.IDBasicAck, amqp.IDBasicNack, amqp.IDBasicReject, amqp.IDTxCommit:
		return true
	}
	return id.Class() == amqp.IDExchangeDeclare.Class() || id.Class() == amqp.IDQueueDeclare.Class()
}

// shorten gives the client only a second to close the socket, because the server is stopping.
func (d *closingDrain) shorten(c *conn) {
	if d != nil {
		c.CloseIn(time.Second)
	}
}

// full reports whether the client has exceeded the limit on input after a close.
func (d *closingDrain) full(c *conn) bool {
	if d != nil && c.ReadBytes() > d.limit {
		d.cutOff = true
	}
	return d != nil && d.cutOff
}

// losses returns a log text about the input that was dropped, or "" if there was none.
func (d *closingDrain) losses() string {
	if d == nil {
		return ""
	}
	var lost []string
	if d.dropped > 0 {
		lost = append(lost, fmt.Sprintf(
			"connection.close came before %d methods that were not carried out, the first of them %s",
			d.dropped, d.first))
	}
	if d.cutOff {
		lost = append(lost, "connection dropped: client still sending long after connection.close")
	}
	return strings.Join(lost, "; ")
}
