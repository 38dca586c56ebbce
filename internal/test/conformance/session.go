package conformance

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// pump processes events until enough returns true, for the time d at most. It returns the last result of enough.
func (p *play) pump(d time.Duration, enough func() bool) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for !enough() {
		select {
		case e := <-p.events:
			p.take(e)
		case <-timer.C:
			return enough()
		}
	}
	return true
}

// silence processes events until none has arrived for the time d.
func (p *play) silence(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case e := <-p.events:
			p.take(e)
			timer.Reset(d)
		case <-timer.C:
			return
		}
	}
}

// mute reports whether no more events can arrive, because all connections have ended and all events are processed.
func (p *play) mute() bool {
	for _, c := range p.conns {
		if !c.ended {
			return false
		}
	}
	return len(p.conns) > 0 && len(p.events) == 0
}

// take records an event, and replies to it if the client has to.
func (p *play) take(e event) {
	c := e.conn
	if e.closed {
		if !c.ended {
			p.now.add(e)
		}
		c.ended = true
		return
	}
	s := c.channel(e.channel)
	switch m := e.method.(type) {
	case *amqp.ExchangeDeclareOk:
		if s.trips > 0 {
			s.trips--
			return
		}
	case *amqp.QueueDeclareOk:
		p.declare("queue", m.Queue)
	case *amqp.ConfirmSelectOk:
		s.selected = true
	case *amqp.BasicAck:
		if tags := s.confirm(m.DeliveryTag, m.Multiple); len(tags) > 0 {
			p.now.addConfirms(c, e.channel, tags, false)
			return
		}
	case *amqp.BasicNack:
		if tags := s.confirm(m.DeliveryTag, m.Multiple); len(tags) > 0 {
			p.now.addConfirms(c, e.channel, tags, true)
			return
		}
	case *amqp.ChannelOpenOk:
		*s = channelState{open: true, confirms: map[uint64]bool{}}
	case *amqp.ChannelCloseOk:
		s.open = false
	case *amqp.ChannelClose:
		s.open, s.trips = false, 0
		if !c.manual {
			c.send(e.channel, &amqp.ChannelCloseOk{})
		}
	case *amqp.ConnectionClose:
		p.now.add(e)
		if !c.manual {
			c.ended = true
			c.send(0, &amqp.ConnectionCloseOk{})
		}
		return
	case *amqp.ConnectionCloseOk:
		c.ended = true
	}
	p.now.add(e)
}

// confirm returns the publishes that an ack or nack with this tag covers, without those covered before.
func (s *channelState) confirm(tag uint64, multiple bool) []uint64 {
	if !multiple {
		s.confirms[tag] = true
		return []uint64{tag}
	}
	var tags []uint64
	for t := s.confirmed + 1; t <= tag; t++ {
		if !s.confirms[t] {
			tags = append(tags, t)
		}
		delete(s.confirms, t)
	}
	s.confirmed = max(s.confirmed, tag)
	return tags
}

// confirmed reports whether all publishes are confirmed that should be.
func (p *play) confirmed() bool {
	for _, c := range p.conns {
		for _, s := range c.channels {
			for tag := s.confirmed + 1; s.open && !c.ended && tag <= s.published; tag++ {
				if !s.confirms[tag] {
					return false
				}
			}
		}
	}
	return true
}

// await processes events until the reply to the method id arrives on the channel, or can no longer arrive. It reports
// whether the last event is the reply.
func (p *play) await(c *conn, ch amqp.ChannelID, id amqp.MethodID) bool {
	seen := len(p.now.lanes[lane{c.name, ch}])
	ok := false
	p.pump(answerTime, func() bool {
		entries := p.now.lanes[lane{c.name, ch}]
		for ; seen < len(entries); seen++ {
			if m := entries[seen].event.method; m != nil {
				if answers(m.ID(), id) {
					ok = seen == len(entries)-1
					return true
				}
				if m.ID() == amqp.IDChannelClose {
					return true
				}
			}
		}
		return c.ended
	})
	return ok
}

// trip starts a round trip on a channel. When the returned function returns true, the broker has processed everything
// sent on the channel before. The round trip queries an exchange that always exists, which changes nothing.
func (p *play) trip(c *conn, ch amqp.ChannelID) (over func() bool) {
	s := c.channel(ch)
	if !c.ended && s.open {
		s.trips++
		c.send(ch, &amqp.ExchangeDeclare{Exchange: "amq.direct", Passive: true})
	}
	return func() bool { return c.ended || !s.open || s.trips == 0 }
}

