package state

import (
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// QoS2 is the type of the system queue for QoS 2. Backups and the quarantine treat it as a queue of transactions.
var QoS2 = &broker.SystemQueueType{
	Name: "amq.mqtt.qos2", PlaceholderType: "x-transactions", LogKind: catalog.KindTransactions,
	Purpose: "messages with QoS 2", Feature: versions.MQTT,
	Open: func(s *broker.SystemQueue) queue.EngineFactory {
		owner, limits := s.Relay()
		return newQoS2(vhostQoS2{owner, s.Queue.VHost()}, limits)
	},
}

// A QoS2Sender publishes for one connection of a persistent MQTT session, through a Sender. Each request is answered
// once. A refusal with queue.TooMany means that the request has no effect. So does queue.Unknown, for the release of an
// id that is not in use. After any other refusal the effect is unknown.
type QoS2Sender struct {
	session *broker.Queue
	since   time.Time
	as      *qos2Connection
	queue   *broker.Queue // the vhost's; nil until the connection is attached
	failed  bool          // the connection could not attach. All requests fail, so that none overtakes the first

	inOrder bool         // no publish may overtake a refused one
	doubts  atomic.Int32 // with inOrder: the probes that are unanswered or refused
}

// NewQoS2Sender returns the QoS2Sender of a connection that was accepted at since. session is the session's durable
// queue. With inOrder, all publishes after a refused one are refused too.
func NewQoS2Sender(a broker.Access, session *broker.Queue, since time.Time, inOrder bool) *QoS2Sender {
	as := newQoS2Connection(a.OwnerName(), session.Number())
	return &QoS2Sender{session: session, since: since, as: as, inOrder: inOrder}
}

// Publish is a protocol.Relay for a message with a packet id. from gets the given number of answers under p.Number:
// one, or none for a message without a queue. p.From must be nil. A full vhost is no error: from gets a refusal.
//
// Publish checks the length limits of the message's queues, and refuses the message for all queues or none. As with
// an atomic commit, messages that are on their way can exceed a limit.
func (o *QoS2Sender) Publish(
	s *broker.Sender, p *broker.Publishing, id uint16, from queue.RefusalHandler,
) (answers int, routed bool, err error) {
	switch err := s.Route(p); {
	case err == admission.ErrVHostFull:
		return 1, true, o.probe(s, p, id, from)
	case err != nil:
		return 0, false, err
	case p.IsTransactional():
		return 0, false, errTransactional
	case len(p.Queues) == 0: // a repetition may still find a queue, and is then the only copy
		return 0, s.Send(p), nil
	}
	if err := p.CheckRelay(); err != nil {
		return 0, false, err
	}
	if o.doubts.Load() > 0 || !s.TakeRoom(p) {
		return 1, true, o.probe(s, p, id, from)
	}
	return 1, true, o.request(s, o.as.Publish(p.Message, id), from, p.Number)
}

// probe asks for p to be confirmed if it is a repetition, and to be refused otherwise.
func (o *QoS2Sender) probe(s *broker.Sender, p *broker.Publishing, id uint16, from queue.RefusalHandler) error {
	p.Permitted = false
	if o.inOrder {
		o.doubts.Add(1)
		from = prober{from, &o.doubts}
	}
	return o.request(s, o.as.Probe(p.Message, id), from, p.Number)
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

var errTransactional = amqp.Errorf(amqp.PreconditionFailed,
	"a message with QoS 2 cannot be part of a transaction: it has the header '%s'", system.PhaseHeader)

// Release frees a packet id. from gets one answer under number, unless there is an error.
func (o *QoS2Sender) Release(s *broker.Sender, id uint16, from queue.Publisher, number uint64) error {
	return o.request(s, o.as.Release(id), from, number)
}

// request collects a request, and takes over the reference to m.
func (o *QoS2Sender) request(s *broker.Sender, m *amqp.Message, from queue.Publisher, number uint64) error {
	s.Adopt(m)
	if o.queue == nil && !o.failed {
		o.queue = o.attach(s)
		o.failed = o.queue == nil
	}
	if o.failed { // the queue has no leader, or a later connection has the session
		return protocol.ErrFailed
	}
	admitted, err := s.Admit(admission.Record, admission.Cost{}) // Route has admitted a publish
	if err != nil {
		return err
	}
	return admitted.Add(o.queue, queue.PublishNeeded(m, from, number))
}

// attach waits until the vhost's queue refuses the session's earlier connections, and returns that queue. The result is
// nil after a failure.
func (o *QoS2Sender) attach(s *broker.Sender) *broker.Queue {
	v := s.Access().VHost
	q, err := v.OpenSystemQueue(QoS2)
	if err != nil {
		v.Broker().Log().Warn("messages with QoS 2 cannot be stored", "vhost", v.Name, "reason", err)
		return nil
	}
	m := o.as.Attach(o.session.Name(), o.since.UnixMilli())
	defer m.Release(1)
	if !s.Await(q, m) {
		return nil
	}
	return q.Queue
}

// vhostQoS2 is the qos2Owner of a vhost's queue.
type vhostQoS2 struct {
	system.TransactionOwner
	vhost *broker.VHost
}

func (o vhostQoS2) HasQueue(name string, number uint64) bool {
	return o.vhost.QueueByNumber(name, number) != nil
}

func (o vhostQoS2) KnowsRoutes() bool { return o.vhost.Broker().KnowsRoutes() }

// NoMemory implements system.TransactionOwner. The ID of t is the name of the session's queue.
func (o vhostQoS2) NoMemory(t system.Transaction, others int) {
	o.vhost.Broker().Log().Warn("message with QoS 2 refused", "queue", t.ID,
		"user", t.Owner, "vhost", o.vhost.Name, "similar_skipped", others,
		"reason", "the user's messages and packet ids have used up their share of warren.budget.transactions")
}
