package system

import (
	"container/list"
	"crypto/rand"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// An atomic commit is a transaction that the broker runs for a client, within one call.
//
//	NewAtomicPart, for each message ── all confirmed ──► NewAtomicCommit ── confirmed ──► NewAtomicEnd
//	               └── one is refused ──► NewDecision to roll back ──────────────────────────┘
//
// The invariants of transactions hold, and these:
//
//  1. The id is in an annotation. So no client can name an atomic commit, and consumers see no trace of it.
//  2. A commit is stored only if the log has all its messages. So it is safe to roll back and to forget at any time.
//  3. An atomic commit is never checked, given up or listed. Without a decision it is rolled back after a timeout.
//  4. A decision is forgotten as soon as its publisher has ended the commit and its messages have left.
//  5. A commit of one message may go straight to its queue, unless Transactions.HoldsMessagesFor that queue.

// This file has the atomic commits. The package comment has their steps and invariants.

const (
	// atomicTimeout is the time without a new record, in milliseconds, after which the publisher of an atomic commit
	// counts as gone. The time is longer than queue.LeaderTimeout.
	atomicTimeout = 20_000
	// atomicRemember is the further time for which a decision is remembered if its publisher has not ended the commit.
	atomicRemember = 5 * 60_000

	countHeader = "x-transaction-messages" // in the decision to commit: the number of messages
)

// NewAtomicName returns the name for a new atomic commit. owner is the OwnerName of the user who publishes.
func NewAtomicName(owner string) TransactionName { return TransactionName{owner, rand.Text(), true} }

// NewAtomicPart is like NewPrepared, for a message of an atomic commit. The content header stays as it is.
func NewAtomicPart(m *amqp.Message, name TransactionName) *amqp.Message {
	part := annotatable(m)
	part.SetAnnotations(m.Annotations().With(amqp.AnnotationCommit, name.ID))
	newPreparedKey().PutOwned(part, name.Owner)
	return part
}

// annotatable returns a copy of m whose annotations the caller may change, with one reference.
func annotatable(m *amqp.Message) *amqp.Message {
	if m.Size < 16<<10 {
		return m.Clone()
	}
	c, _ := m.Derive(m.Address, m.Header) // shares the body. The header is valid
	c.SetAnnotations(m.Annotations())
	return c
}

// NewAtomicCommit is like NewDecision, for the commit of n parts that are all confirmed. If the queue does not have
// exactly n parts, it rolls them back and refuses the decision with queue.WasRolledBack.
func NewAtomicCommit(name TransactionName, n int) *amqp.Message {
	return controlMessage(dedup.Commit, "", name, amqp.Field{Name: countHeader, Value: int64(n)})
}

// NewAtomicEnd returns the message by which a publisher promises not to repeat its decision, with one reference for the
// caller. After a commit the message is confirmed when all parts are in their queues. The confirm comes earlier
// after atomicTimeout, and when the leader changes.
func NewAtomicEnd(name TransactionName) *amqp.Message { return controlMessage(dedup.End, "", name) }

// atomicCommits is the part of transactions for atomic commits.
type atomicCommits struct {
	unfinished list.List     // atomic commits with a timeout, in the order of transaction.due
	ends       []queue.Reply // to be confirmed at the end of the batch
}

// An atomicCommit is the additional state of a transaction that is an atomic commit.
type atomicCommit struct {
	timeout *list.Element // in unfinished; nil before the first stored record, and after the timeout of the decision
	ended   bool          // see NewAtomicEnd
	ends    []queue.Reply // wait until all messages have left
}

// isComplete reports whether t has exactly the messages that the decision m expects.
func (t *transaction) isComplete(m *amqp.Message) bool {
	n, _ := amqp.Headers(m.Header).Count(countHeader)
	return t.unstored == 0 && int64(len(t.prepared)) == n
}

// restartTimeout sets the timeout of the atomic commit t.
func (x *transactions) restartTimeout(now int64, t *transaction) {
	t.due = now + atomicTimeout
	if c := t.commit; c.timeout == nil {
		c.timeout = x.unfinished.PushBack(t)
	} else {
		x.unfinished.MoveToBack(c.timeout)
	}
}

// stopTimeout removes the timeout of t, if it has one. No reply waits without a timeout, because another node keeps an
// entry for each later publish until the reply has come.
func (x *transactions) stopTimeout(t *transaction) {
	if c := t.commit; c.timeout != nil {
		x.unfinished.Remove(c.timeout)
		c.timeout = nil
	}
	x.answerEnds(t)
}

// end applies a message from NewAtomicEnd.
func (x *transactions) end(t *transaction, r queue.Reply) {
	t.commit.ended, t.commit.ends = true, append(t.commit.ends, r)
	if t.commit.timeout == nil {
		x.answerEnds(t)
	}
}

func (x *transactions) answerEnds(t *transaction) {
	x.ends, t.commit.ends = append(x.ends, t.commit.ends...), nil
}

func (x *transactions) confirmEnds(out *queue.Effects) {
	for _, r := range x.ends {
		out.Confirm(r, 1, true)
	}
	x.ends = nil
}

// finish reports whether the atomic commit t may be closed. t has no messages in the log, and no uncommitted records. A
// decided commit stays open until its end or its timeout. So most decisions never get an entry in the timing wheel,
// from which an entry cannot be removed.
func (x *transactions) finish(t *transaction) bool {
	switch c := t.commit; {
	case t.decisionSeq == 0:
	case c.ended:
		x.forgetDecision(t.key, t.decisionSeq)
	case c.timeout != nil:
		return false
	}
	x.stopTimeout(t)
	return true
}

// timeOutAtomic rolls back the atomic commits whose publishers are gone. If such a commit is decided already, its
// decision is remembered like that of any transaction.
func (x *transactions) timeOutAtomic(now int64) {
	for range timeoutsMax {
		if at := x.nextAtomicTimeout(); at == 0 || now < at {
			return
		}
		t := x.unfinished.Front().Value.(*transaction)
		if t.decisionSeq != 0 {
			x.stopTimeout(t)
			x.times.Add(now, now+atomicRemember, t.decisionSeq)
			x.close(t)
			continue
		}
		if t.decision == 0 {
			x.appendDecision(now, t, dedup.Rollback, queue.Reply{})
		}
		x.restartTimeout(now, t) // the decision may fail
	}
}

// nextAtomicTimeout returns when to call timeOutAtomic; 0: never.
func (x *transactions) nextAtomicTimeout() int64 {
	if first := x.unfinished.Front(); first != nil {
		return first.Value.(*transaction).due
	}
	return 0
}
