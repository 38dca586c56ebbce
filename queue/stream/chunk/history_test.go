package chunk

import (
	"math"
	"slices"
	"testing"
)

func TestLongestExtensionsAreNoTrackingRecord(t *testing.T) {
	const most = math.MaxUint64
	history := History{most, most - 1, most - 2, true}
	skips := slices.Repeat([]Skip{{most, most - 2, most - 1}}, SkipsMax)
	b := AppendRollback(nil, most)
	for _, s := range skips {
		b = AppendSkip(b, s)
	}
	b = AppendHistory(b, history)
	if r, _, ok := ParseTracking(b); ok {
		t.Errorf("the records pass for %+v", r)
	}
	if got, _ := HistoryIn(b); got != history || !slices.Equal(SkipsIn(b), skips) {
		t.Errorf("decoded %+v and %+v", got, SkipsIn(b))
	}
}
