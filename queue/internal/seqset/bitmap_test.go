package seqset

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

func members(b *Bitmap, from, to uint64, member bool) (list []uint64) {
	for from, to := range b.Runs(from, to, member) {
		for ; from <= to; from++ {
			list = append(list, from)
		}
	}
	return list
}

func TestBitmap(t *testing.T) {
	const size = 5 * pageBits
	rnd := rand.New(rand.NewPCG(1, 1))
	edge := func() uint64 { // often at or beside the edge of a page or a word
		n := rnd.Uint64N(size)
		return min(size-1, max(1, n-n%[]uint64{1, 64, pageBits}[rnd.IntN(3)]+rnd.Uint64N(3))-1)
	}
	var b Bitmap
	model := make([]bool, size)
	for step := range 300 {
		from, member := edge(), rnd.IntN(2) == 0
		to := []uint64{from, max(from, edge())}[rnd.IntN(2)]
		for b.put(from, to, member); from <= to; from++ {
			model[from] = member
		}
		var copied Bitmap
		copied.Read(&amqp.Cursor{Rest: b.Append(nil)})
		from, to = edge(), edge()
		var want []uint64
		for n := from; n <= to; n++ {
			if model[n] == member {
				want = append(want, n)
			}
		}
		if !slices.Equal(members(&b, from, to, member), want) || b.Has(from) != model[from] ||
			!slices.Equal(members(&copied, from, to, member), want) {
			t.Fatalf("step %d: wrong numbers from %d to %d", step, from, to)
		}
	}
}

// Numbers that come in any order end as one extent, without bits.
func TestBitmapMerges(t *testing.T) {
	var b Bitmap
	for _, n := range rand.Perm(3 * pageBits) {
		b.Add(uint64(n), uint64(n))
	}
	b.Add(3*pageBits, 1<<50-1)
	if len(b.extents) != 1 || b.extents[0].bits != nil || b.Next(0, false) != 1<<50 {
		t.Errorf("extents: %v", b.extents)
	}
}
