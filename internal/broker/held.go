package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue"
)

// Some exchanges hold messages or ids in an unlisted queue, which cannot be found by name: see queue.Task. In a cluster
// that queue is mirrored like others: one node leads it, and messages published on the others are sent there.

// held is the additional data of an unlisted Queue.
type held struct {
	spec exchange.Spec // of its exchange
}

// numberFor returns the Queue.Number for the queue of a new exchange. It is 0 if the exchange has no queue, or if
// nothing needs to be stored. For unmirrored see codec.exchange.
func (v *VHost) numberFor(s *exchange.Spec, env changeEnv, unmirrored bool) uint64 {
	switch {
	case !s.HasSystemQueue() || !s.Durable && (env.place == nil || unmirrored):
		return 0
	case unmirrored:
		v.broker.number() // the build that wrote the change used one, and later queues must keep their numbers
		return 0
	}
	return v.broker.number()
}

// declare does the same as exchange.Table.Declare, and creates the exchange's queue, if it needs one.
func (v *VHost) declare(t *exchange.Table, s exchange.Spec, number uint64) (*exchange.Table, error) {
	next, err := t.Declare(s)
	if err != nil || next == t || !s.HasSystemQueue() {
		return next, err
	}
	return next.SetSystemQueue(s.Name, &v.hold(&s, number).target), nil
}

// hold creates an exchange's queue.
func (v *VHost) hold(s *exchange.Spec, number uint64) *Queue {
	q := &Queue{held: &held{spec: *s}, vhost: v, number: number}
	cfg := queue.Config{VHost: v.Name, Name: s.Name, Durable: s.Durable || number != 0}
	q.openHeld(cfg)
	q.target = exchange.Queue{ID: v.newID(), Durable: cfg.Durable, Value: q}
	return q
}

// task returns the task of an unlisted queue.
func (q *Queue) task() queue.Task {
	s := &q.held.spec
	switch o := (heldOwner{q.vhost, s.Name}); s.Type {
	case exchange.DeduplicationType:
		return gateOwner{o}.task(s, q.number)
	case exchange.TransactionsType:
		return queue.Transact(transactionOwner{o}, &q.vhost.broker.transactionLimits)
	default:
		return queue.Delay(delayOwner{o})
	}
}

// openHeld is like open, for an unlisted queue.
func (q *Queue) openHeld(cfg queue.Config) {
	b := q.vhost.broker
	b.opt.Messages.define(q)
	if b.serving || q.number == 0 && b.solo != nil {
		q.Queue = queue.NewUnlisted(cfg, q.task(), b.opt.InboxMax, b.opt.Messages.storage(q.number))
	} else {
		q.Queue = queue.NewUnlistedProxy(cfg, q.task(), b.opt.InboxMax)
	}
}

// heldBy returns the queue of x, nil if it has none.
func heldBy(x *exchange.Exchange) *Queue {
	if q := x.SystemQueue(); q != nil {
		return QueueOf(q)
	}
	return nil
}

// eachHeld calls f for each unlisted queue.
func (b *Broker) eachHeld(f func(*Queue)) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, v := range b.vhosts {
		v.eachHeld(f)
	}
}

func (v *VHost) eachHeld(f func(*Queue)) {
	for x := range v.Table().Exchanges() {
		if q := heldBy(x); q != nil {
			f(q)
		}
	}
}

// letGo deletes the queues of exchanges that were in t and are deleted.
func (v *VHost) letGo(t *exchange.Table, exchanges []string) {
	for _, name := range exchanges {
		x, _ := t.Exchange(name)
		if x == nil || x.SystemQueue() == nil {
			continue
		}
		q := heldBy(x)
		v.ids = append(v.ids, q.target.ID)
		v.broker.shared.background(q.Remove) // ends when the queue is idle
	}
}

// heldOwner has the methods that the owners of all unlisted queues share.
type heldOwner struct {
	vhost    *VHost
	exchange string
}

// relayed returns the input for routing a message that an unlisted queue passes on. It is valid as long as m.
func relayed(m *amqp.Message) exchange.Msg {
	f, _ := amqp.ParseRawProperties(m.Header) // it was valid when it was published
	msg := exchange.Msg{
		Key: view(m.RoutingKey()), ExtraKeys: m.Annotations().BCC(), Headers: f.Headers, Message: m,
		CorrelationID: view(f.Correlation), MessageID: view(f.MessageID),
		Timestamp: f.Timestamp, HasTimestamp: f.Flags&amqp.FlagTimestamp != 0,
	}
	if cc, ok := f.Headers.Value("CC"); ok {
		keys, _ := longstrs(cc)
		msg.ExtraKeys = append(keys, msg.ExtraKeys...)
	}
	return msg
}

// route appends the queues that an exchange has for m to list.
func (o heldOwner) route(name string, m *amqp.Message, msg *exchange.Msg, list []*queue.Queue) []*queue.Queue {
	v, t := o.vhost, o.vhost.Table()
	x, ok := t.Exchange(name)
	if !ok {
		return list
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	found := r.Route(t, x, msg, nil)
	v.passedOn(r, x, m, found)
	for _, to := range found {
		if !to.Subscription { // it would refuse the message, which would then be sent again for ever
			list = append(list, QueueOf(to).Queue)
		}
	}
	return list
}

// Lost implements queue.Owner.
func (o heldOwner) Lost(_ *queue.Queue, n int) {
	o.vhost.broker.unreadable(integrity.Subject{VHost: o.vhost.Name, Exchange: o.exchange}, n)
}

// The other methods of queue.Owner are not called for this kind of queue.

func (heldOwner) DeadLetter(*queue.Queue, *queue.Dropped)           {}
func (heldOwner) Expired(*queue.Queue)                              {}
func (heldOwner) Deleted(*queue.Queue)                              {}
func (heldOwner) Active(*queue.Queue)                               {}
func (heldOwner) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}
