package exchange

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// withHeaders returns the input for routing a message that has the given headers.
func withHeaders(x, key string, nameValue ...any) *Msg {
	header := amqp.AppendHeader(nil, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: args(nameValue...)}, 0)
	m := &amqp.Message{Address: amqp.AppendAddress(nil, x, key), Header: header}
	return &Msg{Key: key, Headers: amqp.Headers(header), Message: m}
}

func declaredAs(tb testing.TB, t *Table, typ string, with amqp.Table) *Table {
	tb.Helper()
	next, err := t.Declare(Spec{Name: "x", Type: typ, Args: with})
	if err != nil {
		tb.Fatal(err)
	}
	return next
}

// In each type that takes selectors a message needs both the key and the selector. The alternate exchange gets it
// otherwise.
func TestSelectors(t *testing.T) {
	const big, bigTerm = "n > 5", `{'>',{'ident',<<"n">>},5}.`
	for _, tt := range []struct {
		typ, key string
		args     amqp.Table
		keyed    bool // the message's key, or its header h, must be k
	}{
		{"direct", "k", args(SelectorArg, big), true},
		{"topic", "#.k", args(SelectorArg, big), true},
		{"fanout", "", args(SelectorArg, big), false},
		{"headers", "", args(SelectorArg, big, "h", "k"), true},
		{"headers", "", args(SelectorArg, big, "h", "k", "x-match", "all-with-x"), true},
		{"headers", "", args(SelectorArg, big, "h", "k", "i", "k", "x-match", "any"), true},
		{"x-delayed-message", "k", args(SelectorArg, big), true},
		{"x-jms-topic", "k", args(jmsSelectorArg, bigTerm, "rjms_version", "3.7.0"), false},
		{"x-jms-topic", "k", args(SelectorArg, big), false},
		{"direct", "k", args(SelectorArg, big+" AND exchange = 'x' AND routing_key = 'k'", jmsSelectorArg, 1.5), true},
	} {
		tab := declaredAs(t, queues(3), tt.typ, args(alternateArg, "amq.fanout", delayedTypeArg, "direct"))
		tab = mustBind(t, tab, Binding{Source: "amq.fanout", Destination: "q2"})
		tab = mustBind(t, tab, Binding{Source: "amq.match", Destination: "q1"})
		toQueue := Binding{Source: "x", Destination: "q0", Key: tt.key, Args: tt.args}
		if err := tab.CheckBinding(&toQueue); err != nil {
			t.Fatal(err)
		}
		toExchange := Binding{Source: "x", Destination: "amq.match", ToExchange: true, Key: tt.key, Args: tt.args}
		tab = mustBind(t, mustBind(t, tab, toQueue), toExchange)
		x, _ := tab.Exchange("x")
		var r Router
		for _, key := range []string{"k", "other"} {
			for _, n := range []any{int64(9), int64(1), nil} {
				m, want := withHeaders("x", key, "h", key, "n", n), []string{"q2"}
				if n == int64(9) && (key == "k" || !tt.keyed) {
					want = []string{"q0", "q1"}
				}
				about := fmt.Sprintf("%s with %v, key %s, n %v", tt.typ, tt.args, key, n)
				if got := routed(&r, tab, x, m); !slices.Equal(got, want) {
					t.Errorf("%s: routed to %v, want %v", about, got, want)
				}
				if s := Explain(tab, x, m).Steps[0]; s.Matched != (len(want) == 2) || s.Matches(&toQueue) != s.Matched {
					t.Errorf("%s: explained as %+v", about, s)
				}
				found := make([]*Queue, 0, 3)
				// Other goroutines' allocations count too. They vanish in the average of many runs.
				if testing.AllocsPerRun(100, func() { r.Route(tab, x, m, found) }) > 0 {
					t.Errorf("%s: routing allocates", about)
				}
			}
		}
	}
}

// A result may be reused unless a selector had a part in it.
func TestSelectorsAndKeyOnly(t *testing.T) {
	selecting := Binding{Source: "amq.topic", Destination: "q0", Key: "a.*", Args: args(SelectorArg, "n = 1")}
	blank := Binding{Source: "amq.topic", Destination: "q0", Key: "#", Args: args(SelectorArg, " ")}
	with := mustBind(t, mustBind(t, queues(1), selecting), blank)
	without, _, _ := with.Unbind(selecting)
	for _, tt := range []struct {
		tab  *Table
		key  string
		want bool
	}{{with, "a.b", false}, {with, "b.b", true}, {without, "a.b", true}} {
		var r Router
		x, _ := tt.tab.Exchange("amq.topic")
		if got := routed(&r, tt.tab, x, &Msg{Key: tt.key}); len(got) != 1 || r.KeyOnly != tt.want {
			t.Errorf("%s: routed to %v, KeyOnly is %v", tt.key, got, r.KeyOnly)
		}
	}
}

