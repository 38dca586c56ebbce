package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A system queue holds messages or state for the broker, and cannot be found by name. In a cluster it is mirrored like
// other queues: one node leads the queue, and the other nodes forward their publishes to the leader. Among the
// definitions an exchange stands for the queue: a delaying or deduplicating exchange, or else a placeholder.

// A SystemQueueType describes a kind of system queue. A protocol's types are in Options.SystemQueues. A vhost has at
// most one queue of such a type, from its first use on.
type SystemQueueType struct {
	// These are stored.
	Name            string // of the placeholder; it begins with "amq."
	PlaceholderType string // see exchange.Spec.IsPlaceholder
	LogKind         string // in the catalog and in backups

	Purpose string           // for operators, as in "the transactions of vhost '/'"
	Feature versions.Feature // that a new queue needs
	// Open returns the engine of a queue. It may set State, and must not block. It may be called twice for a queue.
	Open func(*SystemQueue) queue.EngineFactory

	// The other fields are optional. The functions may be called by any goroutine, and must not block.

	// RefersTo reports whether the records may be about a queue. The engine must then be a table.Referrer.
	RefersTo func(*Queue) bool
	// Unpublishable is the advice for a quarantined log, if its records cannot be published to another log.
	Unpublishable string
	// StoredBytes returns the bytes on this node that count for the vhost's max-bytes.
	StoredBytes func(*SystemQueue) int64
	// InUse reports whether a move of the leader would disturb clients.
	InUse func(*SystemQueue) bool
	// CountedAsStopped is called if the cluster has counted this node as stopped, although it runs.
	CountedAsStopped func(*SystemQueue)
	// Outcome is stream.Coordinator.Outcome, if the type coordinates the transactions of streams. It may block.
	Outcome func(stream *Queue, transaction uint64) chunk.Outcome
}

// Outcome implements stream.Coordinator.
func (v *VHost) Outcome(stream *queue.Queue, transaction uint64) chunk.Outcome {
	t, ok := v.Table().Queue(stream.Config().Name)
	if !ok || QueueOf(t).Queue != stream { // it is being restored, renamed or deleted
		return chunk.Undecided
	}
	for _, of := range v.broker.opt.SystemQueues {
		if of.Outcome != nil {
			return of.Outcome(QueueOf(t), transaction)
		}
	}
	return chunk.Aborted
}

// placeholder returns the definition for a new queue of the type, or for one from a backup.
func (t *SystemQueueType) placeholder(restored container.Range[uint64]) exchange.Spec {
	s := exchange.Spec{Name: t.Name, Type: t.PlaceholderType, Durable: true, Internal: true}
	if t.RefersTo != nil {
		s.Args = newNumberingArgs(restored)
	}
	return s
}

