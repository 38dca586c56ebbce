package federation_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestLinkWithoutRoom checks that a link which has stopped reading messages still makes bindings at its upstream, and
// deletes its objects there when it is removed.
func TestLinkWithoutRoom(t *testing.T) {
	t.Parallel()
	up := linktest.Start(t, "up")
	down := linktest.Start(t, "down", "vm_memory_high_watermark.absolute", "1GB",
		"warren.budget.messages", "0.001", "warren.cache_bytes", "1MB")
	ch := down.Channel()
	down.Must(ch.ExchangeDeclare("x", "direct", true, false, false, false, nil))
	full := amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"}
	_, err := ch.QueueDeclare("q", true, false, false, false, full)
	down.Must(err)
	down.Must(ch.QueueBind("q", "large", "x", false, nil))
	down.Parameter("federation-upstream", "u", object{"uri": up.URI})
	federate(down, "^x$", all)
	routes(up, down, "large")

	there := up.Channel()
	up.Must(there.Confirm(false))
	for range 4 {
		m := amqp.Publishing{Body: make([]byte, 512<<10)}
		confirm, err := there.PublishWithDeferredConfirm("x", "large", false, false, m)
		up.Must(err)
		confirm.Wait()
	}
	wait.Until(down.T, "the link is blocked", func() bool { return links(down)[0]["blocked_status"] == "blocked" })
	for _, key := range []string{"a", "b"} {
		down.Must(ch.QueueBind("q", key, "x", false, nil))
		bound(up, key)
	}
	separate(down)
	left(up, 0)
}