// Bindings with equal, equivalent and different selectors come and go, one at a time and in batches.
func TestRandomSelectors(t *testing.T) {
	const queueCount = 40 // enough for both forms of destinations
	texts := []string{"", "n = 1", "(n=1)", "n = 2", "n > 0"}
	passing := [][]string{{""}, {"", "n = 1", "(n=1)", "n > 0"}, {"", "n = 2", "n > 0"}} // by n
	type bound struct{ queue, text string }
	binding := func(b bound) Binding {
		return Binding{Source: "amq.direct", Destination: b.queue, Key: "k", Args: args(SelectorArg, b.text)}
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func() bound { return bound{fmt.Sprint("q", random.IntN(queueCount)), texts[random.IntN(len(texts))]} }
	tab, model := queues(queueCount), map[bound]bool{}
	for step := range 600 {
		if step%300 < 40 {
			var list []Binding
			for range 1 + random.IntN(8) {
				b := pick()
				list, model[b] = append(list, binding(b)), true
			}
			tab, _, _, _ = tab.BindAll(list)
		} else {
			for range 5 {
				b := pick()
				tab, _, _ = tab.Unbind(binding(b))
				delete(model, b)
			}
		}
		x, _ := tab.Exchange("amq.direct")
		for n := range int64(3) {
			var want []string
			for b := range model {
				if slices.Contains(passing[n], b.text) {
					want = append(want, b.queue)
				}
			}
			slices.Sort(want)
			got := routed(new(Router), tab, x, withHeaders("", "k", "n", n))
			if !slices.Equal(got, slices.Compact(want)) {
				t.Fatalf("step %d, n = %d: routed to %v, want %v", step, n, got, want)
			}
		}
	}
}

func TestCheckBinding(t *testing.T) {
	const invalid = "PRECONDITION_FAILED - invalid arg 'x-selector' for binding: "
	const wrongType = invalid + "only direct, topic, fanout, headers and x-jms-topic exchanges take selectors"
	for _, tt := range []struct {
		typ        string
		with, args amqp.Table
		want       string
	}{
		{"topic", nil, args(SelectorArg, "a = 1 ADN b"),
			invalid + `column 7, at "ADN b": expected an operator, such as AND, or the end`},
		{"direct", nil, args(SelectorArg, int32(1)), invalid + "expected longstr, got signedint"},
		{"direct", args(SuperStreamArg, true), args(SelectorArg, "a"), invalid + "a super stream takes no selectors"},
		{"x-random", nil, args(SelectorArg, "a"), wrongType},
		{"x-random", nil, args(SelectorArg, ""), ""},
		{"x-recent-history", nil, args(SelectorArg, "a"), wrongType},
		{DelayedType, args(delayedTypeArg, "x-modulus-hash"), args(SelectorArg, "a"), wrongType},
		{jmsType, nil, args(SelectorArg, "a", jmsSelectorArg, "'true'."),
			invalid + "the binding has 'rjms_erlang_selector' too"},
		{jmsType, nil, args(jmsSelectorArg, "'true'"),
			"PRECONDITION_FAILED - invalid arg 'rjms_erlang_selector' for binding: column 7, at the end: expected ."},
	} {
		tab := declaredAs(t, queues(1), tt.typ, tt.with)
		b := Binding{Source: "x", Destination: "q0", Args: tt.args}
		if got := text(t, tab.CheckBinding(&b)); got != tt.want {
			t.Errorf("%s with %v: got %q, want %q", tt.typ, tt.args, got, tt.want)
		}

		// An earlier version may have stored the binding. It works as it did then, and may be declared again.
		tab = mustBind(t, tab, b)
		x, _ := tab.Exchange("x")
		if got, err := routed(new(Router), tab, x, &Msg{}), tab.CheckBinding(&b); len(got) != 1 || err != nil {
			t.Errorf("%s with %v, once stored: routed to %v, error %v", tt.typ, tt.args, got, err)
		}
	}
}

// Each of 10 queues selects one tag.
func BenchmarkSelectors(b *testing.B) {
	t := queues(10)
	for i := range 10 {
		selector := args(SelectorArg, fmt.Sprintf("tag = 't%d'", i))
		t = mustBind(b, t, Binding{Source: "amq.fanout", Destination: fmt.Sprint("q", i), Args: selector})
	}
	benchRoute(b, t, "amq.fanout", 1, withHeaders("", "", "amount", int64(12), "region", "eu", "tag", "t7"))
}

// Costly selectors share one budget. They pass the message when it is spent, and change nothing for ordinary ones.
func TestSelectorsShareTheirSteps(t *testing.T) {
	tab := declaredAs(t, queues(53), "fanout", args(alternateArg, "amq.fanout"))
	bind := func(source string, q int, selector string) {
		b := Binding{Source: source, Destination: fmt.Sprint("q", q), Args: args(SelectorArg, selector)}
		tab = mustBind(t, tab, b)
	}
	for q := range 50 {
		bind("x", q, fmt.Sprintf("text LIKE '%%a_%d%%'", q)) // each alone is within the budget
	}
	bind("x", 50, "n = 1")
	bind("x", 51, "n = 2")
	bind("amq.fanout", 52, "")
	x, _ := tab.Exchange("x")
	var r Router
	for n, want := range []string{"q52", "q50", "q51"} {
		got := routed(&r, tab, x, withHeaders("x", "", "n", int64(n), "text", strings.Repeat("a", 50_000)))
		ordinary := slices.DeleteFunc(slices.Clone(got), func(q string) bool { return len(q) < 3 || q < "q50" })
		if len(got) != 50 || !slices.Equal(ordinary, []string{want}) || r.StepLimitAt != x {
			t.Errorf("n = %d: routed to %v, given up at %v", n, got, r.StepLimitAt)
		}
	}
	if got := routed(&r, tab, x, withHeaders("x", "", "text", "a")); len(got) != 1 || r.StepLimitAt != nil {
		t.Errorf("a short text is routed to %v", got)
	}
}
