package stream

import (
	"testing"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A leader that could read no chunk has begun again at position 0. The size of the stream must not turn negative.
func TestSizeAfterRestartedPositions(t *testing.T) {
	oldest := chunkHeader{5, chunk.Header{Offset: 50, Count: 10, Position: 5000, Size: 1000}}
	for position, want := range map[uint64]int64{6000: 1100, 0: 100} {
		newest := chunkHeader{6, chunk.Header{Offset: 60, Count: 1, Position: position, Size: 100}}
		if got := extentOf(oldest, newest, 6, 60, 61).Bytes; got != want {
			t.Errorf("position %d: %d bytes, want %d", position, got, want)
		}
	}
}
