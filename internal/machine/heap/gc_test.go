package heap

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
		{1000 * mb, 100 * mb, 984 * mb},
		{1000 * mb, 1000 * mb, 1141 * mb}, // or the collector would never rest
	} {
		if got := softLimit(tt.watermark, tt.inUse); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}

func TestGrowthCollector(t *testing.T) {
	var c GrowthCollector
	collections := func(from, to int) (n int) {
		for open := from; open <= to; open++ {
			if c.due(open) {
				n++
			}
		}
		return n
	}
	for _, tt := range []struct {
		name           string
		from, to, want int
	}{
		{"a few clients", 1, 1000, 0},
		{"growth", 1001, 10_000, 20},
		{"half of the clients return", 5000, 10_000, 0},
		{"all clients return", 1, 10_000, 20},
	} {
		if got := collections(tt.from, tt.to); got != tt.want {
			t.Errorf("%s: %d collections, want %d", tt.name, got, tt.want)
		}
	}
}
