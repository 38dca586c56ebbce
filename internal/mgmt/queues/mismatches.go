package queues

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// The columns about declarations that differ from their queue. They are Warren's own.
const (
	mismatchCount   = "declare_mismatches"
	mismatchDetails = "declare_mismatch_details"
)

// writeMismatches writes these columns for the clients of all nodes, if there has been such a declaration. peers are
// the other nodes' objects for the queue.
func writeMismatches(r *rest.Request, e *view.Encoder, q *broker.Queue, peers []map[string]any) {
	total, recent := q.Mismatches()
	var details []any
	for _, m := range recent {
		row := map[string]any{
			"argument": m.Argument, "declared": m.Declared, "current": m.Current, "accepted": m.Accepted,
			"count": m.Count, "first_at": m.First.UnixMilli(), "last_at": m.Last.UnixMilli(), "node": r.Node(),
		}
		if r.CanSeeClientsOf(m.User) {
			row["user"], row["connection_name"], row["client_name"] = m.User, m.Connection, m.Client
		}
		details = append(details, row)
	}
	for _, theirs := range peers {
		n, _ := theirs[mismatchCount].(int64)
		rows, _ := theirs[mismatchDetails].([]any)
		total, details = total+n, append(details, rows...)
	}
	lastAt := func(detail any) int64 {
		row, _ := detail.(map[string]any)
		at, _ := row["last_at"].(int64)
		return at
	}
	slices.SortStableFunc(details, func(a, b any) int { return cmp.Compare(lastAt(b), lastAt(a)) })
	if total > 0 {
		e.Int(mismatchCount, total)
	}
	if len(details) > 0 {
		e.Value(mismatchDetails, details)
	}
}
