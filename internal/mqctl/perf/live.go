package perf

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A Tick describes one interval of a run in progress.
type Tick struct {
	At                   time.Duration // since the start of the run
	Published, Delivered float64       // per second
	Done                 float64       // elapsed share of the run including the warm-up, 0 to 1
	Latency              Histogram     // as in Result, for this interval
	ConfirmLatency       Histogram
}

// A sharedHistogram lets the goroutine that reports intervals read a Histogram that another goroutine owns. The owner
// checks run.requests from time to time, with an atomic load, and copies the histogram only on request.
type sharedHistogram struct {
	served int64 // used by the owner only

	mu     sync.Mutex // guards shown
	latest Histogram
}

// publish copies h if a copy was requested since the last call.
func (s *sharedHistogram) publish(asked *atomic.Int64, h *Histogram) {
	now := asked.Load()
	if now == s.served {
		return
	}
	s.served = now
	s.mu.Lock()
	s.latest = *h
	s.mu.Unlock()
}

func (s *sharedHistogram) addTo(h *Histogram) {
	s.mu.Lock()
	h.Merge(&s.latest)
	s.mu.Unlock()
}

// since subtracts past, an earlier copy of h, from h. The maximum is then the upper end of the highest bucket.
func (h *Histogram) since(past *Histogram) {
	h.max = 0
	for i := range h.counts {
		h.counts[i] -= past.counts[i]
		if h.counts[i] > 0 {
			h.max = top(i)
		}
	}
	h.n -= past.n
}

const copyTime = 10 * time.Millisecond // time for owners to copy their histograms

// tick calls cfg.Tick at intervals of cfg.Every until ctx ends.
func (r *run) tick(ctx context.Context) {
	begin := time.Now()
	last, published, delivered := begin, int64(0), int64(0)
	var latency, confirms Histogram
	for sleep(ctx, r.cfg.Every-copyTime) == nil {
		r.requests.Add(1)
		if sleep(ctx, copyTime) != nil {
			return
		}
		now := time.Now()
		p, d := r.published.Load(), r.delivered.Load()
		seconds := now.Sub(last).Seconds()
		t := &Tick{
			At:        now.Sub(begin),
			Published: float64(p-published) / seconds,
			Delivered: float64(d-delivered) / seconds,
			Done:      r.done(now.Sub(begin)),
		}
		for _, k := range r.consumers {
			k.shared.addTo(&t.Latency)
		}
		for _, q := range r.producers {
			q.shared.addTo(&t.ConfirmLatency)
		}
		allLatency, allConfirms := t.Latency, t.ConfirmLatency
		t.Latency.since(&latency)
		t.ConfirmLatency.since(&confirms)
		r.cfg.Tick(t)
		last, published, delivered, latency, confirms = now, p, d, allLatency, allConfirms
	}
}

// done returns the elapsed share of the run after the given time.
func (r *run) done(after time.Duration) float64 {
	if r.cfg.Messages > 0 {
		n := r.published.Load()
		if r.cfg.Producers == 0 {
			n = r.delivered.Load()
		}
		return min(1, float64(n)/float64(r.cfg.Messages))
	}
	return min(1, after.Seconds()/(r.cfg.Warmup+r.cfg.Duration).Seconds())
}
