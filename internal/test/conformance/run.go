package conformance

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
)

const (
	answerTime = 2 * time.Minute        // limit for a reply to a command; RabbitMQ delays failed logins by 3 s
	effectsMax = time.Minute            // limit for the effects of a block on other channels
	quiet      = 150 * time.Millisecond // time without events that ends a block when replies are recorded
	settled    = 100 * time.Millisecond // default time without events for settle

	slowTries = 30 // maximum number of attempts for a scenario if the machine is too slow
)

// errSlow means that the scenario must start again, see "within".
var errSlow = errors.New("the machine is too slow")

// A Runner plays scenarios to the broker at one address.
type Runner struct {
	Addr       string
	Management string // address of the management API
	// Record records the broker's replies, instead of waiting for the expected ones.
	Record bool
}

// A play is the state of a running scenario. Its goroutine owns everything except the read sides of connections.
type play struct {
	*Runner
	conns    map[string]*conn
	old      []*conn // replaced by newer connections with the same name
	events   chan event
	quit     chan struct{}
	vars     map[string]string
	now      *transcript // of the current block
	declared []declared
	began    [2]time.Time // start times of the last two commands that did more than wait
}

// declared identifies an object to delete after the scenario.
type declared struct{ kind, name string }

func newPlay(r *Runner) *play {
	return &play{Runner: r, conns: map[string]*conn{}, events: make(chan event, 1024), quit: make(chan struct{}),
		vars: map[string]string{}, now: newTranscript()}
}

// Run plays one scenario, and returns the broker's replies for each block. The error means that the script is invalid,
// or that the broker has ended.
func (r *Runner) Run(sc *Scenario) (answers [][]string, err error) {
	for range slowTries {
		answers, err = r.try(sc)
		if !errors.Is(err, errSlow) {
			break
		}
	}
	return answers, err
}

func (r *Runner) try(sc *Scenario) ([][]string, error) {
	p := newPlay(r)
	var answers [][]string
	var failed error
	for _, b := range sc.Blocks {
		answer, err := p.block(b)
		if err != nil {
			failed = fmt.Errorf("line %d: %w", b.Line, err)
			break
		}
		answers = append(answers, answer)
	}
	if err := p.finish(); failed == nil && err != nil {
		failed = fmt.Errorf("after %q: %w", sc.Title, err)
	}
	return answers, failed
}

// block runs the commands of b, and returns everything that the broker has sent until it has nothing more to send.
func (p *play) block(b *Block) ([]string, error) {
	p.now = newTranscript()
	for _, c := range b.Commands {
		if !c.waits() {
			p.began = [2]time.Time{p.began[1], time.Now()}
		}
		if err := p.run(c); err != nil {
			return nil, fmt.Errorf("%s: %w", c.Line, err)
		}
	}
	switch {
	case !p.Record:
		p.pump(effectsMax, func() bool { return p.mute() || slices.Equal(p.now.lines(p.vars), b.Want) })
	case b.Commands[len(b.Commands)-1].Verb == "look": // the queues have completed all earlier work
		p.pump(effectsMax, p.confirmed)
	default:
		p.silence(quiet)
	}
	// After the reply to a round trip, nothing from before is still in transit.
	var trips []func() bool
	for _, c := range p.conns {
		if c.raw {
			continue
		}
		for ch := range c.channels {
			trips = append(trips, p.trip(c, ch))
		}
	}
	for _, over := range trips {
		p.pump(answerTime, over)
	}
	return p.now.lines(p.vars), nil
}

