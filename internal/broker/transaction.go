package broker

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/queue"
)

// Transactional messages wait for their decisions in one unlisted queue per vhost. It belongs to an internal exchange,
// which is created for the first of them, so it is defined, placed and mirrored like the queues of delayed messages.

// Transactions is the routing key for decisions in the default exchange, and the name of that internal exchange.
const Transactions = "amq.transactions"

// transactions returns the vhost's queue of transactions; nil if it has never had any.
func (v *VHost) transactions() *Queue {
	if x, ok := v.Table().Exchange(Transactions); ok {
		return heldBy(x)
	}
	return nil
}

// openTransactions is like transactions, but creates the queue if necessary. The error is for the client.
func (v *VHost) openTransactions() (*Queue, error) {
	if q := v.transactions(); q != nil {
		return q, nil
	}
	if v.broker.opt.Messages == nil {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "transactional messages need a message log")
	}
	spec := exchange.Spec{Name: Transactions, Type: exchange.TransactionsType, Durable: true, Internal: true}
	if _, err := agree(v.broker, &newExchange{v: v, spec: spec}, nil); err != nil && err != errTaken {
		return nil, err
	}
	if q := v.transactions(); q != nil {
		return q, nil
	}
	return nil, v.errNoExchange(Transactions) // the vhost is being deleted
}

// A txPart is the part that a publish has in a transaction.
type txPart uint8

const (
	noPart txPart = iota
	half          // a message that waits for the decision
	decision
)

// IsDecision reports whether a publish has the address of decisions. Such a publish adds no message to any queue.
func IsDecision(address []byte) bool {
	x, key := amqp.SplitAddress(address)
	return len(x) == 0 && string(key) == Transactions
}

// errDecision returns the error for a message that is addressed like a decision but is not taken as one.
func (b *Broker) errDecision() error {
	if b.opt.NoTransactions {
		return amqp.Errorf(amqp.PreconditionFailed, "transactional messages are off: see warren.transactional_messages")
	}
	return amqp.Errorf(amqp.PreconditionFailed, "a decision needs the header '%s'", amqp.TransactionHeader)
}

// routeTransactional routes p to the queue of transactions and reports true, if it is a decision or has to wait for
// one.
func (s *Sender) routeTransactional(p *Publishing, r *route) (bool, error) {
	m := p.Message
	headers, part := amqp.Headers(m.Header), decision
	if IsDecision(m.Address) {
		if _, _, err := queue.ParseDecision(headers); err != nil {
			return false, err
		}
	} else if waits, err := queue.IsHalf(headers); !waits {
		return false, err
	} else if part = half; p.Mandatory && !s.routable(r, m) {
		return false, nil // it is returned now, because the publisher may be gone at the commit
	} else if s.toSubscription(r) {
		return false, nil // it is refused now, like any publish
	} else if m.Flags&amqp.FlagReplyTo != 0 { // the checks are published on its behalf
		if err := s.access.MayWrite(auth.Exchange, ""); err != nil {
			return false, err
		}
	}
	q, err := s.vhost.openTransactions()
	if err != nil {
		return false, err
	}
	s.found = append(s.found[:0], &q.target)
	s.counted(r, m, s.found)
	p.Queues, p.part = s.found, part
	return true, nil
}

// routable reports whether m, the message at hand, has a destination, without any effect.
func (s *Sender) routable(r *route, m *amqp.Message) bool {
	s.msg.Message = m
	s.found = s.router.Route(s.table, r.exchange, &s.msg, s.found[:0])
	if len(s.found) > 0 || len(s.router.History) > 0 {
		return true
	}
	return r.exchange.Name == "" && strings.HasPrefix(s.msg.Key, replyPrefix)
}

// toSubscription reports whether the message at hand is addressed to a subscription alone.
func (s *Sender) toSubscription(r *route) bool {
	if r.exchange.Name != "" || s.msg.ExtraKeys != nil {
		return false
	}
	q, ok := s.table.Queue(s.msg.Key)
	return ok && q.Subscription
}

