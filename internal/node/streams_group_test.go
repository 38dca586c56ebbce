package node

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// In a transaction basic.recover nacks each delivery, which a group would take for its settlement.
func TestStreamGroupRecoversInTransaction(t *testing.T) {
	bubble.Run(t, testStreamGroupRecoversInTransaction)
}

func testStreamGroupRecoversInTransaction(t *testing.T) {
	n, _ := begin(t, monitored(t))
	fillStream(t, dial(t, n), client.Table{"x-queue-type": "stream"}, "first", "second")
	ch := dial(t, n)
	must(t, ch.Qos(1, 0, false), ch.Tx())
	args := client.Table{"x-stream-group": "g", "x-stream-offset": "first"}
	got, err := ch.Consume("s", "", false, false, false, false, args)
	must(t, err)
	<-got
	//lint:ignore SA1019 clients still send it
	must(t, ch.Recover(true))
	if d := <-got; string(d.Body) != "first" {
		t.Errorf("after basic.recover: %q", d.Body)
	}
}
