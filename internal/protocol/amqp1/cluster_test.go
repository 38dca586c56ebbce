package amqp1_test

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"

	client "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func TestCluster(t *testing.T) { bubble.Run(t, testCluster) }

func testCluster(t *testing.T) {
	long.SkipIfShort(t)
	b := warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(3))
	// A move of a leader may mark messages as redelivered. No leader moves to a node that leads more queues.
	api(t, b.Node(0), "PUT", "policies/%2F/one",
		`{"pattern": "^filler", "definition": {"ha-mode": "exactly", "ha-params": 1}}`)
	for node := 1; node <= 2; node++ {
		p := connect(t, b.Node(node))
		for i := range 20 {
			p.declare(fmt.Sprintf("filler-%d-%d", node, i))
		}
	}
	bubble.Case(t, "links", func(t *testing.T) { checkLinks(t, b.Node(0), b.Node(1)) })
	bubble.Case(t, "client id", func(t *testing.T) { checkClientID(t, b.Node(0), b.Node(1)) })
	bubble.Case(t, "failover", func(t *testing.T) { checkFailover(t, b.Node(0), b.Node(1)) })
	bubble.Case(t, "no majority", func(t *testing.T) { checkNoMajority(t, b.Node(1), b.Node(2)) })
}

// checkNoMajority kills the second of three nodes. The last node refuses neither a link nor a message, but closes the
// connections, so that their clients try again.
func checkNoMajority(t *testing.T, last, other *warrentest.Node) {
	publisher, consumer := connect(t, last), connect(t, last)
	sender := publisher.sender("/exchanges/amq.fanout")
	other.Kill()
	var close amqp10.Close
	wait.Until(t, "a message closes the connection", func() bool {
		sender.post(text("m"), false, nil)
		_, err := close.Decode(publisher.next())
		return err == nil
	})
	equal(t, "the answer to a message", conditionOf(close.Error), "connection:forced")
	attach := from(amqp10.Source{Address: "/queues/unknown"})
	attach.Name = "link"
	consumer.send(&attach)
	equal(t, "the answer to a link", consumer.ending(), "close connection:forced")
}

// checkFailover kills the leader of some queues. The clients of another node keep their links and lose nothing that was
// accepted. A transaction whose message the new leader delivers again does not commit.
func checkFailover(t *testing.T, leader, other *warrentest.Node) {
	api(t, leader, "PUT", "policies/%2F/ha", `{"pattern": "^ha", "definition": {"ha-mode": "all"}}`)
	home, p := connect(t, leader), connect(t, other)
	q, input, output := home.declare("ha"), home.declare("input", "x-queue-type", "quorum"), p.declare("output")
	equal(t, "the leader", p.describe(q, "leader"), "warren0@localhost")
	home.sender(input).fill(2)
	coordinator, consumer := p.coordinator(), p.receiver(input)
	got := consumer.take(2)
	id := coordinator.declareTransaction()
	p.acceptIn(id, got[0])
	p.sender(output).publishIn(id, text("result"))

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	u, _ := url.Parse(other.URL())
	nc, err := bubble.Dial(t, u.Host)
	must(t, err)
	c, err := client.NewConn(ctx, nc, &client.ConnOptions{SASLType: client.SASLTypePlain("guest", "guest")})
	must(t, err)
	defer c.Close()
	s, err := c.NewSession(ctx, nil)
	must(t, err)
	sender, err := s.NewSender(ctx, q, nil)
	must(t, err)
	receiver, err := s.NewReceiver(ctx, q, &client.ReceiverOptions{Credit: 20})
	must(t, err)

	const total = 600
	var accepted atomic.Int32
	sent := make(chan error, 1)
	go func() { // ends after total messages, or with the first error
		for i := range total {
			m := &client.Message{Header: &client.MessageHeader{Durable: true}, Value: strconv.Itoa(i)}
			if err := sender.Send(ctx, m, nil); err != nil {
				sent <- err
				return
			}
			accepted.Add(1)
		}
		sent <- nil
	}()
	wait.Until(t, "a backlog", func() bool { return accepted.Load() >= total/3 })
	for seen := map[any]bool{}; len(seen) < total; {
		m, err := receiver.Receive(ctx, nil)
		must(t, err, receiver.AcceptMessage(ctx, m))
		seen[m.Value] = true
		if len(seen) == 50 && got != nil {
			last := coordinator.declareTransaction()
			p.acceptIn(last, got[1])
			equal(t, "a commit before the failure", coordinator.discharge(last, false), "accepted")
			got = nil
			leader.Kill()
		}
	}
	must(t, <-sent)

	equal(t, "what comes again", bodies(append(consumer.take(1), consumer.drain()...)), []string{"0*"})
	equal(t, "the commit", coordinator.discharge(id, false), rolledBack)
	equal(t, "its messages", p.describe(output, "message_count"), 0)
}
