package exchange

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// checkExplanation compares an Explanation with the model: the queues, and the bindings by which the message reaches
// them.
func (md *model) checkExplanation(t *testing.T, w *Explanation, m *Msg, want map[string]bool) {
	t.Helper()
	for _, g := range w.Queues {
		if !g.Certain || !want[g.Name] {
			t.Fatalf("Explain finds %s (sure: %v), want %v", g.Name, g.Certain, want)
		}
	}
	if len(w.Queues) != len(want) {
		t.Fatalf("Explain finds %d queues, want %v", len(w.Queues), want)
	}
	for _, s := range w.Steps {
		var got []Binding
		for _, q := range s.Queues {
			got = append(got, s.ByQueue(q.Name)...)
		}
		for _, x := range s.Exchanges {
			got = append(got, s.ByExchange(x.Name)...)
		}
		n := 0
		for _, b := range md.bindings {
			if b.Source != s.Exchange.Name || !md.matches(b, m) {
				continue
			}
			n++
			if !slices.ContainsFunc(got, func(g Binding) bool { return sameBinding(b, g) }) {
				t.Fatalf("Explain does not tell of %+v for %+v", b, m)
			}
		}
		if n != len(got) || s.Matched != (n > 0) {
			t.Fatalf("Explain tells of %+v (matched: %v) for %+v, want %d", got, s.Matched, m, n)
		}
	}
}

// TestExplain checks the explained routes of exchanges that select a queue, delay messages or keep them.
func TestExplain(t *testing.T) {
	tab := NewTable("/")
	for i, q := range []string{"a", "b", "c", "d"} {
		tab = tab.AddQueue(&Queue{Name: q, ID: uint32(i + 1)})
	}
	for _, s := range []Spec{
		{Name: "random", Type: "x-random"}, {Name: "one", Type: "x-random"},
		{Name: "none", Type: "x-random", Args: amqp.Table{{Name: alternateArg, Value: "fan"}}},
		{Name: "hash", Type: "x-consistent-hash"}, {Name: "modulus", Type: "x-modulus-hash"},
		{Name: "fan", Type: "fanout"}, {Name: "top", Type: "fanout"},
		{Name: "lost", Type: "topic", Args: amqp.Table{{Name: alternateArg, Value: "gone"}}},
		{Name: "late", Type: "x-delayed-message", Args: amqp.Table{{Name: delayedTypeArg, Value: "direct"}}},
		{Name: "far", Type: "x-federation-upstream", Args: amqp.Table{{Name: maxHopsArg, Value: int64(1)}}},
	} {
		var err error
		tab, err = tab.Declare(s)
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range []string{
		"random a", "random b", "random x:fan", "one a", "hash a 1", "hash b 1", "hash c 1",
		"modulus a", "modulus b", "fan c", "fan d",
		"top x:random", "top b", "top x:top", "late a k", "far a",
	} {
		f := strings.Fields(b + " .")
		to, isExchange := strings.CutPrefix(f[1], "x:")
		key := strings.TrimSuffix(f[2], ".")
		next, _, err := tab.Bind(Binding{Source: f[0], Destination: to, ToExchange: isExchange, Key: key})
		if err != nil {
			t.Fatal(err)
		}
		tab = next
	}
	tab = tab.SetSystemQueue("late", &Queue{ID: 9})
	for _, tt := range []struct {
		name, exchange, key string
		headers             amqp.Table
		want                string // queues, with ? if not certain, and the actions of exchanges
	}{
		{"any of several", "random", "", nil, "a? b? c? d? | random: random of 3 → a b fan | fan? → c d"},
		{"one of one", "one", "", nil, "a | one: random of 1 → a"},
		{"none of none", "none", "", nil, "c d | none: random of 0, no match → fan | fan → c d"},
		{"sure by another way", "top", "", nil,
			"a? b c? d? | top → b random top | random: random of 3 → a b fan | fan? → c d"},
		{"no binding, and no alternate exchange", "lost", "x", nil, "| lost, no match →"},
		{"no binding, though there is a queue of that name", "amq.direct", "a", nil, "| amq.direct, no match →"},
		{"the default exchange", "", "b", nil, "b | → b"},
		{"held back", "late", "k", amqp.Table{{Name: amqp.DelayHeader, Value: int32(5)}}, "| held by late"},
		{"not held any more", "late", "k", amqp.Table{{Name: amqp.DelayHeader, Value: int32(-5)}}, "a | late → a"},
		{"been there", "far", "", amqp.Table{{Name: ReceivedFrom, Value: amqp.Array{amqp.Table{}}}}, "| far →"},
	} {
		x, _ := tab.Exchange(tt.exchange)
		if got := describe(Explain(tab, x, &Msg{Key: tt.key, Headers: rawTable(tt.headers)})); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
	var r Router
	for _, name := range []string{"hash", "modulus"} { // the queue is predicted
		x, _ := tab.Exchange(name)
		for i := range 50 {
			m := &Msg{Key: fmt.Sprint(i)}
			w := Explain(tab, x, m)
			got := routed(&r, tab, x, m)
			if len(w.Queues) != 1 || !w.Queues[0].Certain || w.Queues[0].Name != got[0] ||
				w.Steps[0].Picks != PicksHash || w.Steps[0].Candidates < 2 {
				t.Fatalf("%s, key %d: %s, but it goes to %v", name, i, describe(w), got)
			}
		}
	}
}

func describe(w *Explanation) string {
	var words []string
	mark := func(name string, certain bool) string {
		if certain {
			return name
		}
		return name + "?"
	}
	for _, q := range w.Queues {
		words = append(words, mark(q.Name, q.Certain))
	}
	for _, s := range w.Steps {
		about := mark(s.Exchange.Name, s.Certain)
		if s.Picks != PicksNone {
			about += fmt.Sprintf(": %s of %d", s.Picks, s.Candidates)
		}
		if !s.Matched {
			about += ", no match"
		}
		words = append(words, "|", about, "→")
		for _, q := range s.Queues {
			words = append(words, q.Name)
		}
		for _, x := range s.Exchanges {
			words = append(words, x.Name)
		}
	}
	for _, s := range w.Delayed {
		words = append(words, "| held by", s.Exchange.Name)
	}
	return strings.Join(strings.Fields(strings.Join(words, " ")), " ")
}