func (p *play) dial(name string) (*conn, error) {
	if old := p.conns[name]; old != nil {
		p.old = append(p.old, old)
	}
	c, err := dial(name, p.Addr, p.events, p.quit)
	if err == nil {
		c.raw = true // until a handshake succeeds
		p.conns[name] = c
	}
	return c, err
}

// ready returns the command's connection, with the channel open.
func (p *play) ready(cmd *Command) (*conn, error) {
	c := p.conns[cmd.Conn]
	if c == nil || c.ended && !c.manual {
		var err error
		c, err = p.greet(cmd.Conn)
		if err != nil {
			return nil, err
		}
	}
	ch := amqp.ChannelID(cmd.Channel)
	s := c.channel(ch)
	if ch == 0 || s.open || c.ended || cmd.Verb == "channel.open" {
		return c, nil
	}
	c.send(ch, &amqp.ChannelOpen{})
	if p.await(c, ch, amqp.IDChannelOpen) {
		p.now.forget(c.name, ch)
	}
	return c, nil
}

// greet opens a connection with the usual handshake, without printing it.
func (p *play) greet(name string) (*conn, error) {
	if err := p.open(&Command{Do: true, Conn: name}, nil); err != nil {
		return nil, err
	}
	c := p.conns[name]
	if !c.greeted {
		return nil, fmt.Errorf("connection %s was not opened: %v", name, p.now.lines(p.vars))
	}
	return c, nil
}

// A handshake contains the parameters of open. Numbers that are not set are those proposed by the broker.
type handshake struct {
	User, Password, Vhost, Mechanism, Response, Locale string
	ClientProperties, Capabilities                     amqp.Table
	ChannelMax                                         uint16
	FrameMax                                           uint32
	Heartbeat                                          uint16
}

// open opens a connection. It prints only the last event: connection.open-ok, or the reason for a failure.
func (p *play) open(cmd *Command, args []string) error {
	h := handshake{User: "guest", Password: "guest", Vhost: "/", Mechanism: "PLAIN", Locale: "en_US",
		Capabilities: amqp.Table{
			{Name: "consumer_cancel_notify", Value: true},
			{Name: "authentication_failure_close", Value: true},
			{Name: "basic.nack", Value: true},
			{Name: "publisher_confirms", Value: true},
			{Name: "connection.blocked", Value: true},
			{Name: "exchange_exchange_bindings", Value: true},
		}}
	set, err := setFields(&h, args)
	if err != nil {
		return err
	}
	given := " " + strings.Join(set, " ") + " "
	if !strings.Contains(given, " response ") {
		h.Response = "\x00" + h.User + "\x00" + h.Password
	}
	c, err := p.dial(cmd.Conn)
	if err != nil {
		return err
	}
	c.write([]byte(amqp.ProtocolHeader))
	if !p.step(c, amqp.IDConnectionStart) {
		return nil
	}
	client := append(h.ClientProperties, amqp.Field{Name: "capabilities", Value: h.Capabilities})
	c.send(0, &amqp.ConnectionStartOk{
		ClientProperties: client, Mechanism: h.Mechanism, Response: h.Response, Locale: h.Locale,
	})
	if !p.step(c, amqp.IDConnectionTune) {
		return nil
	}
	tune := c.tune
	if !strings.Contains(given, " channel-max ") {
		h.ChannelMax = tune.ChannelMax
	}
	if !strings.Contains(given, " frame-max ") {
		h.FrameMax = tune.FrameMax
	}
	c.send(0, &amqp.ConnectionTuneOk{ChannelMax: h.ChannelMax, FrameMax: h.FrameMax, Heartbeat: h.Heartbeat})
	c.send(0, &amqp.ConnectionOpen{VirtualHost: h.Vhost})
	if !p.await(c, 0, amqp.IDConnectionOpen) {
		return nil
	}
	c.frameMax = int(h.FrameMax)
	if c.frameMax == 0 {
		c.frameMax = 131072
	}
	c.greeted, c.raw = true, false
	if cmd.Do {
		p.now.forget(cmd.Conn, 0)
	}
	return nil
}

// Version returns the version that the broker reports in its greeting.
func (r *Runner) Version() (string, error) {
	p := newPlay(r)
	defer p.end()
	c, err := p.dial("a")
	if err != nil {
		return "", err
	}
	c.write([]byte(amqp.ProtocolHeader))
	var start *amqp.ConnectionStart
	if !p.pump(answerTime, func() bool {
		e, _ := p.now.last("a", 0)
		start, _ = e.method.(*amqp.ConnectionStart)
		return start != nil
	}) {
		return "", fmt.Errorf("no greeting from %s", r.Addr)
	}
	v, _ := start.ServerProperties.Lookup("version")
	version, _ := v.(string)
	return version, nil
}

