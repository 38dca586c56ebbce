package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp1 "github.com/Azure/go-amqp"
	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/config/keyfile"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/machine"
)

// A Dialer opens a link's connections to brokers.
type Dialer struct {
	Network machine.Network
	// Local returns the client's end of a connection to this node, and the connection's name in the node. The
	// connection is authenticated as the URI's user. Without one it belongs to the author, or else to the node itself,
	// with all permissions. It speaks the protocol of URI.AMQP10.
	Local  func(*URI, parameter.Author) (nc net.Conn, name string, err error)
	Exempt Exemptions
	// BodyMax is the size in bytes of the largest message that a link with an author takes from another broker, which
	// may be a program of that author. 0 means no limit.
	BodyMax uint64

	author parameter.Author // see For
}

// A Peer is the part of a connection to a broker that does not depend on the protocol.
type Peer struct {
	URI  *URI
	Name string // in this node's management API; "" for a connection to another broker

	socket  *bufferedConn
	blocked atomic.Bool // see Blocked
}

// A Conn is a connection of AMQP 0-9-1 to a broker.
type Conn struct {
	*client.Connection
	Peer

	opening    sync.Mutex // held while a channel is opened, so that the latest channel.open-ok is that channel's
	channelIDs sync.Map   // amqp.ChannelID by *client.Channel
}

const (
	frameMax     = 131072          // bytes, requested in the handshake
	closeTimeout = 5 * time.Second // to wait for connection.close-ok
)

// Open connects to one of uris, trying them in random order. vhost is used for URIs without a vhost, and name is the
// connection's name in the broker. It stops trying when ctx ends.
func (d *Dialer) Open(ctx context.Context, uris []string, vhost, name string) (*Conn, error) {
	return openAny(ctx, uris, vhost, name, d.connect)
}

// A connector opens a connection of one protocol.
type connector[C any] func(ctx context.Context, u *URI, name string) (*C, error)

// openAny implements Open for either protocol.
func openAny[C any](ctx context.Context, uris []string, vhost, name string, connect connector[C]) (*C, error) {
	var all []string
	for _, i := range rand.Perm(len(uris)) {
		u, err := ParseURI(uris[i], vhost)
		if err != nil {
			return nil, err
		}
		c, err := open(ctx, u, name, connect)
		if err == nil {
			return c, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		all = append(all, u.Safe+": "+Reason(err))
	}
	return nil, errors.New(strings.Join(all, "; "))
}

// OpenLocal connects to a vhost of this node, with all permissions, whoever the author is.
func (d *Dialer) OpenLocal(ctx context.Context, vhost, name string) (*Conn, error) {
	own := d.For(parameter.Author{})
	return own.Open(ctx, []string{"amqp://"}, vhost, name)
}

// OpenAnother opens another connection with the URI of c.
func (d *Dialer) OpenAnother(ctx context.Context, c *Conn, name string) (*Conn, error) {
	return open(ctx, c.URI, name, d.connect)
}

// open is connect with an error that may be shown. The original error may name the host or the vhost.
func open[C any](ctx context.Context, u *URI, name string, connect connector[C]) (*C, error) {
	c, err := connect(ctx, u, name)
	if err != nil && u.Ambiguous {
		return nil, errors.New("no connection, and the reason may show a password: " +
			"write what is special in a password, a vhost or an option as %XX")
	}
	return c, err
}

func (d *Dialer) connect(ctx context.Context, u *URI, name string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, u.Timeout)
	defer cancel()
	c := new(Conn)
	err := d.reach(ctx, u, &c.Peer)
	if err != nil {
		return nil, err
	}
	nc := c.socket.Conn
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	cfg := client.Config{
		SASL:       u.logins(),
		Vhost:      u.VHost,
		Heartbeat:  u.Heartbeat,
		FrameSize:  frameMax,
		ChannelMax: u.ChannelMax,
		Locale:     "en_US",
		Properties: client.Table{"product": amqp.LinkProduct, "connection_name": name},
	}
	c.Connection, err = client.Open(c.socket, cfg)
	if err != nil {
		nc.Close()
		if ctx.Err() != nil {
			err = errNoAnswer
		}
		return nil, err
	}
	return c, nil
}

// reach opens the socket to u, and sets p.
func (d *Dialer) reach(ctx context.Context, u *URI, p *Peer) (err error) {
	var nc net.Conn
	if u.Host == "" {
		nc, p.Name, err = d.Local(u, d.author)
	} else {
		nc, err = d.dial(ctx, u)
	}
	if err != nil {
		return err
	}
	p.URI, p.socket = u, newBufferedConn(nc)
	if u.Host != "" && d.Restricted() {
		p.socket.in.bodyMax = d.BodyMax
	}
	return nil
}

