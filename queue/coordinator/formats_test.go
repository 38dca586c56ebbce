package coordinator

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "coordinator")
	g.Constants("operations", Join, AwaitJoin, Sync, Heartbeat, Leave, Describe, List, Commit, DeleteOffsets,
		DeleteGroup, Restore)
	g.Constants("states", Empty, Preparing, Completing, Stable)
	formats.JSON[Request](g, "request")
	formats.JSON[Response](g, "response")
	formats.JSON[record](g, "record")
}
