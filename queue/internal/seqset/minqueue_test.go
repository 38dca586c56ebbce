package seqset

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A MinQueue behaves like a sorted slice, and Upcoming does not change it.
func TestMinQueue(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 0))
		var v MinQueue
		var want []uint64
		last := uint64(100)
		for op := range 4000 {
			switch k, filling := r.IntN(20), op/(1+int(seed)*200)%2 == 0; {
			case k == 0: // out of order, and maybe twice
				seq := last - r.Uint64N(50)
				v.Add(seq)
				i, _ := slices.BinarySearch(want, seq)
				want = slices.Insert(want, i, seq)
			case k == 1:
				var got []uint64
				v.Upcoming(len(want), func(seq uint64) { got = append(got, seq) })
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Fatalf("seed %d: %v come soon, want %v", seed, got, want)
				}
			case k < 6 || filling && k < 16:
				last += []uint64{1, 1, 1, 2, 300, 1 << 40}[r.IntN(6)]
				v.Add(last)
				want = append(want, last)
			case len(want) > 0:
				v.Pop()
				want = want[1:]
			}
			if v.Len() != len(want) || len(want) > 0 && v.Peek() != want[0] {
				t.Fatalf("seed %d: %+v, want %v", seed, v, want)
			}
		}
	}
}

func TestMinQueueIsSmall(t *testing.T) {
	const n = 100_000
	for step, each := range map[uint64]int{1: 0, 100: 1, 10_000: 2} {
		var v MinQueue
		for i := range uint64(n) {
			v.Add(1 + i*step)
		}
		if len(v.gaps) > n*each {
			t.Errorf("numbers that are %d apart take %d bytes", step, len(v.gaps))
		}
		for v.Len() > 1 {
			v.Pop()
		}
		if cap(v.gaps) > 256 {
			t.Errorf("%d bytes are kept for one number", cap(v.gaps))
		}
	}
}
