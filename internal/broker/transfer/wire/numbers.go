package wire

import "sort"

// MaxNumber is the highest number of a record.
const MaxNumber = 1<<62 - 1

// Numbers is a set of record numbers: ascending ranges that do not overlap, each with its first and its last number.
type Numbers [][2]uint64

// Add adds a range that lies above all members.
func (ns *Numbers) Add(from, to uint64) {
	if n := len(*ns); n > 0 && (*ns)[n-1][1]+1 == from {
		(*ns)[n-1][1] = to
		return
	}
	*ns = append(*ns, [2]uint64{from, to})
}

// Valid reports whether ns, which comes from outside, is a set of record numbers.
func (ns Numbers) Valid() bool {
	var last uint64
	for _, r := range ns {
		if r[0] <= last || r[1] < r[0] || r[1] > MaxNumber {
			return false
		}
		last = r[1]
	}
	return true
}

// Len returns the number of members.
func (ns Numbers) Len() (n uint64) {
	for _, r := range ns {
		n += r[1] - r[0] + 1
	}
	return n
}

// First returns the lowest member, 0 if there is none.
func (ns Numbers) First() uint64 {
	if len(ns) == 0 {
		return 0
	}
	return ns[0][0]
}

// Last returns the highest member, 0 if there is none.
func (ns Numbers) Last() uint64 {
	if len(ns) == 0 {
		return 0
	}
	return ns[len(ns)-1][1]
}

// from returns the ranges that end at n or later.
func (ns Numbers) from(n uint64) Numbers {
	return ns[sort.Search(len(ns), func(i int) bool { return ns[i][1] >= n }):]
}

// Next returns the lowest member that is at least n, 0 if there is none.
func (ns Numbers) Next(n uint64) uint64 {
	if rest := ns.from(n); len(rest) > 0 {
		return max(rest[0][0], n)
	}
	return 0
}

// Has reports whether n, which is not 0, is a member.
func (ns Numbers) Has(n uint64) bool { return ns.Next(n) == n }

// Within returns the members from from to to.
func (ns Numbers) Within(from, to uint64) (part Numbers) {
	for _, r := range ns.from(from) {
		if r[0] > to || from > to {
			break
		}
		part.Add(max(r[0], from), min(r[1], to))
	}
	return part
}

// Intersect returns the members that other has too.
func (ns Numbers) Intersect(other Numbers) (both Numbers) {
	for _, r := range ns {
		for _, common := range other.Within(r[0], r[1]) {
			both.Add(common[0], common[1])
		}
	}
	return both
}
