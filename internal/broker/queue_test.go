package broker

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
)

// TestDefaultQueueType checks that the default type of the vhost, or else that of the node, applies to new queues only:
// a declaration without a type accepts an existing queue of any type.
func TestDefaultQueueType(t *testing.T) {
	b := New(Options{Log: slog.New(slog.DiscardHandler), DefaultQueueType: "quorum"})
	if _, err := b.PutVHost("v", &definitions.Metadata{DefaultQueueType: "classic"}, ""); err != nil {
		t.Fatal(err)
	}
	v, err := b.VHost("v")
	if err != nil {
		t.Fatal(err)
	}
	declare := func(name string, args amqp.Table) (quorum bool, err error) {
		q, _, err := v.DeclareQueue(QueueSpec{Name: name, Durable: true, Args: args}, nil, nil)
		return err == nil && q.Config().Type == queue.Quorum, err
	}
	if quorum, err := declare("old", nil); quorum || err != nil {
		t.Errorf("the vhost's default does not count: %v, %v", quorum, err)
	}
	if _, err := b.PutVHost("v", &definitions.Metadata{}, ""); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"new", "old", "new"} {
		if quorum, err := declare(name, nil); quorum != (name == "new") || err != nil {
			t.Errorf("%s: %v, %v", name, quorum, err)
		}
	}
	if _, err := declare("old", amqp.Table{{Name: "x-queue-type", Value: "quorum"}}); err == nil {
		t.Error("a classic queue is taken for a quorum queue")
	}
}
