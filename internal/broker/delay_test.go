package broker

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// later returns the spec of a delayed-message exchange.
func later(name string) exchange.Spec {
	args := amqp.Table{{Name: "x-delayed-type", Value: "fanout"}}
	return exchange.Spec{Name: name, Type: "x-delayed-message", Durable: true, Args: args}
}

// decided returns the decision of m's cluster about the delayed messages of an exchange, nil if there is none.
func (m *member) decided(name string) *mirror.Decision {
	x, err := m.b.find("/").Exchange(name)
	if err != nil {
		return nil
	}
	return m.table.Decision(mirror.GroupID(systemQueueOf(x).number))
}

// TestDelayedIsMirrored checks that delayed messages are mirrored like a quorum queue, unless a policy for queues
// matches the name of the exchange. This also holds for transient exchanges. The messages are deleted with the exchange
// or with the vhost.
func TestDelayedIsMirrored(t *testing.T) {
	w := newWorld(t)
	m := w.nodes[0]
	v, err := m.b.AddVHost("/")
	nothing := func() error { return nil }
	fleeting := later("fleeting")
	fleeting.Durable = false
	for _, err := range []error{
		err,
		v.SetPolicy(policy.Policy{Name: "p", Pattern: "^all", ApplyTo: "queues",
			Definition: map[string]any{"ha-mode": "all"}}, false),
		v.SetPolicy(policy.Policy{Name: "x", Pattern: ".*", ApplyTo: "exchanges", Priority: 9,
			Definition: map[string]any{"alternate-exchange": "a"}}, false),
		v.DeclareExchange(later("all"), nil, nothing),
		v.DeclareExchange(later("most"), nil, nothing),
		v.DeclareExchange(fleeting, nil, nothing),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	quorum := mirror.Policy{Mode: mirror.Exactly, Count: 3}
	check := func(name string, want mirror.Policy) {
		t.Helper()
		if d := m.decided(name); d == nil || !samePolicy(d.Policy, &want) {
			t.Errorf("of exchange %s is decided %+v, want %+v", name, d, want)
		}
	}
	check("all", mirror.Policy{Mode: mirror.All})
	check("most", quorum)
	check("fleeting", quorum)
	one := map[string]any{"ha-mode": "exactly", "ha-params": int64(1)}
	if err := v.SetPolicy(policy.Policy{Name: "p", Pattern: "^most", Definition: one}, false); err != nil {
		t.Fatal(err)
	}
	check("all", quorum)
	check("most", mirror.Policy{Mode: mirror.Exactly, Count: 1})

	if err := v.DeleteExchange("all", false, nil); err != nil {
		t.Fatal(err)
	}
	if n := len(m.b.queuesWhere(func(*Queue) bool { return true })); n != 2 {
		t.Errorf("%d queues are left, want those of two exchanges", n)
	}
	if _, err := m.b.DeleteVHost("/"); err != nil {
		t.Fatal(err)
	}
	if n := len(m.b.queuesWhere(func(*Queue) bool { return true })) + len(m.table.Decisions()); n != 0 {
		t.Errorf("%d queues are left of a vhost that is deleted", n)
	}
}

// A log may still have a delayed exchange of an early build, and the change that has mirrored its messages. Queues get
// the same numbers from them as before, also after a restart from a snapshot.
func TestLogWithUnmirroredDelayedExchange(t *testing.T) {
	w := newWorld(t)
	m := w.nodes[1]
	v, err := m.b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	next := m.b.logState.next.Load()
	if _, err := m.Propose([]byte(unmirroredExchange)); err != nil {
		t.Fatal(err)
	}
	if x, _ := v.Exchange("later"); m.decided("later") != nil || !systemQueueOf(x).StatsSnapshot().Proxied {
		t.Error("the exchange takes messages that it cannot store")
	}
	if _, err := m.Propose(asUnnumbered(encode(&mirrorDelayed{v: v, exchange: "later"}, 0))); err != nil {
		t.Fatal(err)
	}
	if d := m.decided("later"); d == nil || d.Policy.Mode != mirror.Exactly {
		t.Errorf("it is not mirrored: %+v", d)
	}

	w.end()
	first, places := w.nodes[0].everything(t)
	again := w.member(1)
	defer again.b.Stop()
	if err := again.b.StateMachine().Restore(0, strings.NewReader(string(first))); err != nil {
		t.Fatal(err)
	}
	again.table = w.nodes[0].table
	if now, at := again.everything(t); string(now) != string(first) || string(at) != string(places) {
		t.Errorf("after a restart there is\n%q\n%s\nwant\n%q\n%s", now, at, first, places)
	}
	if x, _ := again.b.find("/").Exchange("later"); systemQueueOf(x).number != next+1 {
		t.Errorf("its queue has the number %d, want %d", systemQueueOf(x).number, next+1)
	}
}

// A delayed message that is on its way to a stream without a leader does not keep the broker from stopping.
func TestStopWithDelayedMessageForStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWorld(t).nodes[0].b
		v, _ := b.AddVHost("/")
		args := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
		stream, _, err := v.DeclareQueue(QueueSpec{Name: "s", Durable: true, Args: args}, nil, nil)
		err = errors.Join(err, v.DeclareExchange(later("x"), nil, func() error { return nil }),
			v.Bind(exchange.Binding{Source: "x", Destination: "s"}, nil))
		if err != nil {
			t.Fatal(err)
		}
		stream.Follow(nil)
		x, _ := v.Exchange("x")
		systemQueueOf(x).Lead(queue.Storage{})
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: amqp.DelayHeader, Value: int32(5)}}}
		m := amqp.Compose("x", "", &p, nil)
		systemQueueOf(x).Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
		time.Sleep(time.Minute)
		b.Stop() // or the bubble reports a deadlock
	})
}

