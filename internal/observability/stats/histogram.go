package stats

import "sync/atomic"

// A Histogram counts values in buckets. Its methods may be called by any goroutine.
type Histogram struct {
	Bounds []int64 // inclusive upper limits of the buckets, ascending; larger values are counted too

	counts [bucketsMax]atomic.Uint64
	sum    atomic.Int64
}

const bucketsMax = 24

// NewHistogram returns a histogram with the given bounds, at most 23.
func NewHistogram(bounds ...int64) *Histogram {
	if len(bounds) >= bucketsMax {
		panic("stats: too many buckets")
	}
	return &Histogram{Bounds: bounds}
}

// Add counts one value.
func (h *Histogram) Add(v int64) {
	h.counts[h.bucket(v)].Add(1)
	h.sum.Add(v)
}

func (h *Histogram) bucket(v int64) int {
	for i, b := range h.Bounds {
		if v <= b {
			return i
		}
	}
	return len(h.Bounds)
}

// Read returns the number of values up to each bound, the total number, and the sum of all values.
func (h *Histogram) Read() (cumulative []uint64, count uint64, sum int64) {
	for i := range h.Bounds {
		count += h.counts[i].Load()
		cumulative = append(cumulative, count)
	}
	return cumulative, count + h.counts[len(h.Bounds)].Load(), h.sum.Load()
}

// A Batch counts values for one goroutine until Flush adds them to a histogram.
type Batch struct {
	counts [bucketsMax]uint32
	sum    int64
	used   uint32 // bit set of buckets with values
}

// Add counts one value.
func (b *Batch) Add(h *Histogram, v int64) {
	i := h.bucket(v)
	b.counts[i]++
	b.sum += v
	b.used |= 1 << i
}

// Flush adds the values to h.
func (b *Batch) Flush(h *Histogram) {
	if b.used == 0 {
		return
	}
	for i := range b.counts {
		if b.used&(1<<i) != 0 {
			h.counts[i].Add(uint64(b.counts[i]))
			b.counts[i] = 0
		}
	}
	h.sum.Add(b.sum)
	b.used, b.sum = 0, 0
}
