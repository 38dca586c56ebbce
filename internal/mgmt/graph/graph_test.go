package graph

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// world makes a vhost from lines: "x name type [alternate]", "q name [dead-letter-exchange [key]]", and "source
// destination [key]", where the destination is an exchange if it begins with a colon.
func world(t testing.TB, lines ...string) *VHost {
	t.Helper()
	tab := exchange.NewTable("/")
	letters := map[string][2]string{}
	id := uint32(0)
	for _, line := range lines {
		f := append(strings.Fields(line), "", "", "")
		var err error
		switch f[0] {
		case "x":
			s := exchange.Spec{Name: f[1], Type: f[2]}
			if f[3] != "" {
				s.Args = amqp.Table{{Name: "alternate-exchange", Value: f[3]}}
			}
			tab, err = tab.Declare(s)
		case "q":
			id++
			tab = tab.AddQueue(&exchange.Queue{Name: f[1], ID: id})
			if f[2] != "" {
				letters[f[1]] = [2]string{strings.Trim(f[2], "-"), f[3]}
			}
		default:
			to, isExchange := strings.CutPrefix(f[1], ":")
			tab, _, err = tab.Bind(exchange.Binding{Source: f[0], Destination: to, ToExchange: isExchange, Key: f[2]})
		}
		if err != nil {
			t.Fatal(line, err)
		}
	}
	return &VHost{Table: tab, DeadLetters: func(q *exchange.Queue) (string, string, bool) {
		l, ok := letters[q.Name]
		return l[0], l[1], ok
	}}
}

func many(n int, format string) (out []string) {
	for i := range n {
		out = append(out, strings.ReplaceAll(format, "#", fmt.Sprintf("%05d", i)))
	}
	return out
}

