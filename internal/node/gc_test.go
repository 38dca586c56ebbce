package node

import (
	"math"
	"testing"
)

func TestGrowth(t *testing.T) {
	const mb = 1 << 20
	for _, tt := range []struct {
		name            string
		live, scannable uint64 // MiB
		want            int
	}{
		{"a process that has just started", 0, 0, 200},
		{"little", 20, 10, 200},
		{"many queues", 2000, 2000, 53},
		{"many queues, after some were deleted", 2000, 3000, 53},
		{"many messages", 320, 0, 20},
		{"both", 1000, 200, 16},
		{"most of the machine", 50_000, 10, 10},
	} {
		if got := growth(tt.live*mb, tt.scannable*mb); got != tt.want {
			t.Errorf("%s: %d%%, want %d%%", tt.name, got, tt.want)
		}
	}
}

func TestSoftLimit(t *testing.T) {
	const mb = 1 << 20
	for _, tt := range []struct{ watermark, inUse, want int64 }{
		{0, 100 * mb, math.MaxInt64},
		{1000 * mb, 100 * mb, 1000 * mb},
		{1000 * mb, 1000 * mb, 1266 * mb}, // or the collector would never rest
	} {
		if got := softLimit(tt.watermark, tt.inUse); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}
