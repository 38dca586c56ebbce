package broker

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// The QoS 2 publishes of lasting MQTT sessions pass one system queue per vhost, which remembers their packet ids: see
// package system. Backups and the quarantine treat that queue as a second queue of transactions.

// ExactlyOnce is the name of the internal exchange that holds these publishes.
const ExactlyOnce = "amq.mqtt.qos2"

var onceSpec = exchange.Spec{Name: ExactlyOnce, Type: exchange.TransactionsType, Durable: true, Internal: true}

// A OnceSender publishes for one connection of a lasting MQTT session, through a Sender. Each request is answered once.
// A refusal with queue.TooMany means that the request has no effect. So does queue.Unknown, for the
// release of an id that is not in use. After any other refusal the effect is unknown.
type OnceSender struct {
	sender  *Sender
	session *Queue
	since   time.Time
	as      *system.Connection
	queue   *Queue // the vhost's; nil until the connection is attached
	failed  bool   // the connection could not attach. All requests fail, so that none overtakes the first

	inOrder bool         // no publish may overtake a refused one
	doubts  atomic.Int32 // with inOrder: the probes that are unanswered or refused
}

// NewOnceSender returns the OnceSender of a connection that was accepted at since. session is the session's durable
// queue. With inOrder, all publishes after a refused one are refused too.
func (s *Sender) NewOnceSender(session *Queue, since time.Time, inOrder bool) *OnceSender {
	as := system.NewConnection(s.access.OwnerName(), session.number)
	return &OnceSender{sender: s, session: session, since: since, as: as, inOrder: inOrder}
}

// Publish is Sender.Publish for a message with a packet id. from gets the given number of answers under p.Number: one,
// or none for a message without a queue. p.From must be nil. A full vhost is no error: from gets a refusal.
//
// Publish checks the length limits of the message's queues, and refuses the message for all queues or none. As with
// CommitAtomically, messages that are on their way can exceed a limit.
func (o *OnceSender) Publish(
	p *Publishing, id uint16, from queue.RefusalHandler,
) (answers int, routed bool, err error) {
	s := o.sender
	switch err := s.Route(p); {
	case err == ErrVHostFull:
		return 1, true, o.probe(p, id, from)
	case err != nil:
		return 0, false, err
	case p.part.isTransactional():
		return 0, false, errTransactionalOnce
	case len(p.Queues) == 0: // a repetition may still find a queue, and is then the only copy
		return 0, s.Send(p), nil
	}
	if err := checkRoutedLater(p.Message, p.keys); err != nil {
		return 0, false, err
	}
	if o.doubts.Load() > 0 || !s.takeRoom(p.Message, p.Queues) {
		return 1, true, o.probe(p, id, from)
	}
	return 1, true, o.request(o.as.Publish(p.Message, id), from, p.Number)
}

// probe asks for p to be confirmed if it is a repetition, and to be refused otherwise.
func (o *OnceSender) probe(p *Publishing, id uint16, from queue.RefusalHandler) error {
	p.Admitted = false
	if o.inOrder {
		o.doubts.Add(1)
		from = prober{from, &o.doubts}
	}
	return o.request(o.as.Probe(p.Message, id), from, p.Number)
}

// A prober gets the answers to probes. A confirm ends a doubt.
type prober struct {
	queue.RefusalHandler
	doubts *atomic.Int32
}

func (p prober) Confirmed(numbers []uint64, ok bool) {
	if ok {
		p.doubts.Add(-int32(len(numbers)))
	}
	p.RefusalHandler.Confirmed(numbers, ok)
}

var errTransactionalOnce = amqp.Errorf(amqp.PreconditionFailed,
	"a message with QoS 2 cannot be part of a transaction: it has the header '%s'", system.PhaseHeader)

// Release frees a packet id. from gets one answer under number, unless there is an error.
func (o *OnceSender) Release(id uint16, from queue.RefusalHandler, number uint64) error {
	return o.request(o.as.Release(id), from, number)
}

// ErrNotAttached means that a request of a OnceSender is not sent, because its queue has no leader, or because a later
// connection has the session. The connection must end. An earlier connection may have sent the same request.
var ErrNotAttached = amqp.Errorf(amqp.ResourceError, "the session's messages with QoS 2 cannot be stored now")

// request collects a request, and takes over the reference to m.
func (o *OnceSender) request(m *amqp.Message, from queue.Publisher, number uint64) error {
	s := o.sender
	s.made = append(s.made, m)
	if o.queue == nil && !o.failed {
		o.queue = o.attach()
		o.failed = o.queue == nil
	}
	if o.failed {
		return ErrNotAttached
	}
	s.Add(o.queue.Queue, queue.PublishNeeded(m, from, number))
	return nil
}

