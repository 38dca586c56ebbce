package quarantine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A queue of transactions drops a committed message that has no queue. But after a loss of definitions, the destination
// queue may simply not have been declared again yet. So the messages of decided transactions do not return to a queue
// of transactions. These messages go straight to their destination queues, and stay in quarantine while they have no
// destination. Undecided messages and decisions are published to the vhost's queue of transactions.

// Transactions are the destinations for a log of transactions.
type Transactions struct {
	Queue *queue.Queue // the vhost's queue of transactions
	// Route returns the queues for a message of a transaction that is committed, or else given up.
	Route       func(m *amqp.Message, givenUp bool) []*queue.Queue
	KnowsRoutes func() bool
	Logger      *slog.Logger
}

// A transactionsRestore is one attempt to restore a quarantined log of transactions.
type transactionsRestore struct {
	Transactions
	log       *Log
	decisions *system.Decisions
	unrouted  int
}

// PublishTransactions is PublishTo for a log of transactions.
func (l *Log) PublishTransactions(ctx context.Context, n Node, to Transactions) (int, error) {
	decisions, err := system.ReadDecisions(l.contents)
	if err != nil {
		return 0, err
	}
	t := &transactionsRestore{Transactions: to, log: l, decisions: decisions}
	moved, err := l.publish(n, func(records []queue.DecodedRecord) (int, error) { return t.publish(ctx, records) })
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
	if !t.KnowsRoutes() {
		return 0, errors.New("this node cannot reach a majority of its cluster")
	}
	earlier := t.toTransactions(ctx, messages, meanings)
	batch := dispatch.New(len(messages))
	for i, meaning := range meanings {
		if meaning != system.CommittedMessage && meaning != system.GivenUpMessage {
			continue
		}
		found := t.Route(messages[i], meaning == system.GivenUpMessage)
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
			t.log.Records.Settle(seqs[i], seqs[i])
			moved++
		}
	}
	t.log.Records.Submit()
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
			ev := system.PublishRecord(messages[i], t.Queue, batch.WithReasons(), uint64(i))
			batch.Add(t.Queue, i, ev)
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
			t.Logger.Warn(
				"quarantined decision contradicts a later one: each holds for its own messages",
				"vhost", t.log.Owner.VHost, "reason", system.RefusalError(why, id))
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
