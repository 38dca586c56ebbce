package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A message of AMQP 1.0 with a delivery time in the future waits in one system queue per vhost, whatever its exchange.
// In all other respects the queue is that of a delayed exchange.

// Scheduled is the name of that queue's placeholder.
const Scheduled = "amq.scheduled"

const scheduledType = "x-scheduled"

// ScheduledMessages is the type of that queue.
var ScheduledMessages = &SystemQueueType{
	Name: Scheduled, PlaceholderType: scheduledType, LogKind: catalog.KindDelayed,
	Purpose: "scheduled messages", Feature: versions.AMQP10,
	Open: func(s *SystemQueue) queue.EngineFactory { return system.Schedule(scheduleOwner{s.systemOwner}) },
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
	return s.vhost.openSystemQueue(ScheduledMessages)
}

// routeScheduled implements Route for a message that has to wait in q.
func (s *Sender) routeScheduled(p *Publishing, r *route, q *Queue) error {
	m := p.Message
	if err := s.admitPublish(p, 1); err != nil {
		return err
	}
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
		if w.remaining() == "" && v.broker.Replies.SendToAll(m, msg.Key, msg.ExtraKeys) && msg.ExtraKeys == nil {
			return
		}
		o.followRename(&msg)
	}
	refuses := func(q *Queue) bool { return q.target.Subscription } // the message would be retried for ever
	v.post(amqp.StringView(m.Exchange()), m, msg.Key, msg.ExtraKeys, refuses, w)
}
