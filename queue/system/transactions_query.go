package system

import (
	"time"

	"github.com/warrenmq/warren/queue"
)

// A Transaction describes an undecided transaction.
type Transaction struct {
	TransactionName
	Decider    string // see DeciderHeader
	Began      int64  // arrival of its first message, Unix milliseconds
	Deadline   int64  // when it is given up at the latest, Unix milliseconds
	Messages   int
	Bytes      int64 // of bodies
	ReplyTo    string
	CheckQueue string // see amqp.AnnotationCheckQueue; its checks are neither counted nor limited
	Checks     int    // that have reached a consumer
	CheckLimit int
	CheckAfter int64 // milliseconds
}

// A TransactionFilter selects undecided transactions.
type TransactionFilter struct {
	Owner string // "": all
	Until int64  // the latest beginning, Unix milliseconds; 0: any
}

// Transactions answers questions about a queue of transactions. The methods wait for the queue's runner. They fail
// unless this node leads the queue. The errors are for the client.
type Transactions struct{ engine *transactions }

// TransactionsOf returns the Transactions of q, whose engine must be from Transact.
func TransactionsOf(q *queue.Queue) Transactions { return Transactions{q.Engine().(*transactions)} }

// Undecided returns at most n of the undecided transactions that f selects, oldest first.
func (v Transactions) Undecided(f TransactionFilter, n int) (found []Transaction, err error) {
	x := v.engine
	err = x.host.DoAsLeader(func(int64) {
		all := &x.undecided
		if f.Owner != "" {
			if x.accounts[f.Owner] == nil {
				return
			}
			all = &x.accounts[f.Owner].undecided
		}
		for e := all.Front(); e != nil && len(found) < n; e = e.Next() {
			t := e.Value.(*transaction)
			if f.Until != 0 && t.began > f.Until {
				return
			}
			found = append(found, x.describe(t))
		}
	})
	return found, err
}

// Find returns an undecided transaction. ok is false if the transaction is unknown or decided.
func (v Transactions) Find(name TransactionName) (found Transaction, ok bool, err error) {
	x := v.engine
	err = x.host.DoAsLeader(func(int64) {
		if t := x.open[name.key()]; t != nil && t.element != nil {
			found, ok = x.describe(t), true
		}
	})
	return found, ok, err
}

// Owners returns the owners of the transactions with an id, undecided or remembered, in no order.
func (v Transactions) Owners(id string) (owners []string, err error) {
	x := v.engine
	err = x.host.DoAsLeader(func(int64) {
		for owner := range x.accounts {
			if x.knows(TransactionName{Owner: owner, ID: id}) {
				owners = append(owners, owner)
			}
		}
	})
	return owners, err
}

// HoldsMessagesFor reports whether the queue called name may lack messages of a confirmed commit. A publish to that
// queue could overtake them. Unlike the other methods it works on any node, and waits as queue.Host.Ask does.
func (v Transactions) HoldsMessagesFor(name string, late <-chan time.Time) (bool, error) {
	answer, err := v.engine.host.Ask([]byte(name), late)
	return len(answer) > 0, err
}

// Answer implements queue.Answerer, for HoldsMessagesFor.
func (x *transactions) Answer(_ int64, name []byte) []byte {
	if len(x.priority.steps) > 0 { // these commits are confirmed, and not routed yet
		return []byte{1}
	}
	for to := range x.destinations {
		if _, passesOn := to.Engine().(*exchange); passesOn || to.Config().Name == string(name) {
			return []byte{1}
		}
	}
	return nil
}

func (x *transactions) describe(t *transaction) Transaction {
	return Transaction{
		TransactionName: t.name(), Decider: t.decider, Began: t.began, Deadline: x.timeoutOf(t),
		Messages: len(t.prepared), Bytes: t.bytes, CheckQueue: t.checkQueue,
		ReplyTo: t.replyTo, Checks: int(t.checks), CheckLimit: int(t.limit), CheckAfter: t.after,
	}
}
