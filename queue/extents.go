package queue

import (
	"context"

	"github.com/warrenmq/warren/queue/rpc"
)

// Extents calls found with the index and the extent of each stream whose leader answers before ctx ends. All leaders
// are asked at once, so that a stream without a leader does not use up the time of the others. A stream that this node
// leads is not waited for. A runner must not call Extents.
func Extents(ctx context.Context, streams []*Queue, found func(int, Extent)) {
	calls := map[int]*call{}
	for i, q := range streams {
		if st := q.StatsSnapshot(); !st.Proxied {
			found(i, st.Stream)
			continue
		}
		w := &request{kind: rpc.GetStats}
		calls[i] = &call{request: w, done: make(chan callResult, 1), f: func(int64) { w.stats = new(q.stats()) }}
		q.Post(Event{kind: kindCall, call: calls[i]}) // Submit would wait without a limit while the inbox is full
	}
	for i, c := range calls {
		if c.endsBefore(ctx) && c.request.err == nil && c.request.stats != nil {
			found(i, c.request.stats.Stream)
		}
	}
}

// endsBefore reports whether c has ended, or ends before ctx does.
func (c *call) endsBefore(ctx context.Context) bool {
	select {
	case <-c.done:
		return true
	case <-ctx.Done():
		return len(c.done) > 0
	}
}
