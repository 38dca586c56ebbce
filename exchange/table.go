package exchange

import (
	"iter"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// A Queue is a destination for messages. It belongs to the broker and must not change once it is in a Table.
type Queue struct {
	Name         string
	ID           uint32 // small, and unique among the vhost's queues; see idSet
	Durable      bool
	Stream       bool // a stream can be a partition of a super stream
	Subscription bool // a subscription accepts no publishes, and so no bindings
	Unlogged     bool // see Table.Logged
	Value        any  // the broker's own data
	Footprint    int  // approximate bytes of memory that the empty queue needs

	Names *Names // nil unless the queue has other names, or had any
}

// A Table is one version of a vhost's exchanges, queues and bindings. It never changes. The methods that make changes
// return the next version, or the same pointer if nothing changed. See the package comment.
type Table struct {
	vhost     string
	exchanges hamt[*Exchange] // by name; "" is the default exchange
	queues    hamt[*target]   // by name
	others    hamt[*Queue]    // by name, see NonSessionQueues
	renamed   hamt[*Queue]    // the queues with Names, by name
	aliases   hamt[*Queue]    // by alias; no alias is the name of a queue
	ids       ids             // unused values of Exchange.id
	footprint int             // see Footprint
	longWords int             // of all bindings, see longWordsMax
	unlogged  int             // number of unlogged queues
	hidden    *Displaced      // not nil while these are hidden, see Logged; immutable
	traced    bool            // see Traced
	value     any             // see Value
}

// A target is a queue with the bindings to it, by Binding.identity, except the default exchange's implicit binding.
type target struct {
	queue *Queue
	to    hamt[*Binding]
}

// ids allocates small numbers. An ids is immutable: the freed numbers form a linked list.
type ids struct {
	next uint32
	free *freeID
}

type freeID struct {
	id   uint32
	rest *freeID
}

func (s ids) take() (uint32, ids) {
	if s.free != nil {
		return s.free.id, ids{s.next, s.free.rest}
	}
	return s.next, ids{s.next + 1, nil}
}

func (s ids) put(id uint32) ids { return ids{s.next, &freeID{id, s.free}} }

// NewTable returns the table of a new vhost, with the predeclared exchanges.
func NewTable(vhost string) *Table {
	t := &Table{vhost: vhost}
	spec := Spec{Type: "direct", Durable: true}
	def := &Exchange{Spec: spec, vhost: vhost, kind: kinds["direct"], matcher: defaultMatcher{}}
	def.id, t.ids = t.ids.take()
	t.exchanges = t.exchanges.set("", def)
	for _, s := range []Spec{
		{Name: "amq.direct", Type: "direct"},
		{Name: "amq.fanout", Type: "fanout"},
		{Name: "amq.topic", Type: "topic"},
		{Name: "amq.headers", Type: "headers"},
		{Name: "amq.match", Type: "headers"},
		{Name: "amq.rabbitmq.trace", Type: "topic", Internal: true},
	} {
		t = t.predeclare(s)
	}
	return t
}

func (t *Table) predeclare(s Spec) *Table {
	s.Durable = true
	next, err := t.Declare(s)
	if err != nil {
		panic("exchange: a predeclared exchange is refused: " + err.Error())
	}
	return next
}

// VHost returns the name of the vhost.
func (t *Table) VHost() string { return t.vhost }

// Exchange returns the exchange called name; "" is the default exchange.
func (t *Table) Exchange(name string) (*Exchange, bool) { return t.exchanges.at(name) }

// Queue returns the queue called name. See Resolve for aliases.
func (t *Table) Queue(name string) (*Queue, bool) {
	if q, ok := t.queues.at(name); ok && !t.hides(q.queue) {
		return q.queue, true
	}
	return nil, false
}

// Exchanges iterates over all exchanges, in no particular order.
func (t *Table) Exchanges() iter.Seq[*Exchange] {
	return func(yield func(*Exchange) bool) { t.exchanges.each(yield) }
}

// Queues iterates over all queues, in no particular order.
func (t *Table) Queues() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		t.queues.each(func(q *target) bool { return t.hides(q.queue) || yield(q.queue) })
	}
}

