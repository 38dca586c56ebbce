package policy

import (
	"math/rand/v2"
	"testing"
)

// A node that follows changes must find the same policies as one that starts from a snapshot.
func TestChangeAgreesWithSet(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	oneOf := func(words ...string) string { return words[r.IntN(len(words))] }
	definitions := []map[string]any{{"ha-mode": "all"}, {"max-age": "1h"}, {"expires": int64(1)}}
	old := new(Set)
	for range 500 {
		next := old
		for range 1 + r.IntN(3) {
			name := oneOf("p", "q", "r", "s", "t", "u")
			if r.IntN(3) == 0 {
				next = next.Without(name)
				continue
			}
			next, _ = next.With(Policy{
				Name: name, Pattern: oneOf("", "a", "b", "^ab$"), ApplyTo: oneOf("all", "queues", "streams"),
				Priority: r.Int64N(3), Definition: definitions[r.IntN(len(definitions))],
			})
		}
		for _, name := range []string{"a", "b", "ab", "c"} {
			for _, k := range []Kind{Classic, Stream, Exchange} {
				got := next.Since(old).Match(old.Match(name, k, nil), name, k, nil)
				if want := next.Match(name, k, nil); got != want {
					t.Fatalf("%s %s, from %v to %v: %v, want %v", k, name, old.All(), next.All(), got, want)
				}
			}
		}
		old = next
	}
}
