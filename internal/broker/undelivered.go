package broker

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// undelivered counts the dead letters of a queue, or the delayed messages of an exchange, that this node has dropped.
// It also limits the warnings about these messages.
type undelivered struct {
	dropped  atomic.Int64
	warnings lograte.Limiter[string] // by text and cause
}

// A forwardSource is where a dead letter or a delayed message comes from.
type forwardSource struct {
	vhost    *VHost
	queue    *queue.Queue // nil for a delayed message
	exchange string       // that routes the message
}

// undelivered returns the record of the source, and creates the record if necessary.
func (s forwardSource) undelivered() *undelivered {
	var q *Queue
	t := s.vhost.Table()
	if s.queue == nil {
		if x, ok := t.Exchange(s.exchange); ok {
			q = systemQueueOf(x)
		}
	} else if listed, ok := t.Queue(s.queue.Config().Name); ok {
		q = cmp.Or(s.vhost.listed(s.queue), QueueOf(listed)) // the first may be a partition
	}
	if q == nil {
		return &s.vhost.undelivered
	}
	if q.undelivered.Load() == nil {
		q.undelivered.CompareAndSwap(nil, new(undelivered))
	}
	return q.undelivered.Load()
}

// reportDropped counts and logs a message that is lost for the queue to, or that has no destination if to is nil.
func (s forwardSource) reportDropped(cause queue.Cause, to *Queue) {
	field, text := stats.DeadLettersDropped, "dead letters dropped"
	if s.queue == nil {
		field, text = stats.DelayedDropped, "delayed messages dropped"
	}
	s.vhost.broker.Totals.Count(field, 1)
	u := s.undelivered()
	s.warn(u, text, cause, to, "total", u.dropped.Add(1))
}

// reportWaiting is like reportDropped, for a message that its source keeps and sends again.
func (s forwardSource) reportWaiting(cause queue.Cause, to *Queue) {
	text := "dead letters wait in their queue"
	if s.queue == nil {
		text = "delayed messages wait in their exchange"
	}
	s.warn(s.undelivered(), text, cause, to)
}

// warn logs a warning, unless the source has logged a warning with the same text and cause within lograte.Interval.
func (s forwardSource) warn(u *undelivered, text string, cause queue.Cause, to *Queue, more ...any) {
	skipped, ok := u.warnings.Allow(text + cause.String())
	if !ok {
		return
	}
	list := []any{"vhost", s.vhost.Name}
	if s.queue != nil {
		list = append(list, "queue", s.queue.Config().Name)
	}
	list = append(list, "exchange", s.exchange, "cause", cause.String())
	if to != nil {
		list = append(list, "target", to.Config().Name)
	}
	s.vhost.broker.opt.Log.Warn(text, slices.Concat(list, more, skipped)...)
}

// DeadLettersDropped returns how many dead letters of q this node has dropped since its start. A letter counts if it
// had no destination, or if one of its destinations did not get it.
func (q *Queue) DeadLettersDropped() int64 { return q.undelivered.Load().droppedSoFar() }

// ShowsDeadLetters reports whether the figures about q's dead letters are of interest: q has a dead-letter exchange, or
// has had one before. letters are the statistics of q.
func (q *Queue) ShowsDeadLetters(letters *queue.DeadLetterStats) bool {
	_, _, has := q.Resolved().DeadLetterTarget()
	return has || letters.Waiting > 0 || q.DeadLettersDropped() > 0
}

// DelayedDropped is like Queue.DeadLettersDropped, for the due messages of an x-delayed-message exchange. ok is false
// for exchanges of other types.
func (v *VHost) DelayedDropped(name string) (n int64, ok bool) {
	x, _ := v.Table().Exchange(name)
	if x == nil || !delays(&x.Spec) {
		return 0, false
	}
	return systemQueueOf(x).undelivered.Load().droppedSoFar(), true
}

// droppedSoFar returns the count. u may be nil.
func (u *undelivered) droppedSoFar() int64 {
	if u == nil {
		return 0
	}
	return u.dropped.Load()
}