// NonSessionQueues is like Queues without the queues of single clients' sessions, and takes no time for those. A fleet
// of devices has thousands of times more of them than its applications have queues.
func (t *Table) NonSessionQueues() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		t.others.each(func(q *Queue) bool { return t.hides(q) || yield(q) })
	}
}

// IsSession reports whether q belongs to the session of one client. The queue of a shared subscription does not.
func (q *Queue) IsSession() bool {
	rest, ok := strings.CutPrefix(q.Name, SessionQueuePrefix)
	return ok && !q.Stream && !q.Subscription && !strings.HasPrefix(rest, SharePrefix)
}

// ExchangeCount returns the number of exchanges, including the predeclared ones.
func (t *Table) ExchangeCount() int { return t.exchanges.size }

// QueueCount returns the number of queues.
func (t *Table) QueueCount() int {
	if t.hidden != nil {
		return t.queues.size - t.unlogged
	}
	return t.queues.size
}

// Bindings iterates over the bindings that clients made, in no particular order. For the implicit bindings see
// BindingsFrom.
func (t *Table) Bindings() iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		t.exchanges.each(func(x *Exchange) bool { return t.eachBinding(x.from, yield) })
	}
}

// BindingsFrom iterates over the bindings from an exchange, in no particular order. The default exchange "" has one
// binding to each queue, with the queue's name as the key.
func (t *Table) BindingsFrom(source string) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		if source == "" {
			t.queues.each(func(q *target) bool { return t.hides(q.queue) || yield(implicit(q.queue.Name)) })
		} else if x, ok := t.Exchange(source); ok {
			t.eachBinding(x.from, yield)
		}
	}
}

// BindingsToQueue iterates over the bindings to a queue: first the implicit binding from the default exchange, then the
// other bindings in no particular order.
func (t *Table) BindingsToQueue(name string) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		if q, ok := t.queues.at(name); ok && !t.hides(q.queue) && yield(implicit(name)) {
			t.eachBinding(q.to, yield)
		}
	}
}

// BindingsToExchange iterates over the bindings to an exchange, in no particular order.
func (t *Table) BindingsToExchange(name string) iter.Seq[Binding] {
	return func(yield func(Binding) bool) {
		if x, ok := t.Exchange(name); ok {
			t.eachBinding(x.to, yield)
		}
	}
}

func (t *Table) eachBinding(m hamt[*Binding], yield func(Binding) bool) bool {
	return m.each(func(b *Binding) bool { return t.hidden != nil && t.toUnlogged(b) || yield(*b) })
}

// A Policy has the settings that a policy defines for an exchange; "" is none. Arguments take precedence.
type Policy struct {
	Alternate    string // name of the alternate exchange
	SuperRouting string // see SuperRoutingArg
	Value        any    // the broker's own data, which must be comparable
}

// Policy returns the value set by Table.SetPolicy.
func (x *Exchange) Policy() Policy { return x.policy }

// SetPolicy sets the policy of an exchange. A missing exchange changes nothing.
func (t *Table) SetPolicy(exchange string, p Policy) *Table {
	x, ok := t.Exchange(exchange)
	if !ok || x.policy == p {
		return t
	}
	n, y := *t, *x
	y.policy = p
	n.exchanges = n.exchanges.set(exchange, &y)
	return &n
}

// SetTraced sets whether the vhost's messages are traced.
func (t *Table) SetTraced(on bool) *Table {
	if t.traced == on {
		return t
	}
	n := *t
	n.traced = on
	return &n
}

// Traced returns the value set by SetTraced. While the value is true, the caller of a Router must not reuse earlier
// results.
func (t *Table) Traced() bool { return t.traced }

// SetValue attaches a comparable value of the caller's to the table. Callers that cache routing results drop the
// results when the value changes.
func (t *Table) SetValue(v any) *Table {
	if t.value == v {
		return t
	}
	n := *t
	n.value = v
	return &n
}

// Value returns the value set by SetValue, initially nil.
func (t *Table) Value() any { return t.value }

func (t *Table) noExchange(name string) error {
	return amqp.Errorf(amqp.NotFound, "no %s", resource(name, t.vhost))
}
