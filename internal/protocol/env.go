package protocol

import (
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/transport"
)

// Options configure an Env. Zero values are not defaults: internal/config has those.
type Options struct {
	Broker    *broker.Broker
	Users     *auth.Store
	Transport *transport.Server // owns the clients' sockets
	Log       *slog.Logger

	Product, Version string // as clients see them; some switch features on by the version

	MaxMessageSize  int64         // bytes; a protocol checks it as soon as it knows the size
	ConsumerTimeout time.Duration // for an acknowledgement; 0: none
}

// Limits restrict the resources that clients may use on a node. They can be changed while clients are connected, and
// apply to anything opened afterwards. 0 means no limit.
type Limits struct {
	Channels   int    // in all connections
	ChannelMax uint16 // per connection, offered by the protocols that negotiate it
	Consumers  int    // per channel
}

// An Env is what the sessions of all protocols on a node share. Any goroutine may use it.
type Env struct {
	Options               // read-only
	log      *slog.Logger // category "connection"
	limits   atomic.Pointer[Limits]
	channels atomic.Int64 // open in all sessions
}

// NewEnv creates an Env.
func NewEnv(opt Options, limits Limits) *Env {
	e := &Env{Options: opt, log: opt.Log.With("category", "connection")}
	e.SetLimits(limits)
	opt.Broker.Alarms.Watch(e.alarmsChanged)
	return e
}

// SetLimits replaces the limits.
func (e *Env) SetLimits(l Limits) { e.limits.Store(&l) }

// Limits returns the current limits.
func (e *Env) Limits() Limits { return *e.limits.Load() }

// ServerProperties returns the description of the broker that clients get in their handshake. All values are strings.
func (e *Env) ServerProperties() amqp.Table {
	return amqp.Table{
		{Name: "cluster_name", Value: e.Broker.ClusterName()},
		{Name: "copyright", Value: "The Warren authors"},
		{Name: "information", Value: "Licensed under the Apache License, Version 2.0"},
		{Name: "platform", Value: "Go"},
		{Name: "product", Value: e.Product},
		{Name: "version", Value: e.Version},
	}
}

// A Spec has the constants of a protocol.
type Spec struct {
	connection.Protocol
	// ShortName begins the protocol's log lines, and its clients' auth.Peer.Software.
	ShortName string
	// Heartbeat is an encoded heartbeat; "" if the protocol has none. Traffic of at most that size is no activity.
	Heartbeat string
	// LoginEventsIgnoreProxy gives the events about logins the socket's addresses, even after a PROXY header.
	LoginEventsIgnoreProxy bool
	// Anonymous allows the mechanism ANONYMOUS, if the settings do.
	Anonymous bool
	// WithoutSASL is as in auth.Peer.
	WithoutSASL bool
	// WithoutChannels says that clients know no channels. The channel that serves such a client has the number 0 for
	// operators. It has no events, and counts neither in the statistics nor towards the limits of channels.
	WithoutChannels bool
	// Sections and Broadcasts are as in broker.Sender.
	Sections, Broadcasts bool
}

// A Service is one protocol on one node. Any goroutine may use it.
type Service struct {
	*Env
	Counters *totals.ProtocolCounters
	spec     Spec
}

// NewService returns the Service of a protocol. From now on the metrics and the management API list the protocol.
func (e *Env) NewService(spec Spec) *Service {
	return &Service{Env: e, Counters: e.Broker.Totals.Protocol(spec.Label), spec: spec}
}

// Join creates an in-process connection to a protocol, and returns the client's end and the connection's name. The
// client is logged in as user, whatever credentials it sends. The connection needs no port, and its unacknowledged
// deliveries are bounded by their bytes. Otherwise it is like any other. The caller must close nc.
func (e *Env) Join(p transport.Protocol, user *auth.Session) (nc net.Conn, name string, err error) {
	client := LocalClient{Protocol: p, User: user}
	nc, err = e.Transport.ConnectInProcess(&client)
	return nc, client.Name, err
}