// step waits for a method of the handshake, and removes it from the transcript.
func (p *play) step(c *conn, id amqp.MethodID) bool {
	l := lane{c.name, 0}
	came := func() bool {
		e, ok := p.now.last(c.name, 0)
		return ok && e.conn == c && e.method != nil && e.method.ID() == id
	}
	p.pump(answerTime, func() bool { return c.ended || came() })
	if !came() {
		return false
	}
	if m, ok := p.now.lanes[l][len(p.now.lanes[l])-1].event.method.(*amqp.ConnectionTune); ok {
		c.tune = m
	}
	p.now.forget(c.name, 0)
	return true
}

// note records an object declared by a method, to delete it after the scenario.
func (p *play) note(m amqp.Method) {
	if x, ok := m.(*amqp.ExchangeDeclare); ok && !x.Passive && !strings.HasPrefix(x.Exchange, "amq.") {
		p.declare("exchange", x.Exchange)
	}
}

func (p *play) declare(kind, name string) {
	if d := (declared{kind, name}); !slices.Contains(p.declared, d) {
		p.declared = append(p.declared, d)
	}
}

// http sends a request to the management API. The reply is printed like those on connections.
func (p *play) http(c *Command, args []string) error {
	body, err := parseTable("{" + strings.Join(args[2:], " ") + "}")
	if err != nil {
		return err
	}
	status, text, err := p.request(args[0], args[1], term.JSON(term.Object(body)))
	if err != nil {
		return err
	}
	done := status/100 == 2
	if path, _, _ := strings.Cut(args[1], "?"); done && args[0] == http.MethodPut {
		p.declare("http", path)
	}
	if !c.Do || !done {
		p.now.add(event{conn: &conn{name: c.Conn}, other: strings.TrimSpace(fmt.Sprint(status, " ", text))})
	}
	return nil
}

// client does not reuse connections, because the broker might close one just before the next request.
var client = &http.Client{Timeout: answerTime, Transport: &http.Transport{DisableKeepAlives: true}}

// request returns the status and the body of a reply. Equal JSON values have the same text.
func (p *play) request(method, path, body string) (int, string, error) {
	r, err := http.NewRequest(method, "http://"+p.Management+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")
	a, err := client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	if v, err := term.Parse(text); err == nil {
		return a.StatusCode, term.JSON(v), nil
	}
	return a.StatusCode, string(text), err
}

// finish closes all connections, and deletes everything that the scenario has declared.
func (p *play) finish() error {
	p.now = newTranscript()
	p.hangUp()
	err := p.clean()
	p.hangUp() // the connections used for that
	p.end()
	return err
}

// hangUp closes the connections, and waits for the replies. Warren publishes the event for a closed connection before
// it replies, so the next scenario does not receive it.
func (p *play) hangUp() {
	for _, c := range p.conns {
		if c.greeted && !c.ended && !c.raw {
			c.send(0, &amqp.ConnectionClose{ReplyCode: 200})
			p.await(c, 0, amqp.IDConnectionClose)
		}
	}
}

// end cuts all connections, and waits for their readers.
func (p *play) end() {
	close(p.quit)
	for _, c := range p.conns {
		p.old = append(p.old, c)
	}
	for _, c := range p.old {
		c.close()
	}
}

// clean deletes everything that the scenario has declared. It tries again if a closing connection still owns a queue
// (RESOURCE_LOCKED), since the broker may need a moment to notice.
func (p *play) clean() error {
	c, err := p.greet("janitor")
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(answerTime); ; {
		cmd := &Command{Conn: "janitor", Channel: 1}
		locked := false
		for _, d := range p.declared {
			if _, err := p.ready(cmd); err != nil {
				return err
			}
			var m amqp.Method
			switch d.kind {
			case "http":
				if _, _, err := p.request(http.MethodDelete, d.name, ""); err != nil {
					return err
				}
				continue
			case "exchange":
				m = &amqp.ExchangeDelete{Exchange: d.name}
			default:
				m = &amqp.QueueDelete{Queue: d.name}
			}
			c.send(1, m)
			if !p.await(c, 1, m.ID()) {
				e, _ := p.now.last("janitor", 1)
				x, ok := e.method.(*amqp.ChannelClose)
				locked = locked || ok && x.ReplyCode == uint16(amqp.ResourceLocked)
			}
		}
		if !locked || time.Now().After(deadline) {
			return nil
		}
		p.pump(20*time.Millisecond, func() bool { return false })
	}
}
