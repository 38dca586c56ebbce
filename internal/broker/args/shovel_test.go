package args

import (
	"testing"

	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// Package parameter cannot import this package, so it has its own list of the arguments for a shovel's queues.
func TestShovelsAcceptAllArguments(t *testing.T) {
	names := []string{startArg, Selector, "x-stream-filter-size-bytes"} // these are not among queueArguments
	for _, a := range queueArguments {
		names = append(names, a.name)
	}
	for _, name := range names {
		args := map[string]any{name: "any value"}
		err := parameter.Check("shovel", "s", map[string]any{
			"src-uri": "amqp://", "src-queue": "in", "src-queue-args": args,
			"dest-uri": "amqp://", "dest-queue": "out", "dest-queue-args": args,
		})
		if err != nil {
			t.Errorf("add %s to queueArguments in internal/definitions/parameter/shovel.go: %q", name, err)
		}
	}
}
