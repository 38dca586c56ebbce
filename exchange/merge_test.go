package exchange

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// FuzzMerge makes many changes at once and compares the result with the same changes of a Go map. Poor hashes make deep
// nodes and lists. No earlier version may change.
func FuzzMerge(f *testing.F) {
	for seed := range uint64(12) {
		f.Add(seed, uint8(seed), uint16(40))
	}
	f.Fuzz(func(t *testing.T, seed uint64, hashing uint8, keys uint16) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		many := 1 + int(keys)%300
		hash := func(key string) uint64 {
			return hashOf(key) & []uint64{^uint64(0), 0xff00000000000000, 0, 0x3f}[hashing%4]
		}
		type version struct {
			got  hamt[int]
			want map[string]int
		}
		versions := []version{{want: map[string]int{}}}
		for range 12 {
			last := versions[len(versions)-1]
			next := version{want: maps.Clone(last.want)}
			list := make([]keyed[int], rnd.IntN(2*many))
			items := map[int]bool{}
			for i := range list {
				key := fmt.Sprint(rnd.IntN(many))
				list[i] = keyed[int]{hash(key), key, i}
				items[i] = true
			}
			// The last item of a key replaces the others; if it is divisible by three, the key is deleted.
			for _, k := range list {
				next.want[k.key] = k.item
				if k.item%3 == 0 {
					delete(next.want, k.key)
				}
			}
			next.got = merge(last.got, list, func(old int, there bool, same []keyed[int]) (int, bool) {
				if was, ok := last.want[same[0].key]; ok != there || was != old {
					t.Fatalf("%s was %d, %v, want %d, %v", same[0].key, old, there, was, ok)
				}
				if !slices.IsSortedFunc(same, func(a, b keyed[int]) int { return a.item - b.item }) {
					t.Fatalf("%v is out of order", same)
				}
				item := same[len(same)-1].item
				slices.Reverse(same)
				for i := range same {
					same[i].key, same[i].hash = "", 0
				}
				return item, item%3 != 0
			})
			for _, k := range list {
				delete(items, k.item)
			}
			if len(items) > 0 {
				t.Fatalf("%d items are not in the list any more", len(items))
			}
			versions = append(versions, next)
		}
		for i, v := range versions {
			n := 0
			v.got.each(func(int) bool { n++; return true })
			if n != len(v.want) || v.got.size != n {
				t.Fatalf("version %d: %d values, size %d, want %d", i, n, v.got.size, len(v.want))
			}
			for key, want := range v.want {
				if got, ok := v.got.get(hash(key), key); !ok || got != want {
					t.Fatalf("version %d: get(%s) = %d, %v, want %d", i, key, got, ok, want)
				}
			}
			checkHamt(t, v.got.root, true)
		}
	})
}