// placeholderType returns the type whose placeholder has a name; nil if there is none.
func (b *Broker) placeholderType(name string) *SystemQueueType {
	for _, t := range b.opt.SystemQueues {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// systemQueueType returns the type of the queue of s; nil if there is none.
func (b *Broker) systemQueueType(s *exchange.Spec) *SystemQueueType {
	switch t := b.placeholderType(s.Name); {
	case s.Type == exchange.DelayedType:
		return delayedMessages
	case s.Type == exchange.DeduplicationType:
		return deduplicationIDs
	case t != nil && t.PlaceholderType == s.Type:
		return t
	}
	return nil
}

// A SystemQueue is a system queue of a vhost on this node, as its engine and its protocol see it.
type SystemQueue struct {
	Queue *Queue
	State any // see SystemQueueType.Open

	systemOwner
	numbering
	of   *SystemQueueType
	spec exchange.Spec
}

// numberFor returns the Queue.Number for the queue of a new exchange. The number is 0 if the exchange has no queue, or
// if nothing needs to be stored. For unmirrored see codec.exchange.
func (v *VHost) numberFor(s *exchange.Spec, env changeEnv, unmirrored bool) uint64 {
	switch {
	case !s.HasSystemQueue() || !s.Durable && (env.placement == nil || unmirrored):
		return 0
	case unmirrored:
		v.broker.nextNumber() // the old build used a number here, and later queues must keep their numbers
		return 0
	}
	return v.broker.nextNumber()
}

// declare does the same as exchange.Table.Declare, and creates the exchange's queue, if it needs one.
func (v *VHost) declare(t *exchange.Table, s exchange.Spec, number uint64) (*exchange.Table, error) {
	next, err := t.Declare(s)
	if err != nil || next == t || !s.HasSystemQueue() {
		return next, err
	}
	of := v.broker.systemQueueType(&s)
	if of == nil {
		return nil, exchange.CheckType(s.Type)
	}
	return next.SetSystemQueue(s.Name, &v.newSystemQueue(of, &s, number).target), nil
}

// newSystemQueue creates an exchange's queue.
func (v *VHost) newSystemQueue(of *SystemQueueType, s *exchange.Spec, number uint64) *Queue {
	q := &Queue{vhost: v, number: number}
	q.system = &SystemQueue{Queue: q, systemOwner: systemOwner{v, s.Name}, numbering: numberingOf(s), of: of, spec: *s}
	cfg := queue.Config{VHost: v.Name, Name: s.Name, Durable: s.Durable || number != 0}
	q.openSystem(cfg)
	q.target = exchange.Queue{ID: v.newID(), Durable: cfg.Durable, Value: q}
	return q
}

// openSystem is like open, for a system queue.
func (q *Queue) openSystem(cfg queue.Config) {
	b, of := q.vhost.broker, q.system.of
	b.Logs.Define(q.forLogs())
	engine, owner, set := of.Open(q.system), q.system.systemOwner, queue.NoSettings()
	early := of.RefersTo != nil && q.vhost.SystemQueue(of) != q.system // see placeNew
	if b.serving && !early || q.number == 0 && b.standalone != nil {
		q.Queue = queue.NewWithEngine(engine, cfg, set, owner, b.opt.InboxMax, b.Logs.Storage(q.number))
	} else {
		q.Queue = queue.NewProxyWithEngine(engine, cfg, set, owner, b.opt.InboxMax)
	}
}

// SystemQueue returns the vhost's queue of a type; nil if the vhost has never needed it.
func (v *VHost) SystemQueue(t *SystemQueueType) *SystemQueue {
	if q := v.QueueOfExchange(t.Name); q != nil && q.system.of == t {
		return q.system
	}
	return nil
}

// OpenSystemQueue is like SystemQueue, but creates the queue if necessary. The error is for the client.
func (v *VHost) OpenSystemQueue(t *SystemQueueType) (*SystemQueue, error) {
	if s := v.SystemQueue(t); s != nil {
		return s, nil
	}
	if err := v.broker.gate.Require(t.Feature); err != nil {
		return nil, err
	}
	if v.broker.Logs == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "the %s cannot be stored without a message log", t.Purpose)
	}
	_, err, _ := v.opening.Do(t.Name, func() (any, error) {
		return propose(v.broker, &newExchange{v: v, spec: t.placeholder(container.Range[uint64]{})}, nil)
	})
	if s := v.SystemQueue(t); s != nil { // another node may have been faster
		return s, nil
	}
	if err == nil || err == errExists { // the vhost is being deleted
		err = v.errNoExchange(t.Name)
	}
	return nil, err
}

// systemQueue is like SystemQueue, but returns the Queue.
func (v *VHost) systemQueue(t *SystemQueueType) *Queue {
	if s := v.SystemQueue(t); s != nil {
		return s.Queue
	}
	return nil
}

// openSystemQueue is like OpenSystemQueue, but returns the Queue.
func (v *VHost) openSystemQueue(t *SystemQueueType) (*Queue, error) {
	s, err := v.OpenSystemQueue(t)
	if err != nil {
		return nil, err
	}
	return s.Queue, nil
}

// Route implements system.Router for a message that is published now, to its own exchange.
func (s *SystemQueue) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := storedMsg(m)
	msg.Deduplicate = true
	return s.route(amqp.StringView(m.Exchange()), m, &msg, list)
}

// InUse is SystemQueueType.InUse; false for any other queue.
func (q *Queue) InUse() bool {
	return q.system != nil && q.system.of.InUse != nil && q.system.of.InUse(q.system)
}

// Destinations returns the queues to which an exchange of t routes m, a message that was published earlier. It has no
// side effects.
func Destinations(t *exchange.Table, exchangeName string, m *amqp.Message) []*exchange.Queue {
	msg := storedMsg(m)
	return destinations(t, exchangeName, m, msg.Key, msg.ExtraKeys)
}

// DestinationsOfKey is like Destinations, but ignores the keys of CC and BCC.
func DestinationsOfKey(t *exchange.Table, exchangeName string, m *amqp.Message) []*exchange.Queue {
	return destinations(t, exchangeName, m, amqp.StringView(m.RoutingKey()), nil)
}

