package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A message of AMQP 1.0 with a delivery time in the future waits in one system queue per vhost, whatever its exchange.
// Like the queue of transactions, that queue belongs to an internal exchange, which routes nothing and is created for
// the first such message. In all other respects the queue is that of a delayed exchange.

// Scheduled is the name of the internal exchange that holds scheduled messages.
const Scheduled = "amq.scheduled"

var scheduledSpec = exchange.Spec{Name: Scheduled, Type: exchange.ScheduledType, Durable: true, Internal: true}

// scheduled returns the vhost's queue of scheduled messages; nil if it has never had any.
func (v *VHost) scheduled() *Queue {
	if x, ok := v.Table().Exchange(Scheduled); ok && x.Type == exchange.ScheduledType {
		return systemQueueOf(x)
	}
	return nil
}

// openScheduled is like scheduled, but creates the queue if necessary. The error is for the client.
func (v *VHost) openScheduled() (*Queue, error) {
	if q := v.scheduled(); q != nil {
		return q, nil
	}
	if err := v.broker.gate.Require(versions.AMQP10); err != nil {
		return nil, err
	}
	if _, err := propose(v.broker, &newExchange{v: v, spec: scheduledSpec}, nil); err != nil && err != errExists {
		return nil, err
	}
	if q := v.scheduled(); q != nil {
		return q, nil
	}
	return nil, v.errNoExchange(Scheduled) // the vhost is being deleted
}

// isScheduled reports whether m has a delivery time in the future.
func isScheduled(m *amqp.Message) bool {
	at := amqp.DeliveryTime(m.Header)
	return at > 0 && at > clock.Millis()
}

// scheduleFor returns the queue in which m, the current message, has to wait for its delivery time; nil if m need not
// wait. The error is for the client.
func (s *Sender) scheduleFor(m *amqp.Message, r *route) (*Queue, error) {
	if !isScheduled(m) || IsDecision(m.Address) || s.toSubscription(r) { // these are handled or refused at once
		return nil, nil
	}
	if at := amqp.DeliveryTime(m.Header); at-clock.Millis() > amqp.MaxExpiration {
		return nil, amqp.Errorf(amqp.PreconditionFailed,
			"invalid annotation '%s': %d is more than ten years from now", amqp.DeliveryTimeHeader, at)
	}
	if err := checkRoutedLater(m, s.msg.ExtraKeys); err != nil {
		return nil, err
	}
	return s.vhost.openScheduled()
}

// routeScheduled implements Route for a message that has to wait in q.
func (s *Sender) routeScheduled(p *Publishing, r *route, q *Queue) error {
	m := p.Message
	if s.Storage.Full() {
		return s.vhost.RefuseFull()
	}
	s.CountStored(int64(m.Size))
	s.found = append(s.found[:0], &q.target)
	if s.table.Traced() {
		s.vhost.TraceIn(s.tapped.Tap(), m, &s.msg, s.found)
	}
	s.counted(r, m, s.found)
	p.Queues, p.part, p.needed = s.found, scheduled, p.From != nil
	return nil
}

// scheduleOwner is the owner of a queue of scheduled messages.
type scheduleOwner struct{ systemOwner }

// Due implements system.DelayOwner. The message's own exchange routes m as if it were published now.
func (o scheduleOwner) Due(m *amqp.Message, from *store.Origin, a *queue.Attempt, done func(ok bool)) {
	v := o.vhost
	if !v.broker.KnowsRoutes() {
		done(false)
		return
	}
	w := &forwarding{left: 1, done: done, from: from, attempt: a, published: true,
		source: forwardSource{vhost: v, exchange: o.exchange}}
	defer w.answered()
	msg := storedMsg(m)
	if len(m.Exchange()) == 0 {
		if w.remaining() == "" && v.broker.replyTo(m, msg.Key, msg.ExtraKeys) && msg.ExtraKeys == nil {
			return
		}
		o.followRename(&msg)
	}
	refuses := func(q *Queue) bool { return q.target.Subscription } // the message would be retried for ever
	v.post(view(m.Exchange()), m, msg.Key, msg.ExtraKeys, refuses, w)
}
