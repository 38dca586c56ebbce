package amqp1_test

import (
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/warrentest"
)

// A held discharge waits for the messages before it, and not for a message behind it.
func TestMessageBehindHeldDischarge(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	p := connect(t, b.Node(0))
	q := p.declare("q")
	l, coordinator := p.sender(q), p.coordinator()
	id := coordinator.declareTransaction()
	state := amqp10.Encode(&amqp10.TransactionalState{TxnID: id})
	b.Block()
	l.post(text("in time"), true, state)
	coordinator.post(section(value, &amqp10.Discharge{TxnID: id}), false, nil)
	l.post(text("late"), false, state)
	equal(t, "the messages during the alarm", p.describe(q, "message_count"), 0)
	b.Unblock()
	for _, want := range []string{"accepted", "rejected transaction:unknown-id"} {
		got, _ := p.outcome()
		equal(t, "the outcome", nameOf(got), want)
	}
	equal(t, "the messages", bodies(p.receiver(q).drain()), []string{"in time"})
}
