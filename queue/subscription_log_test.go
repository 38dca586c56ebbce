package queue

import (
	"maps"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

func TestUncheckedWatermarksAreLimited(t *testing.T) {
	v := new(subscriptionLog)
	for i := range uint64(uncheckedMax + 2) {
		v.scheduleCheck(Watermark{10 + i, int64(1000 + i)})
	}
	if want := (Watermark{12, 1000}); len(v.unchecked) != uncheckedMax || v.unchecked[0] != want {
		t.Errorf("the watermarks are %v, want %d that begin with %v", v.unchecked, uncheckedMax, want)
	}
}

func TestChangelogHasWatermarks(t *testing.T) {
	v := &subscriptionLog{q: New(Config{}, NoSettings(), nobody{}, 0, Storage{}), newest: Watermark{9, 2000}}
	v.unchecked = []Watermark{{5, 1000}, {7, 1500}}
	v.setRemaining(3, "q")
	got := new(subscriptionLog)
	got.replay(&amqp.Cursor{Rest: v.encode(nil, 0, true)}, true)
	if got.newest != v.newest || !slices.Equal(got.unchecked, v.unchecked) || !maps.Equal(got.remaining, v.remaining) {
		t.Errorf("watermarks %v and %v, remaining %v", got.unchecked, got.newest, got.remaining)
	}
	got = new(subscriptionLog)
	got.replay(&amqp.Cursor{Rest: append(new(seqset.Bitmap).Append(nil), 7, 1)}, true) // of an earlier version
	if got.delivered != 7 || got.newest != (Watermark{}) {
		t.Errorf("delivered %d, watermark %v", got.delivered, got.newest)
	}
}
