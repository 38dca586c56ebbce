package amqp091

import (
	"context"
	"fmt"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// Policies are added, changed and removed while a queue is published to and consumed from. No message is lost: those
// that a limit drops are in the dead-letter queue.
func TestPoliciesLoseNothing(t *testing.T) {
	h := start(t, nil)
	v := mustVHost(t, h)
	ch := h.channel()
	q, dead := declare(t, ch, "work", nil), declare(t, ch, "dead", nil)
	const rounds, perRound = 40, 50
	done := make(chan error, 1)
	go func() { // ends when all is published
		ch := h.channel()
		if err := ch.Confirm(false); err != nil {
			done <- err
			return
		}
		for i := range rounds * perRound {
			p, err := ch.PublishWithDeferredConfirm("", q, false, false, client.Publishing{MessageId: fmt.Sprint(i)})
			if err == nil && i%perRound == perRound-1 {
				_, err = p.WaitContext(context.Background())
			}
			if err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	for i := 0; ; i++ {
		user := policy.Policy{Name: "p", Pattern: "^work$", ApplyTo: "queues", Definition: map[string]any{
			"max-length": int64(1 + i%20), "dead-letter-exchange": "", "dead-letter-routing-key": dead}}
		operator := policy.Policy{
			Name: "o", Pattern: "^w", Priority: int64(i), Definition: map[string]any{"max-length": int64(10)},
		}
		must(t, v.SetPolicy(user, false), v.SetPolicy(operator, true))
		_, err := v.DeletePolicy("o", true) // before the dead letters' way
		must(t, err)
		_, err = v.DeletePolicy("p", false)
		must(t, err)
		select {
		case err := <-done:
			must(t, err)
		default:
			continue
		}
		break
	}
	seen := map[string]int{}
	for _, name := range []string{q, dead} {
		for {
			d, ok, err := ch.Get(name, true)
			must(t, err)
			if !ok {
				break
			}
			seen[d.MessageId]++
		}
	}
	for i := range rounds * perRound {
		if n := seen[fmt.Sprint(i)]; n != 1 {
			t.Fatalf("message %d is there %d times", i, n)
		}
	}
}

// A policy's alternate exchange applies at once, to existing and new exchanges; an argument overrides it.
func TestAlternateExchangeByPolicy(t *testing.T) {
	h := start(t, nil)
	v := mustVHost(t, h)
	ch := h.channel()
	q := declare(t, ch, "lost", nil)
	must(t, ch.ExchangeDeclare("old", "direct", false, false, false, false, nil),
		ch.ExchangeDeclare("ae", "fanout", false, false, false, false, nil),
		ch.QueueBind(q, "", "ae", false, nil))
	publish(t, ch, "old", "k", "dropped")
	take(t, ch, q) // the publish is through
	alternate := map[string]any{"alternate-exchange": "ae"}
	must(t, v.SetPolicy(policy.Policy{Name: "p", Pattern: "^(old|new|own)$", ApplyTo: "exchanges",
		Definition: alternate}, false))
	must(t, ch.ExchangeDeclare("new", "direct", false, false, false, false, nil),
		ch.ExchangeDeclare("own", "direct", false, false, false, false, client.Table{"alternate-exchange": "nowhere"}))
	for _, x := range []string{"own", "old", "new"} {
		publish(t, ch, x, "k", x)
	}
	for _, want := range []string{"old", "new"} {
		if got := take(t, ch, q); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	_, err := v.DeletePolicy("p", false)
	must(t, err)
	publish(t, ch, "old", "k", "dropped")
	if n, err := ch.QueueDeclarePassive(q, false, false, false, false, nil); err != nil || n.Messages != 0 {
		t.Errorf("after the policy's end: %+v, %v", n, err)
	}
}

// A vhost may set a default queue type.
func TestDefaultQueueType(t *testing.T) {
	h := start(t, nil)
	_, err := h.broker.PutVHost("/", &definitions.Metadata{DefaultQueueType: "quorum"}, "")
	must(t, err)
	ch := h.channel()
	declared := func(name string, durable bool, args client.Table) error {
		_, err := ch.QueueDeclare(name, durable, false, false, false, args)
		return err
	}
	must(t, declared("q", true, nil), declared("q", true, nil),
		declared("q", true, client.Table{"x-queue-type": "quorum"}), declared("transient", false, nil))
	refusedWith(t, declared("q", true, client.Table{"x-queue-type": "classic"}), 406,
		"PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'q' in vhost '/': "+
			"received 'classic' but current is 'quorum'")
}
