package queue

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/internal/timewheel"
	"github.com/warrenmq/warren/selector"
)

// A Target is the place to which a queue is rewound. The zero Target is the oldest message that can come again.
type Target struct {
	// Time, unless it is zero, selects the messages that arrived then or later.
	Time time.Time
	// In a subscription, Offset is an offset of the stream. In another queue, Offset counts the retained messages from
	// 0. A negative Offset counts back from the end: -1 is the newest message.
	Offset int64
}

// A Rewound describes the effect of a rewind.
type Rewound struct {
	Messages int    // that come again
	From     uint64 // offset of a subscription's stream from which they do
	Gone     uint64 // messages between the target's offset and From, which the stream no longer has
}

// Rewind makes the settled messages from a target on ready again, at their old places and marked as redelivered.
// Messages that are ready or unacknowledged stay so. Rewind works for a subscription, and for a queue with
// Settings.KeepAcked. With dry nothing changes.
//
// Rewind waits until no crash can undo the change. This node must lead the queue. The error is for the client. After an
// error the messages may come again all the same.
func (q *Queue) Rewind(ctx context.Context, to Target, dry bool) (r Rewound, err error) {
	if sub := q.subscription(); sub != nil {
		return sub.rewind(ctx, to, dry)
	}
	err = q.rewindWith(dry, func(now int64) error {
		s := &q.state
		if !s.retainsAcked() {
			return amqp.Errorf(amqp.PreconditionFailed,
				"%s cannot be rewound: it is no subscription, and has no policy keep-acked", q.Config())
		}
		r.Messages = s.openRetained(now).rewind(now, to, dry, q)
		return nil
	})
	return r, err
}

// rewindWith calls rewind on the runner. Unless dry is set, rewindWith then waits for a snapshot of the queue's
// changelog.
func (q *Queue) rewindWith(dry bool, rewind func(now int64) error) error {
	result := make(chan error, 1)
	if err := q.doAsLeader(func(now int64) {
		if err := rewind(now); err != nil || dry {
			result <- err
			return
		}
		progress := q.state.logState.progress
		progress.RequestSnapshot()
		progress.flushSoon(func(err error) { result <- err })
	}); err != nil {
		return err
	}
	if err := <-result; err != ErrNotLeader {
		return err
	}
	return amqp.Errorf(amqp.InternalError,
		"another node serves %s now, which may lack the rewind: ask again", q.Config())
}

// rewind implements Queue.Rewind for a queue with retained messages, and returns the number of messages.
func (a *retainedMessages) rewind(now int64, to Target, dry bool, q *Queue) int {
	s, ls := a.s, a.s.logState
	keptFrom := func(seq uint64) int { return a.amountFrom(seq).n }
	var from uint64
	if !to.Time.IsZero() {
		from = a.firstSince(to.Time.UnixMilli())
	} else if to.Offset != 0 {
		most := -max(to.Offset, -seqset.Max)
		if to.Offset > 0 {
			most = max(int64(keptFrom(0))-to.Offset, 0)
		}
		from = uint64(sort.Search(int(s.seq)+1, func(seq int) bool { return int64(keptFrom(uint64(seq))) <= most }))
	}
	n := keptFrom(from)
	if dry || n == 0 {
		return n
	}
	var back seqset.Bitmap
	for _, set := range a.sets() {
		back.Include(new(a.take(set, from)), 0)
	}
	first := make([]uint64, len(s.ready.levels)) // by level: lowest number that comes again; 0: there is none
	for from, to := range back.All() {
		if first[0] == 0 && a.levels == nil {
			first[0] = from
		}
		for seq := from; seq <= to && a.levels != nil; seq++ {
			if level, ok := a.levels.Find(seq); ok {
				ls.levels.Put(seq, level)
				if first[level] == 0 {
					first[level] = seq
				}
			}
		}
		a.levels.Clear(from, to)
		ls.maybeDelivered = max(ls.maybeDelivered, to)
	}
	ls.delivered = max(ls.delivered, ls.maybeDelivered)
	for level, seq := range first {
		if seq != 0 {
			s.extendCold(uint8(level), seq)
		}
	}
	s.indexTimes(now, nil)
	s.learnTimes(q)
	return n
}

