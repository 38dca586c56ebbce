package streamwire

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

// quiet is the time without frames that ends a block whose result is not known, or is to prove a silence of RabbitMQ.
const quiet = 200 * time.Millisecond

// A play is a running scenario. Its goroutine owns everything but the read sides of the sockets.
type play struct {
	*broker
	conns  map[string]*conn
	events chan event
	marks  map[string]string // times, in Unix milliseconds
}

// An event is a frame that has arrived.
type event struct {
	*conn
	frame
}

// A conn is a connection of a scenario.
type conn struct {
	*socket
	open, held, ended bool

	sent       uint32                // the last correlation id
	requests   map[uint32]request    // without a response, by correlation id
	updates    map[string]uint32     // correlation id of the last ConsumerUpdate, by subscription
	closeID    uint32                // correlation id of the server's Close
	subscribed map[byte]bool         // subscriptions that the server has ever accepted
	published  map[byte][]*published // not yet shown, by publisher
	greeting   bool                  // "open" is running

	// The result of the current block.
	lines     []string
	delivered map[string][]string // entries, by the beginning of their line
}

type request struct {
	words  []string
	hidden bool // if it succeeds
}

// published is a message with its outcome, whose code is "" until the server has answered.
type published struct {
	outcome
	hidden bool // if it succeeds
}

func newPlay(b *broker) *play {
	return &play{broker: b, conns: map[string]*conn{}, events: make(chan event), marks: map[string]string{}}
}

// block runs commands and returns their result. It waits for the result want; if sure is false, only for silence.
func (p *play) block(commands, want []string, sure bool) []string {
	for _, line := range commands {
		p.run(strings.Fields(line))
	}
	if sure {
		p.until(wait.Limit, func() bool { return slices.Equal(p.result(), want) })
	}
	switch {
	case !sure || p.oracle:
		p.silence(quiet)
	case len(want) == 0: // frames from a stream may come after the round trip
		p.silence(quiet / 8)
	}
	// After a round trip, no answer to an earlier frame is still on its way.
	for _, c := range p.conns {
		if c.open && !c.held {
			p.send(c, true, []string{"metadata", "[]"})
		}
	}
	result := p.result()
	for _, c := range p.conns {
		c.lines = nil
		clear(c.delivered)
		for id, list := range c.published {
			c.published[id] = slices.DeleteFunc(list, func(m *published) bool { return m.code != "" })
		}
	}
	return result
}

func (p *play) run(words []string) {
	switch words[0] {
	case "dial":
		p.dial(words[1])
	case "open":
		c := p.dial(words[1])
		c.greeting = true
		for _, line := range handshake(words[2:]...) {
			p.send(c, true, strings.Fields(line))
		}
		c.greeting = false
	case "http":
		p.call(words[1], words[2], strings.Join(words[3:], " "))
	case "alarm":
		p.alarm(words[1], words[2] == "on")
	case "mark":
		at := time.Now().UnixMilli() + 1
		p.marks["time="+words[1]] = fmt.Sprint("time=", at)
		p.until(time.Until(time.UnixMilli(at+1)), func() bool { return false })
	case "do":
		p.send(p.conns[words[1]], true, words[2:])
	default:
		p.act(p.conns[words[0]], words[1:])
	}
}

func (p *play) act(c *conn, words []string) {
	switch words[0] {
	case "await":
		text := strings.Join(words[1:], " ")
		p.until(wait.Limit, func() bool { return strings.Contains(strings.Join(c.result(), "\n"), text) || c.ended })
		if text == "closed" && c.ended && c.closeID != 0 {
			c.lines = append(c.lines, text)
		}
	case "hold":
		c.held = true
	case "drop":
		p.drop(c)
	default:
		p.send(c, false, words)
	}
}

func (p *play) dial(name string) *conn {
	if old := p.conns[name]; old != nil {
		p.drop(old)
	}
	c := &conn{socket: dial(p.addr), requests: map[uint32]request{}, updates: map[string]uint32{},
		subscribed: map[byte]bool{}, published: map[byte][]*published{}, delivered: map[string][]string{}}
	p.conns[name] = c
	go func() { // ends with the connection, which drop ends
		for f := (frame{key: 1}); f.key != 0; {
			f = c.read()
			p.events <- event{c, f}
		}
	}()
	return c
}

// drop closes the socket, and waits for its reader.
func (p *play) drop(c *conn) {
	if !c.ended {
		c.Close()
		p.until(wait.Limit, func() bool { return c.ended })
		c.lines = slices.DeleteFunc(c.lines, func(line string) bool { return line == "closed" })
	}
}

