package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/observability/stats"
)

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
	name := b.Replies.Open(client)
	for _, tt := range []struct {
		key    string
		cc     []string
		routed bool
	}{
		{"q", nil, true},
		{name, []string{name}, true},
		{"none", []string{name, "q", name}, true},
		{"none", nil, false},
	} {
		bcc := amqp.StringArray(tt.cc)
		p := &amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "BCC", Value: bcc}}}
		routed, err := a.Publish(t.Context(), "", tt.key, p, []byte(tt.key), "HTTP")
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
	if n := v.Totals.OfExchange("").Values; n[stats.PublishIn] != 4 || n[stats.PublishOut] != 2 {
		t.Errorf("the exchange counted %d messages in and %d out", n[stats.PublishIn], n[stats.PublishOut])
	}
}

// A responder publishes to the default exchange, whatever reply address the requester has given.
func TestDefaultExchangeResolvesPaths(t *testing.T) {
	v := newTestVHost()
	a := Access{VHost: v, User: v.broker.Users().Root("operator")}
	q, slashed, thief := declare(t, v, "q"), declare(t, v, "/q"), declare(t, v, "/exchanges/amq.topic/k")
	plain := declare(t, v, "/exchanges/none/k")
	if err := a.Bind(exchange.Binding{Source: amqp.TopicExchange, Destination: "q", Key: "#"}); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"/exchanges/amq.topic/k", "/queues/%2Fq", "/exchanges/none/k", "/topic/k"} {
		if _, err := a.Publish(t.Context(), "", key, &amqp.Properties{}, []byte(key), "HTTP"); err != nil {
			t.Errorf("%s: %v", key, err)
		}
	}
	got := fmt.Sprint(all(t, q), all(t, slashed), all(t, thief), all(t, plain))
	if want := "[/exchanges/amq.topic/k] [/queues/%2Fq] [] [/exchanges/none/k]"; got != want {
		t.Errorf("the queues have %s, want %s", got, want)
	}
}
