package broker

import (
	"cmp"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// Transactional messages wait for their decisions in one system queue per vhost. That queue is created for
// the first transactional message.

// Transactions is the routing key for decisions in the default exchange, and the name of that queue's placeholder.
const Transactions = "amq.transactions"

// TransactionsQueue is the type of that queue.
var TransactionsQueue = &SystemQueueType{
	Name: Transactions, PlaceholderType: "x-transactions", LogKind: catalog.KindTransactions, Purpose: "transactions",
	Open: func(s *SystemQueue) queue.EngineFactory { return system.Transact(s.Relay()) },
}

// Relay returns what a system.Relay in s needs. The log must have the kind of transactions.
func (s *SystemQueue) Relay() (system.TransactionOwner, *system.TransactionLimits) {
	ms := cmp.Or(s.vhost.broker.opt.TransactionTimeout, config.DefaultTransactionTimeout).Milliseconds()
	return transactionOwner{s.systemOwner}, &system.TransactionLimits{Timeout: ms, Memory: s.vhost.transactionMemory}
}

// TransactionQueue returns the vhost's queue of transactions; nil if it has never had any.
func (v *VHost) TransactionQueue() *Queue { return v.systemQueue(TransactionsQueue) }

// openTransactions is like TransactionQueue, but creates the queue if needed. The error is for the client.
func (v *VHost) openTransactions() (*Queue, error) { return v.openSystemQueue(TransactionsQueue) }

// A txPart is the role of a publish that Route has sent to the vhost's transactions or scheduled messages.
type txPart uint8

const (
	noPart   txPart = iota
	prepared        // a message that waits for the decision
	decision
	scheduled // a message that waits for its delivery time
)

func (p txPart) isTransactional() bool { return p == prepared || p == decision }

// IsDecision reports whether a publish has the address of decisions. Such a publish adds no message to any queue.
func IsDecision(address []byte) bool {
	x, key := amqp.SplitAddress(address)
	return len(x) == 0 && string(key) == Transactions
}

// routeTransactional routes p to the queue of transactions and reports true, if p is a decision or a prepared message.
func (s *Sender) routeTransactional(p *Publishing, r *route) (bool, error) {
	m := p.Message
	headers, part := amqp.Headers(m.Header), prepared
	if IsDecision(m.Address) {
		part = decision
		if bytes := len(m.Header) + m.Size; bytes > system.DecisionMax {
			return false, system.ErrLargeDecision(bytes)
		}
		if _, err := system.ParseDecision(headers); err != nil {
			return false, err
		}
	} else if waits, err := system.IsPrepared(headers); !waits {
		return false, err
	} else if p.Mandatory && !s.routable(r, m) {
		return false, nil // it is returned now, because the publisher may be gone at the commit
	} else if s.toSubscription(r) {
		return false, nil // it is refused now, like any publish
	} else if m.Flags&amqp.FlagReplyTo != 0 { // the checks are published on its behalf
		if err := s.access.MayWrite(auth.Exchange, ""); err != nil {
			return false, err
		}
	}
	stored := 0 // a decision adds nothing
	if part == prepared {
		stored = 1
	}
	if err := s.admitPublish(p, stored); err != nil {
		return false, err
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

// routable reports whether m, the current message, has a destination. It has no side effects.
func (s *Sender) routable(r *route, m *amqp.Message) bool {
	s.msg.Message = m
	s.found = s.router.Route(s.table, r.exchange, &s.msg, s.found[:0])
	if len(s.found) > 0 || len(s.router.History) > 0 {
		return true
	}
	return r.exchange.Name == "" && strings.HasPrefix(s.msg.Key, reply.Prefix)
}

// toSubscription reports whether the current message is addressed to a subscription alone.
func (s *Sender) toSubscription(r *route) bool {
	if r.exchange.Name != "" || s.msg.ExtraKeys != nil {
		return false
	}
	q, ok := s.table.Resolve(s.msg.Key)
	return ok && q.Subscription
}

// sendTransactional implements Send for a prepared message or a decision.
func (s *Sender) sendTransactional(p *Publishing) {
	var m *amqp.Message
	a := &returnablePublish{back: p.Back, from: p.From}
	if p.part == prepared {
		m, a.m = system.NewPrepared(p.Message, s.access.OwnerName()), p.Message
		p.Message.Retain(1)
	} else {
		d, _ := system.ParseDecision(amqp.Headers(p.Message.Header))
		m, a.m = system.NewDecision(s.access.sign(d)), returnable(p.Message, d)
	}
	s.made = append(s.made, m)
	s.add(QueueOf(p.Queues[0]).Queue, new(queue.PublishNeeded(m, a, p.Number)))
}

// OwnerName returns the owner of the transactions that the user begins.
func (a Access) OwnerName() string { return system.OwnerName(a.User.UserName) }

// DecidesAll reports whether the user may decide the transactions of all users.
func (a Access) DecidesAll() bool { return a.User.StillHasTag("administrator") }

// sign completes a client's decision with what the queue of transactions has to know of the user.
func (a Access) sign(d system.Decision) system.Decision {
	d.Owner = cmp.Or(system.OwnerName(d.Owner), a.OwnerName())
	if d.Owner != a.OwnerName() && !a.DecidesAll() {
		d.By = a.User.UserName
	}
	return d
}

// returnable returns the message to return if the decision d in m is refused, with one reference. That message is not
// charged to the queue's inbox, and is kept even during an alarm. So the message shares no buffer with m, and contains
// only d if m is large.
func returnable(m *amqp.Message, d system.Decision) *amqp.Message {
	if m.Footprint() > 1<<10 {
		m = amqp.Compose("", Transactions, d.Properties(), nil)
		defer m.Release(1)
	}
	b := amqp.TightBuffer(m.Footprint())
	return m.CopyTo(b, b.Bytes())
}

// A Returner takes back messages that are refused for a reason.
type Returner interface {
	// Return is called before the refusal, by any goroutine, and must not block. m is borrowed.
	Return(m *amqp.Message, why *amqp.Error)
}

// A returnablePublish keeps a publish to the queue of transactions until it is answered, in order to return the message
// with the reason for a refusal.
type returnablePublish struct {
	m    *amqp.Message
	back Returner        // may be nil
	from queue.Publisher // may be nil
}

var _ queue.RefusalHandler = (*returnablePublish)(nil)

// Confirmed implements queue.Publisher.
func (a *returnablePublish) Confirmed(seqs []uint64, ok bool) {
	a.m.Release(1)
	if a.from != nil {
		a.from.Confirmed(seqs, ok)
	}
}

// Refused implements queue.RefusalHandler.
func (a *returnablePublish) Refused(seq uint64, why queue.Refusal) {
	if a.back != nil {
		a.back.Return(a.m, system.RefusalError(why, string(amqp.Headers(a.m.Header).Text(amqp.TransactionHeader, nil))))
	}
	a.Confirmed([]uint64{seq}, false)
}

// TransactionStats returns this node's statistics of the vhost's transactions. The statistics of all nodes add up.
func (v *VHost) TransactionStats() queue.TransactionStats {
	if q := v.TransactionQueue(); q != nil {
		return q.StatsSnapshot().Transactions
	}
	return queue.TransactionStats{}
}

// checkDelivered is for queue.OwnerOptions.
func (v *VHost) checkDelivered(check *amqp.Message) {
	if q := v.TransactionQueue(); q != nil {
		receipt := system.NewCheckReceipt(check)
		q.Post(queue.Publish(receipt, nil, 0))
		receipt.Release(1)
	}
}

// transactionOwner is the owner of a queue of transactions.
type transactionOwner struct{ systemOwner }

// Route implements system.Router. A committed message is routed as if it were published now.
func (o transactionOwner) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	if q := o.vhost.QueueOfExchange(Scheduled); q != nil && isScheduled(m) {
		return append(list, q.Queue)
	}
	msg := storedMsg(m)
	msg.Deduplicate = true
	if len(m.Exchange()) == 0 {
		o.vhost.broker.Replies.SendToAll(m, msg.Key, msg.ExtraKeys)
		o.followRename(&msg)
	}
	return o.route(amqp.StringView(m.Exchange()), m, &msg, list)
}

// followRename addresses a message for the default exchange to the queues that had the names in its routing keys. The
// message was confirmed, and a queue may have given up its name since.
func (o systemOwner) followRename(msg *exchange.Msg) {
	t := o.vhost.Table()
	follow := func(key *string) {
		if q, ok := t.Formerly(*key); ok {
			*key = q.Name
		}
	}
	follow(&msg.Key)
	for i := range msg.ExtraKeys {
		follow(&msg.ExtraKeys[i])
	}
}

// RouteAbandoned implements system.TransactionOwner.
func (o transactionOwner) RouteAbandoned(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := storedMsg(m)
	if len(m.Exchange()) == 0 {
		o.followRename(&msg)
	}
	for _, to := range routeElapsed(o.vhost.Table(), amqp.StringView(m.Exchange()), &msg) {
		if !to.Stream && !to.Subscription { // a stream has no dead letters, and a subscription takes no messages
			list = append(list, QueueOf(to).PartitionFor(m, 0))
		}
	}
	return list
}

// CheckQueue implements system.TransactionOwner.
func (o transactionOwner) CheckQueue(name string) *queue.Queue {
	if q := o.vhost.QueueOfExchange(name); q != nil {
		return q.Queue
	}
	return nil
}

// GaveUp implements system.TransactionOwner, like the next two.
func (o transactionOwner) GaveUp(t system.Transaction, others int) {
	reason := "no decision within warren.transaction_timeout"
	if t.Checks >= t.CheckLimit {
		reason = "no decision after the last check"
	}
	o.warn("transaction given up", t, others, "messages", t.Messages, "checks", t.Checks, "reason", reason)
}

func (o transactionOwner) NoMemory(t system.Transaction, others int) {
	o.warn("transactional message refused", t, others,
		"reason", "the user's transactions have used up their share of warren.budget.transactions")
}

func (o transactionOwner) Ownerless(n int, deadline int64) {
	o.vhost.broker.opt.Log.Warn("transactions of an earlier version wait for a decision: see mqctl list_transactions",
		"vhost", o.vhost.Name, "transactions", n,
		"given_up_in", (time.Duration(deadline-clock.Millis()) * time.Millisecond).Round(time.Second))
}

// warn logs an event of t. others is the number of such events that have no line of their own.
func (o transactionOwner) warn(text string, t system.Transaction, others int, more ...any) {
	args := []any{"transaction", t.ID, "user", t.Owner, "vhost", o.vhost.Name}
	args = append(args, more...)
	if others > 0 {
		args = append(args, "similar_skipped", others)
	}
	o.vhost.broker.opt.Log.Warn(text, args...)
}
