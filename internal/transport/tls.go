package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// A pacedConn makes a TLS handshake wait for its turn before it answers the client's first message. That answer takes
// milliseconds of CPU. If thousands of handshakes shared the CPU, most of them would run into their timeout, and the
// open connections would wait too. A handshake never has a turn while it waits for the client.
type pacedConn struct {
	countedConn

	// These change only during the handshake.
	await func() bool   // takes a turn, and reports whether it has
	turns chan struct{} // from which this handshake has a turn; nil: it has none
}

// paced returns a copy of secure that takes a turn once the client's first message is complete. So a client that
// sends this message byte by byte waits only once.
func paced(secure *tls.Config) *tls.Config {
	config := secure.Clone()
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := hello.Conn.(*pacedConn)
		if !c.await() {
			return nil, net.ErrClosed
		}
		if secure.GetConfigForClient == nil {
			return nil, nil
		}
		return secure.GetConfigForClient(hello)
	}
	return config
}

func (c *pacedConn) Read(b []byte) (int, error) {
	c.endTurn()
	return c.countedConn.Read(b)
}

func (c *pacedConn) Write(b []byte) (int, error) {
	c.endTurn()
	return c.countedConn.Write(b)
}

// endTurn changes nothing without a turn, because other goroutines write once the handshake is complete.
func (c *pacedConn) endTurn() {
	if c.turns != nil {
		<-c.turns
		c.turns = nil
	}
}

// startTLS puts TLS on the socket. secure is from paced.
func (c *Conn) startTLS(secure *tls.Config) {
	c.nc = tls.Server(&pacedConn{countedConn: countedConn{c.nc, c.pending}}, secure)
}

// handshakeRecord begins the first record of a TLS client: the record's type, and the major version.
const handshakeRecord = "\x16\x03"

var errNoCertificate = errors.New("the client uses TLS, which needs ssl_options.certfile and ssl_options.keyfile")

// detectTLS waits for the client's first bytes, and calls startTLS if they begin a handshake.
func (c *Conn) detectTLS(port *Port) error {
	found := false
	err := peek(c.sock.Conn, len(handshakeRecord), func(b []byte) (more bool, _ error) {
		found = string(b) == handshakeRecord
		return string(b) == handshakeRecord[:1], nil
	})
	if errors.Is(err, os.ErrDeadlineExceeded) { // the protocol decides what becomes of a silent client
		return nil
	}
	_, err = c.pending.Count(0, err) // knows why the preauth.Pool has closed the socket
	if err != nil || !found {
		return err
	}
	if !port.DetectTLS() {
		return errNoCertificate
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	c.interrupts.Lock()
	defer c.interrupts.Unlock()
	c.startTLS(port.TLS)
	c.DetectedTLS = true
	return nil
}

// handshakeTLS performs the handshake of t, which is c.stream(). The wait for a turn counts against no timeout.
func (c *Conn) handshakeTLS(t *tls.Conn) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	limit, began := c.server.opt.TLSHandshakeTimeout, time.Now()
	timeout := time.AfterFunc(limit, func() {
		if limit > 0 {
			cancel()
		}
	})
	defer timeout.Stop()
	below := t.NetConn().(*pacedConn)
	below.await = func() bool {
		timeout.Stop()
		if !c.awaitTurn() {
			return false
		}
		below.turns = c.server.handshakes
		timeout.Reset(limit + c.waited - time.Since(began))
		return true
	}
	defer below.endTurn()
	err := t.HandshakeContext(ctx)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = context.DeadlineExceeded
	}
	return fmt.Errorf("TLS handshake failed: %w", err)
}

// awaitHandshakes returns when all handshakes that wait now have had their turn. Until then another socket would only
// wait too, and might take the place of a slow client in the preauth.Pool.
func (s *Server) awaitHandshakes() {
	s.handshakes <- struct{}{}
	<-s.handshakes
}

// awaitTurn adds a value to Server.handshakes. It returns false instead if the connection is to end.
func (c *Conn) awaitTurn() bool {
	began := time.Now()
	c.SetBusy(true)
	defer c.SetBusy(false)
	select {
	case c.server.handshakes <- struct{}{}:
	case <-c.shutdown:
		return false
	}
	waited := time.Since(began)
	c.pending.Extend(waited)
	c.extendHandshake(waited)
	return true
}
