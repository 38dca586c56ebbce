package store

import (
	"math/rand/v2"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
)

// The index agrees with a map, whatever is inserted and settled.
func TestIndex(t *testing.T) {
	for seed := range long.Rounds[uint64](300) {
		rng := rand.New(rand.NewPCG(seed, 3))
		var x index
		model := map[uint64]uint32{}
		files := []*file{{}, {}, {}}
		next, low := uint64(1), uint64(1)
		f := files[0]
		for step := range 400 {
			switch rng.IntN(4) {
			case 0:
				for range rng.IntN(100) {
					size := uint32(40 + rng.IntN(100))
					x.insert(next, f, uint32(next), size, 0)
					model[next] = size
					next += 1 + uint64(rng.IntN(3))
				}
				if rng.IntN(4) == 0 {
					f = files[rng.IntN(3)]
				}
			case 1, 2, 3:
				from := low + uint64(rng.IntN(200))
				to := from + uint64(rng.IntN(1+rng.IntN(80)))
				if rng.IntN(3) == 0 {
					from = low
					low = to
				}
				n, _ := x.settle(from, to)
				want := 0
				for s := from; s <= to; s++ {
					if _, ok := model[s]; ok {
						want++
						delete(model, s)
					}
				}
				if n != want {
					t.Fatalf("seed %d: settle %d to %d found %d, want %d", seed, from, to, n, want)
				}
			}
			for s := low - min(low, 10); s < next && step%20 == 19; s++ {
				_, want := model[s]
				i, ok := x.find(s)
				if ok != want || ok && x.chunks[i].slots[x.chunks[i].from(s)].off != uint32(s) {
					t.Fatalf("seed %d: find %d = %v, want %v", seed, s, ok, want)
				}
			}
			if x.count != len(model) {
				t.Fatalf("seed %d: %d messages, want %d", seed, x.count, len(model))
			}
			var live, count int64
			for _, f := range files {
				live += f.live.Load()
				count += f.count.Load()
			}
			if live != x.bytes || count != int64(x.count) {
				t.Fatalf("seed %d: files hold %d in %d, the index %d in %d", seed, count, live, x.count, x.bytes)
			}
		}
	}
}

// Loading a page does not change a file's count, not even for a moment. The cleaner reads the count without a lock, and
// takes an earlier value as proof that no message was settled since.
func TestExpandPageKeepsCount(t *testing.T) {
	var f file
	var x index
	const n = 4 * chunkMax
	for seq := range uint64(n) {
		x.insert(seq+1, &f, 0, recordHeader, 0)
	}
	done := make(chan struct{})
	go func() { // ends by itself
		defer close(done)
		for range 2000 {
			p, buf := pageOf(x.chunks, nil)
			var found []pageEntry
			p.entries(buf, func(e pageEntry) { found = append(found, e) })
			x.chunks = []*chunk{{base: 1, page: p}}
			x.expandPage(0, found)
		}
	}()
	for count := int64(n); count == n; count = f.count.Load() {
		select {
		case <-done:
			if f.live.Load() != x.bytes {
				t.Errorf("the file has %d live bytes, the index %d", f.live.Load(), x.bytes)
			}
			return
		default:
		}
	}
	<-done
	t.Error("the count has changed")
}

// The search begins at an estimate, which gaps and holes make wrong.
func TestIndexSearchInUnevenChunks(t *testing.T) {
	var x index
	var f file
	seq := uint64(0)
	for i := range 20_000 {
		seq += 1 + uint64(i/5000%2*9)
		x.insert(seq, &f, 0, recordHeader, 0)
	}
	x.settle(1000, 3000)
	x.settle(40_000, 50_000)
	want := x.head
	for n := range seq + 2 {
		for want < len(x.chunks) && (x.chunks[want] == nil || x.chunks[want].last() < n) {
			want++
		}
		if got := x.seek(n); got != want {
			t.Fatalf("%d is found in chunk %d, want %d", n, got, want)
		}
	}
}
