package exchange

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

func TestDelayed(t *testing.T) {
	tab := queues(2)
	for _, s := range []Spec{
		{Name: "later", Type: "x-delayed-message", Args: args("x-delayed-type", "topic")},
		{Name: "first", Type: "fanout"},
		{Name: "history", Type: "x-delayed-message",
			Args: args("x-delayed-type", "x-recent-history", "x-recent-history-length", int32(3))},
	} {
		next, err := tab.Declare(s)
		if err != nil {
			t.Fatal(err)
		}
		tab = next.SetSystemQueue(s.Name, &Queue{Name: "holder of " + s.Name, ID: 9})
	}
	tab = mustBind(t, tab, Binding{Source: "later", Destination: "q0", Key: "a.*"})
	tab = mustBind(t, tab, Binding{Source: "first", Destination: "q1"})
	tab = mustBind(t, tab, Binding{Source: "first", Destination: "later", ToExchange: true})
	var r Router
	for _, tt := range []struct {
		rule, to, key string
		delay         any
		want          []string
	}{
		{"without the header it is a topic exchange", "later", "a.b", nil, []string{"q0"}},
		{"and has its bindings only", "later", "b.a", nil, nil},
		{"a message waits, whatever its key", "later", "b.a", int32(1), []string{"holder of later"}},
		{"that has waited it is routed", "later", "a.b", int32(-1), []string{"q0"}},
		{"it waits behind another exchange, for that branch", "first", "a.b", int32(1),
			[]string{"holder of later", "q1"}},
	} {
		x, _ := tab.Exchange(tt.to)
		m := &Msg{Key: tt.key}
		if tt.delay != nil {
			m.Headers = rawTable(args(amqp.DelayHeader, tt.delay))
		}
		if got := routed(&r, tab, x, m); !slices.Equal(got, tt.want) {
			t.Errorf("%s: routed to %v, want %v", tt.rule, got, tt.want)
		}
		if r.KeyOnly {
			t.Errorf("%s: the result is said to depend on the key only", tt.rule)
		}
	}
	if x, _ := tab.Exchange("history"); x.HistoryLength() != 3 || !x.HasSystemQueue() {
		t.Errorf("a delayed exchange is not what its type says: %d", x.HistoryLength())
	}
}
