package broker

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// Some exchanges hold messages or ids in a system queue, which cannot be found by name: see package system. In a
// cluster that queue is mirrored like other queues: one node leads the queue, and the other nodes forward their
// publishes to the leader.

// systemInfo is the additional data of a system Queue.
type systemInfo struct {
	spec exchange.Spec // of its exchange
	mqtt *mqttInfo     // nil unless the queue is an MQTT store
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
	return next.SetSystemQueue(s.Name, &v.newSystemQueue(&s, number).target), nil
}

// newSystemQueue creates an exchange's queue.
func (v *VHost) newSystemQueue(s *exchange.Spec, number uint64) *Queue {
	q := &Queue{system: &systemInfo{spec: *s}, vhost: v, number: number}
	cfg := queue.Config{VHost: v.Name, Name: s.Name, Durable: s.Durable || number != 0}
	q.openSystem(cfg)
	q.target = exchange.Queue{ID: v.newID(), Durable: cfg.Durable, Value: q}
	return q
}

// systemEngine returns the engine and the owner of a system queue.
func (q *Queue) systemEngine() (queue.EngineFactory, queue.Owner) {
	s := &q.system.spec
	base := systemOwner{q.vhost, s.Name}
	switch s.Type {
	case exchange.DeduplicationType:
		owner := dedupOwner{base}
		return owner.engine(s, q.number), owner
	case exchange.TransactionsType:
		owner := transactionOwner{base}
		if s.Name == ExactlyOnce {
			return system.DeliverOnce(onceOwner{owner}, &q.vhost.broker.transactionLimits), owner
		}
		return system.Transact(owner, &q.vhost.broker.transactionLimits), owner
	case exchange.MQTTType:
		return q.mqttEngine(base)
	case exchange.KafkaType:
		return q.coordinatorEngine(base)
	case exchange.ScheduledType:
		owner := scheduleOwner{base}
		return system.Schedule(owner), owner
	default:
		owner := delayOwner{base}
		return system.Delay(owner), owner
	}
}

// openSystem is like open, for a system queue.
func (q *Queue) openSystem(cfg queue.Config) {
	b, s := q.vhost.broker, &q.system.spec
	b.opt.Messages.define(q)
	engine, owner := q.systemEngine()
	set := queue.NoSettings()
	early := refersToQueues(s) && q.vhost.ownQueue(s.Name, s.Type) != q // see placeNew
	if b.serving && !early || q.number == 0 && b.standalone != nil {
		q.Queue = queue.NewWithEngine(engine, cfg, set, owner, b.opt.InboxMax, b.opt.Messages.storage(q.number))
	} else {
		q.Queue = queue.NewProxyWithEngine(engine, cfg, set, owner, b.opt.InboxMax)
	}
}

// ownQueue returns the system queue of one of the broker's own exchanges; nil if the vhost has never needed it.
func (v *VHost) ownQueue(name, exchangeType string) *Queue {
	if x, ok := v.Table().Exchange(name); ok && x.Type == exchangeType {
		return systemQueueOf(x)
	}
	return nil
}

// openOwnQueue is like ownQueue, but creates the exchange s if necessary. The error is for the client.
func (v *VHost) openOwnQueue(s exchange.Spec, needs versions.Feature) (*Queue, error) {
	if err := v.broker.gate.Require(needs); err != nil {
		return nil, err
	}
	if v.broker.opt.Messages == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "%s needs a message log", needs.Name)
	}
	v.creatingOwnQueue.Lock()
	defer v.creatingOwnQueue.Unlock()
	var err error
	if v.ownQueue(s.Name, s.Type) == nil {
		_, err = propose(v.broker, &newExchange{v: v, spec: s}, nil) // another node may be faster
	}
	if q := v.ownQueue(s.Name, s.Type); q != nil {
		return q, nil
	}
	return nil, cmp.Or(err, v.errNoExchange(s.Name)) // the vhost may be being deleted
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
		Key: view(m.RoutingKey()), ExtraKeys: m.Annotations().BCC(), Headers: f.Headers, Message: m,
		CorrelationID: view(f.Correlation), MessageID: view(f.MessageID),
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
	if o.exchange == ExactlyOnce || o.exchange == Transactions && m.Annotations().Get(amqp.AnnotationCommit) != "" {
		r.History = r.History[:0] // Sender.Route has stored the message there
	}
	v.recordForwarded(r, x, m, found)
	return appendDestinations(list, found, m)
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
	o.vhost.broker.reportUnreadable(o.subject(), n, exact)
}

func (o systemOwner) subject() integrity.Subject {
	return integrity.Subject{VHost: o.vhost.Name, Exchange: o.exchange}
}

// The other methods of queue.Owner have nothing to do for this kind of queue.

func (systemOwner) DeadLetter(*queue.Queue, *queue.Dropped)           {}
func (systemOwner) Expired(*queue.Queue)                              {}
func (systemOwner) Deleted(*queue.Queue)                              {}
func (systemOwner) Active(*queue.Queue)                               {}
func (systemOwner) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}

// QueueOfExchange returns the system queue of an exchange; nil if there is none.
func (v *VHost) QueueOfExchange(name string) *Queue { return v.broker.findQueue(v.Name, name, true) }