// extendCold extends the cold part of a level back to message first, after messages from there on have left the
// acknowledged set. Later messages in memory return to the cold part, or they would be delivered out of order.
func (s *state) extendCold(level uint8, first uint64) {
	ls, l := s.logState, &s.ready.levels[level]
	c := s.coldFrom(level, first)
	c.unread()
	c.first, c.last, c.expires, c.detached = min(c.first, first), max(c.last, s.newest()), true, nil
	var later []uint64
	l.walk(c.first, func(it *item) bool {
		later = append(later, it.seq)
		return true
	})
	for _, seq := range slices.Backward(later) {
		it, _ := s.ready.removeFrom(level, seq)
		it.release()
		if ls.levels != nil {
			ls.levels.Put(seq, level)
		}
	}
	// A delivered or delayed message would be read as a ready message. With priorities that holds only for a message
	// that has an entry in levels.
	detach := func(seq uint64) {
		if at, ok := ls.levels.Find(seq); seq >= c.first && (ls.levels == nil || ok && at == level) {
			_, size := ls.log.Count(seq, seq)
			c.detach(seq, int(size))
		}
	}
	for _, d := range s.unacked.all() {
		if d.logged {
			detach(d.seq)
		}
	}
	if r := s.retries; r != nil {
		r.times.Each(func(d timewheel.Timer) { detach(d.Seq) })
		for _, seq := range r.asked {
			detach(seq)
		}
	}
	for seq := range ls.letters {
		detach(seq)
	}
	s.dedup.detachRecords(c, c.first)
	if ls.retained != nil {
		ls.forgetUnwritten(level, max(c.first, ls.failedFrom), min(c.last, ls.failedTo))
	}
	ls.recount(level, c)
	c.persistent = share{c.n, c.bytes}
	s.updateTotals(level)
	s.startOver()
}

// rewind implements Queue.Rewind.
func (sub *subscription) rewind(ctx context.Context, to Target, dry bool) (r Rewound, err error) {
	q := sub.q
	stream := sub.upstream()
	if stream == nil {
		return r, sub.errUnattached()
	}
	start := AtOffset(uint64(to.Offset))
	if !to.Time.IsZero() {
		start = AtTime(to.Time)
	} else if to.Offset < 0 {
		next, err := stream.Offset(Start{})
		if err != nil {
			return r, err
		}
		start = AtOffset(uint64(max(int64(next)+to.Offset, 0)))
	}
	r.From, err = stream.Offset(start)
	if err != nil {
		return r, err
	}
	var back seqset.Bitmap
	var only *selector.Selector
	err = q.rewindWith(dry, func(int64) error {
		s, v := &q.state, sub.log
		if v == nil || !v.attached {
			return sub.errUnattached()
		}
		s.logState.flushSettled()
		r.From, only = min(max(r.From, v.first), v.tail.State().Next), s.set.Selector
		back.Include(&v.settled, r.From+1)
		if !dry {
			sub.unsettle(&back)
		}
		return nil
	})
	if to.Offset > 0 {
		r.Gone = r.From - min(r.From, start.Offset)
	}
	r.Messages = back.Count(0, seqset.Max)
	if err == nil && only != nil && r.Messages > 0 {
		r.Messages, err = countSelected(ctx, stream, &back, only)
	}
	return r, err
}

// countSelected returns how many messages of a stream with their numbers in set a selector selects.
func countSelected(
	ctx context.Context, stream Upstream, set *seqset.Bitmap, sel *selector.Selector,
) (n int, err error) {
	var header []byte
	err = stream.Scan(ctx, AtOffset(set.Next(0, true)-1), func(r *Record) bool {
		next := set.Next(r.Offset+1, true)
		if next == r.Offset+1 {
			header = amqp.AppendHeaderWith(header[:0], r.Message.Header, OffsetHeader, int64(r.Offset))
			result, _ := sel.Evaluate(&selector.Message{Address: r.Message.Address, Header: header}, selector.MaxSteps)
			if result != selector.Rejected {
				n++
			}
		}
		return next != seqset.None
	})
	return n, err
}
