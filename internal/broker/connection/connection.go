// Package connection describes a node's client connections to the broker and to operators, whatever their protocols.
// Package protocol implements Client, and the broker has the Registry.
package connection

import (
	"crypto/tls"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// A Client is a client connection. Package protocol implements it. Its methods may be called by any goroutine, and do
// not wait for the client.
type Client interface {
	stats.Source
	// Name returns "peer -> local", RabbitMQ's name for the connection.
	Name() string
	VHost() string
	User() string
	Connection() Info
	Channels() []ChannelInfo // sorted by number
	// Close sends connection.close 320 "CONNECTION_FORCED - reason", without waiting for the reply.
	Close(reason string)
	// ExclusiveQueues returns the queues that belong to the connection. Some may be deleted.
	ExclusiveQueues() []*queue.Queue
	// Revoke ends the consumers and publishers that r lists, and tells the client. r.Connection is nil.
	Revoke(r Revocation)
}

// A Protocol is a client's protocol as RabbitMQ writes it.
type Protocol struct {
	Name  string // in the management API
	Term  string // in events, as an Erlang term
	Label string // in the metrics, and in the list of login attempts
}

// OverWebSocket returns the protocol's names for a client that uses WebSocket, such as "Web MQTT 5-0".
func (p Protocol) OverWebSocket() Protocol {
	family, _, _ := strings.Cut(p.Name, " ")
	version, named := strings.CutPrefix(p.Term, "{'"+family+"',")
	if !named {
		version += "}"
	}
	return Protocol{Name: "Web " + p.Name, Term: "{'Web " + family + "'," + version, Label: p.Label}
}

// Info describes a connection at one moment.
type Info struct {
	Protocol             Protocol
	ID                   uint64 // <0.ID.0> in the log
	Name, VHost, User    string
	ClientName           string // see Peer
	PeerHost, Host       string
	PeerPort, Port       int
	State                string        // as in the management API: running, throttled, blocking, blocked or closing
	Mechanism            string        // SASL mechanism: PLAIN, AMQPLAIN, EXTERNAL
	Login                *auth.Session // only for its methods that any goroutine may call
	TLS                  *tls.ConnectionState
	ConnectedAt          time.Time
	Heartbeat            time.Duration // 0: none
	FrameMax, ChannelMax int           // 0: no limit
	Properties           amqp.Table    // sent by the client; read-only
	Container            string        // the container id of AMQP 1.0; "" in other protocols
	Channels             int
	Publishers           int // of a StreamClient
	Subscriptions        int // of a StreamClient
	WaitingBytes         int // buffered for writing
	Statistics           stats.Snapshot
}

// ChannelInfo describes a channel at one moment.
type ChannelInfo struct {
	Connection           string // name of the connection
	ClientName           string // see Peer
	VHost, User          string
	PeerHost             string
	PeerPort             int
	Number               int    // 0: the protocol has no channels, and lists of channels leave this one out
	State                string // running or closing
	Confirm              bool   // in confirm mode
	Transactional        bool   // in transaction mode
	Prefetch             int    // for each new consumer; 0: no limit
	GlobalPrefetch       int    // shared by the channel's consumers; 0: no limit
	Unacked, Unconfirmed int
	UncommittedMessages  int
	UncommittedAcks      int
	Consumers            []ConsumerInfo
	WithoutConsumer      map[string]Unacked // by queue: deliveries by basic.get, or to consumers that have ended
	Statistics           stats.Snapshot
}

// Name returns RabbitMQ's name for the channel: the connection's name with the channel number in parentheses.
func (c *ChannelInfo) Name() string { return ChannelName(c.Connection, c.Number) }

// ListedChannels returns the channels of c that operators see as channels.
func ListedChannels(c Client) []ChannelInfo {
	return slices.DeleteFunc(c.Channels(), func(ch ChannelInfo) bool { return ch.Number == 0 })
}

// A Peer identifies the connection of a publisher or a consumer.
type Peer struct {
	Connection  string // name of the connection
	ClientName  string // name that the client has given to the connection; may be ""
	VHost, User string
	PeerHost    string
	PeerPort    int
}

// ConsumerInfo describes a consumer, with its channel and queue.
type ConsumerInfo struct {
	Peer
	Channel     int // number of the channel; 0 in the stream protocol and in MQTT
	Queue       string
	Tag         string
	Exclusive   bool
	AckRequired bool
	Prefetch    int           // 0: no limit
	Credited    bool          // the client grants Credit, and there is no Prefetch
	Credit      int64         // deliveries that the client still allows
	Timeout     time.Duration // for acknowledging a delivery; 0: no limit
	Single      bool          // the queue has a single active consumer
	Active      bool          // false while it waits for another single active consumer to end
	Arguments   amqp.Table
	Stream      bool // the queue is a stream
	Position    Position
	Group       Membership // of a single active consumer of a stream
	Unacked     Unacked
}

// Unacked describes the deliveries from one queue that a client has not settled.
type Unacked struct {
	Count int
	Since time.Time // of the oldest delivery, by package clock and up to two seconds early; zero if Count is 0
}

// A Membership describes a consumer's membership in a group, see stream.Member.
type Membership struct {
	Name      string
	Partition int
	Joined    time.Time
}

// A Position is the position of a consumer in a stream, see queue.Consumer.Position.
type Position struct{ Offset, Lag uint64 }

// ChannelName returns the name of the consumer's channel; the name of its connection if the consumer has no channel.
func (c *ConsumerInfo) ChannelName() string {
	if c.Channel == 0 {
		return c.Connection
	}
	return ChannelName(c.Connection, c.Channel)
}

// ChannelName returns RabbitMQ's name for a channel of a connection.
func ChannelName(connection string, number int) string {
	return connection + " (" + strconv.Itoa(number) + ")"
}

// A Tap identifies a channel in the firehose and in traces.
type Tap struct {
	Connection string
	Client     string // connection name set by the client; not in the firehose
	Channel    amqp.ChannelID
	User       string
}

// Tap implements Tapped.
func (t Tap) Tap() Tap { return t }

// A Tapped provides the Tap for a channel.
type Tapped interface{ Tap() Tap }

// Sign names the channel in a step of a trace.
func (t Tap) Sign(s *trace.Step) {
	s.Connection, s.Client, s.Channel, s.User = t.Connection, t.Client, int(t.Channel), t.User
}

// A Revocation lists the permissions that a client uses and no longer has. The errors are for the client and the log.
type Revocation struct {
	// Connection, if it is not nil, is the reason to close the whole connection. The maps are then empty.
	Connection error
	Read       map[string]error // by the name of a queue that the client consumes from
	Write      map[string]error // by the name of a stream for which the client has a publisher
}

// Reason returns the text for Client.Close. r.Connection must not be nil.
func (r Revocation) Reason() string {
	if e, ok := errors.AsType[*amqp.Error](r.Connection); ok {
		return e.Text
	}
	return r.Connection.Error()
}

// A Subscriber is a Client whose protocol hides the queues behind its subscriptions. The client is closed when it may
// no longer read from their sources, also if the queues are not exclusive.
type Subscriber interface {
	// Subscriptions returns the bindings that the protocol has made for the client.
	Subscriptions() []exchange.Binding
}
