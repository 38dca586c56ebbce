package protocol

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/commit"
	"github.com/warrenmq/warren/queue"
)

// An AtomicTransaction holds publishes and settlements of any channels of a session. Unlike the transaction of a
// Channel, its publishes reach all their queues or none, and its rollback requeues. The reader owns it. It must end
// with Commit or Rollback before the session ends.
//
// The settlements follow the publishes. So a crash during Commit may leave the messages published and the deliveries
// unsettled, but never the opposite.
type AtomicTransaction struct {
	// EndsChannels says that the caller ends the channels after a failed Commit, which requeues the deliveries. Commit
	// then does not requeue them itself, so the client does not get them again in its last moment.
	EndsChannels bool

	session     *Session
	kept        transaction // has no settlements
	publishers  []*Channel  // of each of kept.publishes
	settlements []atomicSettlement
}

type atomicSettlement struct {
	unackedDelivery
	Settlement
	ch *Channel
}

// NewAtomicTransaction returns an empty transaction.
func (s *Session) NewAtomicTransaction() *AtomicTransaction {
	s.transactional.Store(true)
	return &AtomicTransaction{session: s}
}

// Publish is Publisher.Transfer in the transaction. The message is copied, and gets no confirm.
func (t *AtomicTransaction) Publish(ch *Channel, m *amqp.Message) (Routing, error) {
	p, out := &ch.Publisher, broker.Publishing{Message: m, Deferred: true}
	p.begin(&out)
	if err := t.session.ownSender().Route(&out); err != nil {
		return Routing{}, p.notRouted(err, m, false, transactional)
	}
	if err := t.kept.keep(t.session, &out); err != nil {
		return Routing{}, err
	}
	t.publishers = append(t.publishers, ch)
	t.session.Out.Lock()
	ch.uncommitted.publishes++
	t.session.Out.Unlock()
	return routingOf(&out, len(out.Queues) > 0), nil
}

// Settle is Deliveries.SettleRange in the transaction. It returns the number of unsettled deliveries in the range.
func (t *AtomicTransaction) Settle(ch *Channel, first, last uint64, how Settlement) uint64 {
	s := t.session
	s.Out.Lock()
	defer s.Out.Unlock()
	before := len(t.settlements)
	ch.Deliveries.unacked.takeRange(first, last, func(u *unackedDelivery) bool {
		t.settlements = append(t.settlements, atomicSettlement{*u, how, ch})
		ch.uncommitted.atomicSettlements++
		return true
	})
	if len(t.settlements) > before { // the deliveries of a range share their annotations
		t.kept.reserved += int64(len(how.Annotations))
		s.ChargeMemoryLocked(int64(len(how.Annotations)))
	}
	return uint64(len(t.settlements) - before)
}

// ErrSettlementsUnknown is the error of a commit that has published its messages, and whose queues may deliver the
// settled messages again.
var ErrSettlementsUnknown = errors.New(
	"the transaction's messages are published, but a queue has failed and may deliver the received messages again")

// Commit publishes the messages, and then settles the deliveries. After nil no failure can undo either. After an
// *amqp.Error the transaction is rolled back. After commit.ErrUnknown the deliveries are requeued too, but the
// messages may have been published. The only other error is ErrSettlementsUnknown.
func (t *AtomicTransaction) Commit() error {
	s := t.session
	s.Flush()
	terms, err := t.checkDeliveries()
	for q := range terms {
		defer q.EndCommit()
	}
	if err == nil && len(t.publishers) > 0 {
		s.sender.Commit(&t.kept.storage)
		s.publishing = t.publishers[0]
		err = commit.Atomically(s.sender, t.kept.publishes, s.ShuttingDown())
	}
	t.end(err == nil)
	for q, term := range terms {
		if err == nil && !q.AwaitSettlements(term) {
			err = ErrSettlementsUnknown
		}
	}
	return err
}

// checkDeliveries returns the queues of the settled deliveries, in which it has begun a commit. It returns an error
// too if a queue has requeued one of them meanwhile. That message will be processed again, so the transaction's
// messages would be published twice.
func (t *AtomicTransaction) checkDeliveries() (map[*queue.Queue]queue.Term, error) {
	byQueue := map[*queue.Queue][]queue.Handle{}
	for i := range t.settlements {
		one := &t.settlements[i]
		if one.ch.ended {
			return nil, amqp.Errorf(amqp.PreconditionFailed,
				"a session has ended whose deliveries the transaction settles")
		}
		byQueue[one.queue] = append(byQueue[one.queue], one.handle)
	}
	terms := map[*queue.Queue]queue.Term{}
	for q, handles := range byQueue {
		term, all := q.BeginCommit(handles)
		terms[q] = term
		if !all {
			return terms, amqp.Errorf(amqp.PreconditionFailed,
				"%s has requeued messages of the transaction, because of a change of its leader", q.Config())
		}
	}
	return terms, nil
}

// Rollback drops the messages, and requeues the deliveries as failed.
func (t *AtomicTransaction) Rollback() { t.end(false) }

func (t *AtomicTransaction) end(committed bool) {
	s := t.session
	s.Out.Lock()
	for _, ch := range t.publishers {
		ch.uncommitted.publishes--
		if committed {
			ch.counts.Published++
		}
	}
	for _, one := range t.settlements {
		one.ch.uncommitted.atomicSettlements--
		if !committed {
			one.Settlement = Settlement{Verdict: RejectRequeue}
		}
		if !one.ch.ended && (committed || !t.EndsChannels) {
			one.ch.Deliveries.settleAs(&one.unackedDelivery, one.Settlement)
		}
	}
	s.Out.Unlock()
	s.Flush()
	t.kept.drop(s)
	t.publishers, t.settlements = nil, nil
}
