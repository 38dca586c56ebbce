package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

func rootVHost(t *testing.T, n *Node) *broker.VHost {
	t.Helper()
	v, err := n.broker.VHost("/")
	must(t, err)
	return v
}

// setQuota sets a limit of the vhost /, and waits until each node applies the limit.
func setQuota(t *testing.T, name string, value int64, nodes ...*Node) {
	t.Helper()
	must(t, rootVHost(t, nodes[0]).SetLimit(name, value))
	for _, n := range nodes {
		wait.Until(t, "the limit applies", func() bool { _, ok := rootVHost(t, n).Usage()[name]; return ok })
	}
}

func awaitUsage(t *testing.T, n *Node, name string, want int64) {
	t.Helper()
	wait.UntilNil(t, "the use of "+name, func() error {
		if got := rootVHost(t, n).Usage()[name]; got != want {
			return fmt.Errorf("it is %d, want %d", got, want)
		}
		return nil
	})
}

// accepted publishes on a channel with confirms, and reports whether the message is accepted.
func accepted(t *testing.T, ch *client.Channel, exchange, key string, bytes int, headers client.Table) bool {
	t.Helper()
	m := client.Publishing{DeliveryMode: client.Persistent, Headers: headers, Body: make([]byte, bytes)}
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	must(t, err)
	return confirm.Wait()
}

// expectSlowed checks that work beyond a rate's first burst has to wait. A slow machine cannot fail the check.
func expectSlowed(t *testing.T, what string, work func()) {
	t.Helper()
	began := time.Now()
	work()
	if took := time.Since(began); took < 200*time.Millisecond {
		t.Errorf("%s has taken only %v", what, took)
	}
}

func TestQuotasInCluster(t *testing.T) { bubble.Run(t, testQuotasInCluster) }

func testQuotasInCluster(t *testing.T) {
	nodes := several(t, 3, func(c *config.Config) {
		c.DefaultLimits = []config.DefaultLimits{
			{Pattern: "new", MaxConnections: -1, MaxQueues: -1, Quotas: map[string]int64{parameter.MaxBytes: 1000}},
		}
	})
	_, err := nodes[0].broker.AddVHost("new")
	must(t, err)
	if v, _ := nodes[0].broker.VHost("new"); v.Limits()[parameter.MaxBytes] != 1000 {
		t.Errorf("a new vhost has the limits %v", v.Limits())
	}
	setQuota(t, parameter.MaxConnections, 2, nodes...)
	near, far := dial(t, nodes[0]), dial(t, nodes[1])
	if c, err := bubble.DialAMQP(t, "amqp://"+nodes[2].Addrs()[0].String()); err == nil {
		c.Close()
		t.Error("a third connection is admitted")
	}

	// A consumer on another node obeys the rate of a queue, whatever its kind.
	rate := map[string]any{parameter.MaxDeliverRate: int64(20)}
	must(t, rootVHost(t, nodes[0]).SetPolicy(policy.Policy{Name: "slow", Pattern: "^slow", Definition: rate}, true),
		near.Confirm(false), far.Confirm(false), far.Qos(100, 0, false))
	for _, q := range []struct {
		name, source     string // source gets the publishes
		declare, consume client.Table
	}{
		{"slow.classic", "slow.classic", nil, nil},
		{"slow.partitioned", "slow.partitioned", client.Table{"x-partitions": 3}, nil},
		{"slow.stream", "slow.stream", client.Table{"x-queue-type": "stream"}, client.Table{"x-stream-offset": 0}},
		{"slow.subscription", "slow.stream", client.Table{"x-subscribe": "slow.stream"}, nil},
	} {
		_, err = near.QueueDeclare(q.name, true, false, false, false, q.declare)
		must(t, err)
		for range 35 {
			accepted(t, near, "", q.source, 1, nil)
		}
		expectSlowed(t, "consuming "+q.name, func() {
			deliveries, err := far.Consume(q.name, q.name, false, false, false, false, q.consume)
			must(t, err)
			for range 35 {
				must(t, (<-deliveries).Ack(false))
			}
		})
		must(t, far.Cancel(q.name, false))
	}
	_, err = near.QueueDelete("slow.stream", false, false, false)
	must(t, err)

	// The bytes of a mirrored queue count once, and make the vhost full on every node.
	_, err = near.QueueDeclare("quorum", true, false, false, false, client.Table{"x-queue-type": "quorum"})
	must(t, err)
	accepted(t, near, "", "quorum", 1000, nil)
	setQuota(t, parameter.MaxBytes, 1000, nodes...)
	awaitUsage(t, nodes[1], parameter.MaxBytes, 1000)
	// The use shows as soon as another node has reported it, but takes effect with this node's next measurement.
	wait.Until(t, "the full vhost refuses a message", func() bool { return !accepted(t, far, "", "quorum", 1, nil) })
	_, err = far.QueuePurge("quorum", false)
	must(t, err)
	awaitUsage(t, nodes[1], parameter.MaxBytes, 0)
	wait.Until(t, "the empty vhost accepts a message", func() bool { return accepted(t, far, "", "quorum", 1, nil) })
}