// run executes one command.
func (p *play) run(c *Command) error {
	args := c.Args
	if len(p.vars) > 0 {
		args = slices.Clone(args)
		for i, a := range args {
			args[i] = p.expand(a)
		}
	}
	switch c.Verb {
	case "settle", "sleep", "within":
		d := settled
		if len(args) > 0 {
			var err error
			d, err = time.ParseDuration(args[0])
			if err != nil {
				return err
			}
		}
		switch {
		case c.Verb == "settle":
			p.silence(d)
		case c.Verb == "sleep":
			p.pump(d, func() bool { return false })
		case time.Since(p.began[0]) >= d:
			return errSlow
		}
		return nil
	case "until":
		return p.until(c)
	case "dial":
		_, err := p.dial(c.Conn)
		return err
	case "open":
		return p.open(c, args)
	case "http":
		return p.http(c, args)
	}
	switch c.Verb {
	case "send", "raw", "frame", "header", "body", "manual", "drop", "wait":
		cn := p.conns[c.Conn]
		if cn == nil {
			var err error
			cn, err = p.greet(c.Conn)
			if err != nil {
				return err
			}
		}
		return p.low(c, cn, args)
	}
	cn, err := p.ready(c)
	if err != nil || cn.ended {
		return err
	}
	switch c.Verb {
	case "publish":
		return p.publish(c, cn, args)
	case "look":
		return p.look(c, args)
	}
	m, _ := newMethod(c.Verb)
	if _, err := setFields(m, args); err != nil {
		return err
	}
	cn.send(amqp.ChannelID(c.Channel), m)
	p.note(m)
	if !hasAnswer(m) {
		p.pump(answerTime, p.trip(cn, amqp.ChannelID(c.Channel)))
	} else if p.await(cn, amqp.ChannelID(c.Channel), m.ID()) && c.Do {
		p.now.forget(c.Conn, amqp.ChannelID(c.Channel))
	}
	return p.save(c)
}

// low executes the verbs that write arbitrary bytes.
func (p *play) low(c *Command, cn *conn, args []string) error {
	ch := amqp.ChannelID(c.Channel)
	switch c.Verb {
	case "manual":
		cn.manual = true
	case "drop":
		cn.ended = true
		cn.close()
	case "wait":
		text := unquote(args[0])
		p.pump(answerTime, func() bool {
			for _, e := range p.now.lanes[lane{c.Conn, ch}] {
				if strings.Contains(e.text(), text) {
					return true
				}
			}
			return false
		})
	case "send":
		m, _ := newMethod(c.Method)
		if _, err := setFields(m, args); err != nil {
			return err
		}
		cn.send(ch, m)
		p.note(m)
	case "raw":
		b, err := rawBytes(args)
		if err != nil {
			return err
		}
		cn.raw = true
		cn.write(b)
	case "frame":
		b, err := frameBytes(ch, args)
		if err != nil {
			return err
		}
		cn.raw = true
		cn.write(b)
	case "header":
		b, err := headerBytes(args)
		if err != nil {
			return err
		}
		cn.raw = true
		cn.write(amqp.AppendFrame(nil, amqp.FrameHeader, ch, b))
	case "body":
		cn.raw = true
		cn.write(amqp.AppendFrame(nil, amqp.FrameBody, ch, []byte(unquote(args[0]))))
	}
	return nil
}

// publish sends a message, followed by a round trip, so that the broker has received it before the next command.
func (p *play) publish(c *Command, cn *conn, args []string) error {
	var m amqp.BasicPublish
	var props amqp.Properties
	var body string
	var fields []string
	var err error
	for _, a := range args {
		switch {
		case strings.HasPrefix(a, "body="):
			body = unquote(a[len("body="):])
		case strings.HasPrefix(a, "props="):
			props, err = parseProperties(a[len("props="):])
			if err != nil {
				return err
			}
		case strings.HasPrefix(a, "key="):
			fields = append(fields, "routing-"+a)
		default:
			fields = append(fields, a)
		}
	}
	if _, err := setFields(&m, fields); err != nil {
		return err
	}
	ch := amqp.ChannelID(c.Channel)
	b := amqp.AppendMethod(nil, ch, &m)
	b = amqp.AppendFrame(b, amqp.FrameHeader, ch, amqp.AppendHeader(nil, &props, uint64(len(body))))
	for rest := []byte(body); len(rest) > 0; {
		n := min(len(rest), cn.frameMax-amqp.FrameOverhead)
		b = amqp.AppendFrame(b, amqp.FrameBody, ch, rest[:n])
		rest = rest[n:]
	}
	if s := cn.channel(ch); s.selected {
		s.published++
	}
	cn.write(b)
	p.pump(answerTime, p.trip(cn, ch))
	return nil
}

// look queries the queues as many times as there are queues. RabbitMQ's queues reply after completing earlier work. All
// queries are sent at once; the broker processes them one after the other.
func (p *play) look(c *Command, queues []string) error {
	ch := amqp.ChannelID(c.Channel)
	l := lane{c.Conn, ch}
	before := len(p.now.lanes[l])
	for ask := slices.Repeat(queues, len(queues)); len(ask) > 0; {
		cn, err := p.ready(c) // querying a missing queue closes the channel
		if err != nil || cn.ended {
			return err
		}
		var b []byte
		for _, q := range ask {
			b = amqp.AppendMethod(b, ch, &amqp.QueueDeclare{Queue: q, Passive: true})
		}
		cn.write(b)
		for there := true; there && len(ask) > 0; ask = ask[1:] {
			there = p.await(cn, ch, amqp.IDQueueDeclare)
		}
	}
	answers := p.now.lanes[l]
	p.now.lanes[l] = slices.Delete(answers, before, max(before, len(answers)-len(queues)))
	return nil
}

