package broker

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
)

// withLoggedVHost calls f in a bubble. log may be read while all other goroutines are idle.
func withLoggedVHost(t *testing.T, f func(a Access, log *bytes.Buffer)) {
	synctest.Test(t, func(t *testing.T) {
		log := new(bytes.Buffer)
		b := New(Options{Log: slog.New(slog.NewTextHandler(log, nil))})
		defer b.Stop()
		if _, err := b.PutVHost("/", &definitions.Metadata{}, ""); err != nil {
			t.Fatal(err)
		}
		v, _ := b.VHost("/")
		f(Access{VHost: v, User: b.Users().Root("operator")}, log)
	})
}

// declareWith declares a queue. args are names and values in turn.
func declareWith(t *testing.T, v *VHost, name string, args ...any) *Queue {
	t.Helper()
	spec := QueueSpec{Name: name}
	for i := 0; i < len(args); i += 2 {
		spec.Args = append(spec.Args, amqp.Field{Name: args[i].(string), Value: args[i+1]})
	}
	q, _, err := v.DeclareQueue(spec, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

// A dead letter that reaches no queue is dropped or kept, as the strategy says. Both are counted, and logged once.
func TestUndeliveredDeadLetters(t *testing.T) {
	for _, tt := range []struct {
		exchange, key string
		cause         queue.Cause
	}{
		{"missing", "", queue.NoExchange},
		{"amq.fanout", "", queue.NoRoute},
		{"", "full", queue.TargetFull},
		{"", "down", queue.Unavailable},
		{"", "source", queue.Cycle},
	} {
		for strategy, want := range map[string]string{"at-most-once": "3 0", "at-least-once": "0 3"} {
			withLoggedVHost(t, func(a Access, log *bytes.Buffer) {
				declareWith(t, a.VHost, "full", "x-max-length", int32(0), "x-overflow", "reject-publish")
				declareWith(t, a.VHost, "down").Follow(nil)
				q := declareWith(t, a.VHost, "source", "x-message-ttl", int32(0), "x-dead-letter-strategy", strategy,
					"x-dead-letter-exchange", tt.exchange, "x-dead-letter-routing-key", tt.key)
				for range 3 {
					a.Publish(t.Context(), "", "source", new(amqp.Properties), nil, "test")
				}
				time.Sleep(30 * time.Second)
				synctest.Wait()
				got := fmt.Sprint(q.DeadLettersDropped(), q.StatsSnapshot().DeadLetters.ByCause[tt.cause])
				if got != want || strings.Count(log.String(), "cause="+tt.cause.String()) != 1 {
					t.Errorf("%s, %s: dropped and waiting are %s, want %s; log:\n%s",
						tt.cause, strategy, got, want, log)
				}
			})
		}
	}
}

// A letter waits for the target that is full. That target does not dead-letter it, and the other gets it only once.
func TestDeadLetterWaitsForOneOfTwoTargets(t *testing.T) {
	withLoggedVHost(t, func(a Access, _ *bytes.Buffer) {
		v := a.VHost
		source := declareWith(t, v, "source", "x-message-ttl", int32(0), "x-dead-letter-strategy", "at-least-once",
			"x-dead-letter-exchange", "amq.fanout")
		small := declareWith(t, v, "small", "x-max-length", int32(1), "x-overflow", "reject-publish-dlx",
			"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "large")
		large := declareWith(t, v, "large")
		for _, name := range []string{"small", "large"} {
			if err := v.Bind(exchange.Binding{Source: "amq.fanout", Destination: name}, nil); err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			a.Publish(t.Context(), "", "source", new(amqp.Properties), nil, "test")
		}
		for waiting := 2; waiting >= 0; waiting-- {
			time.Sleep(time.Minute)
			synctest.Wait()
			got := [3]int{
				source.StatsSnapshot().DeadLetters.Waiting, small.StatsSnapshot().Ready, large.StatsSnapshot().Ready,
			}
			if want := [3]int{waiting, 1, 3}; got != want {
				t.Errorf("the queues have %v, want %v", got, want)
			}
			small.Purge()
		}
	})
}

// Due messages that reach no queue are counted and logged, also behind a deduplicating exchange.
func TestDroppedDelayedMessages(t *testing.T) {
	for _, last := range []string{"later", "once"} {
		withLoggedVHost(t, func(a Access, log *bytes.Buffer) {
			v := a.VHost
			for _, spec := range []exchange.Spec{
				{Name: "later", Type: "x-delayed-message", Args: amqp.Table{{Name: "x-delayed-type", Value: "fanout"}}},
				{Name: "once", Type: exchange.DeduplicationType,
					Args: amqp.Table{{Name: "x-cache-size", Value: int32(10)}}},
			} {
				if err := v.DeclareExchange(spec, nil, func() error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			bind := func(b exchange.Binding) {
				if err := v.Bind(b, nil); err != nil {
					t.Fatal(err)
				}
			}
			publish := func(id string) {
				headers := amqp.Table{{Name: "x-delay", Value: int32(10)}, {Name: amqp.DeduplicationHeader, Value: id}}
				p := &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}
				a.Publish(t.Context(), "later", "", p, nil, "test")
				time.Sleep(time.Second)
				synctest.Wait()
			}
			if last == "once" {
				bind(exchange.Binding{Source: "later", Destination: "once", ToExchange: true})
			}
			publish("a")
			declareWith(t, v, "full", "x-max-length", int32(0), "x-overflow", "reject-publish")
			bind(exchange.Binding{Source: last, Destination: "full"})
			publish("b")
			publish("c")
			n, _ := v.DelayedDropped("later")
			got := fmt.Sprint(n, strings.Count(log.String(), "no_route"), strings.Count(log.String(), "target_full"))
			if want := "3 1 1"; got != want {
				t.Errorf("%s: the count and the warnings are %s, want %s; log:\n%s", last, got, want, log)
			}
		})
	}
}
