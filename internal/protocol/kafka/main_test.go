package kafka_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
)

// All readers and writers must have ended when the tests end.
func TestMain(m *testing.M) {
	wait.RaiseParallelism()
	leak.Main(m)
}
