package stream

import (
	"cmp"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/verified"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

var _ queue.LossSearcher = engine{}

// NewLossSearch implements queue.LossSearcher. A stream stores no idempotency keys, so the search reads all chunks
// since the time of the query.
func (st engine) NewLossSearch(now int64, query *queue.LossQuery) queue.LossSearch {
	w := &st.writer
	if st.host.Log() == nil {
		return func() (int64, error) { return 0, nil }
	}
	if w.losses == nil {
		w.losses = verified.NewLosses()
	}
	f, losses := st.newLossFinder(), w.losses
	return func() (lostAt int64, err error) {
		lostAt = losses.Search(func(cache *verified.Cache) {
			f.cache = cache
			err = f.addLastLoss(now, query.Since, losses)
		})
		return lostAt, err
	}
}

// addLastLoss adds the last lost offset to losses, if its message may have been appended since a time.
func (f *lossFinder) addLastLoss(now, since int64, losses *verified.Losses) error {
	before, _, err := f.withBase.search(1, f.last, func(h *chunk.Header) bool { return h.Time >= since })
	if err == nil && before.seq != 0 && before.Count == 0 { // an empty chunk may hide the time of a loss before it
		at := before.Time
		_, before, err = f.withBase.search(1, before.seq, func(h *chunk.Header) bool { return h.Time >= at })
	}
	if err != nil {
		return err
	}
	from := max(before.End(), losses.End())
	lost, failure := f.lacksOffsets(from, f.next)
	if !lost || failure != nil {
		return failure
	}
	_, after, err := f.withBase.search(before.seq+1, f.last, func(h *chunk.Header) bool {
		if h.Offset <= from || failure != nil {
			return false
		}
		lost, failure = f.lacksOffsets(h.Offset, f.next)
		return !lost
	})
	if err := cmp.Or(err, failure); err != nil {
		return err
	}
	if after.seq == 0 {
		after.Offset = f.next
	}
	// An empty chunk has the time of the last readable message before it. A time in the future is from an earlier
	// leader's clock. New chunks get that time too, so it would not tell their loss from this loss.
	if after.Count == 0 || after.Time > now {
		after.Time = now
	}
	losses.Add(after.Offset-1, after.Time)
	return nil
}
