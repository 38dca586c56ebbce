package cluster

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
)

// The handshake. D is the dialing end, A the accepting one. If TLS is configured, it comes first.
//
//	D → A  hello: magic, newest supported cluster version, oldest acceptable version, purpose, nonce
//	A → D  hello
//	D → A  introduction: D's identity, and an HMAC of the handshake so far and the TLS session
//	A → D  zero and A's introduction, or the length of a refusal and its text
//
// So a dialing end that does not know the secret receives nothing derived from it, and neither proof can be replayed on
// another connection.
//
// An end that has TLS begins its nonce with hasTLS. If two such ends meet without TLS, the network or somebody in it
// has made the handshake fail, and they close the connection. The mark cannot be removed, because the HMAC covers it.

// A purpose is the use of a connection.
type purpose uint8

const (
	forLink purpose = iota + 1
	forConsensus
	forGossip
	forIdentity // get the node's identity; the connection ends after the handshake
	forRequests
	forControl // a link's control connection
	forRepair  // see repair.go
	forRole    // get Options.Role; the accepting end then closes the connection
)

// The format of the hello never changes, so that nodes of any two versions can report that they are incompatible.
const (
	helloMagic = "WARREN/N"
	helloSize  = len(helloMagic) + 2 + 2 + 1 + nonceSize
	nonceSize  = 32
	hasTLS     = "HAS TLS."
)

const (
	introductionSize = 16 + 16 + 4 + 16
	maxRefusal       = 1000 // bytes
	handshakeTimeout = 5 * time.Second
)

// A handshaker performs the handshake for a node. It is immutable.
type handshaker struct {
	network machine.Network
	key     []byte
	other   []byte          // a second key that dialing ends may use; nil: none
	tls     *tls.Config     // nil: no TLS
	orPlain bool            // see Keys.OrPlain
	self    func() Identity // the node's current identity

	version, oldest uint16         // the cluster versions that the program supports
	gate            *versions.Gate // raises oldest to the cluster's version; may be nil
}

// A hello is the first message from either end.
type hello [helloSize]byte

func (g *handshaker) hello(what purpose) (h hello) {
	b := append(h[:0], helloMagic...)
	b = binary.BigEndian.AppendUint16(b, g.version)
	oldest := g.oldest
	if g.gate != nil {
		oldest = max(oldest, uint16(g.gate.State().Finalized))
	}
	b = binary.BigEndian.AppendUint16(b, oldest)
	b = append(b, byte(what))
	if g.tls != nil {
		b = append(b, hasTLS...)
	}
	rand.Read(h[len(b):]) // never fails
	return h
}

func (h *hello) valid() bool      { return string(h[:len(helloMagic)]) == helloMagic }
func (h *hello) version() uint16  { return binary.BigEndian.Uint16(h[len(helloMagic):]) }
func (h *hello) oldest() uint16   { return binary.BigEndian.Uint16(h[len(helloMagic)+2:]) }
func (h *hello) purpose() purpose { return purpose(h[len(helloMagic)+4]) }

func (h *hello) hasTLS() bool { return strings.HasPrefix(string(h[helloSize-nonceSize:]), hasTLS) }

// errDowngrade ends a connection without TLS between two nodes that have it. It is not a Refused, because the next
// handshake may succeed.
var errDowngrade = errors.New("both nodes have TLS, but the connection does not: something in between prevents it")

// checkHellos returns an error if the two ends must not continue. session is nil without TLS.
func checkHellos(own, other *hello, session []byte) error {
	if session == nil && own.hasTLS() && other.hasTLS() {
		return errDowngrade
	}
	return checkVersions(own, other)
}

func (i Identity) introduction() []byte {
	b := append(make([]byte, 0, introductionSize+sha256.Size), i.Node[:]...)
	b = append(b, i.Cluster[:]...)
	b = binary.BigEndian.AppendUint32(b, i.Start)
	return append(b, i.process[:]...)
}

func parseIntroduction(b []byte) (i Identity) {
	copy(i.Node[:], b)
	copy(i.Cluster[:], b[16:])
	i.Start = binary.BigEndian.Uint32(b[32:])
	copy(i.process[:], b[36:])
	return i
}