// delayedBy returns the properties of a message with a delay of ms milliseconds.
func delayedBy(ms int32, deliveryMode uint8) *amqp.Properties {
	return &amqp.Properties{
		Flags: amqp.FlagHeaders | amqp.FlagDeliveryMode, DeliveryMode: deliveryMode,
		Headers: amqp.Table{{Name: amqp.DelayHeader, Value: ms}},
	}
}

// A delayed exchange refuses dead letters while the budget for timers is used up. A dead letter that is on disk or
// at-least-once waits in its queue, and arrives later. Any other dead letter is dropped, counted and logged.
func TestDeadLetterAtTheBudgetForTimers(t *testing.T) {
	const waits, dropped = "dead letters wait in their queue", "dead letters dropped"
	for _, tt := range []struct {
		name, strategy string
		deliveryMode   uint8
		kept           int
		warning        string
	}{
		{"persistent", "at-most-once", 2, 1, waits},
		{"persistent, at least once", "at-least-once", 2, 1, waits},
		{"transient, at least once", "at-least-once", 1, 1, waits},
		{"transient", "at-most-once", 1, 0, dropped},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v, log := loggingVHost(t)
				timers := exhaustTimers(v)
				must(t, v.DeclareExchange(later("x"), nil, func() error { return nil }))
				target := declareWith(t, v, "target")
				must(t, v.Bind(exchange.Binding{Source: "x", Destination: "target"}, nil))
				source, _, err := v.DeclareQueue(QueueSpec{Name: "source", Durable: true, Args: amqp.Table{
					{Name: "x-message-ttl", Value: int32(1000)},
					{Name: "x-dead-letter-exchange", Value: "x"},
					{Name: "x-dead-letter-strategy", Value: tt.strategy},
				}}, nil, nil)
				must(t, err)
				check := func(waiting, arrived int) {
					t.Helper()
					time.Sleep(30 * time.Second)
					synctest.Wait()
					got := [3]int{
						source.StatsSnapshot().DeadLetters.Waiting, target.StatsSnapshot().Ready,
						int(source.DeadLettersDropped()),
					}
					if want := [3]int{waiting, arrived, 1 - tt.kept}; got != want {
						t.Errorf("waiting, arrived and dropped are %v, want %v", got, want)
					}
				}
				a := Access{VHost: v, User: v.broker.Users().Root("operator")}
				_, err = a.Publish(t.Context(), "", "source", delayedBy(100, tt.deliveryMode), nil, "test")
				must(t, err)
				check(tt.kept, 0)
				log.want(t, tt.warning)
				timers.Add(-budget.Minimum)
				check(0, tt.kept)
			})
		})
	}
}

// exhaustTimers gives v, which has no queues yet, an account for timers that has used budget.Minimum and has no room.
func exhaustTimers(v *VHost) *budget.Account {
	pool := budget.NewPool("timers", slog.New(slog.DiscardHandler))
	pool.SetLimit(1)
	p := &v.broker.Pools
	memory := p.NewVHost(v.Name).Memory
	memory.Timers = pool.NewAccount("vhost", v.Name)
	memory.Timers.Add(budget.Minimum)
	v.options.Account = p.Streams.NewAccount(v.Name, memory, v.logShortage)
	return memory.Timers
}
