package mgmt_test

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestReset checks that a reset deletes the history and keeps the current numbers.
func TestReset(t *testing.T) { bubble.Run(t, testReset) }

func testReset(t *testing.T) {
	h := start(t, nil)
	traffic(t, dial(t, h.amqp))
	type look struct {
		MessageStats struct {
			Publish        int
			PublishDetails struct {
				Samples []struct{ Sample, Timestamp int64 }
			} `json:"publish_details"`
		} `json:"message_stats"`
	}
	read := func() look {
		return parse[look](t, h.must(200, "GET", "/api/queues/%2F/q?msg_rates_age=60&msg_rates_incr=5", "").body)
	}
	if l := read(); l.MessageStats.Publish != 3 || len(l.MessageStats.PublishDetails.Samples) != 13 {
		t.Errorf("%+v", l)
	}
	for _, s := range read().MessageStats.PublishDetails.Samples {
		if at := time.UnixMilli(s.Timestamp); time.Since(at) > 2*time.Minute || at.UnixMilli()%5000 != 0 {
			t.Errorf("a sample is of %v", at)
		}
	}
	h.must(204, "DELETE", "/api/reset", "")
	h.must(404, "DELETE", "/api/reset/nobody", "")
	if l := read(); l.MessageStats.Publish != 3 {
		t.Errorf("after a reset: %+v", l)
	}
}