// until repeats a command until its reply contains the text. Earlier replies are dropped.
func (p *play) until(c *Command) error {
	deadline := time.Now().Add(answerTime)
	l := lane{c.Repeat.Conn, amqp.ChannelID(c.Repeat.Channel)}
	for {
		before := len(p.now.lanes[l])
		if err := p.run(c.Repeat); err != nil {
			return err
		}
		answered := len(p.now.lanes[l]) > before // a publish may not have a reply
		e, ok := p.now.last(l.conn, l.channel)
		if answered && ok && strings.Contains(e.text(), c.Until) || time.Now().After(deadline) {
			return nil
		}
		if answered {
			p.now.forget(l.conn, l.channel)
		}
		p.pump(10*time.Millisecond, func() bool { return false })
	}
}

var variable = regexp.MustCompile(`\$[a-z0-9]+`)

func (p *play) expand(s string) string {
	return variable.ReplaceAllStringFunc(s, func(name string) string {
		if v, ok := p.vars[name[1:]]; ok {
			return v
		}
		return name
	})
}

// save stores a field of the command's reply.
func (p *play) save(c *Command) error {
	if c.Save == "" {
		return nil
	}
	e, ok := p.now.last(c.Conn, amqp.ChannelID(c.Channel))
	if !ok || e.method == nil {
		return fmt.Errorf("nothing to keep")
	}
	v, ok := lookupField(e.method, c.Field)
	if !ok && e.props != nil {
		v, ok = lookupField(e.props, c.Field)
	}
	if !ok {
		return fmt.Errorf("%s has no field %q", e.method.ID(), c.Field)
	}
	p.vars[c.Save] = v
	return nil
}

// rawBytes parses hex words and quoted strings.
func rawBytes(words []string) ([]byte, error) {
	var out []byte
	for _, w := range words {
		if strings.HasPrefix(w, `"`) || strings.HasPrefix(w, "rep(") {
			out = append(out, unquote(w)...)
			continue
		}
		b, err := hex.DecodeString(w)
		if err != nil {
			return nil, fmt.Errorf("%q is neither hex nor quoted", w)
		}
		out = append(out, b...)
	}
	return out, nil
}

// frameBytes returns a frame, which may be malformed.
func frameBytes(ch amqp.ChannelID, args []string) ([]byte, error) {
	f := struct {
		Type    uint8
		Payload string
		Size    uint32
		End     uint8
	}{End: 0xCE}
	set, err := setFields(&f, args)
	if err != nil {
		return nil, err
	}
	payload := []byte(f.Payload)
	if hexed, ok := bytes.CutPrefix(payload, []byte("x:")); ok {
		payload, err = hex.DecodeString(string(hexed))
		if err != nil {
			return nil, err
		}
	}
	b := amqp.AppendFrame(nil, f.Type, ch, payload)
	if slices.Contains(set, "size") {
		b[3], b[4], b[5], b[6] = byte(f.Size>>24), byte(f.Size>>16), byte(f.Size>>8), byte(f.Size)
	}
	b[len(b)-1] = f.End
	return b, nil
}

// headerBytes returns the payload of a content header, which may be malformed.
func headerBytes(args []string) ([]byte, error) {
	h := struct {
		Class  uint16
		Weight uint16
		Size   uint64
	}{Class: 60}
	var props amqp.Properties
	var fields []string
	var err error
	for _, a := range args {
		if text, ok := strings.CutPrefix(a, "props="); ok {
			props, err = parseProperties(text)
			if err != nil {
				return nil, err
			}
			continue
		}
		fields = append(fields, a)
	}
	if _, err := setFields(&h, fields); err != nil {
		return nil, err
	}
	b := amqp.AppendHeader(nil, &props, h.Size)
	b[0], b[1], b[2], b[3] = byte(h.Class>>8), byte(h.Class), byte(h.Weight>>8), byte(h.Weight)
	return b, nil
}
