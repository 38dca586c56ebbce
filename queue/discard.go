package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
)

// Discard drops messages that Browse has found, as Purge does. The result counts the messages that were still ready.
// Discard waits until no crash can bring the messages back. After an error the messages may come back. list must be in
// order, and the caller keeps its references. This node must lead the queue.
func (q *Queue) Discard(list []Found) (n int, err error) {
	safe := make(chan error, 1)
	err = q.doAsLeader(func(now int64) {
		for i, l := range q.state.reserve(now, list) {
			if l.Handle != (Handle{}) {
				q.owner.TraceStep(q, list[i].Message, trace.Purged)
				q.state.settle(now, l.Handle, moved, nil) // this verdict has no effects
				n++
			}
		}
		q.state.sync(func(err error) { safe <- err })
	})
	if err != nil {
		return 0, err
	}
	err = <-safe
	if err == ErrNotLeader {
		err = amqp.Errorf(amqp.InternalError, "another node serves %s now: ask again", q.Config())
	}
	return n, err
}
