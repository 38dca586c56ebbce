package container

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type keyed uint64

func (k keyed) Key() uint64 { return uint64(k) }

func TestSorted(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var s Sorted[keyed]
	var want []keyed
	for step := range 20_000 {
		k, filling := keyed(r.IntN(2000)), step/5000%2 == 0
		i, there := slices.BinarySearch(want, k)
		if got := s.Seek(k.Key()); (got == nil) != (i == len(want)) || got != nil && *got != want[i] {
			t.Fatalf("Seek(%d) = %v", k, got)
		}
		if filling && !there {
			s.Insert(k)
			want = slices.Insert(want, i, k)
		} else if !filling && there && s.Delete(k.Key()) == k {
			want = slices.Delete(want, i, i+1)
		}
		if step%100 != 99 {
			continue
		}
		var got []keyed
		for p := range s.From(k.Key()) {
			got = append(got, *p)
		}
		if !slices.Equal(got, want[i:]) || *s.First() != want[0] {
			t.Fatalf("from %d: %v, want %v", k, got, want[i:])
		}
	}
	for _, k := range want {
		s.Delete(k.Key())
	}
	if s.blocks != nil {
		t.Errorf("an empty list has room for %d blocks", cap(s.blocks))
	}
}
