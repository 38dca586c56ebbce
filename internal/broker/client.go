package broker

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// A Client is a client connection. Package protocol implements it. Its methods may be called by any goroutine, and do
// not wait for the client.
type Client interface {
	stats.Source
	// Name returns "peer -> local", RabbitMQ's name for the connection.
	Name() string
	VHost() string
	User() string
	Connection() ConnectionInfo
	Channels() []ChannelInfo // sorted by number
	// Close sends connection.close 320 "CONNECTION_FORCED - reason", without waiting for the reply.
	Close(reason string)
	// ExclusiveQueues returns the queues that belong to the connection. Some may be deleted.
	ExclusiveQueues() []*Queue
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

// ConnectionInfo describes a connection at one moment.
type ConnectionInfo struct {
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
func (c *ChannelInfo) Name() string { return channelName(c.Connection, c.Number) }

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
	return channelName(c.Connection, c.Channel)
}

func channelName(connection string, number int) string {
	return connection + " (" + strconv.Itoa(number) + ")"
}

// clients are the connections that have opened a vhost.
type clients struct {
	mu   sync.Mutex // guards the fields below
	open map[Client]*stats.Member
	of   map[string]int // connections by user
}

// OpenClient registers c, which is about to open its vhost. c uses the returned member to report its statistics. An
// error means that c is refused, and is for the client.
func (b *Broker) OpenClient(c Client) (*stats.Member, error) {
	m := stats.NewMember(objectHistory, c)
	if err := b.admit(c, m); err != nil {
		return nil, err
	}
	b.Count(stats.ConnectionsCreated, 1)
	return m, nil
}

// admit registers c, unless the node's limit is reached. VHost.CountObject has the other limits.
func (b *Broker) admit(c Client, m *stats.Member) error {
	n := &b.clients
	n.mu.Lock()
	defer n.mu.Unlock()
	if most := b.nodeLimits.Load().Connections; len(n.open) >= most {
		return amqp.LimitErrorf(amqp.NotAllowed, "connection refused: node connection limit (%d) is reached", most)
	}
	if n.open == nil {
		n.open, n.of = make(map[Client]*stats.Member), make(map[string]int)
	}
	if _, err := b.VHost(c.VHost()); err != nil { // it was deleted; if it is deleted after this, c is closed
		return err
	}
	n.open[c] = m
	n.of[c.User()]++
	return nil
}

// CloseClient removes c, if it is registered.
func (b *Broker) CloseClient(c Client) {
	n := &b.clients
	n.mu.Lock()
	m := n.open[c]
	if m != nil {
		delete(n.open, c)
		decrement(n.of, c.User())
	}
	n.mu.Unlock()
	if m != nil {
		b.Gone(m)
		b.Count(stats.ConnectionsClosed, 1)
		b.emitConnectionClosed(c)
	}
}

func decrement(m map[string]int, key string) {
	m[key]--
	if m[key] == 0 {
		delete(m, key)
	}
}

// Clients returns all connections, sorted by name.
func (b *Broker) Clients() []Client {
	all := b.unsortedClients()
	slices.SortFunc(all, func(x, y Client) int { return cmp.Compare(x.Name(), y.Name()) })
	return all
}

func (b *Broker) unsortedClients() []Client {
	b.clients.mu.Lock()
	defer b.clients.mu.Unlock()
	all := make([]Client, 0, len(b.clients.open))
	for c := range b.clients.open {
		all = append(all, c)
	}
	return all
}

// CloseClients closes the connections for which f returns true, with the given reason.
func (b *Broker) CloseClients(reason string, f func(Client) bool) {
	for _, c := range b.Clients() {
		if f(c) {
			c.Close(reason)
		}
	}
}

// Client returns the connection called name.
func (b *Broker) Client(name string) (Client, bool) {
	b.clients.mu.Lock()
	defer b.clients.mu.Unlock()
	for c := range b.clients.open {
		if c.Name() == name {
			return c, true
		}
	}
	return nil, false
}
