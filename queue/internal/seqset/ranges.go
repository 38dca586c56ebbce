package seqset

import (
	"slices"
	"sort"

	"github.com/warrenmq/warren/internal/container"
)

// A Range is a range of the numbers in a set.
type Range = container.Range[uint64]

// Ranges is a set of numbers, as ascending ranges with gaps between them. Like append, the methods that return Ranges
// may reuse the array of their receiver.
type Ranges []Range

// find returns the index of the first range that does not end below n.
func (v Ranges) find(n uint64) int {
	if len(v) == 0 || v[len(v)-1].To < n {
		return len(v)
	}
	return sort.Search(len(v), func(i int) bool { return v[i].To >= n })
}

// Has reports whether n is a member.
func (v Ranges) Has(n uint64) bool {
	i := v.find(n)
	return i < len(v) && v[i].From <= n
}

// Precedes reports whether n is the number after the highest member.
func (v Ranges) Precedes(n uint64) bool { return len(v) > 0 && v[len(v)-1].To+1 == n }

// With returns v with the numbers in [from, to].
func (v Ranges) With(from, to uint64) Ranges {
	if v.Precedes(from) {
		v[len(v)-1].To = to
		return v
	}
	i := v.find(max(from, 1) - 1)
	end := i
	for ; end < len(v) && v[end].From <= to+1; end++ {
		from, to = min(from, v[end].From), max(to, v[end].To)
	}
	return slices.Replace(v, i, end, Range{From: from, To: to})
}

// Without returns v without the numbers in [from, to].
func (v Ranges) Without(from, to uint64) Ranges {
	i := v.find(from)
	end := i
	for end < len(v) && v[end].From <= to {
		end++
	}
	if end == i {
		return v
	}
	rest := make(Ranges, 0, 2)
	if v[i].From < from {
		rest = append(rest, Range{From: v[i].From, To: from - 1})
	}
	if v[end-1].To > to {
		rest = append(rest, Range{From: to + 1, To: v[end-1].To})
	}
	return slices.Replace(v, i, end, rest...)
}

// CloseGaps returns v with at most limit ranges, which must be positive. The numbers in the lowest gaps become members.
func (v Ranges) CloseGaps(limit int) Ranges {
	excess := len(v) - limit
	if excess <= 0 {
		return v
	}
	v[excess].From = v[0].From
	return v[excess:]
}
