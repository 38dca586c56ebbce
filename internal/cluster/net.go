package cluster

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A Handler receives everything that arrives over the links. The link's reader makes the calls for its node, one at a
// time and in order. Nothing more is read from the node until a call returns. The exception is Called, which has a
// goroutine for each request.
type Handler interface {
	Linked(peer Identity)
	Unlinked(peer Identity, why error)

	// Received processes a frame. body is a slice of b, valid until the call returns, or while b is retained.
	Received(from ID, k Kind, body []byte, b *amqp.Buffer)

	// Called answers a request. body is valid until it returns. ctx ends when the other node no longer waits.
	Called(ctx context.Context, from ID, body []byte) ([]byte, error)
}

// Options are the parameters of Listen.
type Options struct {
	Machine machine.Machine
	Self    Identity
	Keys    Keys
	Listen  string // host:port, TCP and UDP
	Role    string // the node's role, as Net.Role returns it to other nodes
	Handler Handler
	Log     *slog.Logger
	Preauth *preauth.Pool // limits connections until their handshake ends; nil: a Pool of the Net's own

	// Gate has the cluster version. Nodes that do not support that version are refused. It may be nil.
	Gate *versions.Gate

	// Admit may refuse nodes that know the secret, because they were removed from the cluster; nil accepts all.
	Admit func(Identity) error

	// Repair serves a connection of DialRepair, which is closed afterwards; nil serves none. Admit is not asked.
	Repair func(from Identity, conn net.Conn)

	// OtherCluster is called when a connection was refused because its node belongs to another cluster. It must not
	// block, and may be nil.
	OtherCluster func()

	// Held makes all links wait for Release.
	Held bool

	// Waiting is the maximum size of the frames of each kind that are buffered for a node, in bytes. Beyond it Send
	// returns ErrBehind. 0 means 32 MiB.
	Waiting int
}

const (
	defaultWaiting    = 32 << 20
	maxHandshakeBytes = 64 << 10 // that the dialing end may send, with TLS and certificates
	maxRefusals       = 100      // different refusals logged as warnings within warnEvery
	warnEvery         = time.Minute
)

// A Net is a node's port for other nodes, with the links to them.
type Net struct {
	options    Options
	handshaker atomic.Pointer[handshaker]
	keyring    *memberlist.Keyring // for gossip
	listener   net.Listener
	handshakes *preauth.Port  // connections that are not authenticated yet
	packets    net.PacketConn // for gossip, on the same port
	consensus  connQueue
	gossip     connQueue
	requests   connQueue
	web        *http.Transport // for requests to other nodes
	broken     chan struct{}   // capacity 1: see Broken
	released   chan struct{}   // closed when links may be made

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	tasks sync.WaitGroup // all goroutines of the Net

	mu    sync.Mutex // guards the fields below
	self  Identity
	peers map[ID]*peer

	refusals map[string]time.Time // time at which each was last logged as a warning
}

// Listen opens the port. The Net connects to other nodes as soon as it gets their addresses, through Link or from
// Members.
func Listen(o Options) (*Net, error) {
	o.Waiting = cmp.Or(o.Waiting, defaultWaiting)
	if o.Preauth == nil {
		o.Preauth = preauth.NewPool(o.Log)
	}
	n := &Net{
		options: o, self: o.Self, peers: map[ID]*peer{}, refusals: map[string]time.Time{},
		consensus: newConnQueue(), gossip: newConnQueue(), requests: newConnQueue(), broken: make(chan struct{}, 1),
		keyring: new(memberlist.Keyring), released: make(chan struct{}),
		handshakes: o.Preauth.NewPort("cluster", maxHandshakeBytes),
	}
	if !o.Held {
		close(n.released)
	}
	n.web = n.transport()
	err := n.SetKeys(o.Keys)
	if err != nil {
		return nil, err
	}
	n.listener, n.packets, err = listen(o.Machine.Network, o.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for other nodes: %w", err)
	}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.tasks.Go(n.accept)
	return n, nil
}

// listen opens the same port for TCP and UDP. If the system chooses the port, it tries again when the port is free for
// TCP only.
func listen(network machine.Network, address string) (net.Listener, net.PacketConn, error) {
	for tries := 20; ; tries-- {
		l, err := network.Listen(net.ListenConfig{}, address)
		if err != nil {
			return nil, nil, err
		}
		p, err := network.ListenPacket(l.Addr().String())
		if err == nil {
			return l, p, nil
		}
		l.Close()
		_, port, _ := net.SplitHostPort(address)
		if port != "0" || tries == 0 || !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, err
		}
	}
}

// Addr returns the address on which the Net listens.
func (n *Net) Addr() net.Addr { return n.listener.Addr() }

// Machine returns Options.Machine.
func (n *Net) Machine() *machine.Machine { return &n.options.Machine }

// Self returns the node's current identity.
func (n *Net) Self() Identity {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.self
}

// Close breaks all links, and waits until all goroutines of the Net have ended. Close Members and the consensus group's
// transport first.
func (n *Net) Close() error {
	n.stop()
	err := errors.Join(n.listener.Close(), n.packets.Close())
	n.consensus.close()
	n.gossip.close()
	n.requests.close()
	n.web.CloseIdleConnections()
	n.breakLinks(errors.New("this node leaves the network"))
	n.tasks.Wait()
	return err
}

// accept ends when the listener is closed.
func (n *Net) accept() {
	for {
		conn, err := n.listener.Accept()
		if err != nil {
			if n.ctx.Err() != nil {
				return
			}
			n.options.Log.Warn("accepting a cluster connection failed", "error", err)
			pulse.Sleep(n.ctx.Done(), lastPause) // probably out of file descriptors
			continue
		}
		pending := n.handshakes.Add(conn, n.handshaker.Load().tls != nil, n.ctx.Done())
		if pending == nil {
			return
		}
		n.tasks.Go(func() { n.answer(pending) }) // ends after the handshake, or with the link
	}
}

