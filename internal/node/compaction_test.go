package node

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	api "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/bubble"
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
		written := log.Last() > next
		left, _ := log.Count(next, next+1) // one of the two records may be a mirrored log's mark, which stays
		return written && left < 2
	})
}

// A message of the default exchange has no key, whichever name its stream had.
func TestCompactionOfARenamedStream(t *testing.T) { bubble.Run(t, testCompactionOfARenamedStream) }

func testCompactionOfARenamedStream(t *testing.T) {
	n := start(t, settings(t))
	deposit(t, n, "old", asCompacted, "a", "b")
	rename := api.Request{Method: "PATCH", Path: "/queues/%2F/old", In: strings.NewReader(`{"name": "new"}`)}
	must(t, operator(t, n).Do(t.Context(), rename))
	deposit(t, n, "old", asCompacted, "c") // by the alias
	awaitCompaction(t, n, "new", "d")
	holds(t, n, "new", "a", "b", "c", "d")
}

// A manifest lists its prefix chunks by their indexes, which the marks of a mirrored log shift.
func TestQuarantineOfACompactedStream(t *testing.T) {
	bubble.Run(t, testQuarantineOfACompactedStream)
}

func testQuarantineOfACompactedStream(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3)
	deposit(t, nodes[0], "prices", asCompacted, "a")
	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	number, m := v.LogsOf("prices")[0], nodes[0].member.Load()
	for range 3 {
		next := map[bool]string{false: "1@test", true: "2@test"}[m.Leader(number) == "1@test"]
		wait.Until(t, "another node leads, and writes a mark", func() bool {
			return m.MoveLeader(t.Context(), number, next) == nil && m.Leader(number) == next
		})
		deposit(t, nodes[0], "prices", asCompacted, "b")
	}
	awaitCompaction(t, nodes[0], "prices", "c")
	s := withoutDefinitions(t, nodes[0], false)
	quarantines(t, s.Node, "stream prices 5")
	deposit(t, s.Node, "prices", asCompacted)
	must(t, restore(t, s.Node, "stream", ""))
	holds(t, s.Node, "prices", "a", "b", "b", "b", "c")
}
