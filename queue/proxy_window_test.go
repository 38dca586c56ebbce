package queue

import "testing"

func TestCreditWindow(t *testing.T) {
	f, now := remoteConsumer{window: creditMin}, int64(1000)
	for i, step := range []struct {
		pause int64 // milliseconds
		want  uint64
	}{
		{0, creditMin}, {1, 2 * creditMin}, {creditFast, 4 * creditMin}, {0, creditMax}, {0, creditMax},
		{creditFast + 1, creditMin}, {1, 2 * creditMin},
	} {
		now += step.pause
		if got := f.nextWindow(now); got != step.want {
			t.Errorf("renewal %d has %d bytes, want %d", i, got, step.want)
		}
	}
}
