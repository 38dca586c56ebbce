package amqp091

import (
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure a Server. Zero values are not defaults: internal/config has those.
type Options struct {
	Broker    *broker.Broker
	Users     *auth.Store
	Transport *transport.Server // owns the clients' sockets
	Log       *slog.Logger

	Product, Version string // as clients see them

	InitialFrameMax int           // bytes, before the login
	Heartbeat       time.Duration // offered; 0: none
	FrameMax        uint32        // bytes, offered; 0: no limit
	Limits          Limits
	MaxMessageSize  int64         // bytes
	ConsumerTimeout time.Duration // 0: none
}

// Limits restrict the resources that clients may use on a node. They can be changed while clients are connected, and
// apply to anything opened afterwards. 0 means no limit.
type Limits struct {
	Channels   int    // in all connections
	ChannelMax uint16 // per connection, offered in connection.tune
	Consumers  int    // per channel
}

// A Server implements AMQP 0-9-1 for the clients that a transport.Server accepts.
type Server struct {
	opt             Options
	log, channelLog *slog.Logger // categories "connection" and "channel"
	limits          atomic.Pointer[Limits]
	channels        atomic.Int64 // open in all connections
	held            atomic.Int64 // bytes that connections hold back during an alarm
}

// New creates a Server.
func New(opt Options) *Server {
	s := &Server{opt: opt}
	s.log, s.channelLog = opt.Log.With("category", "connection"), opt.Log.With("category", "channel")
	s.SetLimits(opt.Limits)
	opt.Broker.Alarms.Watch(s.alarm)
	return s
}

// SetLimits replaces the limits.
func (s *Server) SetLimits(l Limits) { s.limits.Store(&l) }

// Limits returns the current limits.
func (s *Server) Limits() Limits { return *s.limits.Load() }

// Open implements transport.Protocol.
func (s *Server) Open(fc *transport.Conn) transport.Handler { return s.open(fc) }

func (s *Server) open(fc *transport.Conn) *conn {
	return &conn{Conn: fc, srv: s, channels: make(map[amqp.ChannelID]*channel)}
}

// Join creates an in-process connection and returns the client's end and the connection's name. The client is logged in
// as user, whatever credentials it sends. The connection needs no port, and its unacknowledged deliveries are bounded
// by their bytes (see copies). Otherwise it is like any other. The caller speaks AMQP on nc and must close it.
func (s *Server) Join(user *auth.Session) (nc net.Conn, name string, err error) {
	g := localClient{Server: s, user: user}
	nc, err = s.opt.Transport.ConnectInProcess(&g)
	return nc, g.name, err
}

// A localClient is an in-process client, which is logged in before its connection exists.
type localClient struct {
	*Server
	user *auth.Session
	name string // of the connection
}

// Open implements transport.Protocol.
func (g *localClient) Open(fc *transport.Conn) transport.Handler {
	c := g.open(fc)
	g.name = "<" + g.opt.Broker.Node() + "." + strconv.FormatUint(c.ID, 10) + ".0>"
	c.user, c.name = g.user, g.name
	return c
}

// each calls do for every AMQP 0-9-1 connection.
func (s *Server) each(do func(*conn)) {
	s.opt.Transport.Each(func(h transport.Handler) {
		if c, ok := h.(*conn); ok {
			do(c)
		}
	})
}

// alarm notifies publishing clients that they are blocked or unblocked. It is called when an alarm begins or ends.
func (s *Server) alarm(string) {
	s.each(func(c *conn) {
		if c.published.Load() {
			c.Interrupt(c.alarmChanged)
		}
	})
}

// shutdown returns the error that clients receive when the node closes their connections.
func shutdown() *amqp.Error {
	return amqp.Errorf(amqp.ConnectionForced, "broker forced connection closure with reason 'shutdown'")
}

// Shutdown implements transport.Handler.
func (c *conn) Shutdown() {
	c.Interrupt(func() {
		c.fail(shutdown())
		c.closingDrain.shorten(c)
	})
}