// format formats a graph as lines; * marks the route of a message.
func format(p *Graph) string {
	name := func(i int) string {
		n := p.Nodes[i]
		out := n.Name
		switch {
		case n.Count > 0:
			out = fmt.Sprintf("%d queues from %s", n.Count, n.Name)
		case n.Kind == Exchange && n.Type == "":
			out = "missing " + n.Name
		case n.Kind == Exchange:
			out = "(" + n.Name + ")"
		}
		if n.OnRoute {
			out += "*"
		}
		if n.Outside > 0 {
			out += fmt.Sprintf("+%d", n.Outside)
		}
		return out
	}
	var out []string
	linked := map[int]bool{}
	for _, e := range p.Edges {
		linked[e.From], linked[e.To] = true, true
		var keys []string
		for _, l := range e.Keys {
			keys = append(keys, l.Key)
		}
		mark := ""
		if e.OnRoute {
			mark = "*"
		}
		line := fmt.Sprintf("%s -%s%s-> %s %s", name(e.From), e.By, mark, name(e.To), strings.Join(keys, ","))
		out = append(out, strings.TrimSpace(line))
	}
	for i := range p.Nodes {
		if !linked[i] {
			out = append(out, name(i))
		}
	}
	if p.Omitted > 0 {
		out = append(out, fmt.Sprintf("%d left out", p.Omitted))
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

func TestDraw(t *testing.T) {
	shop := []string{"x shop topic lost", "x lost fanout", "x dead fanout", "x alone direct", "q orders dead",
		"q audit", "q rest", "q graves", "q back - audit", "q bad gone",
		"shop orders order.#", "shop orders *.new", "shop audit #", "lost rest", "dead graves"}
	hub := slices.Concat([]string{"x hub direct", "x all fanout", "x other fanout", "q one"},
		many(500, "q k#"), many(400, "q a#"), many(100, "hub k# k#"), many(400, "all a#"),
		[]string{"all one", "other one"})
	for _, tt := range []struct {
		name   string
		world  []string
		around *Object
		from   string // exchange whose route for key is shown
		key    string
		want   string
	}{
		{"all of a small vhost", shop, nil, "", "", `
			(alone)
			(dead) -binding-> graves
			(lost) -binding-> rest
			(shop) -alternate-> (lost)
			(shop) -binding-> audit #
			(shop) -binding-> orders *.new,order.#
			back -dead-letter-> audit
			bad -dead-letter-> missing gone
			orders -dead-letter-> (dead)`},
		{"a message in it", shop, nil, "shop", "order.1", `
			(alone)
			(dead) -binding-> graves
			(lost) -binding-> rest
			(shop)* -alternate-> (lost)
			(shop)* -binding*-> audit* #
			(shop)* -binding*-> orders* order.#
			(shop)* -binding-> orders* *.new
			back -dead-letter-> audit*
			bad -dead-letter-> missing gone
			orders* -dead-letter-> (dead)`},
		{"what is around one queue, as far as there is something", shop, &Object{Queue, "graves"}, "", "", `
			(dead) -binding-> graves
			(lost) -binding-> rest
			(shop) -alternate-> (lost)
			(shop) -binding-> audit #
			(shop) -binding-> orders *.new,order.#
			back -dead-letter-> audit
			orders -dead-letter-> (dead)`},
		{"the default exchange", shop[:8], &Object{Exchange, ""}, "", "rest", `
			() -binding-> audit audit
			() -binding-> graves graves
			() -binding-> orders orders
			() -binding-> rest rest
			orders -dead-letter-> (dead)`},
		{"queues that are bound alike are one node", hub, nil, "", "", `
			(all) -binding-> 400 queues from a00000
			(all) -binding-> one
			(hub) -binding-> 100 queues from k00000 k00000,k00001,k00002,k00003,k00004
			(other) -binding-> one
			400 queues from k00100`},
		{"of what is around one of them too much is left out", hub, &Object{Queue, "a00007"}, "", "", `
			(all)+400 -binding-> a00007`},
		{"or where a message goes to it", hub, nil, "hub", "k00009", `
			(hub)* -binding*-> k00009* k00009
			(hub)* -binding-> 99 queues from k00000 k00000,k00001,k00002,k00003,k00004`},
	} {
		v := world(t, tt.world...)
		var route []*exchange.Step
		if tt.from != "" {
			x, _ := v.Table.Exchange(tt.from)
			route = exchange.Explain(v.Table, x, &exchange.Msg{Key: tt.key}).Steps
		}
		want := strings.TrimSpace(strings.ReplaceAll(tt.want, "\t", ""))
		if got := format(Build(v, tt.around, route)); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", tt.name, got, want)
		}
	}
}

// TestDrawMuch checks that the graph of a large vhost has a limited size, is the same each time, and counts the
// objects that it leaves out.
func TestDrawMuch(t *testing.T) {
	worlds := map[string][]string{
		"exchanges": many(300, "x x# fanout"),
		"a tree": slices.Concat([]string{"x root topic"}, many(300, "x x# fanout"), many(300, "root :x# #"),
			many(300, "q q#"), many(300, "x# q#")),
		"queues each its": slices.Concat([]string{"x root topic"}, many(3000, "q q# root"), many(3000, "root q# k#")),
		"pairs":           slices.Concat(many(200, "x x# fanout"), many(200, "q q#"), many(200, "x# q#")),
	}
	for name, lines := range worlds {
		v := world(t, lines...)
		objects := v.Table.QueueCount()
		for x := range v.Table.Exchanges() {
			if !reserved(x.Name) {
				objects++
			}
		}
		for _, around := range []*Object{nil, {Exchange, "root"}, {Queue, "q00007"}} {
			if around != nil && (around.Kind == Queue && !there(v.Table.Queue(around.Name)) ||
				around.Kind == Exchange && !there(v.Table.Exchange(around.Name))) {
				continue
			}
			p := Build(v, around, nil)
			shown := p.Omitted
			for _, n := range p.Nodes {
				shown += max(n.Count, 1)
			}
			if len(p.Nodes) > maxNodes || len(p.Nodes) == 0 || around == nil && shown != objects {
				t.Errorf("%s around %v: %d nodes, %d shown or counted of %d",
					name, around, len(p.Nodes), shown, objects)
			}
			isCentre := func(n Node) bool { return n.Object == *around && n.Count == 0 }
			if around != nil && !slices.ContainsFunc(p.Nodes, isCentre) {
				t.Errorf("%s: %v is not in the picture of it", name, around)
			}
			if again := Build(v, around, nil); format(p) != format(again) {
				t.Errorf("%s around %v is drawn in two ways:\n%s\n\n%s", name, around, format(p), format(again))
			}
		}
	}
}

func there[T any](_ T, ok bool) bool { return ok }

// TestDrawLinks checks that links with other brokers are part of the graph of the objects that they lead to.
func TestDrawLinks(t *testing.T) {
	v := world(t, "x shop topic", "q orders", "q far", "shop orders #")
	v.Links = []Arc{
		{By: Federation, From: Object{Elsewhere, "shop @ hq"}, To: Object{Exchange, "shop"}, Key: "hq"},
		{By: Shovel, From: Object{Queue, "orders"}, To: Object{Queue, "far"}, Key: "mover"},
	}
	const want = "(shop) -binding-> orders #\norders -shovel-> far mover\nshop @ hq -federation-> (shop) hq"
	for _, around := range []*Object{nil, {Queue, "far"}, {Exchange, "shop"}} {
		if got := format(Build(v, around, nil)); got != want {
			t.Errorf("around %v:\n%s\nwant\n%s", around, got, want)
		}
	}
}

func BenchmarkDraw(b *testing.B) {
	v := world(b, slices.Concat([]string{"x root topic"}, many(10000, "q q# root"), many(10000, "root q# k#"))...)
	for b.Loop() {
		if p := Build(v, nil, nil); len(p.Nodes) != 2 {
			b.Fatalf("%d nodes", len(p.Nodes))
		}
	}
}
