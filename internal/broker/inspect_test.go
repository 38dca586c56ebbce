package broker_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
)

// These tests use package inspect, which imports the broker, on the simulated cluster of the broker's own tests.

// Headers that the message log could not keep are refused, and so is a dead letter that has become too long: it repeats
// the keys of its CC header.
func TestLongHeaders(t *testing.T) {
	b := broker.New(broker.Options{Log: slog.New(slog.DiscardHandler)})
	v, err := b.AddVHost("/")
	broker.Must(t, err)
	declare := func(name string, args amqp.Table) *broker.Queue {
		q, _, err := v.DeclareQueue(broker.QueueSpec{Name: name, Args: args}, nil, nil)
		broker.Must(t, err)
		return q
	}
	dead := declare("dead", nil)
	q := declare("q", amqp.Table{{Name: "x-dead-letter-exchange", Value: "amq.fanout"}})
	broker.Must(t, v.Bind(exchange.Binding{Source: "amq.fanout", Destination: "dead"}, nil))
	a := broker.Access{VHost: v, User: b.Users().Root("operator")}
	publish := func(size int) error {
		cc := amqp.Array{strings.Repeat("x", size)}
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "CC", Value: cc}}}
		_, err := a.Publish(t.Context(), "", "q", &p, nil, "")
		return err
	}
	if err := publish(amqp.HeaderMax); amqp.CodeOf(err) != amqp.PreconditionFailed {
		t.Errorf("too long headers: %v", err)
	}
	for _, size := range []int{1, amqp.HeaderMax/2 + 1} {
		broker.Must(t, publish(size))
		taken, err := inspect.Take(a, q, 1, 1, "")
		broker.Must(t, err)
		if len(taken.Messages) != 1 {
			t.Fatalf("took %d messages", len(taken.Messages))
		}
		taken.Settle(inspect.Rejected)
		taken.Close()
		q.Stats() // the message is rejected
		q.Stats() // and what follows from that is done
		if st, _ := dead.Stats(); st.Ready != 1 {
			t.Errorf("%d dead letters after one with a key of %d bytes, want the first one alone", st.Ready, size)
		}
	}
}

// A move or a copy into a stream without a leader stops. The messages stay, and the cursor is before them.
func TestTransferToStreamWithoutLeader(t *testing.T) {
	for _, stay := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a := broker.Leaderless(t)
			q, _, err := a.VHost.DeclareQueue(broker.QueueSpec{Name: "q"}, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			for range 3 {
				if _, err := a.Publish(t.Context(), "", "q", new(amqp.Properties), nil, "test"); err != nil {
					t.Fatal(err)
				}
			}
			c, err := inspect.NewCursor(q, 1)
			if err != nil {
				t.Fatal(err)
			}
			move := inspect.Transfer{To: inspect.Destination{Queue: "s"}, Copy: stay}
			o, end, err := move.Run(t.Context(), a, q, c)
			if err != nil || end || o.Moved != 0 || !strings.HasPrefix(o.Stopped, "3 messages not confirmed") {
				t.Errorf("copy %v: %+v, end %v, %v", stay, o, end, err)
			}
			move = inspect.Transfer{To: inspect.Destination{Queue: "s"}, DryRun: true}
			o, _, err = move.Run(t.Context(), a, q, c)
			if err != nil || o.Found != 3 {
				t.Errorf("copy %v: the rest is %+v, %v", stay, o, err)
			}
		})
	}
}

// Without a lease the broker routes nothing on behalf of an operator.
func TestNoTransferWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, leaseLost := broker.WithUnsteadyLease(t)
		source, _, err := a.VHost.DeclareQueue(broker.QueueSpec{Name: "source"}, nil, nil)
		broker.Must(t, err)
		_, err = a.Publish(t.Context(), "", "source", new(amqp.Properties), nil, "test")
		broker.Must(t, err)
		cursor, err := inspect.NewCursor(source, 1)
		broker.Must(t, err)
		leaseLost.Store(true)
		defer leaseLost.Store(false)
		copied := inspect.Transfer{To: inspect.Destination{Exchange: new("amq.fanout")}, Copy: true}
		if o, _, err := copied.Run(t.Context(), a, source, cursor); err == nil && o.Stopped == "" {
			t.Errorf("copy: %+v", o)
		}
	})
}
