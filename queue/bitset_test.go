package queue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

func members(b *bitset, from, to uint64, member bool) (list []uint64) {
	for from, to := range b.runs(from, to, member) {
		for ; from <= to; from++ {
			list = append(list, from)
		}
	}
	return list
}

func TestBitset(t *testing.T) {
	const size = 5 * pageBits
	rnd := rand.New(rand.NewPCG(1, 1))
	edge := func() uint64 { // often at or beside the edge of a page or a word
		n := rnd.Uint64N(size)
		return min(size-1, max(1, n-n%[]uint64{1, 64, pageBits}[rnd.IntN(3)]+rnd.Uint64N(3))-1)
	}
	var b bitset
	model := make([]bool, size)
	for step := range 300 {
		from, member := edge(), rnd.IntN(2) == 0
		to := []uint64{from, max(from, edge())}[rnd.IntN(2)]
		for b.put(from, to, member); from <= to; from++ {
			model[from] = member
		}
		var copied bitset
		copied.read(&amqp.Cursor{Rest: b.append(nil)})
		from, to = edge(), edge()
		var want []uint64
		for n := from; n <= to; n++ {
			if model[n] == member {
				want = append(want, n)
			}
		}
		if !slices.Equal(members(&b, from, to, member), want) || b.has(from) != model[from] ||
			!slices.Equal(members(&copied, from, to, member), want) {
			t.Fatalf("step %d: wrong numbers from %d to %d", step, from, to)
		}
	}
}

// Numbers that come in any order end as one stretch, without bits.
func TestBitsetMerges(t *testing.T) {
	var b bitset
	for _, n := range rand.Perm(3 * pageBits) {
		b.add(uint64(n), uint64(n))
	}
	b.add(3*pageBits, 1<<50-1)
	if len(b.stretches) != 1 || b.stretches[0].bits != nil || b.next(0, false) != 1<<50 {
		t.Errorf("stretches: %v", b.stretches)
	}
}

// FuzzJournal replays arbitrary records, and drafts the next one.
func FuzzJournal(f *testing.F) {
	f.Add([]byte{3, 1, 2, 4, 0, 9, 1, 5, 2})
	f.Add([]byte{1, 7, 8, 3, 1, 0, 0, 5, 4, 100})
	f.Fuzz(func(t *testing.T, record []byte) {
		v := &view{q: New(Config{}, NoSettings(), nobody{}, 0, Storage{})}
		v.replay(&amqp.Cursor{Rest: record}, true)
		again := new(view)
		again.replay(&amqp.Cursor{Rest: v.draft(nil, 0, true)}, true)
		if !slices.Equal(v.settled.append(nil), again.settled.append(nil)) {
			t.Error("a snapshot has other settled messages")
		}
		new(archive).replay(&amqp.Cursor{Rest: record}, true)
		parseStrays(nil, record)
	})
}
