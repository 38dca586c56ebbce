package seqset

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// Ranges agree with a bit for each number, at both ends of the range of numbers.
func TestRangesModel(t *testing.T) {
	const n = 64
	rng := rand.New(rand.NewPCG(1, 1))
	for _, base := range []uint64{0, math.MaxInt64 - n + 1} {
		var v Ranges
		var model [n]bool
		for range 3000 {
			from, add := rng.Uint64N(n), rng.IntN(2) == 0
			to := min(from+rng.Uint64N(4)*rng.Uint64N(4), n-1)
			for i := from; i <= to; i++ {
				model[i] = add
			}
			if add {
				v = v.With(base+from, base+to)
			} else {
				v = v.Without(base+from, base+to)
			}
			runs := 0
			for i, has := range model {
				if v.Has(base+uint64(i)) != has {
					t.Fatalf("has(%d) is not %v in %v", base+uint64(i), has, v)
				}
				if has && (i == 0 || !model[i-1]) {
					runs++
				}
			}
			if len(v) != runs {
				t.Fatalf("%v is not in %d ranges", v, runs)
			}
		}
	}
}

func TestRangesCloseLowestGaps(t *testing.T) {
	const limit = 1024
	var v Ranges
	for n := range uint64(limit + 2) {
		v = v.With(2*n, 2*n).CloseGaps(limit)
	}
	if len(v) != limit || v[0] != (Range{From: 0, To: 4}) || v.Has(5) {
		t.Errorf("%d ranges, beginning with %v", len(v), v[:2])
	}
}

func TestRangesWithout(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		list, model := Ranges{{From: 1, To: 20}}, []uint64(nil)
		for n := range uint64(20) {
			model = append(model, n+1)
		}
		for range 5 {
			from := rng.Uint64N(22)
			to := from + rng.Uint64N(6)
			list = list.Without(from, to)
			model = slices.DeleteFunc(model, func(n uint64) bool { return from <= n && n <= to })
		}
		var got []uint64
		for _, r := range list {
			for n := r.From; n <= r.To; n++ {
				got = append(got, n)
			}
		}
		if !slices.Equal(got, model) {
			t.Fatalf("%v, want %v", list, model)
		}
	}
}
