package queue

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// numbers behaves like a sorted slice, and soon leaves it alone.
func TestNumbers(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 0))
		var v numbers
		var want []uint64
		last := uint64(100)
		for op := range 4000 {
			switch k, filling := r.IntN(20), op/(1+int(seed)*200)%2 == 0; {
			case k == 0: // out of order, and maybe twice
				seq := last - r.Uint64N(50)
				v.add(seq)
				i, _ := slices.BinarySearch(want, seq)
				want = slices.Insert(want, i, seq)
			case k == 1:
				var got []uint64
				v.soon(len(want), func(seq uint64) { got = append(got, seq) })
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Fatalf("seed %d: %v come soon, want %v", seed, got, want)
				}
			case k < 6 || filling && k < 16:
				last += []uint64{1, 1, 1, 2, 300, 1 << 40}[r.IntN(6)]
				v.add(last)
				want = append(want, last)
			case len(want) > 0:
				v.pop()
				want = want[1:]
			}
			if v.len() != len(want) || len(want) > 0 && v.peek() != want[0] {
				t.Fatalf("seed %d: %+v, want %v", seed, v, want)
			}
		}
	}
}

func TestNumbersAreSmall(t *testing.T) {
	const n = 100_000
	for step, each := range map[uint64]int{1: 0, 100: 1, 10_000: 2} {
		var v numbers
		for i := range uint64(n) {
			v.add(1 + i*step)
		}
		if len(v.gaps) > n*each {
			t.Errorf("numbers that are %d apart take %d bytes", step, len(v.gaps))
		}
		for v.len() > 1 {
			v.pop()
		}
		if cap(v.gaps) > 256 {
			t.Errorf("%d bytes are kept for one number", cap(v.gaps))
		}
	}
}
