package broker

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

var delayedMessages = &SystemQueueType{
	LogKind: catalog.KindDelayed, Purpose: "delayed messages",
	Open: func(s *SystemQueue) queue.EngineFactory { return system.Delay(delayOwner{s.systemOwner}) },
}

// delays reports whether the system queue of s holds messages until they are due.
func delays(s *exchange.Spec) bool { return s.Type == exchange.DelayedType || s.Type == scheduledType }

// Delayed returns the number of messages that an x-delayed-message exchange is delaying on this node. In a cluster each
// message is counted by one node. ok is false for exchanges of other types.
func (v *VHost) Delayed(name string) (n int, ok bool) {
	q := v.DelayQueue(name)
	if q == nil {
		return 0, false
	}
	return q.StatsSnapshot().Waiting, true
}

// DelayQueue returns the system queue of an x-delayed-message exchange; nil for any other name.
func (v *VHost) DelayQueue(name string) *Queue {
	x, _ := v.Table().Exchange(name)
	if x == nil || !delays(&x.Spec) {
		return nil
	}
	return systemQueueOf(x)
}

// Limit implements system.DelayOwner. A delayed message counts for the first queue with an operator's length limit that
// it would reach now. A message without a queue gets the lowest limits of any operator policy.
func (o systemOwner) Limit(m *amqp.Message) (none system.DelayLimit) {
	t := o.vhost.Table()
	limit := func(name string, of func(key string) int64) system.DelayLimit {
		messages, bytes := of("max-length"), of("max-length-bytes")
		if min(messages, bytes) == math.MaxInt64 {
			return none
		}
		return system.DelayLimit{Queue: name, Messages: messages, Bytes: bytes, Queues: t.QueueCount()}
	}
	lowest := limit("", o.vhost.config.Load().operator.Lowest)
	if lowest == none {
		return none
	}
	name, msg := o.exchange, storedMsg(m)
	if name == Scheduled {
		name = amqp.StringView(m.Exchange())
	}
	for _, to := range routeElapsed(t, name, &msg) {
		if q := QueueOf(to); !q.IsSystem() {
			if l := limit(to.Name, q.Effective().Operator.Limit); l != none {
				return l
			}
			lowest = none
		}
	}
	return lowest
}

// routeElapsed returns the queues to which an exchange of t would route msg after its delay. It has no side effects.
func routeElapsed(t *exchange.Table, name string, msg *exchange.Msg) []*exchange.Queue {
	x, ok := t.Exchange(name)
	if !ok {
		return nil
	}
	if ms, _ := msg.Headers.Delay(); ms > 0 {
		msg.Headers = amqp.AppendTable(nil, msg.Headers.Table().WithElapsedDelay())[4:]
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	return r.Route(t, x, msg, nil)
}

// delayOwner is the owner of a queue of delayed messages. It routes the messages that are due.
type delayOwner struct{ systemOwner }

// Due implements system.DelayOwner. The exchange routes m as if it were published now.
func (o delayOwner) Due(m *amqp.Message, from *store.Origin, a *queue.Attempt, done func(ok bool)) {
	if !o.vhost.broker.KnowsRoutes() {
		done(false)
		return
	}
	headers := amqp.Headers(m.Header)
	_, _, died := headers.Lookup("x-death")
	w := &forwarding{left: 1, done: done, from: from, attempt: a, published: !died,
		source: forwardSource{vhost: o.vhost, exchange: o.exchange}}
	defer w.answered()
	due, err := m.Derive(m.Address, amqp.AppendElapsedHeader(make([]byte, 0, len(m.Header)+8), m.Header))
	if err != nil {
		w.fail(queue.Invalid, nil) // cannot happen: the header was valid when it was published
		return
	}
	due.SetAnnotations(m.Annotations())
	value, _ := headers.Value("CC")
	cc, _ := value.(amqp.Array)
	extra := append(cc.Strings(), m.Annotations().BCC()...)
	o.vhost.post(o.exchange, due, string(m.RoutingKey()), extra, nil, w)
	due.Release(1)
}

// wasDelayed reports whether m was published to an x-delayed-message exchange.
func wasDelayed(v *VHost, m *amqp.Message) bool {
	x, ok := v.Table().Exchange(amqp.StringView(m.Exchange()))
	return ok && delays(&x.Spec)
}
