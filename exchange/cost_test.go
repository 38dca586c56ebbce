package exchange

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestLongPatternsHaveALimit(t *testing.T) {
	const wordsEach = 64
	long := func(i int) Binding {
		key := fmt.Sprint("a.#.", strings.Repeat("*.", freeWords+wordsEach-1), i)
		return Binding{Source: "x", Destination: "q0", Key: key}
	}
	tab := declaredAs(t, queues(1), "topic", nil)
	for i := range longWordsMax / wordsEach {
		b := long(i)
		if err := tab.CheckBinding(&b); err != nil || !tab.LongPattern(&b) {
			t.Fatalf("binding %d: %v", i, err)
		}
		tab = mustBind(t, tab, b)
	}
	unbound, _, _ := tab.Unbind(long(0))
	withoutQueue, _, _ := tab.RemoveQueue("q0")
	withoutExchange, _, _ := tab.DeleteExchange("x")
	another := long(-1)
	for _, tt := range []struct {
		name    string
		tab     *Table
		b       Binding
		refused bool
	}{
		{"one more", tab, another, true},
		{"at another exchange", tab, Binding{Source: "amq.topic", Key: another.Key}, true},
		{"an existing one", tab, long(0), false},
		{"an ordinary pattern", tab, Binding{Source: "x", Key: "#.1.2.3.4.5.6.7.#"}, false},
		{"not a pattern", tab, Binding{Source: "amq.direct", Key: another.Key}, false},
		{"after an unbind", unbound, another, false},
	} {
		if err := tt.tab.CheckBinding(&tt.b); (err != nil) != tt.refused {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
	if withoutQueue.longWords != 0 || withoutExchange.longWords != 0 {
		t.Errorf("%d and %d words are left", withoutQueue.longWords, withoutExchange.longWords)
	}
}

// A selector is evaluated once, however many keys of the message lead to it.
func TestRepeatedKeysCostOnce(t *testing.T) {
	for _, typ := range []string{"direct", "topic"} {
		b := Binding{Source: "x", Destination: "q0", Key: "k", Args: args(SelectorArg, "text LIKE '%b%'")}
		tab := mustBind(t, declaredAs(t, queues(1), typ, nil), b)
		x, _ := tab.Exchange("x")
		m := withHeaders("x", "k", "text", strings.Repeat("a", 100_000))
		m.ExtraKeys = slices.Repeat([]string{"k"}, 1000)
		if got := routed(new(Router), tab, x, m); len(got) != 0 {
			t.Errorf("%s: the steps were used up, and the message went to %v", typ, got)
		}
	}
}

// With many shapes the headers are searched, not scanned. A long value is not copied for a binding with a short one.
func TestManyShapes(t *testing.T) {
	tab := queues(2)
	headers := []any{"long", strings.Repeat("a", 10_000), "twice", "first"}
	for i := range 300 {
		name := fmt.Sprint("h", i)
		headers = append(headers, name, int64(i))
		tab = mustBind(t, tab, Binding{Source: "amq.match", Destination: "q0", Args: args(name, int64(i), "long", "a")})
		tab = mustBind(t, tab, Binding{Source: "amq.match", Destination: "q0", Args: args(name, nil, "twice", "last")})
	}
	wanted := args("h7", int64(7), "twice", "first")
	tab = mustBind(t, tab, Binding{Source: "amq.match", Destination: "q1", Args: wanted})
	x, _ := tab.Exchange("amq.match")
	var r Router
	got := routed(&r, tab, x, withHeaders("", "", append(headers, "twice", "last")...))
	if !slices.Equal(got, []string{"q1"}) || cap(r.headers.key) > 1000 {
		t.Errorf("routed to %v, with keys of up to %d bytes", got, cap(r.headers.key))
	}
}
