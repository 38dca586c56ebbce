package groups

import (
	"testing"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "coordinator")
	for _, s := range []*broker.SystemQueueType{SystemQueue} {
		g.Text("system queue", s.Name, s.PlaceholderType, s.LogKind)
	}
	g.Constants("operations", Join, AwaitJoin, Sync, Heartbeat, Leave, Describe, List, Commit, DeleteOffsets,
		DeleteGroup, Restore, ConsumerHeartbeat, DescribeTransaction, FindTransaction, CompleteTransaction,
		ListTransactions, InitProducer, AddStreams, AddOffsets, EndTransaction, AbortTransaction, Configure)
	g.Constants("states", Empty, Preparing, Completing, Stable, Assigning, Reconciling,
		Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort)
	formats.JSON[Request](g, "request")
	formats.JSON[Response](g, "response")
	formats.JSON[record](g, "record")
}
