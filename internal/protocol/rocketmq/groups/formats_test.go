package groups

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "rocketmq")
	g.Text("system queue", SystemQueue.Name, SystemQueue.PlaceholderType, SystemQueue.LogKind)
	g.Text("header of a producer group", ProducerGroupHeader)
	g.Constants("questions", Join, Renew, Leave, ListMembers, FindSubscription, FindOffset, RenewLocks, Unlock)
	g.Constants("writes", Commit, Reset, Restore, Lock, Delete)
	g.Constants("codes", OK, Unavailable, NotFound, NoRoom, InUse, Replaced, Recovering)
	formats.JSON[Request](g, "request")
	formats.JSON[Response](g, "response")
	formats.JSON[record](g, "record")
}
