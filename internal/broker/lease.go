package broker

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/partitions"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A change of definitions is answered only when every node has applied it or has lost its lease, and a node gets a
// lease only after it has applied all earlier changes. So a node with a lease has every queue and binding that a client
// may count on. A node without a lease must not route, even to the queues that it knows: the node may have missed
// further queues.

// ErrRoutesUnknown is the error for a publish on a node without a lease. The error closes only the channel.
var ErrRoutesUnknown error = amqp.TransientErrorf(amqp.ResourceError,
	"message not accepted: this node is cut off from its cluster, and does not know the current routes")

// An outage is a period in which the node does not know the routes. It begins with the first message that needs a
// route.
type outage struct {
	overdue atomic.Bool               // the outage has lasted for quorumTimeout, or the node closes its clients
	ended   atomic.Pointer[time.Time] // of the last outage that was overdue; nil if there was none

	mu          sync.Mutex // guards the fields below
	watched     bool       // watchOutage runs
	deadLetters []func()   // each posts a dead letter that has no record on disk
}

// KnowsRoutes reports whether this node has all definitions that were confirmed to any client before the call. In a
// cluster the call costs one reading of the clock.
func (b *Broker) KnowsRoutes() bool {
	return b.standalone != nil || b.opt.Cluster.Ready() == nil && b.Announcer.Complete()
}

// InOutage reports whether this node does not know the routes, or has only just come back from a long outage. Its
// queues then still lack their leaders, and refuse requests at once.
func (b *Broker) InOutage() bool {
	if !b.KnowsRoutes() || b.outage.overdue.Load() {
		return true
	}
	ended := b.outage.ended.Load()
	return ended != nil && time.Since(*ended) < quorumTimeout
}

// noticeOutage is called after KnowsRoutes has returned false. It makes sure that the watchers of the Alarms are called
// when the outage is overdue, and when the outage has ended. letter is called at the end of the outage, and may be
// nil.
func (b *Broker) noticeOutage(letter func()) {
	o := &b.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	if letter != nil {
		o.deadLetters = append(o.deadLetters, letter)
	}
	if !o.watched {
		o.watched = true
		b.logState.background(b.watchOutage) // ends with the outage, or with Stop
	}
}

func (b *Broker) watchOutage() {
	o := &b.outage
	for began := time.Now(); !b.KnowsRoutes(); {
		unavailable := time.Since(began) >= quorumTimeout || amqp.CodeOf(b.opt.Cluster.Ready()) != 0
		if unavailable && !o.overdue.Swap(true) {
			b.Alarms.Notify()
		}
		if !pulse.Sleep(b.logState.stopped.Done(), quorumPollInterval) {
			return
		}
	}
	o.mu.Lock()
	letters := o.deadLetters
	o.deadLetters, o.watched = nil, false
	if o.overdue.Load() {
		o.ended.Store(new(time.Now()))
	}
	o.overdue.Store(false)
	o.mu.Unlock()
	for _, post := range letters {
		post()
	}
	b.Alarms.Notify()
}

// AwaitRoutes waits until KnowsRoutes is true. It returns ErrRoutesUnknown after some seconds, or at once if the outage
// is overdue or FailPending is called.
func (b *Broker) AwaitRoutes() error {
	if b.KnowsRoutes() {
		return nil
	}
	b.noticeOutage(nil)
	ctx, stop := b.StreamContext()
	defer stop()
	for !b.outage.overdue.Load() && ctx.Err() == nil {
		pulse.Sleep(ctx.Done(), quorumPollInterval)
		if b.KnowsRoutes() {
			return nil
		}
	}
	return ErrRoutesUnknown
}

// checkRoutes is called for the first message after a Flush. The check covers all messages until the next Flush,
// because these messages have already arrived.
func (s *Sender) checkRoutes() error {
	b := s.vhost.broker
	s.current = b.KnowsRoutes()
	if s.current {
		return nil
	}
	b.noticeOutage(nil)
	return ErrRoutesUnknown
}

// Overdue reports whether a message that Route has refused with ErrRoutesUnknown should not wait any longer. A message
// that the known routes lead to a stream waits without a limit, as it does for the stream's leader.
func (s *Sender) Overdue(m *amqp.Message) bool {
	if !s.vhost.broker.outage.overdue.Load() {
		return false
	}
	t := s.vhost.Table()
	x, ok := t.Exchange(amqp.StringView(m.Exchange()))
	if _, err := amqp.ParseRawProperties(m.Header); err != nil || !ok {
		return true
	}
	msg := storedMsg(m)
	s.found = s.router.Route(t, x, &msg, s.found[:0])
	return !slices.ContainsFunc(s.found, func(q *exchange.Queue) bool { return q.Stream })
}

// Touch does the same as queue.Queue.Touch. The caller tells a client that q exists. So Touch first makes sure that
// every node routes to q: the declaration that has created q may not have reached all nodes yet.
func (q *Queue) Touch() (st queue.Stats, ok bool, err error) {
	b := q.vhost.broker
	b.logState.mu.Lock()
	recent := q.number >= b.logState.knownBelow && time.Since(b.logState.newest) < mirror.LeaseGiven
	b.logState.mu.Unlock()
	if recent && q.owner == nil && !b.cutOff() {
		if _, err := propose(b, &barrier{}, nil); err != nil {
			return st, true, err
		}
	}
	if q.IsPartitioned() {
		return partitions.Sum(q.partitioning.ask())
	}
	st, ok, err = q.Queue.Touch()
	if stream, _, _ := q.Successor(); !ok && stream != nil {
		return stream.Touch()
	}
	return st, ok, err
}

// A barrier is the change without any effect. When a barrier is committed, all nodes with a lease have applied all
// earlier changes.
type barrier struct{}

func (*barrier) code(*codec)                 {}
func (*barrier) do(*Broker, changeEnv) error { return nil }