// Delayed and prepared messages count for max-bytes, and reach their queues although the vhost is full.
func TestFullVHostReleasesMessages(t *testing.T) { bubble.Run(t, testFullVHostReleasesMessages) }

func testFullVHostReleasesMessages(t *testing.T) {
	cfg := local(t.TempDir())
	n, stop := begin(t, cfg)
	setQuota(t, parameter.MaxBytes, 1000, n)
	ch := dial(t, n)
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err, ch.Confirm(false),
		ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
			client.Table{"x-delayed-type": "fanout"}),
		ch.QueueBind("q", "", "later", false, nil))
	prepare := func(id string) client.Table { return client.Table{"x-transaction-id": id, "x-transaction": "prepare"} }
	accepted(t, ch, "later", "", 600, client.Table{"x-delay": 3_600_000})
	awaitUsage(t, n, parameter.MaxBytes, 600)
	accepted(t, ch, "", "q", 400, prepare("t"))
	wait.Until(t, "the vhost is full", func() bool { return rootVHost(t, n).Usage()[parameter.MaxBytes] >= 1000 })
	if accepted(t, ch, "", "q", 1, prepare("u")) {
		t.Error("a full vhost accepts a prepared message")
	}
	if !accepted(t, ch, "", broker.Transactions, 0, client.Table{"x-transaction-id": "t", "x-transaction": "commit"}) {
		t.Error("a full vhost refuses a commit")
	}
	awaitUsage(t, n, parameter.MaxBytes, 1000)
	stop()
	n, _ = begin(t, cfg)
	awaitUsage(t, n, parameter.MaxBytes, 1000)

	setQuota(t, parameter.MaxBytes, 2000, n)
	ch = dial(t, n)
	must(t, ch.Confirm(false), ch.ExchangeDeclare("transient", "x-delayed-message", false, false, false, false,
		client.Table{"x-delayed-type": "fanout"}))
	wait.Until(t, "the vhost has room", func() bool {
		return accepted(t, ch, "transient", "", 600, client.Table{"x-delay": 3_600_000})
	})
	wait.Until(t, "the message counts", func() bool { return rootVHost(t, n).Usage()[parameter.MaxBytes] >= 1600 })
}

func TestKeptMessagesCountAsStored(t *testing.T) { bubble.Run(t, testKeptMessagesCountAsStored) }

func testKeptMessagesCountAsStored(t *testing.T) {
	n, _ := begin(t, local(t.TempDir()))
	setQuota(t, parameter.MaxBytes, 1000, n)
	keep := policy.Policy{Name: "keep", Pattern: "q", Definition: map[string]any{"keep-acked": "1h"}}
	ch := dial(t, n)
	must(t, rootVHost(t, n).SetPolicy(keep, false), ch.Confirm(false))
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err)
	accepted(t, ch, "", "q", 600, nil)
	_, _, err = ch.Get("q", true)
	must(t, err)
	accepted(t, ch, "", "q", 1, nil)
	awaitUsage(t, n, parameter.MaxBytes, 601)
	keep.Definition = map[string]any{"keep-acked": "1s"}
	must(t, rootVHost(t, n).SetPolicy(keep, false))
	awaitUsage(t, n, parameter.MaxBytes, 1)
}

