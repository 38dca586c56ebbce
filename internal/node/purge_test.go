package node

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// A purge or deletion of a queue survives a kill of the broker right after its answer.
func TestKillAfterPurge(t *testing.T) {
	dir := t.TempDir()
	v := startVictim(t, dir)
	ch := v.channel(t)
	must(t, ch.Confirm(false))
	const each = 50
	declare := func(name string, args client.Table) {
		t.Helper()
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
		var last *client.DeferredConfirmation
		for i := range each {
			m := client.Publishing{DeliveryMode: 2, Priority: uint8(i % 3)}
			last, err = ch.PublishWithDeferredConfirm("", name, false, false, m)
			must(t, err)
		}
		last.Wait()
	}
	for name, args := range map[string]client.Table{"plain": nil, "priorities": {"x-max-priority": 2}, "again": nil} {
		declare(name, args)
		n, err := ch.QueuePurge(name, false)
		must(t, err)
		if n != each {
			t.Errorf("%d messages are purged from %s, want %d", n, name, each)
		}
		v.kill()
		v = startVictim(t, dir)
		ch = v.channel(t)
		must(t, ch.Confirm(false))
		q, err := ch.QueueDeclarePassive(name, true, false, false, false, args)
		must(t, err)
		if q.Messages != 0 {
			t.Errorf("%d purged messages are back in %s", q.Messages, name)
		}
	}
	declare("deleted", nil)
	_, err := ch.QueueDelete("deleted", false, false, false)
	must(t, err)
	v.kill()
	ch = startVictim(t, dir).channel(t)
	if q, err := ch.QueueDeclare("deleted", true, false, false, false, nil); err != nil || q.Messages != 0 {
		t.Errorf("a deleted queue is declared again: %v, with %d messages", err, q.Messages)
	}
}
