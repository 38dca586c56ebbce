package broker

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// Headers that the message log could not keep are refused, and so is a dead letter that has become too long: it repeats
// the keys of its CC header.
func TestLongHeaders(t *testing.T) {
	b := New(Options{Log: slog.New(slog.DiscardHandler)})
	v, err := b.AddVHost("/")
	must(t, err)
	declare := func(name string, args amqp.Table) *Queue {
		q, _, err := v.DeclareQueue(QueueSpec{Name: name, Args: args}, nil, nil)
		must(t, err)
		return q
	}
	dead := declare("dead", nil)
	q := declare("q", amqp.Table{{Name: "x-dead-letter-exchange", Value: "amq.fanout"}})
	must(t, v.Bind(exchange.Binding{Source: "amq.fanout", Destination: "dead"}, nil))
	a := Access{VHost: v, User: b.Users().Root("operator")}
	publish := func(size int) error {
		cc := amqp.Array{strings.Repeat("x", size)}
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "CC", Value: cc}}}
		_, err := a.Publish("", "q", &p, nil, "")
		return err
	}
	if err := publish(headerMax); code(err) != amqp.PreconditionFailed {
		t.Errorf("too long headers: %v", err)
	}
	for _, size := range []int{1, headerMax/2 + 1} {
		must(t, publish(size))
		taken, err := a.Take(q, 1, 1, "")
		must(t, err)
		if len(taken.Messages) != 1 {
			t.Fatalf("took %d messages", len(taken.Messages))
		}
		taken.Settle(Rejected)
		taken.Close()
		q.Stats() // the message is rejected
		q.Stats() // and what follows from that is done
		if st, _ := dead.Stats(); st.Ready != 1 {
			t.Errorf("%d dead letters after one with a key of %d bytes, want the first one alone", st.Ready, size)
		}
	}
}

// answers is a client that waits for direct replies.
type answers struct{ bodies []string }

func (a *answers) Reply(m *amqp.Message) { a.bodies = append(a.bodies, string(m.AppendBody(nil))) }

// A message that is published by HTTP reaches whoever one from a connection would: queues and clients that wait for
// direct replies.
func TestPublishAsClient(t *testing.T) {
	v := newTestVHost()
	b := v.broker
	a := Access{VHost: v, User: b.Users().Root("operator")}
	q, client := declare(t, v, "q"), &answers{}
	name := b.OpenReply(client)
	for _, tt := range []struct {
		key    string
		cc     []string
		routed bool
	}{
		{"q", nil, true},
		{name, nil, true},
		{"none", []string{name, "q"}, true},
		{"none", nil, false},
	} {
		p := &amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "BCC", Value: queue.KeyArray(tt.cc)}}}
		routed, err := a.Publish("", tt.key, p, []byte(tt.key), "HTTP")
		if err != nil || routed != tt.routed {
			t.Errorf("%s with %q: routed %v, %v", tt.key, tt.cc, routed, err)
		}
	}
	if got, want := all(t, q), []string{"q", "none"}; !slices.Equal(got, want) {
		t.Errorf("the queue has %q, want %q", got, want)
	}
	if want := []string{name, "none"}; !slices.Equal(client.bodies, want) {
		t.Errorf("the client got %q, want %q", client.bodies, want)
	}
	if n := v.ExchangeNumbers("").Values; n[stats.PublishIn] != 4 || n[stats.PublishOut] != 2 {
		t.Errorf("the exchange counted %d messages in and %d out", n[stats.PublishIn], n[stats.PublishOut])
	}
}
