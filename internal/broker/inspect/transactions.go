package inspect

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// Decide commits or rolls back a transaction as a client would, and waits until the decision is durable. Without an
// Owner the transaction is the user's own. client is the client's name in the firehose.
func Decide(ctx context.Context, a broker.Access, name system.TransactionName, commit bool, client string) error {
	p := system.Decision{TransactionName: name, Commit: commit}.Properties()
	_, err := a.Publish(ctx, "", broker.Transactions, p, nil, client)
	if err == broker.ErrQueueFull {
		return amqp.Errorf(amqp.ResourceError, "the decision on transaction '%s' was not confirmed; repeat it", name.ID)
	}
	return err
}

// DecideAll commits or rolls back the undecided transactions of an owner that have waited for at least age, and waits
// until the decisions are durable. Without an owner it decides the user's own transactions, or everybody's if
// the user is an administrator. It returns the number of decisions, even with an error. This node must lead the vhost's
// queue of transactions.
func DecideAll(ctx context.Context, a broker.Access, owner string, age time.Duration, commit bool) (n int, err error) {
	const batch = 2048
	if err := a.MayWrite(auth.Exchange, ""); err != nil {
		return 0, err
	}
	f := system.TransactionFilter{Owner: system.OwnerName(owner), Until: max(1, clock.Millis()-age.Milliseconds())}
	if !a.DecidesAll() {
		if f.Owner != "" && f.Owner != a.OwnerName() {
			return 0, amqp.Errorf(amqp.AccessRefused,
				"only an administrator may decide all transactions of another user")
		}
		f.Owner = a.OwnerName()
	}
	q := a.VHost.TransactionQueue()
	if q == nil {
		return 0, nil
	}
	for {
		list, err := system.TransactionsOf(q.Queue).Undecided(f, batch)
		if len(list) == 0 {
			return n, err
		}
		decided, err := decideEach(ctx, q, list, commit)
		n += decided
		// A short list was the last. Asking again would fail if the leader has moved since, although all is decided.
		if err != nil || len(list) < batch {
			return n, err
		}
	}
}

// decideEach decides transactions in q, and returns the number of decisions that took effect. For the other
// transactions, another decision came first. Without an error none of the transactions is undecided any more.
func decideEach(ctx context.Context, q *broker.Queue, list []system.Transaction, commit bool) (n int, err error) {
	batch := dispatch.New(len(list))
	for i, t := range list {
		m := system.NewDecision(system.Decision{TransactionName: t.TransactionName, Commit: commit})
		defer m.Release(1)
		batch.Add(q.Queue, i, queue.PublishNeeded(m, batch.WithReasons(), uint64(i)))
	}
	for _, r := range batch.Run(ctx) {
		switch {
		case r.Unconfirmed || r.Refused && r.Reason == 0:
			err = amqp.Errorf(amqp.ResourceError, "not all decisions were confirmed; repeat the request")
		case !r.Refused:
			n++
		}
	}
	return n, err
}

// Undecided returns at most n of the vhost's undecided transactions, oldest first; if owner is not "", only that
// user's. The result is empty on all nodes except the leader of the queue of transactions.
func Undecided(v *broker.VHost, owner string, n int) ([]system.Transaction, error) {
	q := v.TransactionQueue()
	if q == nil || q.StatsSnapshot().Proxied {
		return nil, nil
	}
	return system.TransactionsOf(q.Queue).Undecided(system.TransactionFilter{Owner: system.OwnerName(owner)}, n)
}
