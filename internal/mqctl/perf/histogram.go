package perf

import "math/bits"

// subBits determines the resolution of a Histogram. There are 2^subBits steps between powers of two, so the error of a
// quantile is less than 1.6 %.
const subBits = 6

// A Histogram counts values from 0 to 2^62 in buckets whose width grows with the value. Adding a value takes a few
// nanoseconds and does not allocate. One goroutine uses it at a time.
//
// stats.Histogram is no substitute: it has a few exact bounds for Prometheus, and atomic counters. With enough bounds
// for a precise quantile stats.Histogram would take 45 ns for each message instead of 3.
type Histogram struct {
	counts [(64 - subBits) << subBits]int64
	n      int64
	max    int64
}

// bucket returns the bucket of v. Values below 2^subBits have a bucket each; for larger values the leading subBits+1
// bits select the bucket.
func bucket(v int64) int {
	shift := bits.Len64(uint64(v)) - subBits - 1
	if shift <= 0 {
		return int(v)
	}
	return shift<<subBits + int(v>>shift)
}

// top returns the largest value in bucket i.
func top(i int) int64 {
	if i < 2<<subBits {
		return int64(i)
	}
	shift := i>>subBits - 1
	lead := int64(i - shift<<subBits)
	return (lead+1)<<shift - 1
}

// Add counts v. A negative value counts as 0.
func (h *Histogram) Add(v int64) {
	v = min(max(v, 0), 1<<62-1)
	h.counts[bucket(v)]++
	h.n++
	h.max = max(h.max, v)
}

// Merge adds the counts of o.
func (h *Histogram) Merge(o *Histogram) {
	for i, c := range o.counts {
		h.counts[i] += c
	}
	h.n += o.n
	h.max = max(h.max, o.max)
}

// Count returns the number of values.
func (h *Histogram) Count() int64 { return h.n }

// Max returns the exact maximum of all values.
func (h *Histogram) Max() int64 { return h.max }

// Quantile returns the value that a share q (0 to 1) of all values does not exceed, 0 if there are none.
func (h *Histogram) Quantile(q float64) int64 {
	want := int64(q*float64(h.n) + 0.999999)
	want = min(max(want, 1), h.n)
	var sum int64
	for i, c := range h.counts {
		sum += c
		if sum >= want && c > 0 {
			return min(top(i), h.max)
		}
	}
	return 0
}
