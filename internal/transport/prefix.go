package transport

import (
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/machine/panics"
)

// ByPrefix returns a Protocol that lets several protocols share a listener. A connection gets the protocol whose key
// in others is a prefix of the client's input, after the PROXY header and TLS. No key may be a prefix of another key.
//
// fallback gets all other connections, including those that fail or time out before the choice, so it words the
// refusal and the log line. The chosen protocol finds all input unconsumed in Conn.In. In all these protocols the
// client must speak first.
func ByPrefix(fallback Protocol, others map[string]Protocol) Protocol {
	return &prefixTable{fallback, others}
}

type prefixTable struct {
	fallback Protocol
	others   map[string]Protocol
}

// Open implements Protocol.
func (t *prefixTable) Open(c *Conn) Handler { return &undecided{c, t} }

// match returns the protocol for input that begins with head, or nil if head is too short to decide.
func (t *prefixTable) match(head string) Protocol {
	p := t.fallback
	for prefix, other := range t.others {
		switch {
		case strings.HasPrefix(head, prefix):
			return other
		case strings.HasPrefix(prefix, head):
			p = nil
		}
	}
	return p
}

// choose reads until the protocol is known. A read error is left to the fallback, whose next read fails too.
func (t *prefixTable) choose(c *Conn) Protocol {
	for {
		if n, _ := c.Read(); n <= 0 {
			return t.fallback
		}
		if p := t.match(string(c.In.Peek(c.In.Len()))); p != nil {
			return p
		}
	}
}

// undecided is the Handler of a connection until its protocol is chosen. The protocol's Handler then replaces it, so a
// shared listener costs nothing after the handshake.
type undecided struct {
	conn  *Conn
	table *prefixTable
}

// Start implements Handler.
func (u *undecided) Start(err error) {
	p := u.table.fallback
	if err == nil {
		p = u.table.choose(u.conn)
	}
	u.become(p).Start(err)
}

// Panicked implements Handler.
func (u *undecided) Panicked(p *panics.Panic) { u.become(u.table.fallback).Panicked(p) }

// become gives the connection to a protocol, and returns its new Handler.
func (u *undecided) become(p Protocol) Handler {
	h := p.Open(u.conn)
	u.conn.interrupts.Lock()
	defer u.conn.interrupts.Unlock()
	u.conn.handler = h
	return h
}

// Shutdown implements Handler. The interrupt ends the choice, and only the chosen Handler runs interrupts.
func (u *undecided) Shutdown() { u.conn.Interrupt(func() { u.conn.handler.Shutdown() }) }

func (*undecided) Serve()               {}
func (*undecided) AppendDeferred()      {}
func (*undecided) Wrote(int)            {}
func (*undecided) Sweep(time.Time) bool { return false }
