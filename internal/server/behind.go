package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/stats"
)

// behind takes what arrives behind a client's connection.close. A library with a buffer for each channel sends the close ahead of messages
// that its program published earlier, and drops those that it has not sent when the answer comes. So the broker answers when nothing more has
// come for a while, and reads on until the client closes the socket: it publishes what comes on channels that were open, without confirms or
// returns, and carries out nothing else. If it closed the socket at once, the messages would be lost, and perhaps connection.close-ok as well,
// since a socket that is closed with bytes unread is reset. RabbitMQ reads on too, but drops everything.
type behind struct {
	channels   map[amqp.ChannelID]*channel // that were open; one that is closing takes nothing more. Nil: the broker had closed the connection
	limit      int64                       // of Conn.ReadBytes
	gotPublish bool                        // a publish, in the read that brought the close
	looked     bool                        // answer has looked once
	seen       int64                       // Conn.ReadBytes then, or when it last looked
	waits      bool                        // answer is to look again
	answered   bool
	dropped    int           // methods that were not carried out and would have had an effect
	first      amqp.MethodID // of those
	cut        bool          // the client was still sending when time or limit was over
}

const (
	behindPause = 500 * time.Millisecond // without a byte: then the client has sent everything
	firstPause  = 200 * time.Millisecond // for the first publish, from a client that is known to send the close first
	behindTime  = 30 * time.Second       // until the broker closes the socket itself, as RabbitMQ does
	behindBytes = 256 << 20              // that are read at most
)

// part begins to end the connection as the client wants it, who is told nothing more but connection.close-ok. See behind for channels.
func (c *conn) part(channels map[amqp.ChannelID]*channel) {
	for _, ch := range channels {
		ch.counts = counts{} // the connection has added them to its own
		if ch.mode == transactional {
			ch.stop()
		}
	}
	n := c.ReadBytes()
	c.behind = &behind{channels: channels, limit: n + behindBytes, seen: n}
	c.phase = parting
	c.CloseIn(behindTime)
}

// answer sends connection.close-ok: at once, unless more publishes may be on the way. Then it waits for a pause.
func (b *behind) answer(c *conn) {
	if b == nil || b.answered || b.waits {
		return
	}
	pause, n := time.Duration(0), c.ReadBytes()
	switch {
	case b.gotPublish || n != b.seen:
		pause = behindPause
	case !b.looked && len(b.channels) > 0 && overtakes(c.properties):
		pause = firstPause
	}
	b.gotPublish, b.looked, b.seen = false, true, n
	if b.waits = pause > 0; b.waits {
		time.AfterFunc(pause, func() {
			c.Poke(func() {
				b.waits = false
				b.answer(c)
			})
		})
		return
	}
	b.answered = true
	c.Socket().SetWriteDeadline(time.Now().Add(closeTimeout))
	c.send(0, &amqp.ConnectionCloseOk{})
}

// overtakes reports whether a client's library is known to send connection.close ahead of publishes. It may write the close first and by itself,
// so that no publish has come when the close is read.
func overtakes(client amqp.Table) bool {
	product, _ := client.Lookup("product")
	return product == "amqplib"
}

// stop has the channel ignore what still comes for it.
func (ch *channel) stop() {
	ch.closing = true
	ch.dropContent()
}

// frame handles a frame that is not for channel 0.
func (b *behind) frame(f amqp.Frame) {
	if b.channels == nil {
		return
	}
	var id amqp.MethodID // 0 for content
	if f.Type == amqp.FrameMethod {
		id = amqp.PeekMethod(f.Payload)
	}
	ch := b.channels[f.Channel]
	takes := ch != nil && !ch.closing
	switch id {
	case 0, amqp.IDBasicPublish:
		if takes {
			b.gotPublish = true
			if ch.frame(f) == nil {
				return
			}
			ch.stop() // the error would have closed it
			id = amqp.IDBasicPublish
		}
	case amqp.IDChannelClose, amqp.IDChannelOpen, amqp.IDTxSelect:
		if takes {
			ch.stop()
		}
	}
	if hasEffect(id) {
		if b.dropped == 0 {
			b.first = id
		}
		b.dropped++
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

// hurry leaves the client a moment to close the socket: the server stops.
func (b *behind) hurry(c *conn) {
	if b != nil {
		c.CloseIn(time.Second)
	}
}

// full reports whether the client has sent more than is read after a close.
func (b *behind) full(c *conn) bool {
	if b != nil && c.ReadBytes() > b.limit {
		b.cut = true
	}
	return b != nil && b.cut
}

// end counts the publishes that were taken, and returns what to log of those that were not; "" if there is nothing to say.
func (b *behind) end(c *conn) string {
	if b == nil {
		return ""
	}
	var n counts
	for _, ch := range b.channels {
		n.add(&ch.counts)
	}
	if v := n.published(); v != (stats.Values{}) {
		c.vhost.Sum(&v)
	}
	var lost []string
	if b.dropped > 0 {
		lost = append(lost, fmt.Sprintf("connection.close came before %d methods that were not carried out, the first of them %s", b.dropped, b.first))
	}
	if b.cut {
		lost = append(lost, "the client was still sending long after connection.close, and was cut off")
	}
	return strings.Join(lost, "; ")
}
