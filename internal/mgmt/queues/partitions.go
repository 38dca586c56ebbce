package queues

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// The API shows a partitioned queue as one queue. The leader of each partition writes its columns, and the node that
// has got the request adds them up. So a new column of queues is summed without further code.

// fetchPartitions is fetchQueues for the partitions of all partitioned queues in list.
func fetchPartitions(r *rest.Request, list ...*broker.Queue) map[uint64][]byte {
	var parts []*broker.Queue
	for _, q := range list {
		parts = append(parts, q.Partitions()...)
	}
	if parts == nil {
		return nil
	}
	return fetchQueues(r, parts, "")
}

// partitionColumns are the leader's columns that are also shown for each partition.
var partitionColumns = []string{
	"messages", "messages_ready", "messages_unacknowledged", "message_bytes", "oldest_message_age",
	"offset", "lag", "skipped",
}

// writePartitioned is writeQueue for a partitioned queue. fetched is the result of fetchPartitions. The totals are left
// out if the leader of a partition does not answer, like the columns of any queue whose leader does not answer.
func writePartitioned(r *rest.Request, e *view.Encoder, q *broker.Queue, fetched map[uint64][]byte) {
	writeDefinition(r, e, q)
	parts := q.Partitions()
	rows := make([]map[string]any, len(parts))
	for i, part := range parts {
		rows[i] = leaderColumns(r, part, fetched[part.Number()])
	}
	for i, part := range view.Objects(e, "partitions", parts) { // Warren's own
		e.Int("partition", int64(i))
		if of := part.Config().Subscribed; of != nil {
			e.String("stream", of.Stream)
		}
		writePartition(e, r.Copies(part), rows[i])
	}
	if q.Config().Subscribed != nil {
		writeSource(r, e, q, takeProgress(rows))
	}
	total := map[string]any{}
	for _, row := range rows {
		if len(row) == 0 {
			return
		}
		addColumns(total, row)
	}
	if slices.ContainsFunc(rows, func(row map[string]any) bool { return row["idle_since"] == nil }) {
		delete(total, "idle_since")
	}
	e.Members(total)
}

// writePartition writes the nodes of a partition, and some columns of its leader.
func writePartition(e *view.Encoder, at rest.Copies, row map[string]any) {
	e.String("node", at.Home())
	e.String("state", at.State())
	e.String("leader", at.Leader)
	e.Strings("members", at.Members())
	e.Strings("online", at.Online())
	e.Int("mirrors_behind", int64(max(len(at.Mirrors)-len(at.Running(at.InSync)), 0)))
	for _, name := range partitionColumns {
		if v, ok := row[name]; ok {
			e.Value(name, v)
		}
	}
}

// leaderColumns returns the columns of a partition: those from another node, or else this node's if it leads.
func leaderColumns(r *rest.Request, part *broker.Queue, fetched []byte) map[string]any {
	if fetched == nil {
		var own bytes.Buffer
		view.WriteObject(&own, new(view.Query), func(e *view.Encoder) { writeLeaderColumns(r, e, part) }) // cannot fail
		fetched = own.Bytes()
	}
	v, _ := term.Parse(fetched)
	row, _ := v.(map[string]any)
	return row
}

// addColumns adds the columns of a partition to total, which takes over their objects and arrays.
func addColumns(total, row map[string]any) {
	for name, v := range row {
		total[name] = combine(name, total[name], v)
	}
}

// combine returns the value of a column for two partitions together. Either value may be nil.
func combine(name string, a, b any) any {
	switch {
	case a == nil:
		return b
	case b == nil, name == "message_group", name == "timestamp":
		return a
	case name == "consumers", name == "oldest_message_age", name == "consumer_capacity", name == "consumer_utilisation":
		return slices.MaxFunc([]any{a, b}, compareNumbers)
	case name == "head_message_timestamp":
		return slices.MinFunc([]any{a, b}, compareNumbers)
	}
	switch a := a.(type) {
	case int64, float64:
		return rest.AddJSON(a, b)
	case map[string]any:
		b, _ := b.(map[string]any)
		addColumns(a, b)
	case []any: // samples, for the same times unless an interval has just ended
		b, _ := b.([]any)
		for i := range min(len(a), len(b)) {
			a[i] = combine("", a[i], b[i])
		}
	case string:
		if b, _ := b.(string); name == "idle_since" {
			return max(a, b)
		}
	}
	return a
}

func compareNumbers(a, b any) int { return cmp.Compare(asFloat(a), asFloat(b)) }

func asFloat(v any) float64 {
	if n, whole := v.(int64); whole {
		return float64(n)
	}
	f, _ := v.(float64)
	return f
}
