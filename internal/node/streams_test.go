package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A locator is a stream client that only asks for addresses.
type locator struct {
	*streamclient.Conn
	t    *testing.T
	rest []byte // of the last frame
	self string // from the answer to Open
}

// openLocator logs in on c, with the given name of the connection.
func openLocator(t *testing.T, c net.Conn, name string) *locator {
	l := &locator{Conn: streamclient.New(c), t: t}
	t.Cleanup(l.Close)
	var err error
	l.rest, err = l.Login(name)
	must(t, err)
	l.number(4) // count
	p := map[string]string{l.text(): l.text(), l.text(): l.text()}
	l.self = p["advertised_host"] + ":" + p["advertised_port"]
	return l
}

func (l *locator) number(size int) (n int) {
	for _, b := range l.rest[:size] {
		n = n<<8 | int(b)
	}
	l.rest = l.rest[size:]
	return n
}

func (l *locator) text() string {
	size := l.number(2)
	s := string(l.rest[:size])
	l.rest = l.rest[size:]
	return s
}

// await waits until Metadata names these nodes for the stream "s", the leader first.
func (l *locator) await(what string, want ...string) {
	l.t.Helper()
	wait.Until(l.t, what, func() bool {
		l.Send(streamclient.Request(wire.Metadata).Texts([]string{"s"}))
		l.rest = l.Await(l.t, wire.Metadata|wire.Response)[4:] // after the correlation
		var nodes []string                                     // for one stream they are in this order
		for range l.number(4) {
			l.number(2)
			nodes = append(nodes, fmt.Sprint(l.text(), ":", l.number(4)))
		}
		return fmt.Sprint(nodes) == fmt.Sprint(want)
	})
}

func dialTCP(t *testing.T, addr string) net.Conn {
	c, err := bubble.Dial(t, addr)
	must(t, err)
	return c
}

// listener returns the address of a node's first listener for a protocol.
func listener(t *testing.T, n *Node, protocol string) string {
	for _, l := range n.Listeners() {
		if l.Protocol == protocol {
			return l.Addr.String()
		}
	}
	t.Fatalf("there is no listener for %s", protocol)
	return ""
}

// onLocalhost returns the address that n should advertise on this machine.
func onLocalhost(t *testing.T, n *Node, protocol string) string {
	_, port, _ := net.SplitHostPort(listener(t, n, protocol))
	return "localhost:" + port
}

func TestStreamAddressesInCluster(t *testing.T) {
	t.Parallel()
	nodes := two(t, func(c *config.Config) { c.ProxyTrusted = []string{"127.0.0.1/32"} })
	_, err := dial(t, nodes[0]).QueueDeclare("s", true, false, false, false,
		client.Table{"x-queue-type": "stream", "x-queue-leader-locator": "client-local"})
	must(t, err)
	leader, replica := nodes[0], nodes[1]
	first, second := onLocalhost(t, leader, "stream"), onLocalhost(t, replica, "stream")
	atLeader, atReplica := openLocator(t, dialTCP(t, first), ""), openLocator(t, dialTCP(t, second), "")
	if atLeader.self != first || atReplica.self != second {
		t.Errorf("Open gives %s and %s, want %s and %s", atLeader.self, atReplica.self, first, second)
	}
	atLeader.await("the leader names both", first, second)
	atReplica.await("the replica names both", first, second)

	openLocator(t, dialTCP(t, second), "rabbitmq-stream-locator-0").await("Java stays at its node", second)
	c := dialTCP(t, second)
	fmt.Fprint(c, "PROXY TCP4 127.0.0.9 10.0.0.10 40000 5552\r\n")
	openLocator(t, c, "").await("a load balancer's client stays there", "10.0.0.10:5552")

	leader.Suspend()
	atReplica.await("the replica stands in for the leader", second)
	atLeader.await("the leader sends its clients away", second)
	taken, err := net.Listen("tcp", listener(t, leader, "stream"))
	if err == nil { // otherwise another test has taken the port
		defer taken.Close()
	}
	must(t, leader.Resume())
	atReplica.await("the leader has another port", onLocalhost(t, leader, "stream"), second)

	must(t, replica.StopApp())
	replica.Settings().StreamPorts.Advertised = config.Advertised{Host: "moved", Port: 1}
	must(t, replica.StartApp())
	wait.Until(t, "the restarted node's address is known", func() bool {
		s := leader.member.Load().EndpointsOf(replica.member.Load().Self())
		return s != nil && s.Plain.Host == "moved"
	})
}

// The leader of a stream is not moved for balance while that would make publishers reconnect.
func TestStreamWithPublishersIsInUse(t *testing.T) {
	bubble.Run(t, testStreamWithPublishersIsInUse)
}

func testStreamWithPublishersIsInUse(t *testing.T) {
	n := two(t)[0]
	l := openLocator(t, dialTCP(t, listener(t, n, "stream")), "")
	l.Expect(t, streamclient.Request(wire.Create).Text("s").Count(0), wire.OK)
	v, _ := n.broker.VHost("/")
	target, _ := v.Table().Queue("s")
	q := broker.QueueOf(target)
	for id := range uint8(2) {
		l.Expect(t, streamclient.Request(wire.DeclarePublisher).U8(id).Text("").Text("s"), wire.OK)
	}
	l.Expect(t, streamclient.Request(wire.DeletePublisher).U8(0), wire.OK)
	if !member.InUse(q) {
		t.Error("a stream with a publisher is not in use")
	}
	l.Close()
	wait.Until(t, "it is free after the end of the connection", func() bool { return !member.InUse(q) })
}

func TestStreamListeners(t *testing.T) {
	cfg := secure(t)
	if n := start(t, cfg); len(n.Addrs()) != 1 {
		t.Errorf("with AMQP over TLS only, it listens on %v", n.Addrs())
	}

	cfg = secure(t)
	cfg.StreamPorts.TLSListeners = []config.Listener{{Addr: freeport.Addr()}}
	n := start(t, cfg)
	trusted := trust(t)
	trusted.ServerName = "localhost"
	c := tls.Client(dialTCP(t, listener(t, n, "stream/ssl")), trusted)
	if got, want := openLocator(t, c, "").self, onLocalhost(t, n, "stream/ssl"); got != want {
		t.Errorf("Open over TLS gives %s, want %s", got, want)
	}

	cfg = settings(t)
	cfg.StreamPorts.Listeners = []config.Listener{{Addr: listener(t, n, "stream/ssl")}}
	if n, err := Start(t.Context(), machine.OS, cfg, logging.New()); err == nil {
		n.Close()
		t.Error("it starts although a configured port is in use")
	}
}
