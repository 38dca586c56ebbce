package container

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

type pair struct{ key, value int }

func (p pair) Before(o pair) bool { return p.key < o.key }

// A Set behaves like a map with sorted keys, while it grows over many blocks and becomes empty again.
func TestSet(t *testing.T) {
	const keys = 2000
	var s Set[pair]
	model, random := map[int]int{}, rand.New(rand.NewPCG(1, 2))
	for step := 1; step <= 30*keys; step++ {
		key := random.IntN(keys)
		want, had := model[key]
		old, found := pair{}, false
		if growing := step < 5*keys; growing && random.IntN(4) > 0 {
			old, found = s.Put(pair{key, step})
			model[key] = step
		} else {
			old, found = s.Delete(pair{key: key})
			delete(model, key)
		}
		if got, _ := s.Get(pair{key: key}); old.value != want || found != had || got.value != model[key] {
			t.Fatalf("step %d: key %d had %v, %v, and has %v", step, key, old, found, got)
		}
		if step%500 != 0 {
			continue
		}
		var got []int
		for p := range s.From(pair{key: key}) {
			got = append(got, p.key)
		}
		all := slices.Sorted(maps.Keys(model))
		from, _ := slices.BinarySearch(all, key)
		if first, ok := s.First(); !slices.Equal(got, all[from:]) || s.Len() != len(all) || ok && first.key != all[0] {
			t.Fatalf("step %d: from %d: %v, want %v", step, key, got, all[from:])
		}
		if p := s.Seek(pair{key: key}); (p == nil) != (len(got) == 0) || p != nil && p.key != got[0] {
			t.Fatalf("step %d: %d leads to %v, want the first of %v", step, key, p, got)
		}
	}
	if s.blocks != nil {
		t.Errorf("an empty set has %d blocks", len(s.blocks))
	}
}
