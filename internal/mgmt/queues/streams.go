package queues

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// writeStream writes the columns that only a stream has. This node leads the stream.
func writeStream(r *rest.Request, e *view.Encoder, q *broker.Queue, st *queue.Stats) {
	e.Int("memory", queueOverhead)
	e.Int("segments", q.Resolved().Segments(st))
	if e.Object("readers") {
		readers := countReaders(r, q, st)
		for _, node := range slices.Sorted(maps.Keys(readers)) {
			e.Int(node, int64(readers[node]))
		}
		e.End()
	}
	if !e.Object("stream") { // Warren's own
		return
	}
	x := &st.Stream
	ifAny := func(name string, v int64) {
		if x.First == x.Next {
			e.Null(name)
		} else {
			e.Int(name, v)
		}
	}
	ifAny("first_offset", int64(x.First))
	ifAny("last_offset", int64(x.Next)-1)
	e.Int("next_offset", int64(x.Next))
	e.Int("bytes", x.Bytes)
	ifAny("first_timestamp", x.Oldest)
	ifAny("last_timestamp", x.Newest)
	e.Int("overtaken", int64(st.Counters.Overtaken))
	e.Int("skipped", int64(st.Counters.Skipped))
	e.End()
}

// countReaders returns the number of a stream's consumers on each running member, and on each other node with
// consumers.
func countReaders(r *rest.Request, q *broker.Queue, st *queue.Stats) map[string]int {
	at, all := r.Copies(q), map[string]int{}
	for _, node := range at.Online() {
		all[node] = 0
	}
	if st.Consumers > 0 {
		here, others := q.AsStream().Readers()
		maps.Copy(all, others)
		all[r.Node()] = here
	}
	return all
}

// writeStreamMirrors writes how far each mirror of a stream has got, if this node leads the stream. These members are
// Warren's own.
func writeStreamMirrors(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	st := q.StatsSnapshot()
	if st.Proxied {
		return
	}
	e.Int("leader_epoch", int64(r.Copies(q).Epoch))
	c := r.Cluster()
	if c == nil {
		return
	}
	writeMirrorDetails(e, c.MirrorPositions(q.Number()), func(last uint64) {
		if next, err := q.AsStream().OffsetAfter(last, &st.Stream); err == nil {
			e.Int("messages_behind", int64(st.Stream.Next-next))
			e.Int("next_offset", int64(next))
		}
	})
}
