package wire

import (
	"bytes"
	"math/bits"
	"testing"
)

// fromBits returns the set in which n is a member if bit n-1 is set.
func fromBits(set uint64) (ns Numbers) {
	for n := uint64(1); n <= 64; n++ {
		if set>>(n-1)&1 != 0 {
			ns.Add(n, n)
		}
	}
	return ns
}

func FuzzNumbers(f *testing.F) {
	f.Add(uint64(0b1110_0111), uint64(0b0011_1100), uint8(2), uint8(7))
	f.Add(uint64(0), ^uint64(0), uint8(7), uint8(2))
	f.Fuzz(func(t *testing.T, a, b uint64, from, to uint8) {
		both := fromBits(a).Intersect(fromBits(b))
		part := fromBits(a).Within(uint64(from), uint64(to))
		if !both.Valid() || !part.Valid() || both.Len() != uint64(bits.OnesCount64(a&b)) {
			t.Fatalf("the intersection is %v, and the part %v", both, part)
		}
		for n := uint64(1); n <= 65; n++ {
			inA, inB := a>>(n-1)&1 != 0, b>>(n-1)&1 != 0
			if both.Has(n) != (inA && inB) || part.Has(n) != (inA && uint64(from) <= n && n <= uint64(to)) {
				t.Fatalf("%d is wrong in the intersection %v or in the part %v", n, both, part)
			}
		}
	})
}

func FuzzFilter(f *testing.F) {
	odd := append((&Header{Number: 1, Expires: -2, Kind: 3, Address: 1, Props: 2, Body: 3}).Append(nil), "abbccc"...)
	even := append((&Header{Number: 2, Flags: 4, Priority: 5, Body: 1}).Append(nil), 'd')
	f.Add(bytes.Join([][]byte{even, odd, even, odd}, nil))
	f.Add(odd[:len(odd)-1])
	f.Fuzz(func(t *testing.T, data []byte) {
		var all, want []byte
		got, err := Filter(bytes.Clone(data), func(h *Header, parts []byte) bool {
			all = append(h.Append(all), parts...)
			if h.Number%2 == 1 {
				want = append(h.Append(want), parts...)
			}
			return h.Number%2 == 1
		})
		if whole := bytes.Equal(all, data); whole != (err == nil) || whole && !bytes.Equal(got, want) {
			t.Errorf("the result is %x, %v, want %x", got, err, want)
		}
	})
}