// answer performs the handshake on an accepted connection, and passes it on according to its purpose.
func (n *Net) answer(conn *preauth.Conn) {
	c, what, from, err := n.handshaker.Load().accept(n.ctx, conn, n.admit)
	conn.Release()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		n.handshakes.Warn("closed before the login: the handshake has not come in time", conn.RemoteAddr())
	}
	if err != nil {
		level := slog.LevelDebug
		if (errors.As(err, new(Refused)) || err == errDowngrade) && n.shouldWarn(err.Error()) {
			level = slog.LevelWarn
		}
		n.options.Log.Log(n.ctx, level, "a connection of another node was refused",
			"address", conn.RemoteAddr().String(), "reason", err)
		if errors.Is(err, ErrOtherCluster) && n.options.OtherCluster != nil {
			n.options.OtherCluster()
		}
		return
	}
	// Links need the TCP socket itself, for its options and for vectored writes.
	if below := rawConnOf(c); below != nil {
		below.Conn = conn.Conn
	} else {
		c = conn.Conn
	}
	switch what {
	case forLink:
		if l, err := n.register(n.ctx, from, c); err == nil {
			l.run(func() { n.unregister(l) })
		}
	case forControl:
		if l := n.linked(from.Node); l == nil || !l.peer.Is(from) {
			c.Close() // the other end dials again
		} else if _, err := c.Write(appendHeader(nil, heartbeat, 0)); err != nil {
			c.Close()
		} else {
			l.runControl(c)
		}
	case forConsensus:
		n.consensus.put(c)
	case forGossip:
		n.gossip.put(c)
	case forRequests:
		n.requests.put(c)
	case forRepair:
		n.serveRepair(from, c)
	case forRole:
		io.WriteString(c, n.options.Role+"\n") // the other end notices a failure, and asks again
		c.Close()
	default:
		c.Close()
	}
}

// shouldWarn reports whether a refusal should be logged as a warning. Refused nodes retry every second, so the same
// refusal is a warning only once in warnEvery.
func (n *Net) shouldWarn(refusal string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if logged, ok := n.refusals[refusal]; ok && now.Sub(logged) < warnEvery {
		return false
	}
	if len(n.refusals) >= maxRefusals {
		maps.DeleteFunc(n.refusals, func(_ string, logged time.Time) bool { return now.Sub(logged) >= warnEvery })
		if len(n.refusals) >= maxRefusals {
			return false // an attacker could use a different text each time
		}
	}
	n.refusals[refusal] = now
	return true
}

// admit decides whether to accept another node, for connections in both directions.
func (n *Net) admit(what purpose, from Identity) error {
	switch what {
	case forRepair:
		return nil
	case forLink: // the handshake must have the final number of starts
		ctx, stop := context.WithTimeout(n.ctx, handshakeTimeout)
		defer stop()
		if err := n.awaitRelease(ctx); err != nil {
			return errors.New("the node is still checking its definitions")
		}
	}
	if n.options.Admit != nil {
		if err := n.options.Admit(from); err != nil {
			return err
		}
	}
	if what != forLink && what != forConsensus { // copied nodes must not vote
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[from.Node]; p != nil {
		return p.last.checkSuccessor(from, p.link != nil)
	}
	return nil
}

// open dials a node and performs the handshake. fits may refuse the node.
func (n *Net) open(
	ctx context.Context, address string, what purpose, fits func(Identity) error,
) (c net.Conn, who Identity, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(n.ctx, stop)()
	g := n.handshaker.Load()
	err = g.connect(ctx, address, func(ctx context.Context, conn net.Conn, plain bool) (err error) {
		c, who, err = g.dial(ctx, conn, plain, what, fits)
		return err
	})
	return c, who, err
}

// Identify returns the identity of the node at an address. The error explains why the two nodes cannot be in one
// cluster.
func (n *Net) Identify(ctx context.Context, address string) (Identity, error) {
	conn, who, err := n.open(ctx, address, forIdentity, nil)
	if err != nil {
		return Identity{}, err
	}
	conn.Close()
	return who, nil
}

// Role returns Options.Role of the node at an address. The errors are those of Identify, or of the connection.
func (n *Net) Role(ctx context.Context, address string) (string, error) {
	conn, _, err := n.open(ctx, address, forRole, nil)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(handshakeTimeout))
	role, err := bufio.NewReader(io.LimitReader(conn, maxRefusal)).ReadString('\n')
	return strings.TrimSuffix(role, "\n"), cause(err)
}

// SetCluster makes the node a member of a cluster, or of none, now and after restarts. former are the IDs that the
// cluster had before it was recovered. dir is the data folder. All links are made again, so that both ends check
// whether they still belong together.
func (n *Net) SetCluster(dir string, cluster ID, former ...ID) error {
	err := updateIdentity(n.options.Machine.Disk, dir, func(r *identityRecord) {
		r.Cluster, r.Former = cluster, former
	})
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.self.Cluster, n.self.Former = cluster, former
	n.mu.Unlock()
	n.breakLinks(errors.New("this node has changed its cluster"))
	return nil
}

func (n *Net) breakLinks(why error) {
	n.mu.Lock()
	var links []*link
	for _, p := range n.peers {
		if p.link != nil {
			links = append(links, p.link)
		}
	}
	n.mu.Unlock()
	for _, l := range links {
		l.end(why)
	}
}
