package inspect

import (
	"cmp"
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// Purge drops the ready messages of q from c on that match f, in batches, and advances c. It returns when all is done,
// when a time limit has passed, or when ctx ends; end reports that nothing is left to do. The removal of the n messages
// is durable, even if there is an error. After an error c must not be used again. The queue must be led by this node.
func Purge(
	ctx context.Context, a broker.Access, q *broker.Queue, c *Cursor, f *Filter,
) (n int, end bool, err error) {
	if err := a.MayBrowse(q); err != nil {
		return 0, false, err
	}
	if q.IsStream() {
		return 0, false, amqp.Errorf(amqp.PreconditionFailed,
			"%s is a stream, whose messages only retention removes", q.Config())
	}
	var batch []queue.Found
	var bytes int
	var failure error
	flush := func() bool {
		var some int
		some, failure = q.Discard(batch)
		if failure == nil {
			n += some
		}
		queue.ReleaseFound(batch)
		batch, bytes = batch[:0], 0
		return failure == nil
	}
	end, err = c.search(ctx, a, q, f, searchCount, time.Now().Add(searchTime), func(h *hit) bool {
		h.Message.Retain(1)
		batch = append(batch, h.Found)
		bytes += h.Message.Footprint()
		return len(batch) < batchCount && bytes < batchBytes || flush()
	})
	if len(batch) > 0 {
		flush()
	}
	err = cmp.Or(failure, err)
	return n, end && err == nil, err
}
