package warrentest_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// publishAcross publishes without a pause, and calls fault when some messages are confirmed. It returns the bodies of
// all confirmed messages when the connection has ended. No message may be refused.
func publishAcross(t *testing.T, c client, queue, prefix string, fault func()) (confirmed map[string]bool) {
	const before, window = 300, 100
	body := func(tag uint64) string { return fmt.Sprintf("%s %-1000d", prefix, tag) }
	confirms := c.NotifyPublish(make(chan amqp.Confirmation, 2*window))
	credit, done := make(chan struct{}, window), make(chan struct{})
	defer close(done)
	go func() { // ends with the connection, or with done
		for tag := uint64(1); ; tag++ {
			select {
			case credit <- struct{}{}:
			case <-done:
				return
			}
			if _, err := c.send(queue, body(tag)); err != nil {
				return
			}
		}
	}()
	confirmed = map[string]bool{}
	for confirm := range confirms {
		<-credit
		if !confirm.Ack {
			t.Fatalf("message %d was refused", confirm.DeliveryTag)
		}
		confirmed[body(confirm.DeliveryTag)] = true
		if len(confirmed) == before {
			fault()
		}
	}
	return confirmed
}

// expectAll takes all messages from a queue, and checks that the wanted bodies are among them.
func expectAll(t *testing.T, c client, queue string, want map[string]bool) {
	t.Helper()
	c.publish(t, queue, "last")
	deliveries, err := c.Consume(queue, "all", false, false, false, false, nil)
	must(t, err)
	for d := range deliveries {
		delete(want, string(d.Body))
		if string(d.Body) == "last" {
			must(t, d.Ack(true))
			break
		}
	}
	must(t, c.Cancel("all", false))
	if len(want) > 0 {
		t.Fatalf("%d confirmed messages are lost", len(want))
	}
}

func TestKillKeepsConfirmedMessages(t *testing.T) {
	t.Parallel()
	r := new(recorder)
	defer r.end()
	b := warrentest.Start(r)
	for round := range long.Pick(long.Rounds(5), 300) {
		c := connect(t, b.URL())
		c.declare(t, "orders", "classic")
		confirmed := publishAcross(t, c, "orders", fmt.Sprint(round), b.Node(0).Kill)
		c.expectLostSocket(t)
		b.Node(0).Start()
		expectAll(t, connect(t, b.URL()), "orders", confirmed)
	}
	if strings.Contains(r.logged(), "[error]") {
		t.Errorf("errors were logged:\n%s", r.logged())
	}
}

// The end of a killed node's connections has no effects: an auto-delete queue keeps its unacknowledged message.
func TestKillChangesNothing(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	c := connect(t, b.URL())
	_, err := c.QueueDeclare("auto-delete", true, true, false, false, nil)
	must(t, err)
	c.publish(t, "auto-delete", "unacknowledged")
	deliveries, err := c.Consume("auto-delete", "", false, false, false, false, nil)
	must(t, err)
	<-deliveries
	b.Kill()
	b.Restart()
	connect(t, b.URL()).expect(t, "auto-delete", "unacknowledged")
}

// A kill ends the sockets that the node is not reading: idle connections without a goroutine, a blocked publisher, and
// clients that have not logged in.
func TestKillEndsAllSockets(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	var silent []net.Conn
	for _, url := range []string{b.URL(), b.StreamURL(), b.ManagementURL()} {
		socket, err := net.Dial("tcp", hostOf(t, url))
		must(t, err)
		defer socket.Close()
		silent = append(silent, socket)
	}
	clients := make([]client, 40) // so many that the first are parked
	for i := range clients {
		clients[i] = connect(t, b.URL())
	}
	publisher := clients[len(clients)-1]
	blocked := publisher.conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	b.Block()
	_, err := publisher.send("nowhere", "blocked")
	must(t, err)
	<-blocked

	b.Kill()
	for _, c := range clients {
		c.expectLostSocket(t)
	}
	for _, socket := range silent {
		if said, _ := io.ReadAll(socket); len(said) > 0 { // a reset is an end too
			t.Errorf("%s has said %q", socket.RemoteAddr(), said)
		}
	}
}

