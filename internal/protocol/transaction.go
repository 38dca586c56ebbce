package protocol

import (
	"cmp"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// A transaction holds the publishes and settlements of a channel since the last commit or rollback. It has a reference
// to each of its messages.
type transaction struct {
	arena       amqp.Arena // memory of the messages
	publishes   []broker.Publishing
	settlements []settlement
	reserved    int64             // bytes of Session.memory for publishes
	storage     quota.Reservation // of max-bytes, for publishes
}

type settlement struct {
	unackedDelivery
	verdict Verdict
}

// EnableTransactions makes the channel keep its later publishes and settlements until Commit. The error is for the
// client.
func (ch *Channel) EnableTransactions() error {
	if ch.mode == confirming {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot switch from confirm to tx mode")
	}
	ch.setMode(transactional)
	ch.session.transactional.Store(true)
	if ch.tx == nil {
		ch.tx = new(transaction)
	}
	return nil
}

// Transactional reports whether EnableTransactions has succeeded.
func (ch *Channel) Transactional() bool { return ch.mode == transactional }

// deferPublish keeps a routed message for the commit of the channel's transaction.
func (ch *Channel) deferPublish(p *broker.Publishing) error {
	err := ch.tx.keep(ch.session, p)
	ch.countUncommitted()
	return err
}

// keep keeps a routed message for the commit. The message is borrowed, so it is copied.
//
// A transaction may grow while it is smaller than budget.Alpha times the user's room. So one large transaction leaves
// room for the user's other channels, and the first message may have any size.
func (t *transaction) keep(s *Session, p *broker.Publishing) error {
	bytes := int64(publishOverhead + p.Message.Footprint() + eventOverhead*len(p.Queues))
	if account := s.memory.Account; t.reserved >= budget.Alpha*account.Room() {
		account.Report("a transaction is rolled back, and its channel is closed")
		return amqp.Errorf(amqp.PreconditionFailed,
			"transaction of %d bytes is too large for the user's memory budget (warren.budget.connections)",
			t.reserved+bytes)
	}
	if err := s.sender.Reserve(&t.storage, p); err != nil {
		return err
	}
	t.reserved += bytes
	s.ChargeMemory(bytes)
	kept := *p
	buf, room := t.arena.Take(p.Message.Footprint(), nil)
	kept.Message, kept.Queues = p.Message.CopyTo(buf, room), slices.Clone(p.Queues)
	t.publishes = append(t.publishes, kept)
	return nil
}

// deferSettlement is Deliveries.Settle in a transaction, and reports whether the tag is known. The deliveries leave the
// channel's table, so that a tag cannot be used twice; a rollback puts them back. Out is locked.
func (ch *Channel) deferSettlement(tag uint64, multiple bool, v Verdict) bool {
	t := ch.tx
	known := ch.Deliveries.unacked.take(tag, multiple, func(u *unackedDelivery) {
		t.settlements = append(t.settlements, settlement{*u, v})
	})
	ch.uncommitted.settlements = t.settlements
	return known
}

// countUncommitted updates the transaction's figures, which other goroutines read.
func (ch *Channel) countUncommitted() {
	out := &ch.session.Out
	out.Lock()
	ch.uncommitted.publishes, ch.uncommitted.settlements = int32(len(ch.tx.publishes)), ch.tx.settlements
	out.Unlock()
}

// uncommittedSettlements returns the number of the channel's settlements in transactions. Out is locked.
func (ch *Channel) uncommittedSettlements() int {
	return len(ch.uncommitted.settlements) + int(ch.uncommitted.atomicSettlements)
}

// drop releases the messages and empties the transaction.
func (t *transaction) drop(s *Session) {
	s.ChargeMemory(-t.reserved)
	t.storage.Release()
	for _, p := range t.publishes {
		p.Message.Release(1)
	}
	t.arena.Shrink()
	*t = transaction{}
}

// nextTransaction ends the transaction and begins the next one.
func (ch *Channel) nextTransaction() {
	ch.tx.drop(ch.session)
	ch.countUncommitted()
}

func errNotTransactional() error {
	return amqp.Errorf(amqp.PreconditionFailed, "channel is not transactional")
}

// Rollback drops the transaction's publishes, and makes its settled deliveries unacknowledged again. The error is for
// the client.
func (ch *Channel) Rollback() error {
	if ch.mode != transactional {
		return errNotTransactional()
	}
	out := &ch.session.Out
	out.Lock()
	slices.SortFunc(ch.tx.settlements, func(a, b settlement) int { return cmp.Compare(a.tag, b.tag) })
	ch.Deliveries.unacked.putBack(ch.tx.settlements)
	ch.uncommitted.settlements = nil
	out.Unlock()
	ch.nextTransaction()
	return nil
}

// Commit applies the transaction: first the returns, then the publishes and settlements. It calls answer once the
// queues have accepted the publishes. If no publish goes to a queue, the answer precedes the deliveries that the
// settlements make room for. After an error, which is for the client, the channel must End.
func (ch *Channel) Commit(answer func()) error {
	if ch.mode != transactional {
		return errNotTransactional()
	}
	s, t := ch.session, ch.tx
	if slices.ContainsFunc(t.publishes, func(p broker.Publishing) bool { return len(p.Queues) == 0 }) {
		// No queue checks the lease for this message.
		if err := s.service.Broker.AwaitRoutes(); err != nil {
			return err
		}
	}
	s.ownSender().Commit(&t.storage)
	w := &commitWaiter{}
	stop := s.Stopped() // the connection was aborted
	for i := range t.publishes {
		p := &t.publishes[i]
		if s.sender.Unbounded(p) {
			stop = s.ShuttingDown()
		}
		p.From, s.publishing = w, ch
		w.left += len(p.Queues)
		ch.Publisher.count(p, s.sender.Send(p))
	}
	if w.left == 0 {
		s.AnswerAhead(answer, func() {
			ch.commitSettlements()
			ch.nextTransaction()
		})
		return nil
	}
	ch.commitSettlements()
	w.done = make(chan struct{})
	s.Flush()
	select {
	case <-w.done:
	case <-stop:
		return ShutdownError()
	}
	ch.nextTransaction()
	if w.refused {
		return amqp.Errorf(amqp.PreconditionFailed, "partial tx completion")
	}
	answer()
	return nil
}

// commitSettlements collects the transaction's settlements for their queues.
func (ch *Channel) commitSettlements() {
	out := &ch.session.Out
	out.Lock()
	defer out.Unlock()
	for i := range ch.tx.settlements {
		one := &ch.tx.settlements[i]
		ch.Deliveries.settle(&one.unackedDelivery, one.verdict)
	}
	ch.uncommitted.settlements = nil
}

// A commitWaiter waits for the queues of a commit.
type commitWaiter struct {
	done chan struct{}

	mu      sync.Mutex // guards the fields below
	left    int
	refused bool
}

// Confirmed implements queue.Publisher.
func (w *commitWaiter) Confirmed(numbers []uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left -= len(numbers)
	w.refused = w.refused || !ok
	if w.left == 0 {
		close(w.done)
	}
}
