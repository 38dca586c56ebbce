package transport

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine/socket"
)

// start is the first reader of a connection.
func (c *Conn) start(port *Port) {
	growStack(0)
	c.guard(func() { c.handler.Start(c.begin(port)) })
	c.serve()
}

// growStack grows a new goroutine's stack to 8 KiB. A handshake needs that much, and would have the stack copied twice
// from deep calls, which costs more for each frame. The parameter and the result keep the compiler from removing the
// array.
//
//go:noinline
func growStack(i int) byte {
	var frame [5 << 10]byte
	return frame[i]
}

// begin reads the PROXY header, if one is expected, and performs the handshakes of TLS and WebSocket.
func (c *Conn) begin(port *Port) (err error) {
	c.extendHandshake(0)
	if c.inProcess {
		return nil
	}
	if c.sock != nil {
		err := c.applyProxyHeader(&port.Proxies, c.sock.Conn)
		if err == nil && port.DetectTLS != nil {
			err = c.detectTLS(port)
		}
		if err != nil || c.plain() {
			return err
		}
		c.sock.SetWait(true)
		defer c.sock.SetWait(false)
	}
	if t := c.tlsConn(); t != nil {
		err = c.handshakeTLS(t)
	}
	if w := c.webSocket(); w != nil && err == nil {
		err = w.upgrade()
	}
	return err
}

// Authenticate is auth.Store.Login for this client. The time that back ends take does not count against
// HandshakeTimeout. Authenticate also waits for the Delay of a refusal. peer is from Peer.
func (c *Conn) Authenticate(
	users *auth.Store, peer auth.Peer, mechanism string, response []byte,
) (*auth.Session, error) {
	socket.WakeMonitor() // verifying a token takes a while
	began := time.Now()
	c.SetBusy(true)
	peer.Wait = func(d time.Duration) bool { return c.delay(preauth.Admission, d) }
	user, err := users.Login(mechanism, response, peer)
	c.SetBusy(false)
	if err == nil {
		c.pending.Restart()
	}
	if refused, ok := errors.AsType[*auth.LoginError](err); ok && refused.Delay > 0 {
		c.delay(preauth.Refusal, refused.Delay)
	}
	if took := time.Since(began); !c.established && took > c.server.opt.HandshakeTimeout/100 {
		c.extendHandshake(took)
	}
	return user, err
}

// extendHandshake sets the read deadline for HandshakeTimeout, after the client has waited for the node for d more.
func (c *Conn) extendHandshake(d time.Duration) {
	c.waited += d
	if limit := c.server.opt.HandshakeTimeout; limit > 0 {
		c.ReadFor(limit + c.waited - time.Since(c.Since))
	}
}

// AllowInput raises the limit on the input before EndHandshake by one frame, for a login that covers a whole request.
func (c *Conn) AllowInput(bytes int) { c.pending.Allow(bytes + bytes/16) } // with room for the records of TLS

// SetBusy says whether the handshake is waiting for the node instead of the client, so that the socket does not count
// as stalled.
func (c *Conn) SetBusy(busy bool) { c.pending.SetBusy(busy) }

// delayedLoginsMax limits the open connections that log in again and wait for the check of a password. The preauth.Pool
// does not count them, and each of them is a guess. A client that is refused can still get in by a new connection.
const delayedLoginsMax = 32

// delay waits for d. It returns false at once when the connection is to end.
func (c *Conn) delay(why preauth.Delay, d time.Duration) bool {
	switch {
	case c.established && why == preauth.Refusal:
		d = min(d, auth.OpenDelayMax)
	case c.established:
		delayed := c.server.delayedLogins.Add(1)
		defer c.server.delayedLogins.Add(-1)
		if delayed > delayedLoginsMax {
			return false
		}
	}
	end := c.pending.Delay(why)
	defer end()
	select {
	case <-time.After(d):
		return true
	case <-c.pending.Closed():
	case <-c.shutdown:
	}
	return false
}

// EndHandshake ends the handshake and removes its read deadline. If heartbeat is not 0, the client is disconnected
// after twice that time without input, and beat is written to it after half that time without other output. Input
// that equals beat may be discarded while In is empty, so a protocol must leave an incomplete frame in In.
func (c *Conn) EndHandshake(heartbeat time.Duration, beat string) {
	c.pending.Release()
	c.established, c.pending = true, nil
	c.Out.heartbeat = beat // the sweeper reads it once there is a heartbeat
	c.silenceMax = cmp.Or(c.silenceMax, 2*heartbeat)
	c.heartbeat.Store(int64(heartbeat))
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	if len(c.interrupts.list) == 0 {
		c.nc.SetReadDeadline(time.Time{})
	}
}

// SetSilenceMax replaces the time without input after which EndHandshake has the client disconnected. It is for a
// protocol in which each peer chooses its own timeout. 0 means no limit. Call it before EndHandshake.
func (c *Conn) SetSilenceMax(d time.Duration) {
	const century = 100 * 365 * 24 * time.Hour
	c.silenceMax = cmp.Or(d, century)
}

// AnswerHeartbeats says that only the client sends heartbeats, and that the protocol answers them. So the transport
// neither writes nor discards any. Call it before EndHandshake.
func (c *Conn) AnswerHeartbeats() {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Out.onlyAnswers = true
}

// Established reports whether EndHandshake was called.
func (c *Conn) Established() bool { return c.established }

// RequestedHost returns the name by which the client says that it has reached the node, in its request for a WebSocket
// or in its TLS handshake; "" if it has named none.
func (c *Conn) RequestedHost() string {
	if w := c.webSocket(); w != nil {
		return w.host
	}
	if state := c.TLS(); state != nil {
		return state.ServerName
	}
	return ""
}

// Peer describes the client for auth.Store.Login. Call it after Handler.Start.
func (c *Conn) Peer() auth.Peer {
	p := auth.Peer{TLS: c.TLS()}
	if w := c.webSocket(); w != nil {
		p.ForeignOrigin = w.foreign
	}
	if a, ok := c.Remote.(*net.TCPAddr); ok {
		p.Addr, _ = netip.AddrFromSlice(a.IP)
		p.Addr = p.Addr.Unmap()
	}
	return p
}