// send sends a command and, unless it ends with &, waits for the answer or the end of the connection.
func (p *play) send(c *conn, hidden bool, words []string) {
	synchronous := words[len(words)-1] != "&"
	if !synchronous {
		words = words[:len(words)-1]
	}
	for i, w := range words {
		if at, ok := p.marks[w]; ok {
			words[i] = at
		}
	}
	c.sent++
	correlation := c.sent
	name, _, _ := strings.Cut(words[0], "/")
	switch kind, known := commands[name]; {
	case name == "update-ok":
		correlation = c.updates[words[1]]
		words = slices.Delete(words, 1, 2)
	case name == "close-ok":
		correlation = c.closeID
	case known && !kind.oneWay:
		c.requests[correlation] = request{words, hidden}
	}
	frame, ids := encode(correlation, words...)
	var messages []*published
	for _, id := range ids {
		m, publisher := &published{outcome{id: id}, hidden}, byte(number(words[1]))
		messages, c.published[publisher] = append(messages, m), append(c.published[publisher], m)
	}
	c.Write(frame) // the reader reports a failure
	p.until(wait.Limit, func() bool {
		_, unanswered := c.requests[c.sent]
		return !synchronous || c.ended || c.closeID != 0 || !unanswered && !slices.ContainsFunc(messages, waiting)
	})
}

func waiting(m *published) bool { return m.code == "" }

// until takes frames until done reports true or the time is over.
func (p *play) until(limit time.Duration, done func() bool) {
	for end := time.Now().Add(limit); !done() && p.take(time.Until(end)); {
	}
}

// silence takes frames until none has come for d.
func (p *play) silence(d time.Duration) {
	for p.take(d) {
	}
}

// take waits for one frame and records it. It reports whether one came in time.
func (p *play) take(limit time.Duration) bool {
	select {
	case e := <-p.events:
		e.record(e.frame, !p.oracle)
		return true
	case <-time.After(limit):
		return false
	}
}

// record adds a frame to the result. With ordered, confirms must come in the order of publishing.
func (c *conn) record(f frame, ordered bool) {
	switch f.key {
	case 0:
		c.ended, c.open = true, false
		if c.closeID != 0 {
			return // whether the server's timeout has ended yet depends on the machine's speed
		}
	case keyConfirm, keyPublishError:
		for _, o := range f.outcomes {
			c.settle(f.id, o, ordered)
		}
		return
	case keyDeliver:
		if !c.subscribed[f.id] {
			c.lines = append(c.lines, "deliver before the response to subscribe")
		}
		line := fmt.Sprintf("%s %d:", f.text, f.id)
		c.delivered[line] = append(c.delivered[line], f.entries...)
		return
	case keyTune:
		if c.greeting {
			return
		}
	case keyHeartbeat:
		if slices.Contains(c.lines, f.text) {
			return
		}
	case keyClose:
		c.closeID, c.open = max(f.correlation, 1), false
	case keyConsumerUpdate:
		c.updates[fmt.Sprint(f.id)] = f.correlation
	case keyCredit | response, keyMetadataUpdate:
	default:
		if c.answer(f) {
			return
		}
	}
	c.lines = append(c.lines, f.text)
}

// answer matches a response with its request, and reports whether it is hidden.
func (c *conn) answer(f frame) bool {
	r, asked := c.requests[f.correlation]
	if !asked {
		c.lines = append(c.lines, fmt.Sprint("unknown correlation id ", f.correlation))
		return false
	}
	delete(c.requests, f.correlation)
	ok := strings.Fields(f.text)[1] == "ok" || f.key == keyMetadata|response
	switch r.words[0] {
	case "open":
		c.open = ok
	case "close":
		c.open = false
	case "subscribe":
		c.subscribed[byte(number(r.words[1]))] = c.subscribed[byte(number(r.words[1]))] || ok
	}
	return ok && r.hidden
}

func (c *conn) settle(publisher byte, o outcome, ordered bool) {
	list := c.published[publisher]
	i := slices.IndexFunc(list, func(m *published) bool { return waiting(m) && m.id == o.id })
	if i < 0 {
		c.lines = append(c.lines, fmt.Sprintf("publisher %d did not wait for %d=%s", publisher, o.id, o.code))
		return
	}
	if ordered && o.code == "ok" && slices.ContainsFunc(list[:i], waiting) {
		c.lines = append(c.lines, fmt.Sprintf("publisher %d got %d out of order", publisher, o.id))
	}
	list[i].code = o.code
}

func (p *play) result() (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(p.conns)) {
		for _, line := range p.conns[name].result() {
			if p.remote {
				line = strings.ReplaceAll(line, "leader=elsewhere", "leader=here")
			}
			lines = append(lines, name+" <- "+line)
		}
	}
	return lines
}

func (c *conn) result() []string {
	lines := slices.Clone(c.lines)
	for _, publisher := range slices.Sorted(maps.Keys(c.published)) {
		line := ""
		for _, m := range c.published[publisher] {
			if !waiting(m) && !(m.hidden && m.code == "ok") {
				line += strings.TrimSuffix(fmt.Sprintf(" %d=%s", m.id, m.code), "=ok")
			}
		}
		if line != "" {
			lines = append(lines, fmt.Sprintf("confirm %d:%s", publisher, line))
		}
	}
	for _, line := range slices.Sorted(maps.Keys(c.delivered)) {
		lines = append(lines, line+" "+strings.Join(c.delivered[line], " "))
	}
	return lines
}
