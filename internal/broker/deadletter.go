package broker

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
)

// routers are for goroutines that rarely route messages, such as a queue's runner with its dead letters.
var routers = sync.Pool{New: func() any { return new(exchange.Router) }}

// DeadLetter implements queue.Owner. It publishes the message to the dead-letter exchange, if there is one. It skips
// the queues in which the message would cycle endlessly.
//
// A queue may drop messages while it pauses or steps down, when this node does not know the routes. The queue then
// sends the dead letter again later. If the queue cannot do that, the broker keeps the dead letter until the routes are
// known.
func (v *VHost) DeadLetter(q *queue.Queue, d *queue.Dropped) {
	switch {
	case v.broker.KnowsRoutes():
		v.deadLetter(q, d)
	case d.Arrived != nil:
		forwardSource{v, q, d.Settings.DLX}.reportWaiting(queue.Unavailable, nil)
		d.Arrived(false)
	default:
		settings := *d.Settings
		kept := queue.Dropped{Message: d.Message.Clone(), Reason: d.Reason, Settings: &settings}
		v.broker.noticeOutage(func() {
			v.DeadLetter(q, &kept)
			kept.Message.Release(1)
		})
	}
}

func (v *VHost) deadLetter(q *queue.Queue, d *queue.Dropped) {
	waits := v.copiesWait() && d.Keep()
	w := &forwarding{left: 1, from: d.From, attempt: d.Attempt, source: forwardSource{v, q, d.Settings.DLX}}
	w.copiesWait, w.kept = waits, q.Config().Subscribed != nil
	w.atLeastOnce = d.Settings.AtLeastOnce && d.Attempt != nil
	if arrived := d.Arrived; arrived != nil {
		v.broker.deadLetters.Add(1)
		w.done = func(ok bool) {
			arrived(ok)
			v.broker.deadLetters.Add(-1)
		}
	}
	defer w.answered()
	if _, ok := v.Table().Exchange(d.Settings.DLX); !d.Settings.DeadLetter || !ok && w.remaining() == "" {
		w.fail(queue.NoExchange, nil)
		return
	}
	l, err := d.Letter(q.Config().Name, time.Now())
	if err != nil {
		w.fail(queue.Invalid, nil)
		return
	}
	// A message in a stream is in its subscriptions too, so a cycle may lead through a subscription.
	diedIn := func(q *Queue) bool { return l.Cycles(q.Config().Name) }
	cycles := func(q *Queue) bool { return diedIn(q) || slices.ContainsFunc(q.Subscriptions(), diedIn) }
	v.post(d.Settings.DLX, l.Message, l.Key, l.Extra, cycles, w)
	l.Message.Release(1)
	d.Pause = v.letterPause(w.posted)
}

// post routes m and adds it to the inboxes of the resulting queues, except those for which skip returns true. It does
// not block. A message that some queues already have is not routed again, and goes only to the queues that lack it.
func (v *VHost) post(
	name string, m *amqp.Message, key string, extra []string, skip func(*Queue) bool, w *forwarding,
) (routed bool) {
	t := v.Table()
	if remaining := w.remaining(); remaining != "" {
		w.send(m, namedQueues(t, remaining, func() []*exchange.Queue { return destinations(t, name, m, key, extra) }))
		return true
	}
	x, ok := t.Exchange(name)
	if !ok {
		w.fail(queue.NoExchange, nil)
		return false
	}
	f, err := amqp.ParseRawProperties(m.Header)
	if err == nil {
		err = m.CheckHeader()
	}
	if err != nil {
		if w == nil {
			v.broker.opt.Log.Error("message dropped on its way to an exchange",
				"exchange", name, "vhost", v.Name, "error", err)
		}
		w.fail(queue.Invalid, nil)
		return false
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	msg := exchange.NewMsg(m, f, key, extra)
	// A deduplicating exchange would repeat a message without an id to all its queues when one queue fails.
	msg.Deduplicate = w != nil && w.published && m.Features&amqp.Deduplicated != 0
	found := r.Route(t, x, msg, nil)
	cause := queue.NoRoute
	if skip != nil && len(found) > 0 {
		cause = queue.Cycle
		found = slices.DeleteFunc(found, func(q *exchange.Queue) bool { return skip(QueueOf(q)) })
	}
	if w == nil || w.attempt == nil || !w.attempt.Again {
		v.recordForwarded(r, x, m, found)
	}
	further := len(found) - 1
	if w != nil && w.kept {
		further++
	}
	// A system queue waits too, and a deduplicating exchange would keep the letters in memory meanwhile.
	if w != nil && w.copiesWait && (further > 0 || len(found) == 1 && QueueOf(found[0]).IsSystem()) {
		w.fail(queue.Unavailable, nil)
		return false
	}
	v.copies.Charge(m.Footprint(), further)
	if len(found) == 0 {
		w.fail(cause, nil)
	}
	w.send(m, found)
	return len(found) > 0
}

// destinations returns the queues to which an exchange routes m; nil if m cannot be routed. It has no side effects.
func destinations(t *exchange.Table, name string, m *amqp.Message, key string, extra []string) []*exchange.Queue {
	x, ok := t.Exchange(name)
	f, err := amqp.ParseRawProperties(m.Header)
	if !ok || err != nil {
		return nil
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	return r.Route(t, x, exchange.NewMsg(m, f, key, extra), nil)
}

// recordForwarded updates histories and traces after r has routed a message that no client is publishing.
func (v *VHost) recordForwarded(r *exchange.Router, x *exchange.Exchange, m *amqp.Message, found []*exchange.Queue) {
	v.warnOfRoute(r)
	v.offer(m, found)
	if len(r.History) > 0 {
		v.history.Store(r.History, m)
	}
	if id := m.Trace(); id != "" {
		v.RecordStep(id, m, routedTo(trace.Routed, x.Name, string(m.RoutingKey()), found))
	}
}

// reused is for queue.OwnerOptions.
func (v *VHost) reused(q *queue.Queue, from uint64) {
	cfg := q.Config()
	v.broker.opt.Log.Warn("subscription goes back: its stream has lost messages and reused their offsets",
		"vhost", v.Name, "queue", cfg.Name, "stream", cfg.Subscribed.Stream, "offset", from)
}

// Skipped implements stream.Owner.
func (v *VHost) Skipped(q *queue.Queue, from, to uint64) {
	v.broker.opt.Incidents.Record(integrity.Incident{
		Kind: integrity.Lost, VHost: v.Name, Queue: q.Config().Name,
		Messages: int64(to - from), Offsets: &integrity.Range{First: from, Last: to - 1},
		// At the start, the range includes what retention has removed. At the end, it is the size of a full chunk.
		Inexact: from == 0 || to-from >= math.MaxUint16,
		Cause:   "unreadable on all nodes",
	})
}

// Lost implements queue.Owner.
func (v *VHost) Lost(q *queue.Queue, n int, exact bool) {
	logs.ReportUnreadable(v.broker.opt.Incidents, integrity.Subject{VHost: v.Name, Queue: q.Config().Name}, n, exact)
}
