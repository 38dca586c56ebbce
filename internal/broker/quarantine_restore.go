package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/queue"
)

// RestoreQuarantined publishes the messages of a quarantined log to a durable queue, in order, and returns their
// number. If name is "", they go to their owner. A message leaves the log when the queue has confirmed it, so a failure
// or a crash can duplicate messages, but loses none. The call blocks until it is done or ctx ends.
func (b *Broker) RestoreQuarantined(ctx context.Context, id uint64, vhost, name string) (restored int, err error) {
	m := b.opt.Messages
	if m == nil {
		return 0, ErrNotQuarantined
	}
	m.mu.Lock()
	l, err := m.quarantined(id)
	if err == nil {
		l.busy = true
	}
	m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	to := "their queues"
	if l.owner.Kind == catalog.KindTransactions {
		restored, err = b.restoreTransactions(ctx, l, vhost, name)
	} else if q, refusal := b.destination(l.owner, vhost, name); refusal != nil {
		err = refusal
	} else {
		to = q.ReadableName()
		restored, err = l.publish(b, func(r []queue.DecodedRecord) (int, error) { return l.publishBatch(ctx, r, q) })
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l.busy, l.messages = false, max(l.messages-restored, 0)
	if err != nil {
		return restored, err
	}
	m.removeQuarantined(l)
	l.log.Drop()
	b.opt.Log.Info("quarantined messages restored", "id", id, "to", to, "messages", restored)
	return restored, nil
}

// withoutMessages returns the advice for a log that has no messages and that its owner has not opened. The advice is ""
// for other logs.
func (b *Broker) withoutMessages(o catalog.Owner) string {
	switch o.Kind {
	case catalog.KindIDs:
		return "it has only deduplication ids, so messages with these ids pass once more. " +
			"'mqctl quarantine discard' deletes it"
	case catalog.KindSubscription:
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
	if q == nil || !q.target.Durable || q.target.Subscription || system && q.logOwner().Kind != catalog.KindDelayed {
		what := map[bool]string{false: "queue", true: "delayed exchange"}[system]
		return nil, fmt.Errorf("there is no durable %s '%s' in vhost '%s': declare it first", what, name, vhost)
	}
	return q, nil
}

// publish passes the records of l to batch, which releases the records and returns the number of messages that have
// left l. publish returns the sum of these numbers.
func (l *quarantinedLog) publish(b *Broker, batch func([]queue.DecodedRecord) (int, error)) (moved int, err error) {
	unreadable := map[uint64]bool{}
	read, inBase := l.contents.ReadBase, true // or an old message of a key would follow a newer one
	for from := uint64(1); ; {
		if reason := b.Alarms.Reason(); reason != "" {
			return moved, fmt.Errorf("publishers are blocked: the broker is %s", reason)
		}
		records, err := read(from, l.owner.Name, b.gate.Allows(versions.AMQP10))
		if err != nil {
			return moved, err
		}
		if len(records) == 0 && inBase {
			from, read, inBase = 1, l.contents.Read, false
			continue
		}
		if len(records) == 0 {
			break
		}
		from = records[len(records)-1].Seq + 1
		n, err := batch(records)
		moved += n
		if err != nil {
			return moved, err
		}
		for _, r := range records {
			if r.Unreadable {
				unreadable[r.Seq] = true
			}
		}
	}
	if len(unreadable) > 0 {
		return moved, fmt.Errorf("%d records are unreadable, and stay in quarantine", len(unreadable))
	}
	return moved, nil
}

// publishBatch publishes the messages of records, and releases the messages. It settles each record whose messages are
// all confirmed. It fails if any message is not confirmed.
func (l *quarantinedLog) publishBatch(
	ctx context.Context, records []queue.DecodedRecord, to *Queue,
) (n int, err error) {
	var messages []*amqp.Message
	for _, r := range records {
		messages = append(messages, r.Messages...)
	}
	batch := dispatch.New(len(messages))
	for i, m := range messages {
		defer m.Release(1)
		batch.AddMove(to.PartitionFor(m, 0), i, m, nil)
	}
	results := batch.Run(ctx)
	for _, r := range records {
		own := cut(&results, len(r.Messages))
		if slices.ContainsFunc(own, dispatch.Result.Failed) {
			err = cmp.Or(ctx.Err(), fmt.Errorf("%s is full, or cannot store messages now", to.ReadableName()))
		} else if len(own) > 0 {
			l.log.Settle(r.Seq, r.Seq)
			n += len(own)
		}
	}
	l.log.Submit()
	return n, err
}
