package crash

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// repeats is a publisher that repeats its last messages after a failure, whether they were confirmed or not. Each goes
// to three queues, which recognise it by its sequence number, by a window of their own, and by that of an exchange.
type repeats struct {
	t         *testing.T
	sent      int          // number of the next new message
	confirmed atomic.Int64 // all messages before it are confirmed
}

var repeatQueues = []string{"sequences", "window", "behind"}

func (r *repeats) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *repeats) declare(p *process) {
	c := p.dial()
	defer c.Close()
	ch := p.channel(c)
	for _, name := range repeatQueues {
		args := client.Table{"x-message-deduplication": name == "window", "x-deduplication-window-size": 1 << 20}
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		r.must(err)
	}
	args := client.Table{"x-cache-size": 1 << 20}
	r.must(ch.ExchangeDeclare("once", "x-message-deduplication", true, false, false, false, args))
	r.must(ch.QueueBind("behind", "", "once", false, nil))
}

// publish publishes from some confirmed messages on, until more returns false or something fails.
func (r *repeats) publish(c *client.Connection, more func(n int) bool) error {
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	const batch = 50
	for n := max(0, int(r.confirmed.Load())-3*batch); more(n); {
		var waiting []*client.DeferredConfirmation
		for range batch {
			id := client.Table{"x-deduplication-header": n}
			r.sent = max(r.sent, n+1)
			for _, to := range []struct {
				exchange, key string
				headers       client.Table
			}{{"", "sequences", client.Table{"x-producer-id": "p", "x-producer-sequence": n}},
				{"", "window", id}, {"once", "", id}} {
				d, err := ch.PublishWithDeferredConfirm(to.exchange, to.key, false, false,
					client.Publishing{Headers: to.headers, Body: []byte(strconv.Itoa(n))})
				if err != nil {
					return err
				}
				waiting = append(waiting, d)
			}
			n++
		}
		for _, d := range waiting {
			if !d.Wait() {
				return fmt.Errorf("a message before %d is not confirmed", n)
			}
		}
		r.confirmed.Store(max(r.confirmed.Load(), int64(n)))
	}
	return nil
}

// interrupt kills victim while messages are published through p.
func (r *repeats) interrupt(p, victim *process) {
	c := p.dial()
	defer c.Close()
	var killed atomic.Bool
	done := make(chan struct{})
	enough := r.confirmed.Load() + 300
	go func() { // ends with the connection, or after the kill
		defer close(done)
		r.publish(c, func(int) bool { return !killed.Load() })
	}()
	wait.UntilNil(r.t, "confirms", func() error {
		if n := r.confirmed.Load(); n < enough {
			return fmt.Errorf("%d of %d", n, enough)
		}
		return nil
	})
	victim.kill()
	killed.Store(true)
	<-done
}

// check completes the messages, and checks that each queue has each of them once, in order.
func (r *repeats) check(p *process) {
	c := p.dial()
	defer c.Close()
	total := r.sent
	wait.UntilNil(r.t, "the last repeats", func() error { return r.publish(c, func(n int) bool { return n < total }) })
	ch := p.channel(c)
	for _, name := range repeatQueues {
		q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		r.must(err)
		if q.Messages != r.sent {
			r.t.Fatalf("queue %s has %d messages, want %d", name, q.Messages, r.sent)
		}
		list, err := ch.Consume(name, "", true, false, false, false, nil)
		r.must(err)
		for n := range r.sent {
			if d := <-list; string(d.Body) != strconv.Itoa(n) {
				r.t.Fatalf("queue %s has message %s in place of %d", name, d.Body, n)
			}
		}
	}
}

func TestRepeatsAfterKill(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	p := newProcess(t, t.TempDir(), "warren.cache_bytes = 256KiB\n")
	p.start()
	r := &repeats{t: t}
	r.declare(p)
	for range 2 {
		r.interrupt(p, p)
		p.start()
	}
	r.check(p)
}

// The publisher uses another node than the leader, and that node repeats unanswered messages too.
func TestRepeatsAfterLeaderIsKilled(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes := newCluster(t, 3, "default_policies.operator.all.classic_queues.ha_mode = all\n")
	startAll(nodes)
	r := &repeats{t: t}
	r.declare(nodes[0])
	leader := leaderOf(t, nodes, "sequences")
	other := nodes[(leader+1)%len(nodes)]
	r.interrupt(other, nodes[leader])
	r.check(other)
}
