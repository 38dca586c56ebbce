package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A queue of transactions drops a committed message that has no queue. But after a loss of definitions, the destination
// queue may simply not have been declared again yet. So the messages of decided transactions do not return to a queue
// of transactions. These messages go straight to their destination queues, and stay in quarantine while they have no
// destination. Undecided messages and decisions are published to the vhost's queue of transactions.

// reclaimTransactions returns quarantined transactions to the vhosts whose queues a single node has imported. An import
// does not create the exchange of transactions; the broker creates that exchange when it is needed.
func (b *Broker) reclaimTransactions(doc *definitions.Document) {
	if !b.serving {
		return
	}
	waiting := map[string]bool{}
	for _, l := range b.Quarantined() {
		waiting[l.VHost] = waiting[l.VHost] || l.Kind == catalog.KindTransactions
	}
	for _, imported := range doc.Queues {
		if !waiting[imported.VHost] {
			continue
		}
		delete(waiting, imported.VHost)
		v, err := b.VHost(imported.VHost)
		if err == nil && v.transactions() != nil {
			b.publishQuarantined(v.transactions())
		} else if err == nil {
			_, err = v.openTransactions()
		}
		if err != nil { // the next transactional message tries again
			b.opt.Log.Warn("quarantined transactions not returned", "vhost", imported.VHost, "reason", err)
		}
	}
}

// A transactionsRestore is one attempt to restore a quarantined log of transactions.
type transactionsRestore struct {
	log       *quarantinedLog
	decisions *system.Decisions
	owner     transactionOwner
	queue     *Queue // the vhost's queue of transactions
	named     *Queue // gets the messages of decided transactions in place of their own queues; may be nil
	unrouted  int
}

// restoreTransactions implements RestoreQuarantined for a log of transactions.
func (b *Broker) restoreTransactions(ctx context.Context, l *quarantinedLog, vhost, name string) (int, error) {
	v := b.find(l.owner.VHost)
	if v == nil {
		return 0, fmt.Errorf("there is no vhost '%s': create it first", l.owner.VHost)
	}
	t := &transactionsRestore{log: l, owner: transactionOwner{systemOwner{v, Transactions}}}
	var err error
	if name != "" {
		t.named, err = b.durableQueue(vhost, name, false)
		if err != nil {
			return 0, err
		}
	}
	t.queue, err = v.openTransactions()
	if err != nil {
		return 0, err
	}
	t.decisions, err = system.ReadDecisions(l.contents)
	if err != nil {
		return 0, err
	}
	moved, err := l.publish(b, func(records []queue.DecodedRecord) (int, error) { return t.publish(ctx, records) })
	if t.unrouted > 0 {
		err = errors.Join(err, fmt.Errorf("%d messages of decided transactions have no queue, and stay in quarantine: "+
			"declare their queues and bindings, or name a queue for them, and restore again", t.unrouted))
	}
	return moved, err
}

// publish passes on a batch of records, and releases them. It settles the messages that have arrived, and returns their
// number. Decisions stay until the log is dropped, because the next attempt needs the decisions for the remaining
// messages.
func (t *transactionsRestore) publish(ctx context.Context, records []queue.DecodedRecord) (moved int, err error) {
	var messages []*amqp.Message
	var seqs []uint64
	var meanings []system.TransactionRecord
	for _, r := range records {
		for _, m := range r.Messages {
			defer m.Release(1)
			messages, seqs = append(messages, m), append(seqs, r.Seq)
			meanings = append(meanings, t.decisions.Of(r.Seq, m))
		}
	}
	if !t.owner.vhost.broker.KnowsRoutes() {
		return 0, errors.New("this node cannot reach a majority of its cluster")
	}
	earlier := t.toTransactions(ctx, messages, meanings)
	batch := dispatch.New(len(messages))
	for i, meaning := range meanings {
		if meaning != system.CommittedMessage && meaning != system.GivenUpMessage {
			continue
		}
		found := t.route(messages[i], meaning)
		for _, q := range found {
			batch.Add(q, i, system.PublishRecord(messages[i], q, batch, uint64(i)))
		}
		if len(found) == 0 {
			t.unrouted++
			meanings[i] = system.ObsoleteRecord // for this attempt
		}
	}
	for i, result := range batch.Run(ctx) {
		switch {
		case earlier[i].Failed() || result.Failed():
			err = cmp.Or(ctx.Err(), errors.New("a queue cannot store messages now"))
		case meanings[i] != system.ObsoleteRecord && meanings[i] != system.DecisionRecord:
			t.log.log.Settle(seqs[i], seqs[i])
			moved++
		}
	}
	t.log.log.Submit()
	return moved, err
}

// toTransactions publishes the undecided messages and the decisions among messages to the queue of transactions. If
// that queue already has a decision on a message, the decision changes the message's meaning. It returns a result for
// each message.
func (t *transactionsRestore) toTransactions(
	ctx context.Context, messages []*amqp.Message, meanings []system.TransactionRecord,
) []dispatch.Result {
	batch := dispatch.New(len(messages))
	for i, meaning := range meanings {
		if meaning == system.UndecidedMessage || meaning == system.DecisionRecord {
			ev := system.PublishRecord(messages[i], t.queue.Queue, batch.WithReasons(), uint64(i))
			batch.Add(t.queue.Queue, i, ev)
		}
	}
	results := batch.Run(ctx)
	for i := range results {
		why := results[i].Reason
		switch isDecision := meanings[i] == system.DecisionRecord; {
		case why == 0 || why == queue.TooMany:
			continue
		case isDecision && why == queue.Unknown: // all its messages were in the quarantined log
		case isDecision:
			id := string(amqp.Headers(messages[i].Header).Text(amqp.TransactionHeader, nil))
			t.owner.vhost.broker.opt.Log.Warn(
				"quarantined decision contradicts a later one: each holds for its own messages",
				"vhost", t.owner.vhost.Name, "reason", system.RefusalError(why, id))
		case why == queue.WasCommitted:
			meanings[i] = system.CommittedMessage
		case why == queue.WasGivenUp:
			meanings[i] = system.GivenUpMessage
		default: // rolled back: it counts as restored
		}
		results[i].Refused = false
	}
	return results
}

// route returns the queues for a message of a decided transaction.
func (t *transactionsRestore) route(m *amqp.Message, meaning system.TransactionRecord) []*queue.Queue {
	switch {
	case t.named != nil:
		return []*queue.Queue{t.named.Queue}
	case meaning == system.GivenUpMessage:
		system.Abandon(m)
		return t.owner.RouteAbandoned(m, nil)
	case isScheduled(m):
		if _, err := t.owner.vhost.openSystemQueue(ScheduledMessages); err != nil {
			return nil // the message stays in quarantine
		}
	}
	return t.owner.Route(m, nil)
}
