package perf

import (
	"context"
	"testing"
	"time"
)

// TestTick checks that a run reports its progress until it ends.
func TestTick(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last time.Duration
	_, err := Run(ctx, Config{
		Addrs:     []string{newFake(t).addr},
		Producers: 1, Consumers: 1, BodySize: 16, Rate: 5000, Duration: time.Hour,
		Every: 3 * copyTime, Tick: func(tick *Tick) {
			if tick.At <= last || tick.Done < 0 || tick.Done > 1 {
				t.Errorf("%v after %v, %v done", tick.At, last, tick.Done)
			}
			last = tick.At
			if tick.Published > 0 && tick.Delivered > 0 && tick.Latency.Count() > 0 {
				cancel()
			}
		},
	})
	if err != context.Canceled {
		t.Errorf("the run ended with %v", err)
	}
}

func TestHistogramSince(t *testing.T) {
	var h, past Histogram
	for _, v := range []int64{5, 1000, 1_000_000} {
		h.Add(v)
		past.Add(v)
	}
	h.Add(7)
	h.Add(9)
	h.since(&past)
	if h.Count() != 2 || h.Quantile(0.5) != 7 || h.Max() != 9 {
		t.Errorf("%d values, median %d, largest %d", h.Count(), h.Quantile(0.5), h.Max())
	}
}