// prove returns an HMAC of the arguments, which proves knowledge of the secret.
func prove(key []byte, parts ...[]byte) []byte {
	m := hmac.New(sha256.New, key)
	for _, s := range parts {
		m.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		m.Write(s)
	}
	return m.Sum(nil)
}

// noTLS is the error of a TLS handshake.
type noTLS struct{ error }

func (e noTLS) Unwrap() error { return e.error }

// secure starts TLS on a connection. It also returns an identifier of the TLS session that only the two ends know.
func (g *handshaker) secure(ctx context.Context, conn *rawConn, dialed bool) (net.Conn, []byte, error) {
	s := tls.Server(conn, g.tls)
	if dialed {
		s = tls.Client(conn, g.tls)
	}
	if err := s.HandshakeContext(ctx); err != nil {
		return nil, nil, noTLS{fmt.Errorf(
			"no TLS with the node at %s, which must have it too, with certificates of the same authority: %w",
			conn.RemoteAddr(), cause(err))}
	}
	state := s.ConnectionState()
	session, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	return s, session, err
}

// readHello starts TLS on an accepted connection if that is required or offered, and reads the other end's hello.
func (g *handshaker) readHello(
	ctx context.Context, conn net.Conn,
) (c net.Conn, session []byte, other hello, err error) {
	if _, err := io.ReadFull(conn, other[:1]); err != nil {
		return nil, nil, other, notANode(conn, err)
	}
	c, rest := conn, other[1:]
	if g.tls != nil && !(g.orPlain && other[0] == helloMagic[0]) {
		whole := io.MultiReader(bytes.NewReader([]byte{other[0]}), conn)
		c, session, err = g.secure(ctx, &rawConn{Conn: conn, in: whole}, false)
		if err != nil {
			return nil, nil, other, err
		}
		rest = other[:]
	}
	if _, err := io.ReadFull(c, rest); err != nil || !other.valid() {
		return nil, nil, other, notANode(conn, err)
	}
	return c, session, other, nil
}

// connect dials a node and calls handshake, which closes the connection after an error; all within handshakeTimeout.
//
// A failed TLS handshake does not show whether the other node has no TLS or the connection was lost. So an end that may
// do without TLS asks without it, and returns to TLS if the other node's hello has the mark.
func (g *handshaker) connect(
	ctx context.Context, address string, handshake func(ctx context.Context, conn net.Conn, plain bool) error,
) error {
	ctx, stop := context.WithTimeout(ctx, handshakeTimeout)
	defer stop()
	attempt := func(plain bool) error {
		conn, err := g.network.Dial(ctx, net.Dialer{}, address)
		if err != nil {
			return err
		}
		return handshake(ctx, conn, plain)
	}
	err := attempt(false)
	if g.orPlain && errors.As(err, new(noTLS)) && ctx.Err() == nil {
		err = attempt(true)
		if err == errDowngrade {
			return attempt(false)
		}
	}
	return err
}

// exchangeHellos is the dialing end's counterpart of readHello: it starts TLS unless plain is set, and exchanges the
// hellos.
func (g *handshaker) exchangeHellos(
	ctx context.Context, conn net.Conn, plain bool, own *hello,
) (c net.Conn, session []byte, other hello, err error) {
	c = conn
	if g.tls != nil && !plain {
		c, session, err = g.secure(ctx, &rawConn{Conn: conn, in: conn}, true)
		if err != nil {
			return nil, nil, other, err
		}
	}
	if _, err := c.Write(own[:]); err != nil {
		return nil, nil, other, err
	}
	if _, err := io.ReadFull(c, other[:]); err != nil || !other.valid() {
		return nil, nil, other, notANode(conn, err)
	}
	return c, session, other, checkHellos(own, &other, session)
}

