package node

import (
	"fmt"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// rejectAll rejects count messages of a queue.
func rejectAll(t *testing.T, n *Node, queue string, count int) {
	t.Helper()
	ch := dial(t, n)
	defer ch.Close()
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(t, err)
	for range count {
		must(t, (<-deliveries).Reject(false))
	}
}

// awaitDeadLetters waits until the management API shows that a queue has no messages but count waiting dead letters.
func awaitDeadLetters(t *testing.T, n *Node, queue, cause string, count int) {
	t.Helper()
	op := operator(t, n)
	wait.Until(t, fmt.Sprintf("%d letters of %s wait with %s", count, queue, cause), func() bool {
		var q struct {
			Messages *int
			Waiting  int            `json:"messages_dlx"`
			Causes   map[string]int `json:"messages_dlx_causes"`
		}
		err := op.Get(t.Context(), "/queues/%2F/"+queue, &q) // it may fail while the leader changes
		return err == nil && q.Messages != nil && *q.Messages == 0 && q.Waiting == count && q.Causes[cause] == count
	})
}

// receiveAll consumes from a queue until it has had each of the bodies.
func receiveAll(t *testing.T, n *Node, queue string, bodies []string) {
	t.Helper()
	ch := dial(t, n)
	defer ch.Close()
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	must(t, err)
	for got := map[string]bool{}; len(got) < len(bodies); {
		d := <-deliveries
		if got[string(d.Body)] || d.Headers["x-first-death-reason"] != "rejected" {
			t.Fatalf("%s: after %v comes %s with %v", queue, got, d.Body, d.Headers)
		}
		got[string(d.Body)] = true
	}
}

var fullAtTwo = client.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"}

// Dead letters wait for a missing exchange, a missing binding and a full queue, also across a restart.
func TestDeadLettersAtLeastOnce(t *testing.T) { bubble.Run(t, testDeadLettersAtLeastOnce) }

func testDeadLettersAtLeastOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for rounds of dead letters")
	}
	n, bodies := newRestartable(t), strings.Fields("a b c d")
	waiting := map[string]int{"no_exchange": 4, "no_route": 4, "target_full": 2}
	ch := dial(t, n.Node)
	must(t, ch.ExchangeDeclare("no_route", "fanout", true, false, false, false, nil),
		ch.ExchangeDeclare("target_full", "fanout", true, false, false, false, nil))
	deposit(t, n.Node, "no_exchange.dead", nil)
	deposit(t, n.Node, "no_route.dead", nil)
	deposit(t, n.Node, "target_full.dead", fullAtTwo)
	must(t, ch.QueueBind("target_full.dead", "", "target_full", false, nil))
	for cause, count := range waiting {
		deposit(t, n.Node, cause, client.Table{"x-queue-type": "quorum", "x-overflow": "reject-publish",
			"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": cause}, bodies...)
		rejectAll(t, n.Node, cause, len(bodies))
		awaitDeadLetters(t, n.Node, cause, cause, count)
		awaitLog(t, n.Node, "cause="+cause)
	}
	n.restart()
	ch = dial(t, n.Node)
	for cause, count := range waiting {
		awaitDeadLetters(t, n.Node, cause, cause, count)
		must(t, ch.ExchangeDeclare(cause, "fanout", true, false, false, false, nil),
			ch.QueueBind(cause+".dead", "", cause, false, nil))
	}
	for cause := range waiting {
		receiveAll(t, n.Node, cause+".dead", bodies)
		awaitDeadLetters(t, n.Node, cause, cause, 0)
	}
}

// The next leader of a mirrored queue has the waiting dead letters, and learns that a queue on another node is full.
func TestDeadLettersWaitAcrossFailover(t *testing.T) {
	bubble.Run(t, testDeadLettersWaitAcrossFailover)
}

func testDeadLettersWaitAcrossFailover(t *testing.T) {
	nodes, bodies := several(t, 3), strings.Fields("a b c d")
	deposit(t, nodes[1], "dead", fullAtTwo)
	ruleOrders(t, nodes[0], map[string]any{"ha-mode": "all", "dead-letter-strategy": "at-least-once",
		"dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
	deposit(t, nodes[0], "orders", nil, bodies...)
	awaitInSync(t, nodes[0], 3)
	rejectAll(t, nodes[0], "orders", len(bodies))
	awaitDeadLetters(t, nodes[0], "orders", "target_full", 2)
	_, err := dial(t, nodes[0]).QueuePurge("orders", false) // it waits for the mirrors, and leaves the dead letters
	must(t, err)
	nodes[0].Close()
	awaitDeadLetters(t, nodes[2], "orders", "target_full", 2)
	receiveAll(t, nodes[2], "dead", bodies)
	awaitDeadLetters(t, nodes[2], "orders", "target_full", 0)
}
