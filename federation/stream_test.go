package federation_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
)

// TestStreams checks that streams and subscriptions get no links, and that the queue of an exchange link is no stream
// even if that is the upstream's default type: it would not keep the link's place while the link is down.
func TestStreams(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up", "default_queue_type", "stream"), linktest.Start(t, "down")
	queue(up, "there", "none")
	queue(down, "q", "k")
	_, err := down.Channel().QueueDeclare("x-log", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	down.Must(err)
	_, err = down.Channel().QueueDeclare("x-group", true, false, false, false, amqp.Table{"x-subscribe": "x-log"})
	down.Must(err)
	upstream(down, "up", object{"uri": up.URI})
	federate(down, "^x", all)
	bound(up, "k")

	var links []struct{ Type string }
	down.Must(down.API.Get(t.Context(), "/federation-links", &links))
	if len(links) != 1 || links[0].Type != "exchange" {
		t.Errorf("the links are %v", links)
	}
	var queues []struct{ Name, Type string }
	up.Must(up.API.Get(t.Context(), "/queues", &queues))
	for _, q := range queues {
		if (q.Type == "stream") != (q.Name == "there") {
			t.Errorf("the upstream's queue %s is of type %s", q.Name, q.Type)
		}
	}
}
