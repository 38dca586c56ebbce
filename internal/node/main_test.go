package node

import (
	"os"
	"testing"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
)

// No goroutine outlives the tests: Close waits for all that a node has started.
func TestMain(m *testing.M) {
	if dir := os.Getenv(runNode); dir != "" {
		beVictim(dir)
	}
	if dir := os.Getenv(runChanges); dir != "" {
		beChanger(dir)
	}
	if dir := os.Getenv(runCommits); dir != "" {
		beCommitter(dir)
	}
	wait.RaiseParallelism()
	leak.Main(m)
}
