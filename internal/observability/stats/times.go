package stats

import "time"

// Times measure the duration of an operation. They are a Histogram with its history. The history is stored as that of a
// Member, with one field for each bucket.
type Times struct {
	*Histogram
	member *Member
}

const _ = uint(Fields) - bucketsMax // compile-time check: there is a field for each bucket

// NewTimes returns Times that keep the history of h for the given time. Collector.Sample adds to it.
func NewTimes(h *Histogram, keep time.Duration) *Times { return &Times{h, NewMember(keep, nil)} }

// Sample records the current counts of t.
func (c *Collector) Sample(t *Times) {
	var v Values
	for i := range t.counts {
		v[i] = int64(t.counts[i].Load())
	}
	c.Set(t.member, &v)
}

// A Distribution describes the distribution of the values in the interval that ends at At. If Count is 0, so are Median
// and P99. Their precision is that of the buckets.
type Distribution struct {
	At          time.Time
	Count       int64
	Median, P99 int64 // upper limits for half of the values and for 99 %
}

// LastInterval returns the distribution of the last complete interval.
func (t *Times) LastInterval(now Tick) Distribution {
	change := t.member.LastInterval(now)
	return t.distribution(now.Time(), &change)
}

// Distributions returns a distribution for each r.Incr as far back as r.Age, the newest first. r has the same limits as
// in Series.Samples.
func (t *Times) Distributions(now Tick, r Range) []Distribution {
	samples := t.member.Samples(now, r)
	out := make([]Distribution, len(samples)-1)
	for i := range out {
		change := samples[i].Values
		for f, v := range samples[i+1].Values {
			change[f] -= v
		}
		out[i] = t.distribution(samples[i].At, &change)
	}
	return out
}

func (t *Times) distribution(at time.Time, buckets *Values) Distribution {
	s := Distribution{At: at}
	for _, n := range buckets {
		s.Count += n
	}
	s.Median, s.P99 = t.quantile(buckets, s.Count, 0.5), t.quantile(buckets, s.Count, 0.99)
	return s
}

// quantile returns the upper limit of the share q of all n values in buckets. Like Prometheus it assumes that values
// are distributed evenly within a bucket. Values above the last bound count as equal to it.
func (h *Histogram) quantile(buckets *Values, n int64, q float64) int64 {
	want, below, low := q*float64(n), 0.0, int64(0)
	for i, bound := range h.Bounds {
		in := float64(buckets[i])
		if in > 0 && below+in >= want {
			return low + int64(float64(bound-low)*(want-below)/in)
		}
		below += in
		low = bound
	}
	if n == 0 {
		return 0
	}
	return low
}
