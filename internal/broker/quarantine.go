package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// This file returns quarantined messages to their queues.

// reclaimSystemQueue is logs.Manager.Reclaim for the queue of a new exchange, which is not in the vhost's table yet.
func (v *VHost) reclaimSystemQueue(x *exchange.Exchange) {
	if q := systemQueueOf(x); q != nil && v.broker.serving && v.broker.Logs.Reclaim(q.forLogs(), 0) {
		q.openSystem(*q.Config())
	}
}

// returnMessages completes the return of quarantined messages to q, which is in its vhost's table. It starts q if q has
// reclaimed a log, and publishes the messages of any other log of q's owner in the background.
func (b *Broker) returnMessages(q *Queue) {
	if !q.target.Durable {
		return
	}
	if reclaimed, _ := b.Logs.Waiting(q.forLogs()); reclaimed {
		q.Start()
	}
	b.publishQuarantined(q)
}

// publishQuarantined restores the quarantined logs of q's owner in the background, unless they need the operator.
func (b *Broker) publishQuarantined(q *Queue) {
	o := q.LogOwner()
	_, list := b.Logs.Waiting(q.forLogs())
	if len(list) == 0 {
		return
	}
	if advice := b.withoutMessages(o); advice != "" {
		b.opt.Log.Warn("quarantined log not returned: "+advice,
			"id", list[0], "vhost", o.VHost, "name", o.Name)
		return
	}
	if b.needsOperator(q) {
		for _, id := range list {
			b.opt.Log.Warn("quarantined messages wait for 'mqctl quarantine restore'",
				"id", id, "kind", o.Kind, "vhost", o.VHost, "name", o.Name)
		}
		return
	}
	b.logState.background(func() { // ends when it is done, or with Stop
		for _, id := range list {
			if _, err := b.RestoreQuarantined(b.logState.stopped, id, "", ""); err != nil {
				b.opt.Log.Warn("quarantined messages not returned to their queue: "+
					"'mqctl quarantine restore' tries again", "id", id, "reason", err)
			}
		}
	})
}

// needsOperator reports whether only the operator may publish quarantined messages to q.
func (b *Broker) needsOperator(q *Queue) bool {
	switch q.LogOwner().Kind {
	case catalog.KindDelayed: // the exchange may lack its bindings
		return true
	case catalog.KindTransactions: // another node may have a better copy
		return !b.serving
	case catalog.KindStream: // old records would replace newer records
		return q.Settings().Compaction.On
	}
	return q.refersToQueues() // likewise
}

// reclaimTransactions returns quarantined transactions to the vhosts whose queues a single node has imported. An import
// does not create the exchange of transactions; the broker creates that exchange when it is needed.
func (b *Broker) reclaimTransactions(vhosts []string) {
	if !b.serving {
		return
	}
	waiting := map[string]bool{}
	for _, l := range b.Logs.Quarantined() {
		waiting[l.VHost] = waiting[l.VHost] || l.Kind == catalog.KindTransactions
	}
	for _, name := range vhosts {
		if !waiting[name] {
			continue
		}
		delete(waiting, name)
		v, err := b.VHost(name)
		if err == nil && v.TransactionQueue() != nil {
			b.publishQuarantined(v.TransactionQueue())
		} else if err == nil {
			_, err = v.openTransactions()
		}
		if err != nil { // the next transactional message tries again
			b.opt.Log.Warn("quarantined transactions not returned", "vhost", name, "reason", err)
		}
	}
}

// RestoreQuarantined publishes the messages of a quarantined log to a durable queue, and returns their number. If name
// is "", they go to their owner. The call blocks until it is done or ctx ends. See quarantine.Log.PublishTo.
func (b *Broker) RestoreQuarantined(ctx context.Context, id uint64, vhost, name string) (restored int, err error) {
	to, node := "their queues", quarantine.Node{Alarm: b.Alarms.Reason, Sections: b.gate.Allows(versions.AMQP10)}
	restored, err = b.Logs.Restore(id, func(l *quarantine.Log) (int, error) {
		if l.Owner.Kind == catalog.KindTransactions {
			t, err := b.transactionsDestination(l.Owner, vhost, name)
			if err != nil {
				return 0, err
			}
			return l.PublishTransactions(ctx, node, t)
		}
		q, err := b.destination(l.Owner, vhost, name)
		if err != nil {
			return 0, err
		}
		to = q.ReadableName()
		return l.PublishTo(ctx, node, q)
	})
	if err == nil {
		b.opt.Log.Info("quarantined messages restored", "id", id, "to", to, "messages", restored)
	}
	return restored, err
}