// WatchBlocked keeps Blocked up to date until the connection ends. Call it before publishing. Another goroutine calls
// onBlocked, if it is not nil, whenever the broker begins to block.
func (c *Conn) WatchBlocked(onBlocked func()) {
	news := c.NotifyBlocked(make(chan client.Blocking, 1))
	go func() { // ends with the connection
		for b := range news {
			c.blocked.Store(b.Active)
			if b.Active && onBlocked != nil {
				onBlocked()
			}
		}
		c.blocked.Store(false)
	}()
}

// Blocked reports whether the broker blocks publishers, for lack of memory or disk space.
func (p *Peer) Blocked() bool { return p.blocked.Load() }

func (u *URI) logins() (out []client.Authentication) {
	for _, m := range u.Mechanisms {
		switch strings.ToLower(m) {
		case "external":
			out = append(out, &client.ExternalAuth{})
		case "amqplain":
			out = append(out, &client.AMQPlainAuth{Username: u.User, Password: u.Password})
		}
	}
	if out == nil {
		out = []client.Authentication{&client.PlainAuth{Username: u.User, Password: u.Password}}
	}
	return out
}

// dial opens the TCP or TLS connection.
func (d *Dialer) dial(ctx context.Context, u *URI) (net.Conn, error) {
	if d.Restricted() {
		if err := d.Exempt.CheckFiles(u); err != nil {
			return nil, err
		}
	}
	nc, err := d.DialTCP(ctx, u.addr())
	if err != nil || !u.Secure {
		return nc, err
	}
	cfg, err := u.tls()
	if err == nil {
		t := tls.Client(nc, cfg)
		err = t.HandshakeContext(ctx)
		if err == nil {
			return t, nil
		}
	}
	nc.Close()
	return nil, err
}

func (u *URI) tls() (*tls.Config, error) {
	c := &tls.Config{ServerName: cmp.Or(u.ServerName, u.Host), InsecureSkipVerify: !u.Verify || u.AnyName}
	if u.CAFile != "" {
		pem, err := readPEM(u.CAFile)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s holds no certificate", u.CAFile)
		}
	}
	if u.CertFile != "" {
		cert, err := readPEM(u.CertFile)
		if err != nil {
			return nil, err
		}
		key, err := readPEM(u.KeyFile)
		if err != nil {
			return nil, err
		}
		pair, err := keyfile.Pair(cert, key, u.KeyPassword)
		if err != nil {
			return nil, err
		}
		// Send the certificate whatever authorities the broker lists. A broker with a trust store accepts single
		// certificates, and any other replies with a clear error.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	if u.Verify && u.AnyName {
		c.VerifyConnection = func(s tls.ConnectionState) error {
			between := x509.NewCertPool()
			for _, cert := range s.PeerCertificates[1:] {
				between.AddCert(cert)
			}
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: c.RootCAs, Intermediates: between})
			return err
		}
	}
	return c, nil
}

// maxPEM is the limit for reading a file of certificates or a key, in bytes.
const maxPEM = 4 << 20

// readPEM reads a file that is named in a URI. It may be any file, even an endless device.
func readPEM(name string) ([]byte, error) {
	if st, err := os.Stat(name); err != nil {
		return nil, err
	} else if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a file", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxPEM))
}

// Close closes the connection, and waits a limited time for the broker's reply.
func (c *Conn) Close() {
	// A deadline would not do: the library renews it with each heartbeat of a broker that has stopped reading.
	late := time.AfterFunc(closeTimeout, func() { c.socket.Close() })
	defer late.Stop()
	in := c.socket.in.limiter.Load()
	in.end()
	c.Connection.Close()
	in.settle(math.MaxUint64, true)
}

// ClusterName returns the name of the broker's cluster, "" if the broker does not send it.
func (c *Conn) ClusterName() string {
	s, _ := c.Properties["cluster_name"].(string)
	return s
}

// Can reports whether the broker announces the capability.
func (c *Conn) Can(capability string) bool {
	caps, _ := c.Properties["capabilities"].(client.Table)
	return caps[capability] == true
}

// Channel opens a channel, and records its number for Send. The client library does not export the number.
func (c *Conn) Channel() (*client.Channel, error) {
	c.opening.Lock()
	defer c.opening.Unlock()
	ch, err := c.Connection.Channel()
	if err != nil {
		return nil, err
	}
	for old := range c.channelIDs.Range {
		if old.(*client.Channel).IsClosed() {
			c.channelIDs.Delete(old)
		}
	}
	c.channelIDs.Store(ch, amqp.ChannelID(c.socket.in.opened.Load()))
	return ch, nil
}

