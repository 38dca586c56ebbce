package perf

import "testing"

// TestProducersTakeTurns checks that the messages of all producers together are evenly spaced.
func TestProducersTakeTurns(t *testing.T) {
	const begin, step = 5000, 1_000_000
	cfg := &Config{Producers: 4, Rate: 1000}
	for n := range int64(12) {
		p, sent, at := newPace(cfg, int(n%4), begin), n/4, begin+n*step
		if got := p.dueAt(sent); got != at {
			t.Errorf("message %d is due at %d, want %d", n, got, at)
		}
		if before, then := p.due(at-1, sent), p.due(at, sent); before != 0 || then != 1 {
			t.Errorf("message %d: %d are due just before its time, and %d at its time", n, before, then)
		}
	}
}

// TestTimer checks that a timer does not wake early, and does wake if the time has passed already.
func TestTimer(t *testing.T) {
	timer, err := newTimer()
	if err != nil {
		t.Fatal(err)
	}
	defer timer.close()
	for _, ahead := range []int64{-1000, 0, 200_000} {
		at := now() + ahead
		if err := timer.sleepUntil(at); err != nil || now() < at {
			t.Errorf("%d ns ahead: woke %d ns early, %v", ahead, at-now(), err)
		}
	}
}
