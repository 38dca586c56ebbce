package broker

import (
	"cmp"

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

	// Number of the log in which each node of a cluster stored its own delayed messages, before there were mirrored
	// queues for them; 0: none. The messages that are left in it are routed when they are due.
	apart  uint64
	former *queue.Queue // queue on that log; nil while it is still in use, because there is no mirrored queue yet
}

// kept identifies the storage of an exchange's queue.
type kept struct {
	number uint64 // see Queue.Number
	apart  uint64 // see held
}

// keptFor returns the storage for a new exchange. It is zero if the exchange has no queue, or if nothing needs to
// be stored. apart is true for changes from before there were mirrored queues for delayed messages.
func (v *VHost) keptFor(s *exchange.Spec, env changeEnv, apart bool) kept {
	switch {
	case !s.HasQueue() || !s.Durable && (env.place == nil || apart):
		return kept{}
	case apart:
		return kept{apart: v.broker.number()}
	}
	return kept{number: v.broker.number()}
}

// declare does the same as exchange.Table.Declare, and creates the exchange's queue, if it needs one.
func (v *VHost) declare(t *exchange.Table, s exchange.Spec, at kept) (*exchange.Table, error) {
	next, err := t.Declare(s)
	if err != nil || next == t || !s.HasQueue() {
		return next, err
	}
	return next.SetOwnQueue(s.Name, &v.hold(&s, at).target), nil
}

// hold creates an exchange's queue.
func (v *VHost) hold(s *exchange.Spec, at kept) *Queue {
	q := &Queue{held: &held{spec: *s, apart: at.apart}, vhost: v, number: at.number}
	cfg := queue.Config{VHost: v.Name, Name: s.Name, Durable: s.Durable || at.number != 0}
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
	task, most := q.task(), b.opt.InboxMax
	here := func(number uint64) *queue.Queue {
		return queue.NewUnlisted(cfg, task, most, b.opt.Messages.storage(number))
	}
	if b.serving || q.number == 0 {
		q.Queue = here(cmp.Or(q.number, q.held.apart))
		return
	}
	q.Queue = queue.NewUnlistedAway(cfg, task, most)
	if q.held.apart != 0 {
		q.held.former = here(q.held.apart)
	}
}

// heldBy returns the queue of x, nil if it has none.
func heldBy(x *exchange.Exchange) *Queue {
	if q := x.OwnQueue(); q != nil {
		return q.Value.(*Queue)
	}
	return nil
}

// parts calls f for q, an unlisted queue, and for the node's former queue, if there is one.
func (q *Queue) parts(f func(*queue.Queue)) {
	f(q.Queue)
	if q.held.former != nil {
		f(q.held.former)
	}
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
		if x == nil || x.OwnQueue() == nil {
			continue
		}
		q := heldBy(x)
		v.ids = append(v.ids, q.target.ID)
		v.broker.shared.background(func() { q.parts((*queue.Queue).Remove) }) // ends when the queue is idle
	}
}

// mirrorApart replaces the queues of delayed messages that each node stores separately, as in earlier versions, by
// mirrored queues.
func (b *Broker) mirrorApart() error {
	var list []change
	b.eachHeld(func(q *Queue) {
		if q.number == 0 && q.held.spec.Delays() {
			list = append(list, &mirrorHeld{v: q.vhost, exchange: q.Config().Name})
		}
	})
	_, err := b.ask(nil, list...)
	return err
}

// mirrorHeld creates the mirrored queue for an exchange's delayed messages, if there is none.
type mirrorHeld struct {
	v        *VHost
	exchange string
}

func (o *mirrorHeld) code(c *codec) {
	c.vhost(&o.v)
	c.string(&o.exchange)
}

func (o *mirrorHeld) do(b *Broker, env changeEnv) error {
	v := o.v
	x, _ := v.Table().Exchange(o.exchange)
	if x == nil || x.OwnQueue() == nil || heldBy(x).number != 0 {
		return nil
	}
	old, q := heldBy(x), v.hold(&x.Spec, kept{number: b.number()})
	*q.held = held{x.Spec, old.held.apart, old.Queue}
	v.table.Store(v.Table().SetOwnQueue(x.Name, &q.target))
	v.ids = append(v.ids, old.target.ID)
	env.placed(q)
	return nil
}

// heldOwner has the methods that the owners of all unlisted queues share.
type heldOwner struct {
	vhost    *VHost
	exchange string
}

// relayed returns the input for routing a message that an unlisted queue passes on. It is valid as long as m.
func relayed(m *amqp.Message) exchange.Msg {
	f, _ := amqp.ParseFacts(m.Header) // it was valid when it was published
	msg := exchange.Msg{
		Key: view(m.RoutingKey()), ExtraKeys: m.HiddenKeys(), Headers: f.Headers, Message: m,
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
			list = append(list, to.Value.(*Queue).Queue)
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