// Send sends a method that has no reply. It is for methods with a table whose order matters: the client library writes
// tables in random order, but a binding is identified by the bytes of its arguments. Nothing may be published on the
// connection at the same time, or the method could end up between the frames of a message.
func (c *Conn) Send(ch *client.Channel, m amqp.Method) error {
	id, open := c.channelIDs.Load(ch)
	if !open {
		return client.ErrClosed
	}
	_, err := c.socket.Write(amqp.AppendMethod(nil, id.(amqp.ChannelID), m))
	return err
}

// Declare returns a declare function for Ensure that sends m, a method without a reply, and then calls exists to wait
// for its completion.
func (c *Conn) Declare(m amqp.Method, exists func(*client.Channel) error) func(*client.Channel) error {
	return func(ch *client.Channel) error {
		if err := c.Send(ch, m); err != nil {
			return err
		}
		return exists(ch)
	}
}

// On calls do with a new channel, and closes the channel afterwards.
func (c *Conn) On(do func(*client.Channel) error) error {
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	why := ch.NotifyClose(make(chan *client.Error, 1))
	err = do(ch)
	if !ch.IsClosed() {
		ch.Close()
	} else if errors.Is(err, client.ErrClosed) { // the broker has closed the channel before the next call
		if e := <-why; e != nil {
			return e
		}
	}
	return err
}

// Ensure calls declare if exists, a passive declaration, returns NOT_FOUND. Each gets a new channel.
func (c *Conn) Ensure(exists, declare func(*client.Channel) error) error {
	err := c.On(exists)
	if Code(err) == client.NotFound {
		return c.On(declare)
	}
	return err
}

// QueueExists returns a passive declaration for Ensure.
func QueueExists(name string) func(*client.Channel) error {
	return func(ch *client.Channel) error {
		_, err := ch.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	}
}

// ExchangeExists returns a passive declaration for Ensure.
func ExchangeExists(name string) func(*client.Channel) error {
	return func(ch *client.Channel) error {
		return ch.ExchangeDeclarePassive(name, "direct", false, false, false, false, nil)
	}
}

// Same reports whether both connections lead to the same vhost of the same broker, even if their URIs differ. To find
// out it declares a queue on one connection and looks for it on the other.
func Same(a, b *Conn) (same bool, err error) {
	if a.ClusterName() != b.ClusterName() || a.URI.VHost != b.URI.VHost {
		return false, nil
	}
	err = a.On(func(ch *client.Channel) error {
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		if err != nil {
			return err
		}
		err = b.On(QueueExists(q.Name))
		if _, gone := ch.QueueDelete(q.Name, false, false, false); gone != nil {
			return gone
		}
		same = Code(err) == client.ResourceLocked
		if same || Code(err) == client.NotFound {
			return nil
		}
		return err
	})
	return same, err
}

// Distinct returns an error with the given text if a and b are the Same: the link would move messages in a circle.
func Distinct(a, b *Conn, text string) error {
	same, err := Same(a, b)
	if same {
		return errors.New(text)
	}
	return err
}

// Code returns the reply code of an error from a broker, 0 for any other error.
func Code(err error) int {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code
	}
	return 0
}

// Unreadable reports whether err is how a connection ends that a message cannot be delivered on: the broker fails to
// convert the message to the connection's protocol, or the client cannot parse it.
func Unreadable(err error) bool {
	var e *client.Error
	if !errors.As(err, &e) {
		return errors.Is(err, errMalformed) || Condition(err) == amqp1.ErrCondInternalError
	}
	// The library has one code for all errors of reading, those of the network too.
	return e.Server && e.Code == client.InternalError ||
		e.Reason == client.ErrSyntax.Error() || e.Reason == client.ErrFrameTooLarge.Error()
}

// tooLarge reports whether err is how a connection ends at a message above Dialer.BodyMax.
func tooLarge(err error) bool {
	var e *client.Error
	return errors.Is(err, errTooLarge) || errors.As(err, &e) && e.Reason == errTooLarge.Error()
}

// An endError adds the end of the link at which an error occurred.
type endError struct {
	end string
	err error
}

func (e *endError) Error() string { return e.end + ": " + Reason(e.err) }
func (e *endError) Unwrap() error { return e.err }

// At adds the end of a link, such as "source", to err. It returns nil if err is nil.
func At(end string, err error) error {
	if err == nil {
		return nil
	}
	return &endError{end, err}
}

// Reason returns the text of err for users. For a broker's error it is the broker's text.
func Reason(err error) string {
	if at, ok := errors.AsType[*endError](err); ok {
		return at.Error()
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason != "" {
		return e.Reason
	}
	if e10, ok := errors.AsType[*amqp1.Error](err); ok {
		return strings.TrimSuffix(string(e10.Condition)+" - "+e10.Description, " - ")
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err.Error() // without the address, which is part of the URI
	}
	return err.Error()
}
