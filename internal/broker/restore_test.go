package broker

import (
	"bytes"
	"errors"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A restored subscription has a reserved number. Its stream may have been declared later.
func TestSnapshotWithYoungerStream(t *testing.T) {
	b := New(Options{})
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	stream := QueueSpec{Name: "s", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "stream"}}}
	subscription := QueueSpec{Name: "q", Durable: true, Subscribes: true}
	subscription.Args = amqp.Table{{Name: "x-subscribe", Value: "s"}}
	queues := []queueItem{{vhost: v.Name, spec: stream, number: 9}, {vhost: v.Name, spec: subscription, number: 8}}
	if _, err := propose(b, &importSnapshot{snapshot{queues: queues}}, nil); err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	write, err := b.StateMachine().Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(write(&data), New(Options{}).StateMachine().Restore(1, &data)); err != nil {
		t.Error(err)
	}
}
