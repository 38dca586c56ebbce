package protocol

import (
	"maps"
	"math/rand/v2"
	"testing"
)

// The keys include 0, which an empty smallMap has in the place of its first key.
func TestSmallMapIsAMap(t *testing.T) {
	var m smallMap[int, int]
	want, random := map[int]int{}, rand.New(rand.NewPCG(1, 2))
	for step := 1; step < 2000; step++ {
		if key := random.IntN(4); random.IntN(2) == 0 {
			m.set(key, step)
			want[key] = step
		} else {
			m.delete(key)
			delete(want, key)
		}
		if got := maps.Collect(m.all); !maps.Equal(got, want) || m.len() != len(want) || len(m.keys()) != len(want) {
			t.Fatalf("step %d: %v with length %d, want %v", step, got, m.len(), want)
		}
		for key := range 4 {
			if m.get(key) != want[key] {
				t.Fatalf("step %d: key %d has %d, want %d", step, key, m.get(key), want[key])
			}
		}
	}
}

func TestSmallMapOfOneAllocatesNothing(t *testing.T) {
	var m smallMap[string, bool]
	m.set("a", true)
	if m.others != nil {
		t.Error("the first entry has a Go map")
	}
}
