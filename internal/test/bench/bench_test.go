package main

import (
	"math"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

// TestTopicKeys checks that each key matches exactly one binding, that each binding gets its share of keys, and that
// consecutive keys match different bindings.
func TestTopicKeys(t *testing.T) {
	patterns := make([][]string, 0, topicBindings)
	for _, b := range bindings() {
		patterns = append(patterns, strings.Split(b.Key, "."))
	}
	got := make([]int, topicBindings)
	last := -1
	seen := map[string]bool{}
	for _, key := range keys() {
		if seen[key] {
			t.Fatalf("%q comes twice", key)
		}
		seen[key] = true
		words := strings.Split(key, ".")
		hit := -1
		for i, p := range patterns {
			if !matches(p, words) {
				continue
			}
			if hit >= 0 {
				t.Fatalf("%q matches %v and %v", key, patterns[hit], p)
			}
			hit = i
		}
		if hit < 0 || hit == last {
			t.Fatalf("%q matches binding %d, as its neighbour did", key, hit)
		}
		last = hit
		got[hit]++
	}
	for i, n := range got {
		if n != keysPerBinding {
			t.Errorf("binding %v is matched by %d keys, want %d", patterns[i], n, keysPerBinding)
		}
	}
}

// matches implements the rule of topic exchanges for the patterns used here: a # is only the first or the last word.
func matches(pattern, key []string) bool {
	n := len(pattern)
	if pattern[0] == "#" {
		return len(key) >= n-1 && matches(pattern[1:], key[len(key)-n+1:])
	}
	if pattern[n-1] == "#" {
		return len(key) >= n-1 && matches(pattern[:n-1], key[:n-1])
	}
	if len(key) != n {
		return false
	}
	for i, p := range pattern {
		if p != "*" && p != key[i] {
			return false
		}
	}
	return true
}

func TestGoal(t *testing.T) {
	none := math.NaN()
	for _, tt := range []struct {
		name                     string
		goal                     goal
		value, toRabbit, toRelay float64
		want, as                 string
	}{
		{"a share is met", goal{share: 10}, 1, 0.1, none, "yes", "1/10"},
		{"a share is missed", goal{share: 10}, 1, 0.11, none, "no", "1/10"},
		{"no worse", goal{share: 1}, 5, 1, none, "yes", "≤ 1"},
		{"a limit needs no other broker", goal{limit: 20}, 19, none, none, "yes", "≤ 20"},
		{"a share needs RabbitMQ", goal{share: 2}, 1, none, 0.1, absent, "1/2"},
		{"close to the relay", goal{relays: 1.3}, 50, 9, 1.3, "yes", "1.3 relays"},
		{"far from the relay", goal{relays: 1.3}, 1, 0.1, 1.4, "no", "1.3 relays"},
		{"nothing asked", goal{}, 1, 2, 2, absent, absent},
	} {
		if got := tt.goal.met(tt.value, tt.toRabbit, tt.toRelay); got != tt.want || tt.goal.String() != tt.as {
			t.Errorf("%s: %s %s, want %s %s", tt.name, tt.goal, got, tt.as, tt.want)
		}
	}
}

// A series is a broker's values in successive rounds; NaN is a failed run.
type series struct {
	broker string
	values []float64
}

// tableOf returns a table with the series in the first row of case "a".
func tableOf(all ...series) *table {
	t := &table{}
	for _, s := range all {
		t.brokers = append(t.brokers, &broker{name: s.broker, title: s.broker + " 1"})
		for round, v := range s.values {
			t.add(cell{"a", 0, s.broker}, round, figure{value: v, rate: 1234567})
		}
	}
	return t
}

// squeezed returns text without the padding of its columns.
func squeezed(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestTable(t *testing.T) {
	warren := series{warrenName, []float64{9, 0.5, 0.1}}
	for _, tt := range []struct {
		name          string
		table         *table
		heading, line string
	}{
		{"Warren alone", tableOf(warren, series{relayName, nil}),
			"| case | unit | Warren | goal | met | Warren /s | generator |",
			"| a p50 | µs | 0.50 | 1/29 | – | 1,234,567 | – |"},
		{"RabbitMQ alone", tableOf(series{rabbitName, []float64{10, 20}}),
			"| unit | RabbitMQ | goal |", "| µs | 15.0 | 1/29 | – |"},
		{"the ratio is the median of the pairs, not the ratio of the medians",
			tableOf(warren, series{"old", []float64{10, 0.25, 0.125}}),
			"| Warren | old | Warren/old | goal |", "| 0.50 | 0.25 | 0.90 | 1/29 |"},
		{"a failed run does not shift the pairs", tableOf(warren, series{"old", []float64{math.NaN(), 1, 0.2}}),
			"| old | Warren/old |", "| 0.60 | 0.50 | 1/29 |"},
		{"all, in a fixed order",
			tableOf(series{relayName, []float64{3}}, series{rabbitName, []float64{270}}, series{"old", []float64{18}},
				warren),
			"| Warren | old | Warren/old | RabbitMQ | Warren/RabbitMQ | relay | Warren/relay | goal |",
			"| 0.50 | 18.0 | 0.50 | 270 | 1/30.0 | 3.00 | 3.00 | 1/29 | yes |"},
	} {
		got := tt.table.markdown([]benchCase{{name: "a", rows: []row{{"p50", "µs", goal{share: 29}}}}})
		if !strings.Contains(squeezed(got), tt.heading) || !strings.Contains(squeezed(got), tt.line) {
			t.Errorf("%s: want %q and %q in\n%s", tt.name, tt.heading, tt.line, got)
		}
	}
}

func TestTableNotes(t *testing.T) {
	tab := tableOf(series{warrenName, nil}, series{"old", nil})
	tab.faults = []string{"b, RabbitMQ: lost"}
	tab.add(cell{"a", 0, warrenName}, 0, figure{value: 1, perWrite: 1.5})
	tab.add(cell{"a", 0, "old"}, 0, figure{value: 1, perWrite: 1.01})
	got := tab.markdown([]benchCase{{name: "a", rows: []row{{}}}})
	for _, want := range []string{"Warren 1, old 1, ", "Uneven: a, Warren", "Failed: b, RabbitMQ: lost"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "Uneven: a, old") {
		t.Errorf("an even pace is reported:\n%s", got)
	}
}

func TestCheck(t *testing.T) {
	old := series{"old", []float64{100, 100, 100, 100}}
	for _, tt := range []struct {
		name, unit string
		warren     []float64
		pass       bool
		want       string
	}{
		{"at the tolerance", cpuPerMillion, []float64{105, 105, 105}, true, "| a | old | 3 | 1.050 |"},
		{"above it", cpuPerMillion, []float64{90, 106, 106}, false, "| worse |"},
		{"churn counts", cpuPerPair, []float64{106}, false, "| worse |"},
		{"an outlier", cpuPerMillion, []float64{300, 90, 102, 100}, true,
			"| 4 | 1.010 | 0.900 | 1.000 to 1.020 | 3.000 | ok |"},
		{"no pair", cpuPerMillion, nil, false, "| no figure |"},
		{"no row of CPU time", "µs", []float64{100}, false, ""},
	} {
		tab := tableOf(series{warrenName, tt.warren}, old, series{rabbitName, []float64{1}})
		chosen := []benchCase{{name: "a", rows: []row{{unit: tt.unit}, {name: "p99", unit: "µs"}}}}
		if suspects := tab.suspects(chosen); (len(suspects) == 0) != tt.pass {
			t.Errorf("%s: %d cases are measured again", tt.name, len(suspects))
		}
		got, err := tab.check(chosen)
		if (err == nil) != tt.pass || !strings.Contains(squeezed(got), tt.want) {
			t.Errorf("%s: %v, want %q in\n%s", tt.name, err, tt.want, got)
		}
	}
}

func TestOrderAlternates(t *testing.T) {
	a, b := &broker{}, &broker{}
	brokers := []*broker{a, b}
	for round, first := range []*broker{a, b, a, b} {
		if inTurn(brokers, round)[0] != first {
			t.Errorf("round %d begins with the wrong broker", round)
		}
	}
}

// TestPeers checks that builds share neither ports nor folders, and that unclear lists are refused.
func TestPeers(t *testing.T) {
	const program = "true"
	all, err := newBrokers(t.Context(), "old=true,warren,older=true", t.TempDir(), 1000, program)
	if err != nil || len(all) != 3 {
		t.Fatal(all, err)
	}
	var used []string
	for _, b := range all {
		used = append(used, b.addr, b.tlsAddr, b.streamAddr, b.api, b.metrics, b.dir)
		for _, n := range b.cluster.nodes {
			used = append(used, n.addr, n.dir)
		}
	}
	slices.Sort(used)
	if len(slices.Compact(slices.Clone(used))) != len(used) {
		t.Errorf("something is shared: %q", used)
	}
	for _, list := range []string{"old", "old=", "=true", "Warren=true", "relay=true", "a=true,a=true", "a=/none"} {
		if _, err := newBrokers(t.Context(), list, t.TempDir(), 1000, program); err == nil {
			t.Errorf("%q is accepted", list)
		}
	}
}

// TestRelay checks that a load arrives through the relay, each producer's at its own consumer.
func TestRelay(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go serveRelay(l) // ends when l is closed
	if err := awaitYardstick(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	cfg := stored(settled(steady(3, 10_000)))
	cfg.Addrs, cfg.Messages = []string{l.Addr().String()}, 300
	res, err := perf.RunRelay(t.Context(), cfg)
	if err != nil || !res.Exact() || res.Arrived != 300 || res.Latency.Count() != 300 {
		t.Errorf("%v\n%s", err, &res)
	}
}

func TestReplaceTable(t *testing.T) {
	doc := "a\n" + tableBegin + "old\n" + tableEnd + "b\n"
	got, err := replaceTable(doc, "new\n")
	if want := "a\n" + tableBegin + "\nnew\n\n" + tableEnd + "b\n"; err != nil || got != want {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
	if again, _ := replaceTable(got, "new\n"); again != got {
		t.Errorf("a second time: %q", again)
	}
	if _, err := replaceTable("no marks", "new"); err == nil {
		t.Error("a document without marks is accepted")
	}
}