// systemQueueOf returns the queue of x, nil if it has none.
func systemQueueOf(x *exchange.Exchange) *Queue {
	if q := x.SystemQueue(); q != nil {
		return QueueOf(q)
	}
	return nil
}

// eachSystemQueue calls f for each system queue.
func (b *Broker) eachSystemQueue(f func(*Queue)) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, v := range b.vhosts {
		v.eachSystemQueue(f)
	}
}

func (v *VHost) eachSystemQueue(f func(*Queue)) {
	for x := range v.Table().Exchanges() {
		if q := systemQueueOf(x); q != nil {
			f(q)
		}
	}
}

// removeSystemQueues deletes the queues of exchanges that were in t and are deleted.
func (v *VHost) removeSystemQueues(t *exchange.Table, exchanges []string) {
	for _, name := range exchanges {
		x, _ := t.Exchange(name)
		if x == nil || x.SystemQueue() == nil {
			continue
		}
		q := systemQueueOf(x)
		v.ids = append(v.ids, q.target.ID)
		v.broker.logState.background(q.Remove) // ends when the queue is idle
	}
}

// systemOwner is the queue.Owner of all system queues. The types that route their messages embed it.
type systemOwner struct {
	vhost    *VHost
	exchange string
}

// storedMsg returns the input for routing a message that a system queue passes on. The result is valid as long as m is.
func storedMsg(m *amqp.Message) exchange.Msg {
	f, _ := amqp.ParseRawProperties(m.Header) // it was valid when it was published
	msg := exchange.Msg{
		Key: amqp.StringView(m.RoutingKey()), ExtraKeys: m.Annotations().BCC(), Headers: f.Headers, Message: m,
		CorrelationID: amqp.StringView(f.Correlation), MessageID: amqp.StringView(f.MessageID),
		Timestamp: f.Timestamp, HasTimestamp: f.Flags&amqp.FlagTimestamp != 0,
	}
	if cc, ok := f.Headers.Value("CC"); ok {
		keys, _ := cc.(amqp.Array)
		msg.ExtraKeys = append(keys.Strings(), msg.ExtraKeys...)
	}
	return msg
}

// route appends the queues that an exchange has for m to list.
func (o systemOwner) route(name string, m *amqp.Message, msg *exchange.Msg, list []*queue.Queue) []*queue.Queue {
	v, t := o.vhost, o.vhost.Table()
	x, ok := t.Exchange(name)
	if !ok {
		return list
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	found := r.Route(t, x, msg, nil)
	if o.wasRouted(m) {
		r.History = r.History[:0] // Sender.Route has stored the message there
	} else {
		v.copies.Charge(m.Footprint(), len(found)-1)
	}
	v.recordForwarded(r, x, m, found)
	return appendDestinations(list, found, m)
}

// wasRouted reports whether m has passed Sender.Route on its way into a queue with the log of transactions. Only the
// prepared messages of clients have not.
func (o systemOwner) wasRouted(m *amqp.Message) bool {
	if o.exchange == Transactions {
		return m.Annotations().Get(amqp.AnnotationCommit) != ""
	}
	t := o.vhost.broker.placeholderType(o.exchange)
	return t != nil && t.LogKind == catalog.KindTransactions
}

// appendDestinations appends the queues or partitions that get m from a system queue.
func appendDestinations(list []*queue.Queue, found []*exchange.Queue, m *amqp.Message) []*queue.Queue {
	for _, to := range found {
		if !to.Subscription { // a subscription would refuse the message, causing endless retries
			list = append(list, QueueOf(to).PartitionFor(m, 0))
		}
	}
	return list
}

// Lost implements queue.Owner.
func (o systemOwner) Lost(_ *queue.Queue, n int, exact bool) {
	logs.ReportUnreadable(o.vhost.broker.opt.Incidents, o.subject(), n, exact)
}

func (o systemOwner) subject() integrity.Subject {
	return integrity.Subject{VHost: o.vhost.Name, Exchange: o.exchange}
}

// The other methods of queue.Owner have nothing to do for this kind of queue.

func (systemOwner) DeadLetter(*queue.Queue, *queue.Dropped) {}
func (systemOwner) Expired(*queue.Queue)                    {}
func (systemOwner) Deleted(*queue.Queue)                    {}
func (systemOwner) Active(*queue.Queue)                     {}

// QueueOfExchange returns the system queue of an exchange; nil if there is none.
func (v *VHost) QueueOfExchange(name string) *Queue {
	if x, ok := v.Table().Exchange(name); ok {
		return systemQueueOf(x)
	}
	return nil
}
