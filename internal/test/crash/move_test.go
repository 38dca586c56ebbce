package crash

import (
	"slices"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// TestKillWhileMoving kills a broker while messages are moved from one of its queues to another: each message is then
// in one of the two.
func TestKillWhileMoving(t *testing.T) {
	t.Parallel()
	n := depth() / 10
	p := newProcess(t, t.TempDir(), "warren.cache_bytes = 256KiB\n")
	p.start()
	c := p.dial()
	ch := p.channel(c)
	for _, name := range []string{"from", "to"} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	fill(t, ch, "from", n, client.Publishing{DeliveryMode: client.Persistent})
	ended := make(chan struct{})
	go func() { // ends with the broker at the latest
		p.mqctl("move_messages", "from", "to")
		close(ended)
	}()
	for ready(t, ch, "to", true) < n/2 {
	}
	p.kill()
	c.Close()
	<-ended
	p.start()

	ch = p.channel(p.dial())
	here := map[string]int{"from": ready(t, ch, "from", true), "to": ready(t, ch, "to", true)}
	var all []uint64
	for _, name := range []string{"from", "to"} {
		list, err := ch.Consume(name, "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := make([]uint64, here[name])
		for i := range got {
			d := <-list
			k, whole := number(d.Body)
			if !whole {
				t.Fatalf("%s: message %d is damaged", name, k)
			}
			got[i] = k
		}
		if !slices.IsSorted(got) {
			t.Errorf("%s is not in order", name)
		}
		t.Logf("%s has %d messages", name, len(got))
		all = append(all, got...)
	}
	slices.Sort(all)
	for i := range min(n, len(all)) {
		if all[i] != uint64(i+1) {
			t.Fatalf("message %d is missing, or there twice: %d is in its place", i+1, all[i])
		}
	}
	if len(all) != n {
		t.Errorf("%d messages, want %d", len(all), n)
	}
}

// TestKillAfterSelectivePurge kills a broker right after a purge with a selector: exactly the other messages are left.
func TestKillAfterSelectivePurge(t *testing.T) {
	t.Parallel()
	const each = 1500
	p := newProcess(t, t.TempDir(), "warren.cache_bytes = 256KiB\n")
	p.start()
	ch := p.channel(p.dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"old", "kept", "old"} {
		fill(t, p.channel(p.dial()), "q", each, client.Publishing{DeliveryMode: client.Persistent, Type: kind})
	}
	p.operate("purge_queue", "q", "--selector", "JMSType = 'old'")
	p.kill()
	p.start()
	ch = p.channel(p.dial())
	if n := ready(t, ch, "q", true); n != each {
		t.Fatalf("%d messages are left, want %d", n, each)
	}
	list, err := ch.Consume("q", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range each {
		if d := <-list; d.Type != "kept" {
			t.Fatalf("a message of type %q is back", d.Type)
		}
	}
}