// sendTransactional implements Send for a publish that has a part in a transaction.
func (s *Sender) sendTransactional(p *Publishing) {
	var m *amqp.Message
	if p.part == half {
		m = queue.NewHalf(p.Message)
	} else {
		id, commit, _ := queue.ParseDecision(amqp.Headers(p.Message.Header))
		m = queue.NewDecision(id, commit)
	}
	s.made = append(s.made, m)
	p.Message.Retain(1)
	s.Add(p.Queues[0].Value.(*Queue).Queue, queue.PublishNeeded(m, &appeal{p.Message, p.Back, p.From}, p.Number))
}

// A Returner takes back messages that are refused for a reason.
type Returner interface {
	// Return is called before the refusal, by any goroutine, and must not block. m is borrowed.
	Return(m *amqp.Message, why *amqp.Error)
}

// An appeal keeps a publish to the queue of transactions until it is answered, in order to return it with the reason
// for a refusal.
type appeal struct {
	m    *amqp.Message
	back Returner        // may be nil
	from queue.Publisher // may be nil
}

// Confirmed implements queue.Publisher.
func (a *appeal) Confirmed(seqs []uint64, ok bool) {
	if a.m.Release(1); a.from != nil {
		a.from.Confirmed(seqs, ok)
	}
}

// Refused implements queue.Appellant.
func (a *appeal) Refused(seq uint64, why queue.Refusal) {
	if a.back != nil {
		a.back.Return(a.m, why.Err(string(amqp.Headers(a.m.Header).Text(amqp.TransactionHeader, nil))))
	}
	a.Confirmed([]uint64{seq}, false)
}

// Decide commits or rolls back a transaction as a client would, and waits until that is durable.
func (a Access) Decide(id string, commit bool, name string) error {
	verdict := "rollback"
	if commit {
		verdict = "commit"
	}
	headers := amqp.Table{{Name: amqp.TransactionHeader, Value: id}, {Name: queue.DecisionHeader, Value: verdict}}
	_, err := a.Publish("", Transactions, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, nil, name)
	if err == ErrQueueFull {
		return amqp.Errorf(amqp.ResourceError, "the decision on transaction '%s' was not confirmed; repeat it", id)
	}
	return err
}

// Undecided returns at most n of the vhost's undecided transactions, oldest first; if id is not "", only that one. The
// result is empty on all nodes but the one that serves them.
func (v *VHost) Undecided(id string, n int) ([]queue.Transaction, error) {
	q := v.transactions()
	if q == nil || q.Look().Away {
		return nil, nil
	}
	return q.Undecided(id, n)
}

// TransactionStats returns this node's statistics of the vhost's transactions. Those of all nodes add up.
func (v *VHost) TransactionStats() queue.TransactionStats {
	if q := v.transactions(); q != nil {
		return q.Look().Transactions
	}
	return queue.TransactionStats{}
}

// Checked implements queue.CheckOwner.
func (v *VHost) Checked(receipt *amqp.Message) {
	if q := v.transactions(); q != nil {
		q.Post(queue.Publish(receipt, nil, 0))
	}
}

// transactionOwner is the owner of a queue of transactions.
type transactionOwner struct{ heldOwner }

// Route implements queue.RelayOwner. A committed message is routed as if it were published now.
func (o transactionOwner) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := relayed(m)
	msg.Deduplicate = true
	if len(m.Exchange()) == 0 {
		o.vhost.broker.replyTo(m, msg.Key, msg.ExtraKeys)
	}
	return o.route(view(m.Exchange()), m, &msg, list)
}

// RouteAbandoned implements queue.TransactionOwner.
func (o transactionOwner) RouteAbandoned(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg, t := relayed(m), o.vhost.Table()
	if ms, _ := msg.Headers.Delay(); ms > 0 {
		msg.Headers = amqp.AppendTable(nil, passed(msg.Headers.Table()))[4:]
	}
	x, ok := t.Exchange(view(m.Exchange()))
	if !ok {
		return list
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	for _, to := range r.Route(t, x, &msg, nil) {
		if !to.Stream && !to.Subscription { // a stream has no dead letters, and a subscription takes no messages
			list = append(list, to.Value.(*Queue).Queue)
		}
	}
	return list
}

// GaveUp implements queue.TransactionOwner.
func (o transactionOwner) GaveUp(id string, n, checks int) {
	o.vhost.broker.opt.Log.Warn("transaction given up",
		"transaction", id, "vhost", o.vhost.Name, "messages", n, "checks", checks)
}