// dial performs the handshake as the dialing end; with plain it omits TLS. fits may refuse the other node. After an
// error conn is closed.
func (g *handshaker) dial(
	ctx context.Context, conn net.Conn, plain bool, what purpose, fits func(Identity) error,
) (_ net.Conn, peer Identity, err error) {
	defer g.limit(ctx, conn, &err)()
	own := g.hello(what)
	c, session, other, err := g.exchangeHellos(ctx, conn, plain, &own)
	if err != nil {
		return nil, peer, err
	}
	intro := g.self().introduction()
	intro = append(intro, prove(g.key, []byte("dialed"), session, own[:], other[:], intro)...)
	if _, err := c.Write(intro); err != nil {
		return nil, peer, err
	}

	var refusal [2]byte
	if _, err := io.ReadFull(c, refusal[:]); err != nil {
		return nil, peer, notANode(conn, err)
	}
	if size := binary.BigEndian.Uint16(refusal[:]); size != 0 {
		text := make([]byte, min(size, maxRefusal))
		if _, err := io.ReadFull(c, text); err != nil {
			return nil, peer, notANode(conn, err)
		}
		return nil, peer, Refused(printable(text))
	}
	answer := make([]byte, introductionSize+sha256.Size)
	if _, err := io.ReadFull(c, answer); err != nil {
		return nil, peer, notANode(conn, err)
	}
	who, proof := answer[:introductionSize], answer[introductionSize:]
	if !hmac.Equal(proof, prove(g.key, []byte("accepted"), session, own[:], other[:], intro, who)) {
		return nil, peer, ErrSecret
	}
	peer = parseIntroduction(who)
	if err := g.self().checkPeer(peer); err != nil {
		return nil, peer, err
	}
	if fits != nil {
		if err := fits(peer); err != nil {
			return nil, peer, err
		}
	}
	return c, peer, nil
}

// accept performs the handshake as the accepting end. admit may refuse the other node. After an error conn is closed.
func (g *handshaker) accept(
	ctx context.Context, conn net.Conn, admit func(purpose, Identity) error,
) (_ net.Conn, what purpose, peer Identity, err error) {
	defer g.limit(ctx, conn, &err)()
	c, session, other, err := g.readHello(ctx, conn)
	if err != nil {
		return nil, what, peer, err
	}
	what = other.purpose()
	own := g.hello(what)
	if _, err := c.Write(own[:]); err != nil {
		return nil, what, peer, err
	}
	if err := checkHellos(&own, &other, session); err != nil {
		return nil, what, peer, err // the other end finds the same fault in the hellos, and reports it
	}
	received := make([]byte, introductionSize+sha256.Size)
	if _, err := io.ReadFull(c, received); err != nil {
		return nil, what, peer, notANode(conn, err)
	}
	who, proof := received[:introductionSize], received[introductionSize:]
	proves := func(key []byte) bool {
		return key != nil && hmac.Equal(proof, prove(key, []byte("dialed"), session, other[:], own[:], who))
	}
	key := g.key
	if proves(g.other) {
		key = g.other
	}
	if proves(key) {
		peer = parseIntroduction(who)
		err = g.self().checkPeer(peer)
		switch err {
		case nil:
			err = admit(what, peer)
		case ErrSelf:
			err = nil // do not report it: the dialing end finds out by itself
		}
	} else {
		err = ErrSecret
	}
	if err != nil {
		text := err.Error()
		text = text[:min(len(text), maxRefusal)]
		// Ignore errors: the other end may have closed the connection.
		c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
		return nil, what, peer, err
	}
	intro := g.self().introduction()
	proof = prove(key, []byte("accepted"), session, other[:], own[:], received, intro)
	if _, err := c.Write(append(append([]byte{0, 0}, intro...), proof...)); err != nil {
		return nil, what, peer, err
	}
	return c, what, peer, nil
}

// limit sets a time limit for the handshake. The function that it returns removes the limit, and closes conn after an
// error.
func (g *handshaker) limit(ctx context.Context, conn net.Conn, err *error) func() {
	conn.SetDeadline(time.Now().Add(handshakeTimeout))
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	return func() {
		if !stop() && *err == nil {
			*err = context.Cause(ctx)
		}
		if *err != nil {
			conn.Close()
			return
		}
		conn.SetDeadline(time.Time{})
	}
}

func notANode(conn net.Conn, err error) error {
	if err == nil {
		err = errors.New("it speaks another protocol")
	}
	return fmt.Errorf("no handshake: %s is not a node with the same TLS settings: %w", conn.RemoteAddr(), cause(err))
}

// cause removes this end's port from an error, so that the text of a repeated fault stays the same and is logged once.
func cause(err error) error {
	if op := new(net.OpError); errors.As(err, &op) {
		return op.Err
	}
	return err
}

// printable makes text from an unauthenticated end safe for logs.
func printable(text []byte) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return -1
		}
		return r
	}, strings.ToValidUTF8(string(text), ""))
}
