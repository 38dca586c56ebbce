package conformance

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// An event is something that a broker has sent, or the end of a connection.
type event struct {
	conn    *conn
	channel amqp.ChannelID
	method  amqp.Method      // nil for other events
	props   *amqp.Properties // of a message
	body    []byte           // of a message
	other   string           // text of an event that is neither method nor message
	closed  bool             // the connection has ended
}

// A conn is one of a scenario's connections. The runner writes to it and tracks its state; another goroutine reads.
type conn struct {
	name   string
	nc     net.Conn
	events chan<- event  // shared by all connections of a scenario
	quit   chan struct{} // closed when the scenario ends and no more events are received
	done   chan struct{} // closed when the reader has ended

	// The following fields belong to the runner.

	greeted  bool                             // connection.open-ok has arrived
	ended    bool                             // by an error, a close or a cut
	manual   bool                             // the runner does not reply to closes
	raw      bool                             // raw bytes were sent, so round trips may be impossible
	frameMax int                              // negotiated, in bytes
	tune     *amqp.ConnectionTune             // the broker's proposal
	channels map[amqp.ChannelID]*channelState // all channels used so far
}

// A channelState is the runner's record of a channel.
type channelState struct {
	open      bool
	trips     int    // round trips without a reply yet; the reply is not printed
	selected  bool   // in confirm mode
	published uint64 // number of publishes in confirm mode
	confirmed uint64 // highest publish confirmed by a multiple
	confirms  map[uint64]bool
}

// dial connects to addr, and starts reading.
func dial(name, addr string, events chan<- event, quit chan struct{}) (*conn, error) {
	nc, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return nil, err
	}
	c := &conn{name: name, nc: nc, events: events, quit: quit, done: make(chan struct{}),
		channels: map[amqp.ChannelID]*channelState{}}
	go c.read()
	return c, nil
}

// close cuts the connection, and waits for its reader.
func (c *conn) close() {
	c.nc.Close()
	<-c.done
}

func (c *conn) channel(ch amqp.ChannelID) *channelState {
	s := c.channels[ch]
	if s == nil {
		s = &channelState{confirms: map[uint64]bool{}}
		c.channels[ch] = s
	}
	return s
}

// write sends b. An error is ignored, as the reader notices the end of the connection.
func (c *conn) write(b []byte) {
	c.nc.SetWriteDeadline(time.Now().Add(answerTime))
	if _, err := c.nc.Write(b); errors.Is(err, os.ErrDeadlineExceeded) {
		c.nc.Close()
	}
}

func (c *conn) send(ch amqp.ChannelID, m amqp.Method) {
	c.write(amqp.AppendMethod(nil, ch, m))
}

// put sends an event to the runner. It returns false when the scenario is over.
func (c *conn) put(e event) bool {
	e.conn = c
	select {
	case c.events <- e:
		return true
	case <-c.quit:
		return false
	}
}

// read converts received data to events until the connection or the scenario ends.
func (c *conn) read() {
	defer close(c.done)
	var r amqp.ReadBuffer
	defer r.Close()
	contents := map[amqp.ChannelID]*content{}
	for {
		if !c.takeHeader(&r) || !c.takeFrames(&r, contents) {
			return
		}
		n, err := c.nc.Read(r.Space())
		if n > 0 {
			r.Filled(n)
			continue
		}
		if err != nil {
			c.put(event{closed: true, other: "closed"})
			return
		}
	}
}

// takeHeader consumes a protocol header. It cannot be confused with a frame, because no frame has the type 'A'.
func (c *conn) takeHeader(r *amqp.ReadBuffer) bool {
	if p := r.Peek(8); p != nil && string(p[:4]) == "AMQP" {
		text := fmt.Sprintf("protocol-header %d %d %d %d", p[4], p[5], p[6], p[7])
		r.Skip(8)
		return c.put(event{other: text})
	}
	return true
}

func (c *conn) takeFrames(r *amqp.ReadBuffer, contents map[amqp.ChannelID]*content) bool {
	for {
		if p := r.Peek(1); p != nil && p[0] == 'A' {
			return true
		}
		f, ok, err := amqp.NextFrame(r, 0)
		if err != nil {
			c.put(event{closed: true, other: "broken frame: " + err.Error()})
			return false
		}
		if !ok {
			return true
		}
		e, ok := takeFrame(f, contents)
		if ok && !c.put(e) {
			return false
		}
	}
}

// A content is a message that is being received.
type content struct {
	event event
	left  uint64 // missing bytes of the body
}

// takeFrame returns the event that f completes, if any.
func takeFrame(f amqp.Frame, contents map[amqp.ChannelID]*content) (event, bool) {
	e := event{channel: f.Channel}
	switch f.Type {
	case amqp.FrameMethod:
		m, err := amqp.ParseMethod(f.Payload)
		if err != nil {
			e.other = fmt.Sprintf("undecodable method %x: %v", f.Payload, err)
			return e, true
		}
		e.method = m
		switch m.ID() {
		case amqp.IDBasicDeliver, amqp.IDBasicReturn, amqp.IDBasicGetOk:
			contents[f.Channel] = &content{event: e}
			return e, false
		}
		return e, true
	case amqp.FrameHeader, amqp.FrameBody:
		at := contents[f.Channel]
		if at == nil {
			e.other = fmt.Sprintf("content frame of type %d out of order", f.Type)
			return e, true
		}
		if f.Type == amqp.FrameBody {
			at.event.body = append(at.event.body, f.Payload...)
			at.left -= uint64(len(f.Payload))
		} else {
			p, err := amqp.ParseProperties(f.Payload)
			if err != nil {
				e.other = fmt.Sprintf("undecodable header %x: %v", f.Payload, err)
				return e, true
			}
			at.event.props = &p
			_, at.left, _ = amqp.BodySize(f.Payload)
		}
		if at.left == 0 {
			delete(contents, f.Channel)
			return at.event, true
		}
		return e, false
	case amqp.FrameHeartbeat:
		e.other = "heartbeat"
		return e, true
	}
	e.other = fmt.Sprintf("frame of type %d", f.Type)
	return e, true
}
