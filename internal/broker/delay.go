package broker

import (
	"cmp"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue"
)

// The messages that an x-delayed-message exchange delays are stored in a queue that cannot be found by name. In a
// cluster that queue is mirrored like others: one node leads it, and messages published on the others are sent there.

// held is the additional data of a Queue that stores an exchange's delayed messages.
type held struct {
	// Number of the log in which each node of a cluster stored its own delayed messages, before there were mirrored
	// queues for them; 0: none. The messages that are left in it are routed when they are due.
	apart  uint64
	former *queue.Queue // queue on that log; nil while it is still in use, because there is no mirrored queue yet
}

// kept identifies the storage for an exchange's delayed messages.
type kept struct {
	number uint64 // see Queue.Number
	apart  uint64 // see held
}

// keptFor returns the storage for a new exchange. It is zero if the exchange does not delay messages, or if they need
// not be stored. apart is true for changes from before there were mirrored queues for delayed messages.
func (v *VHost) keptFor(s *exchange.Spec, env changeEnv, apart bool) kept {
	switch {
	case !s.Delays() || !s.Durable && (env.place == nil || apart):
		return kept{}
	case apart:
		return kept{apart: v.broker.number()}
	}
	return kept{number: v.broker.number()}
}

// declare does the same as exchange.Table.Declare, and creates the queue for an x-delayed-message exchange.
func (v *VHost) declare(t *exchange.Table, s exchange.Spec, at kept) (*exchange.Table, error) {
	next, err := t.Declare(s)
	if err != nil || next == t || !s.Delays() {
		return next, err
	}
	return next.SetDelayQueue(s.Name, &v.hold(&s, at).target), nil
}

// hold creates the queue for an exchange's delayed messages.
func (v *VHost) hold(s *exchange.Spec, at kept) *Queue {
	q := &Queue{held: &held{apart: at.apart}, vhost: v, number: at.number}
	cfg := queue.Config{VHost: v.Name, Name: s.Name, Durable: s.Durable || at.number != 0}
	q.openHeld(cfg)
	q.target = exchange.Queue{ID: v.newID(), Durable: cfg.Durable, Value: q}
	return q
}

// openHeld is like open, for a queue of delayed messages.
func (q *Queue) openHeld(cfg queue.Config) {
	b := q.vhost.broker
	owner, most := delayOwner{q.vhost, cfg.Name}, b.opt.InboxMax
	here := func(number uint64) *queue.Queue {
		return queue.NewDelayed(cfg, owner, most, b.opt.Messages.storage(number))
	}
	if b.serving || q.number == 0 {
		q.Queue = here(cmp.Or(q.number, q.held.apart))
		return
	}
	q.Queue = queue.NewDelayedAway(cfg, owner, most)
	if q.held.apart != 0 {
		q.held.former = here(q.held.apart)
	}
}

// heldBy returns the queue for the delayed messages of x, nil if x has another type.
func heldBy(x *exchange.Exchange) *Queue {
	if q := x.DelayQueue(); q != nil {
		return q.Value.(*Queue)
	}
	return nil
}

// parts calls f for q, a queue of delayed messages, and for the node's former queue, if there is one.
func (q *Queue) parts(f func(*queue.Queue)) {
	f(q.Queue)
	if q.held.former != nil {
		f(q.held.former)
	}
}

// eachHeld calls f for the queue of each x-delayed-message exchange.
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

// letGo deletes the delayed messages of exchanges that were in t and are deleted.
func (v *VHost) letGo(t *exchange.Table, exchanges []string) {
	for _, name := range exchanges {
		x, _ := t.Exchange(name)
		if x == nil || x.DelayQueue() == nil {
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
		if q.number == 0 {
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
	if x == nil || x.DelayQueue() == nil || heldBy(x).number != 0 {
		return nil
	}
	old, q := heldBy(x), v.hold(&x.Spec, kept{number: b.number()})
	*q.held = held{old.held.apart, old.Queue}
	v.table.Store(v.Table().SetDelayQueue(x.Name, &q.target))
	v.ids = append(v.ids, old.target.ID)
	env.placed(q)
	return nil
}

// Delayed returns the number of messages that an x-delayed-message exchange is delaying on this node. In a cluster each
// message is counted by one node. ok is false for exchanges of other types.
func (v *VHost) Delayed(name string) (n int, ok bool) {
	x, _ := v.Table().Exchange(name)
	if x == nil || x.DelayQueue() == nil {
		return 0, false
	}
	heldBy(x).parts(func(q *queue.Queue) { n += q.Look().Waiting })
	return n, true
}

// PurgeDelayed deletes the messages that an x-delayed-message exchange is delaying, and returns their number.
func (v *VHost) PurgeDelayed(name string) (n int, err error) {
	x, err := v.Exchange(name)
	if err != nil {
		return 0, err
	}
	if x.DelayQueue() == nil {
		return 0, amqp.Errorf(amqp.PreconditionFailed, "exchange '%s' in vhost '%s' holds no messages back",
			name, v.Name)
	}
	heldBy(x).parts(func(q *queue.Queue) {
		k, failed := q.Purge()
		n, err = n+k, cmp.Or(err, failed)
	})
	return n, err
}

// delayOwner is the owner of a queue of delayed messages. It routes those that are due.
type delayOwner struct {
	vhost    *VHost
	exchange string
}

// Due implements queue.DelayedOwner. The exchange routes m as if it were published now.
func (o delayOwner) Due(m *amqp.Message, from *store.Origin, again bool, done func(ok bool)) {
	w := &arrival{left: 1, done: done, from: from, again: again}
	defer w.Confirmed([]uint64{0}, true)
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return // cannot happen: it was valid when it was published
	}
	p.Headers = passed(p.Headers)
	due, err := m.Derive(m.Address, amqp.AppendHeader(nil, &p, uint64(m.Size)))
	if err != nil {
		return
	}
	due.Hide(m.Hidden())
	extra := append(queue.Keys(p.Headers, "CC"), m.HiddenKeys()...)
	o.vhost.post(o.exchange, due, string(m.RoutingKey()), extra, nil, w)
	due.Release(1)
}

// passed returns headers with a negated delay. So the message is not delayed again, and its consumer sees that it was.
func passed(headers amqp.Table) amqp.Table {
	ms, _ := amqp.RawTable(amqp.AppendTable(nil, headers)[4:]).Delay()
	if ms > math.MaxInt32 {
		return headers.With(amqp.DelayHeader, -ms)
	}
	return headers.With(amqp.DelayHeader, int32(-ms))
}

// Lost implements queue.Owner.
func (o delayOwner) Lost(_ *queue.Queue, n int) {
	o.vhost.broker.opt.Log.Error("delayed messages lost: unreadable on disk",
		"exchange", o.exchange, "vhost", o.vhost.Name, "messages", n)
}

// The other methods of queue.Owner are not called for this kind of queue.

func (delayOwner) DeadLetter(*queue.Queue, *queue.Dropped)           {}
func (delayOwner) Expired(*queue.Queue)                              {}
func (delayOwner) Deleted(*queue.Queue)                              {}
func (delayOwner) Active(*queue.Queue)                               {}
func (delayOwner) TraceStep(*queue.Queue, *amqp.Message, trace.What) {}

// delays reports whether m was published to an x-delayed-message exchange.
func delays(v *VHost, m *amqp.Message) bool {
	x, ok := v.Table().Exchange(view(m.Exchange()))
	return ok && x.Delays()
}