// attach waits until the vhost's queue refuses the session's earlier connections, and returns that queue. The result is
// nil after a failure.
func (o *OnceSender) attach() *Queue {
	v := o.sender.vhost
	q, err := v.openOnce()
	if err != nil {
		v.broker.opt.Log.Warn("messages with QoS 2 cannot be stored", "vhost", v.Name, "reason", err)
		return nil
	}
	ctx, cancel := v.broker.untilClosed(o.sender.Stop)
	defer cancel()
	m, batch := o.as.Attach(o.session.Name(), o.since.UnixMilli()), dispatch.New(1)
	defer m.Release(1)
	batch.Add(q.Queue, 0, queue.PublishNeeded(m, batch, 0))
	if batch.Run(ctx)[0].Failed() {
		return nil
	}
	return q
}

// untilClosed is like untilFailPending, but the context also ends when stop is closed. stop may be nil.
func (b *Broker) untilClosed(stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(b.untilFailPending())
	go func() { // ends with cancel
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// openOnce returns the vhost's queue for QoS 2, and creates it if necessary.
func (v *VHost) openOnce() (*Queue, error) {
	if err := v.broker.gate.Require(versions.MQTT); err != nil {
		return nil, err
	}
	if q := v.reserved(ExactlyOnce); q != nil {
		return q, nil
	}
	v.creatingOnce.Lock()
	defer v.creatingOnce.Unlock()
	return v.openReserved(onceSpec)
}

// takeRoom reports whether all queues have room for m, and counts m against that room. A queue with a limit that
// refuses publishes is asked once between two flushes, and its answer may have to come from another node.
func (s *Sender) takeRoom(m *amqp.Message, queues []*exchange.Queue) bool {
	for _, target := range queues {
		q := QueueOf(target).partFor(m, 0)
		room, known := s.room[q]
		if !known {
			room = q.room()
			if s.room == nil {
				s.room = shares{}
			}
			s.room[q] = room
		}
		if room.messages < 1 || room.bytes < int64(m.Size) {
			return false
		}
	}
	for _, target := range queues {
		q := QueueOf(target).partFor(m, 0)
		s.room[q] = share{s.room[q].messages - 1, s.room[q].bytes - int64(m.Size)}
	}
	return true
}

// room returns what q can take before it refuses publishes. A queue without a leader has no room, if it has a limit.
func (q *Queue) room() share {
	room := share{math.MaxInt64, math.MaxInt64}
	set, limited := q.refusingLimits()
	if !limited {
		return room
	}
	st, _, err := q.LeaderStats()
	if err != nil {
		return share{}
	}
	if set.MaxLength >= 0 {
		room.messages = set.MaxLength - int64(st.Ready)
	}
	if set.MaxBytes >= 0 {
		room.bytes = set.MaxBytes - st.ReadyBytes
	}
	return room
}

// PublishDirectly is Publish for a message that no queue may get twice, although the queue's leader changes. If that
// cannot be guaranteed, p.From gets a refusal instead. The cluster version must include versions.MQTT.
func (s *Sender) PublishDirectly(p *Publishing) (routed bool, err error) {
	if err := s.Route(p); err != nil {
		return false, err
	}
	if b := s.vhost.broker; b.standalone == nil && !p.part.isTransactional() && slices.ContainsFunc(p.Queues, mayMove) {
		p.Message = system.NewDirect(p.Message, uint64(b.opt.Cluster.Self()), clock.Millis())
		s.made = append(s.made, p.Message)
	}
	return s.Send(p), nil
}

// mayMove reports whether q may get another leader that needs a key to recognise a repeated publish.
func mayMove(q *exchange.Queue) bool { return !q.Stream && !QueueOf(q).Config().Exclusive }

// onceOwner is the owner of a queue for QoS 2.
type onceOwner struct{ transactionOwner }

// HasQueue implements system.OnceOwner, like KnowsRoutes.
func (o onceOwner) HasQueue(name string, number uint64) bool {
	return queueByNumber(o.vhost.Table(), name, number) != nil
}

func (o onceOwner) KnowsRoutes() bool { return o.vhost.broker.KnowsRoutes() }

// NoMemory implements system.TransactionOwner. The ID of t is the name of the session's queue.
func (o onceOwner) NoMemory(t system.Transaction, others int) {
	o.vhost.broker.opt.Log.Warn("message with QoS 2 refused", "queue", logging.Clean(t.ID),
		"user", logging.Clean(t.Owner), "vhost", o.vhost.Name, "similar_skipped", others,
		"reason", "the user's messages and packet ids have used up their share of warren.budget.transactions")
}
