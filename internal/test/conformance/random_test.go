package conformance

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

var (
	firstSeed = flag.Uint64("seed", 1, "TestRandom begins with this scenario")
	seeds     = flag.Uint64("seeds", long.Pick[uint64](60, 300), "TestRandom plays so many")
)

// players is the number of scenarios played at the same time: most of the time is spent waiting for answers.
const players = 6

// TestRandom plays random scenarios to Warren and to RabbitMQ, and prints the smallest one with different answers, as a
// script with RabbitMQ's answers that can be added to testdata/conformance.
func TestRandom(t *testing.T) {
	long.OnlyIn(t, "conformance")
	t.Parallel()
	p := pair{rabbitMQ: rabbitMQ(t), warren: warren(t)}
	p.rabbitMQ.Record, p.warren.Record = true, true
	var next atomic.Uint64
	var wait sync.WaitGroup
	for range players {
		wait.Go(func() {
			for n := next.Add(1) - 1; n < *seeds && !t.Failed(); n = next.Add(1) - 1 {
				sc := Random(*firstSeed + n)
				if text := p.difference(t, sc, oracleTries); text != "" {
					small := shrink(sc, func(less *Scenario) bool { return p.difference(t, less, 1) != "" })
					t.Error(cmp.Or(p.difference(t, small, oracleTries), text))
				}
			}
		})
	}
	wait.Wait()
}

// A pair is the two brokers that the same scenarios are run against.
type pair struct{ rabbitMQ, warren Runner }

// difference returns the scenario up to the first different answer, with both answers; "" if there is none. RabbitMQ's
// processes race, so Warren may give any of the answers that RabbitMQ gives in several tries.
func (p *pair) difference(t *testing.T, sc *Scenario, tries int) (text string) {
	for range tries {
		want, err := p.rabbitMQ.Run(sc)
		if err != nil {
			t.Errorf("RabbitMQ: %s: %v", sc.Title, err)
			return ""
		}
		got, err := p.warren.Run(sc)
		if err != nil {
			return fmt.Sprintf("%s: %v", sc.Title, err)
		}
		at := 0
		for at < len(want) && slices.Equal(want[at], got[at]) {
			at++
		}
		if at == len(want) {
			return ""
		}
		part := &Scenario{Title: sc.Title}
		for i, b := range sc.Blocks[:at+1] {
			part.Blocks = append(part.Blocks, &Block{Source: b.Source, Want: want[i]})
		}
		script := &Script{Scenarios: []*Scenario{part}}
		text = fmt.Sprintf("RabbitMQ answers:\n%sWarren answers to the last block:\n%s\n",
			script.Format(), strings.Join(got[at], "\n"))
	}
	return text
}

// TestShrink checks that a seed always makes the same scenario, and that shrinking keeps the blocks that the difference
// needs.
func TestShrink(t *testing.T) {
	text := func(sc *Scenario) string { return (&Script{Scenarios: []*Scenario{sc}}).Format() }
	for seed := range uint64(100) {
		if a, b := text(Random(seed)), text(Random(seed)); a != b {
			t.Fatalf("seed %d is two scenarios:\n%s\n%s", seed, a, b)
		}
	}
	publishes := func(sc *Scenario) bool { return strings.Contains(text(sc), "priority=4") }
	seed := uint64(0)
	for !publishes(Random(seed)) {
		seed++
	}
	small := shrink(Random(seed), publishes)
	if len(small.Blocks) != 1 || !strings.HasPrefix(small.Blocks[0].Source[0], "a.1 publish props={priority=4}") {
		t.Errorf("shrunk to\n%s", text(small))
	}
}
