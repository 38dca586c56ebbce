package amqp1_test

import (
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

// A held discharge waits for the messages before it, and not for a message behind it.
func TestMessageBehindHeldDischarge(t *testing.T) { bubble.Run(t, testMessageBehindHeldDischarge) }

func testMessageBehindHeldDischarge(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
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

// A client may ask for the commit before it has seen that the broker has ended a session or a link.
func TestTransactionWithLostPart(t *testing.T) { bubble.Run(t, testTransactionWithLostPart) }

func testTransactionWithLostPart(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	type parts struct {
		*peer
		id               []byte
		state            amqp10.Raw
		sender, receiver *testLink
		got              []received
	}
	failSession := func(x parts) {
		x.send(&amqp10.Detach{Handle: 99})
		equal(x.t, "the session", x.ending(), "end session:unattached-handle")
	}
	beginMessage := func(x parts) {
		first := x.sender.transfer()
		first.State, first.More = x.state, true
		x.send(first, text("part")...)
	}
	for name, lose := range map[string]func(x parts){
		"message-after-end":    func(x parts) { failSession(x); x.sender.post(text("lost"), true, x.state) },
		"settlement-after-end": func(x parts) { failSession(x); x.acceptIn(x.id, x.got...) },
		"settlement-after-detach": func(x parts) {
			x.receiver.post(text("a receiver cannot send"), true, nil)
			equal(x.t, "the link", x.ending(), "detach illegal-state")
			x.acceptIn(x.id, x.got...)
		},
		"incomplete":          beginMessage,
		"incomplete-detached": func(x parts) { beginMessage(x); x.sender.detach(true) },
	} {
		bubble.Case(t, name, func(t *testing.T) {
			p := connect(t, n)
			q, coordinator := p.declare(name), p.coordinator()
			other := *p
			other.channel = 1
			other.begin()
			x := parts{peer: &other, id: coordinator.declareTransaction()}
			x.state = amqp10.Encode(&amqp10.TransactionalState{TxnID: x.id})
			x.sender, x.receiver = x.peer.sender(q), x.peer.receiver(q)
			x.sender.fill(1)
			x.got = x.receiver.take(1)
			lose(x)
			equal(t, "the commit", coordinator.discharge(x.id, false), rolledBack)
		})
	}
}