// transactionsDestination is like destination, for a log of transactions. A named queue gets the messages of decided
// transactions in place of their own queues.
func (b *Broker) transactionsDestination(o catalog.Owner, vhost, name string) (t quarantine.Transactions, err error) {
	v := b.find(o.VHost)
	if v == nil {
		return t, fmt.Errorf("there is no vhost '%s': create it first", o.VHost)
	}
	var named *Queue
	if name != "" {
		named, err = b.durableQueue(vhost, name, false)
		if err != nil {
			return t, err
		}
	}
	q, err := v.openTransactions()
	if err != nil {
		return t, err
	}
	owner := transactionOwner{q.system.systemOwner}
	route := func(m *amqp.Message, givenUp bool) []*queue.Queue {
		switch {
		case named != nil:
			return []*queue.Queue{named.Queue}
		case givenUp:
			system.Abandon(m)
			return owner.RouteAbandoned(m, nil)
		case isScheduled(m):
			if _, err := v.OpenSystemQueue(ScheduledMessages); err != nil {
				return nil // the message stays in quarantine
			}
		}
		return owner.Route(m, nil)
	}
	return quarantine.Transactions{Queue: q.Queue, Route: route, KnowsRoutes: b.KnowsRoutes, Logger: b.opt.Log}, nil
}

// withoutMessages returns the advice for a log that has no messages and that its owner has not opened. The advice is ""
// for other logs.
func (b *Broker) withoutMessages(o catalog.Owner) string {
	switch {
	case o.Kind == catalog.KindIDs:
		return "it has only deduplication ids, so messages with these ids pass once more. " +
			"'mqctl quarantine discard' deletes it"
	case catalog.IsSubscription(o.Kind):
		return fmt.Sprintf("it has only the progress of a subscription. "+
			"In vhost '%s', 'mqctl rewind_queue %s --to first' delivers all messages of its stream again. "+
			"Then 'mqctl quarantine discard' deletes the log", o.VHost, o.Name)
	}
	if t := b.typeOfLog(o); t != nil && t.Unpublishable != "" {
		return t.Unpublishable + ". 'mqctl quarantine discard' deletes it"
	}
	return ""
}

// typeOfLog returns the type of o if a placeholder stands for o, and otherwise nil.
func (b *Broker) typeOfLog(o catalog.Owner) *SystemQueueType {
	if t := b.placeholderType(o.Name); t != nil && t.LogKind == o.Kind {
		return t
	}
	return nil
}

// destination returns the queue for the messages of o: the queue that vhost and name specify, or else o itself.
func (b *Broker) destination(o catalog.Owner, vhost, name string) (*Queue, error) {
	v, t := b.find(o.VHost), b.typeOfLog(o)
	switch {
	case b.withoutMessages(o) != "":
		return nil, errors.New("this log cannot be published: " + b.withoutMessages(o))
	case t != nil && t.RefersTo != nil && (v == nil || name != ""):
		return nil, fmt.Errorf("this log returns only to the %s of vhost '%s', which must exist", t.Purpose, o.VHost)
	case name != "":
		return b.durableQueue(vhost, name, false)
	case o == catalog.Owner{}:
		return nil, errors.New("the queue of these messages is unknown: name a queue for them")
	case t != nil && v != nil: // nobody can declare it
		return v.openSystemQueue(t)
	}
	return b.durableQueue(o.VHost, o.Name, o.Kind == catalog.KindDelayed)
}

// durableQueue returns a durable queue that takes messages or, with system, the queue of a delayed exchange.
func (b *Broker) durableQueue(vhost, name string, system bool) (*Queue, error) {
	q := b.findQueue(vhost, name, system)
	if q == nil || !q.target.Durable || q.target.Subscription || system && q.LogOwner().Kind != catalog.KindDelayed {
		what := map[bool]string{false: "queue", true: "delayed exchange"}[system]
		return nil, fmt.Errorf("there is no durable %s '%s' in vhost '%s': declare it first", what, name, vhost)
	}
	return q, nil
}

// Quarantine is logs.Manager.Quarantine for the queue with a log. It does nothing if the queue is gone.
func (b *Broker) Quarantine(log uint64, next func() ([]store.Message, error)) error {
	if q := b.queueWithLog(log); q != nil {
		return b.Logs.Quarantine(q.forLogs(), next)
	}
	return nil
}