func TestQuotasOfStreamProtocol(t *testing.T) { bubble.Run(t, testQuotasOfStreamProtocol) }

func testQuotasOfStreamProtocol(t *testing.T) {
	cfg := local(t.TempDir())
	streamclient.Listen(cfg)
	n, _ := begin(t, cfg)
	c, err := streamclient.Dial(t, n.Addrs()[len(n.Addrs())-1].String())
	must(t, err)
	defer c.Close()
	c.Expect(t, streamclient.Request(wire.Create).Text("log").Properties(nil), wire.OK)
	c.Expect(t, streamclient.Request(wire.DeclarePublisher).U8(0).Text("").Text("log"), wire.OK)
	c.Expect(t, streamclient.Request(wire.DeclarePublisher).U8(1).Text("named").Text("log"), wire.OK)
	setQuota(t, parameter.MaxPublishRate, 100, n)
	setQuota(t, parameter.MaxDeliverRate, 100, n)
	expectSlowed(t, "publishing", func() {
		for i := range 18 {
			c.Publish(0, uint64(10*i), make([][]byte, 10)...)
			c.Await(t, wire.PublishConfirm)
		}
	})
	expectSlowed(t, "reading", func() {
		c.Expect(t, streamclient.Subscribe(0, "log", wire.Offset{Type: wire.First}, 18).Properties(nil), wire.OK)
		for range 18 {
			c.Await(t, wire.Deliver)
		}
	})

	setQuota(t, parameter.MaxBytes, 1, n)
	wait.Until(t, "the stream counts", func() bool { return rootVHost(t, n).Usage()[parameter.MaxBytes] > 0 })
	c.Publish(0, 1000, nil)
	c.Await(t, wire.PublishError)
	c.Publish(1, 1, nil) // it waits, because a refusal would leave a gap in its ids
	wait.Until(t, "the publish is held", func() bool { return n.sessions.HeldBytes() > 0 })
	must(t, rootVHost(t, n).ClearLimit(parameter.MaxBytes))
	c.Await(t, wire.PublishConfirm)
}

func TestQuotasOfHTTPAndShovels(t *testing.T) { bubble.Run(t, testQuotasOfHTTPAndShovels) }

func testQuotasOfHTTPAndShovels(t *testing.T) {
	cfg := local(t.TempDir())
	addr := freeport.Addr()
	cfg.Management.IP, cfg.Management.Port, _ = strings.Cut(addr, ":")
	n, _ := begin(t, cfg)
	ch := dial(t, n)
	for _, name := range []string{"from", "to"} {
		_, err := ch.QueueDeclare(name, false, false, false, false, nil)
		must(t, err)
	}
	post := func(times int, path, body string, want int) {
		t.Helper()
		for range times {
			url := "http://guest:guest@" + addr + "/api/" + path
			res, err := bubble.HTTP(t).Post(url, "application/json", strings.NewReader(body))
			must(t, err)
			res.Body.Close()
			if res.StatusCode != want {
				t.Fatalf("%s has status %d, want %d", path, res.StatusCode, want)
			}
		}
	}
	publish := func(times, want int) {
		post(times, "exchanges/%2F/amq.default/publish",
			`{"routing_key": "from", "properties": {}, "payload": "m", "payload_encoding": "string"}`, want)
	}
	setQuota(t, parameter.MaxPublishRate, 20, n)
	expectSlowed(t, "publishing by HTTP", func() { publish(34, http.StatusOK) })
	expectSlowed(t, "a shovel", func() {
		shovel := map[string]any{"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to"}
		must(t, rootVHost(t, n).SetParameter("shovel", "s", shovel, parameter.Author{}))
		wait.Until(t, "the messages are moved", func() bool {
			q, err := ch.QueueDeclarePassive("to", false, false, false, false, nil)
			return err == nil && q.Messages == 34
		})
	})
	setQuota(t, parameter.MaxDeliverRate, 10, n)
	expectSlowed(t, "getting by HTTP", func() {
		post(4, "queues/%2F/to/get", `{"count": 7, "ackmode": "ack_requeue_false", "encoding": "auto"}`, http.StatusOK)
	})
	setQuota(t, parameter.MaxBytes, 0, n)
	publish(1, http.StatusBadRequest)
}
