package metrics

import (
	"testing"

	"github.com/warrenmq/warren/internal/link"
)

// TestBlockedLinks checks that blocked links are counted, whether they run or not.
func TestBlockedLinks(t *testing.T) {
	h := fixture(t, 0)
	h.opt.Links = func() []link.Status {
		return []link.Status{
			{Kind: link.Shovel, Name: "full", Phase: link.Running, Blocked: "a queue is full"},
			{Kind: link.Shovel, Name: "down", Phase: link.Failed, Blocked: "connection refused"},
			{Kind: link.Shovel, Name: "fine", Phase: link.Running},
		}
	}
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		sum := 0.0
		for _, m := range scrape(t, h, path)["warren_link_blocked"].GetMetric() {
			sum += m.GetGauge().GetValue()
		}
		if sum != 2 {
			t.Errorf("%s: %v links are blocked, want 2", path, sum)
		}
	}
}
