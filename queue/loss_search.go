package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/dedup"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/internal/verified"
)

// A logVerifier reads the committed records of one leadership, for a goroutine other than the runner.
type logVerifier struct {
	q     *Queue
	ls    *logState
	cache *verified.Cache
}

// verify calls unreadable for each unreadable record in ranges. If that function returns true, the cache may skip the
// record from now on. Short ranges share their reads, and bypass the cache.
func (v logVerifier) verify(ranges seqset.Ranges, unreadable func(seq uint64) (skip bool)) (err error) {
	const shortRange = 64
	check := func(read readFunc, r seqset.Range) bool {
		skip := true
		err = cmp.Or(err, eachRecord(v.onRunner(read), r.From, r.To, func(rec *store.Message) {
			if rec.Err != nil && !unreadable(rec.Seq) {
				skip = false
			}
		}))
		return skip && err == nil
	}
	readRange := func(from, to uint64, maxBytes int, done func([]store.Message, error)) {
		v.ls.log.Read(from, to, maxBytes, done)
	}
	var short []uint64
	for _, r := range ranges {
		if r.To-r.From >= shortRange {
			v.cache.Intact(r, func(part seqset.Range) bool { return check(readRange, part) })
			continue
		}
		for seq := r.From; seq <= r.To; seq++ {
			short = append(short, seq)
		}
	}
	for seqs := range slices.Chunk(short, fetchMax) {
		check(func(from, _ uint64, maxBytes int, done func([]store.Message, error)) {
			next, _ := slices.BinarySearch(seqs, from)
			v.ls.log.ReadEach(seqs[next:], maxBytes, done)
		}, seqset.Range{From: seqs[0], To: seqs[len(seqs)-1]})
	}
	return err
}

// onRunner returns a function that makes the runner call read, as long as the leadership lasts.
func (v logVerifier) onRunner(read readFunc) readFunc {
	return func(from, to uint64, maxBytes int, done func([]store.Message, error)) {
		v.q.post(atOnce, func(int64) {
			if s := &v.q.state; s.logState == v.ls && !s.closed() {
				read(from, to, maxBytes, done)
			} else {
				done(nil, ErrNotLeader)
			}
		}, nil)
	}
}

var _ LossSearcher = classic{}

// NewLossSearch implements LossSearcher. The queue knows the positions of the last dedup.KeyWindow keys. Any other
// message may be anywhere in the log.
func (c classic) NewLossSearch(now int64, query *LossQuery) LossSearch {
	q, s := c.q, &c.q.state
	var ranges seqset.Ranges
	for _, id := range query.IDs {
		at := seqset.Range{From: 1, To: s.seq}
		if s.dedup != nil {
			at = cmp.Or(s.dedup.LocateKey(now, query.Scope, id), at)
		}
		if stored := s.storedPart(at); stored.To != 0 {
			ranges = ranges.With(stored.From, stored.To)
		}
	}
	return q.searchLog(ranges, func() *dedup.Store {
		if s.dedup == nil {
			return nil
		}
		return s.dedup.Store
	})
}

// NewLossSearch returns a search of all records up to the committed number last. The runner calls ids for the store in
// which the engine calls MarkLoss when it settles a lost message. That store may be nil.
func (l ManagedLog) NewLossSearch(last uint64, ids func() *dedup.Store) LossSearch {
	if last == 0 {
		return l.q.searchLog(nil, ids)
	}
	return l.q.searchLog(seqset.Ranges{{From: 1, To: last}}, ids)
}

// searchLog returns a search of some committed records. The search looks for the mark of a loss only after its reads,
// because the queue may settle a lost message meanwhile.
func (q *Queue) searchLog(ranges seqset.Ranges, ids func() *dedup.Store) LossSearch {
	ls := q.state.logState
	if ls == nil {
		return func() (int64, error) { return 0, nil }
	}
	if ls.losses == nil {
		ls.losses = verified.NewLosses()
	}
	losses := ls.losses
	return func() (lostAt int64, err error) {
		lostAt = losses.Search(func(cache *verified.Cache) {
			err = logVerifier{q, ls, cache}.verify(ranges, func(seq uint64) bool {
				losses.Add(seq, clock.Millis())
				return true
			})
		})
		q.do(atOnce, func(now int64) {
			if q.state.logState != ls || q.state.closed() {
				err = ErrNotLeader
			} else if st := ids(); st != nil {
				lostAt = max(lostAt, st.RecentLoss(now))
			}
		})
		return lostAt, err
	}
}
