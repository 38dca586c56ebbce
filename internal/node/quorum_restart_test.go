package node

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// As in RabbitMQ, a quorum queue stores every message, so its publishers need not set a delivery mode. That also holds
// on a single node, where the queue has no mirrors.
func TestQuorumQueueKeepsTransientMessages(t *testing.T) {
	bubble.Run(t, testQuorumQueueKeepsTransientMessages)
}

func testQuorumQueueKeepsTransientMessages(t *testing.T) {
	survivors := map[string]int{"classic": 0, "quorum": 2}
	dir := t.TempDir()
	n, stop := begin(t, local(dir))
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	for kind := range survivors {
		_, err := ch.QueueDeclare(kind, true, false, false, false, client.Table{"x-queue-type": kind})
		must(t, err)
		for range 2 {
			confirm, err := ch.PublishWithDeferredConfirm("", kind, false, false, client.Publishing{})
			must(t, err)
			if !confirm.Wait() {
				t.Fatalf("%s: a publish was nacked", kind)
			}
		}
		_, _, err = ch.Get(kind, false) // one message is unacknowledged at the stop
		must(t, err)
	}
	stop()

	n, _ = begin(t, local(dir))
	ch = dial(t, n)
	for kind, want := range survivors {
		q, err := ch.QueueDeclarePassive(kind, true, false, false, false, nil)
		if err != nil || q.Messages != want {
			t.Errorf("%s: %d messages after the restart, want %d (%v)", kind, q.Messages, want, err)
		}
	}
}
