package node

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// sendNumbered has each user publish the number 1 of one producer id to the queue q, with the user's name as the body.
func sendNumbered(t *testing.T, n *Node, users ...string) {
	c := newTxClient(t, dial(t, n), "")
	headers := client.Table{"x-producer-id": "p", "x-producer-sequence": 1}
	for _, user := range users {
		m := client.Publishing{Headers: headers, DeliveryMode: client.Persistent, Body: []byte(user)}
		c.as(n, user, "").send("ack", "", "q", false, m)
	}
}

func TestProducersKeepTheirUsers(t *testing.T) {
	t.Parallel()
	bubble.Subtest(t, "through another node", func(t *testing.T) {
		nodes := two(t)
		newTxClient(t, dial(t, nodes[0]), "").declare("q", client.Table{"x-queue-type": "quorum"})
		sendNumbered(t, nodes[1], "bob", "ann")
		sendNumbered(t, nodes[0], "ann", "cat")
		holds(t, nodes[0], "q", "bob", "ann", "cat")
	})
	bubble.Subtest(t, "after a restart", func(t *testing.T) {
		cfg := settings(t)
		n, stop := begin(t, cfg)
		newTxClient(t, dial(t, n), "").declare("q", nil)
		sendNumbered(t, n, "bob")
		stop()
		n, _ = begin(t, cfg)
		sendNumbered(t, n, "bob", "ann")
		holds(t, n, "q", "bob", "ann")
	})
}
