package node

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	api "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/wait"
)

var asCompacted = client.Table{
	"x-queue-type": "stream", "x-compact": true, "x-topic-config": client.Table{"max.compaction.lag.ms": "50"},
}

// awaitCompaction waits until a compaction that begins after the call has truncated the log on n. It publishes body.
func awaitCompaction(t *testing.T, n *Node, stream, body string) {
	t.Helper()
	v, err := n.broker.VHost("/")
	must(t, err)
	log := n.store.Queue(v.LogsOf(stream)[0])
	next := log.Last() + 1
	deposit(t, n, stream, asCompacted, body)
	wait.Until(t, "the stream is compacted", func() bool {
		left, _ := log.Count(next, next)
		return left == 0
	})
}

// A message of the default exchange has no key, whichever name its stream had.
func TestCompactionOfARenamedStream(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "old", asCompacted, "a", "b")
	rename := api.Request{Method: "PATCH", Path: "/queues/%2F/old", In: strings.NewReader(`{"name": "new"}`)}
	must(t, operator(t, n).Do(t.Context(), rename))
	deposit(t, n, "old", asCompacted, "c") // by the alias
	awaitCompaction(t, n, "new", "d")
	holds(t, n, "new", "a", "b", "c", "d")
}