// Another broker sees the shovel of a killed node lose its socket.
func TestKillCutsLinks(t *testing.T) {
	t.Parallel()
	r := new(recorder)
	defer r.end()
	source := warrentest.Start(r)
	shovel := `warren.shovel.s = {"src-uri": %q, "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "q"}`
	b := warrentest.Start(t, warrentest.Settings(fmt.Sprintf(shovel, source.URL())))
	c := connect(t, source.URL())
	c.declare(t, "q", "classic")
	wait.Until(t, "the shovel consumes", func() bool {
		q, err := c.inspect("q")
		must(t, err)
		return q.Consumers == 1
	})
	b.Kill()
	wait.Until(t, "the source logs a lost connection", func() bool {
		return strings.Contains(r.logged(), "client unexpectedly closed TCP connection")
	})
}

// A node that is down refuses connections, and no other socket can take its ports.
func TestPortsStayReserved(t *testing.T) {
	needsLinux(t)
	b := warrentest.Start(t)
	b.Kill()
	for _, url := range []string{b.URL(), b.StreamURL(), b.ManagementURL()} {
		addr, err := net.ResolveTCPAddr("tcp", hostOf(t, url))
		must(t, err)
		if _, err := net.DialTCP("tcp", nil, addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%s: a connection ends with %v", url, err)
		}
		// The system chooses a port as it would bind this socket, which has no SO_REUSEADDR.
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		must(t, err)
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: addr.AddrPort().Addr().As4(), Port: addr.Port})
		must(t, syscall.Close(fd))
		if err != syscall.EADDRINUSE {
			t.Errorf("%s: the port is not reserved: %v", url, err)
		}
	}
}

// leaderOf returns the index of the node that leads a queue.
func leaderOf(t *testing.T, n *warrentest.Node, queue string) (index int) {
	t.Helper()
	var q struct{ Node string }
	get(t, n.ManagementURL()+"/api/queues/%2F/"+queue, &q)
	_, err := fmt.Sscanf(q.Node, "warren%d@localhost", &index)
	must(t, err)
	return index
}

func TestCluster(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	r := new(recorder)
	defer r.end()
	defer func() {
		if t.Failed() || testing.Verbose() {
			t.Log(r.logged())
		}
	}()
	b := warrentest.Start(r, warrentest.Nodes(3), warrentest.Definitions("testdata/orders.json"))
	if importer := leaderOf(t, b.Node(1), "orders"); importer != 0 {
		t.Errorf("the imported queue is on node %d", importer)
	}
	connect(t, b.URLs()[2]).declare(t, "replicated", "quorum")

	// The leader is killed under load. The others take over, although they were told nothing.
	leader := leaderOf(t, b.Node(0), "replicated")
	other := b.Node((leader + 1) % 3)
	c := connect(t, b.Node(leader).URL())
	confirmed := publishAcross(t, c, "replicated", "", b.Node(leader).Kill)
	c.expectLostSocket(t)
	expectAll(t, connect(t, other.URL()), "replicated", confirmed)
	if _, err := os.Stat(filepath.Join(r.dirs[0], fmt.Sprint("warren", leader), "clean")); err == nil {
		t.Error("the killed node has recorded a clean shutdown")
	}

	// The node comes back at its old URL, and all nodes can be blocked.
	b.Node(leader).Start()
	c = connect(t, b.Node(leader).URL())
	blocked := c.conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	b.Block()
	confirm, err := c.send("replicated", "after the failover")
	must(t, err)
	<-blocked
	b.Unblock()
	if !confirm.Wait() {
		t.Fatal("the message was not confirmed after the alarm")
	}
	c.publish(t, "orders", "on one node")

	// All nodes are killed, and started one by one. Then all are restarted cleanly.
	b.Kill()
	for i := range 3 {
		b.Node(i).Start()
	}
	b.Restart()
	c = connect(t, b.URL())
	expectAll(t, c, "replicated", map[string]bool{"after the failover": true})
	expectAll(t, c, "orders", map[string]bool{"on one node": true})

	expectProcessUntouched(t) // this test is long enough for the nodes' periodic tasks
}
