package node

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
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

// block stops the second node, and leaves two clients of the first waiting for the stream: a publisher, and a
// transaction. It returns a function that checks that the node closes both.
func block(t *testing.T, nodes []*Node) (wantClosed func()) {
	t.Helper()
	publisher, tx := dial(t, nodes[0]), dial(t, nodes[0])
	var closed []chan *client.Error
	for _, ch := range []*client.Channel{publisher, tx} {
		closed = append(closed, ch.NotifyClose(make(chan *client.Error, 1)))
	}
	must(t, tx.Tx(), tx.Publish("", "s", false, false, client.Publishing{}), nodes[1].StopApp())
	wait.Until(t, "the lease ends", func() bool { return nodes[0].Unready() != "" })
	go tx.TxCommit() // ends with the connection
	var sent atomic.Int64
	go func() { // ends with the connection
		for m := (client.Publishing{Body: make([]byte, 1<<20)}); publisher.Publish("", "s", false, false, m) == nil; {
			sent.Add(1)
		}
	}()
	// A wrong guess on a busy machine only makes the test weaker.
	for before := int64(0); before < 4 || before != sent.Load(); time.Sleep(200 * time.Millisecond) {
		before = sent.Load()
		if publisher.IsClosed() {
			break
		}
	}
	return func() {
		t.Helper()
		for i, c := range closed {
			if e := <-c; e == nil || e.Code != client.ConnectionForced {
				t.Errorf("client %d is closed with %v", i, e)
			}
		}
	}
}

// The only node left serves the confirmed messages of a stream, and stops although a publisher waits for the stream. It
// tells no client that a stream or a route does not exist.
func TestStreamWithoutMajority(t *testing.T) {
	t.Parallel()
	nodes := withStream(t, streamclient.Listen)
	wantClosed := block(t, nodes)
	publisher, route := streamclient.Lookups(t, nodes[0].Addrs()[1].String(), "amq.direct")
	if publisher != wire.StreamNotAvailable || route != wire.StreamNotAvailable {
		t.Errorf("a publisher gets code %d, and a route %d", publisher, route)
	}
	ch := dial(t, nodes[0])
	q, err := ch.QueueDeclare("s", true, false, false, false, asStream)
	must(t, err, ch.Qos(1, 0, false))
	messages, err := ch.Consume("s", "", false, false, false, false, client.Table{"x-stream-offset": "first"})
	must(t, err)
	if d := <-messages; string(d.Body) != "confirmed" || q.Messages != 1 {
		t.Errorf("the stream has %d messages, the first is %q", q.Messages, d.Body)
	}
	nodes[0].Close()
	wantClosed()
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
	block(t, nodes)()
	n.Suspend()
	must(t, n.Resume())
	if accepts() {
		t.Error("a client is accepted without a majority")
	}
	must(t, nodes[1].StartApp())
	wait.Until(t, "clients are accepted", accepts)
	_, err := dial(t, n).QueueDeclare("new", true, false, false, false, asStream)
	must(t, err)
}

func TestPauses(t *testing.T) {
	for _, tt := range []struct {
		name            string
		since           time.Duration // the last renewal of the lease
		reachesMajority bool
		want            bool
	}{
		{"partition", 4500 * time.Millisecond, false, true},
		{"short break", 3 * time.Second, false, false},
		{"slow election", 8 * time.Second, true, false},
		{"partial partition", 12 * time.Second, true, true},
	} {
		if got := member.Pauses(int((tt.since-mirror.LeaseHeld)/mirror.LeaseRenew),
			tt.reachesMajority); got != tt.want {
			t.Errorf("%s: pauses = %v", tt.name, got)
		}
	}
}
