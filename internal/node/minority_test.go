package node

import (
	"net"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
)

var asStream = client.Table{"x-queue-type": "stream"}

// withStream returns a cluster of two whose second node has declared the stream "s", and has published one message to
// it.
func withStream(t *testing.T, changes ...func(*config.Config)) []*Node {
	t.Helper()
	nodes := two(t, changes...)
	ch := dial(t, nodes[1])
	_, err := ch.QueueDeclare("s", true, false, false, false, asStream)
	must(t, err, ch.Confirm(false))
	d, err := ch.PublishWithDeferredConfirm("", "s", false, false, client.Publishing{Body: []byte("confirmed")})
	must(t, err)
	if !d.Wait() {
		t.Fatal("a message was refused")
	}
	must(t, ch.Close())
	return nodes
}

// eventually waits until done returns true.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for late := time.Now().Add(5 * time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(late) {
			t.Fatal("not in time:", what)
		}
	}
}

// block stops the second node, and publishes at the first until its reader waits for the stream. It returns a channel
// for the error that ends the publisher.
func block(t *testing.T, nodes []*Node) <-chan *client.Error {
	t.Helper()
	ch := dial(t, nodes[0])
	closed := ch.NotifyClose(make(chan *client.Error, 1))
	must(t, nodes[1].StopApp())
	eventually(t, "the lease ends", func() bool { return nodes[0].Unready() != "" })
	// The message exceeds the limit by itself, so the reader waits as soon as the stream has counted it.
	must(t, ch.Publish("", "s", false, false, client.Publishing{Body: make([]byte, 20<<20)}))
	return closed
}

func wantForced(t *testing.T, e *client.Error) {
	t.Helper()
	if e == nil || e.Code != client.ConnectionForced {
		t.Errorf("the client is closed with %v", e)
	}
}

// The only node left serves the confirmed messages of a stream, and stops although a publisher waits for the stream.
func TestStreamWithoutMajority(t *testing.T) {
	t.Parallel()
	nodes := withStream(t)
	closed := block(t, nodes)
	ch := dial(t, nodes[0])
	q, err := ch.QueueDeclare("s", true, false, false, false, asStream)
	must(t, err, ch.Qos(1, 0, false))
	messages, err := ch.Consume("s", "", false, false, false, false, client.Table{"x-stream-offset": "first"})
	must(t, err)
	if d := <-messages; string(d.Body) != "confirmed" || q.Messages != 1 {
		t.Errorf("the stream has %d messages, the first is %q", q.Messages, d.Body)
	}
	nodes[0].Close()
	wantForced(t, <-closed)
}

// With pause_minority a node closes its clients and its ports, until it has a majority again.
func TestPauseMinority(t *testing.T) {
	t.Parallel()
	nodes := withStream(t, func(c *config.Config) { c.Cluster.PauseMinority = true })
	n := nodes[0]
	addr := n.Addrs()[0].String()
	accepts := func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	}
	wantForced(t, <-block(t, nodes))
	n.Suspend()
	if must(t, n.Resume()); accepts() {
		t.Error("a client is accepted without a majority")
	}
	must(t, nodes[1].StartApp())
	eventually(t, "clients are accepted", accepts)
	_, err := dial(t, n).QueueDeclare("new", true, false, false, false, asStream)
	must(t, err)
}
