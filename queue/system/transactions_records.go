package system

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

func (x *transactions) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	for e, more := x.log.TakeUncommitted(upTo); more; e, more = x.log.TakeUncommitted(upTo) {
		if kind := dedup.KeyOf(e.Message).Kind; kind == dedup.Checkpoint {
			x.checkpointStored(now, e.Seq, ok)
			e.Message.Release(1)
		} else {
			x.recordStored(now, &e, kind, ok, out)
		}
	}
	x.answerConflicts(upTo, out)
}

// recordStored applies the outcome of a prepared message or a decision, and takes over the reference to e.Message.
func (x *transactions) recordStored(now int64, e *queue.LogEntry, kind dedup.Kind, ok bool, out *queue.Effects) {
	t := x.transactionOf(e.Message)
	if ok && kind == dedup.Commit && e.Seq <= t.failedUpTo && !x.log.Answered(e.Seq) { // else it is confirmed already
		ok = false
		x.log.Settle(e.Seq, e.Seq)
	}
	if kind == dedup.Transactional {
		t.unstored--
		if !ok {
			t.failedUpTo = x.log.Last()
		}
	} else {
		t.deciding--
		if !ok && t.deciding == 0 {
			t.decision = x.decided[t.key].decision
			x.schedule(now, t, t.due) // its time may have passed meanwhile
			x.pausedUntil = now + RetryDelay
		}
	}
	if ok && kind == dedup.GiveUp && t.element != nil {
		x.gaveUp.add(now, x.describe(t))
	}
	if ok {
		x.apply(now, t, e, kind)
	}
	if ok && kind == dedup.Commit && x.log.Answered(e.Seq) { // a hand-over has confirmed the commit, and has failed
		x.prioritise(t.account)
	}
	if ok && kind == dedup.Commit && t.routed < len(t.prepared) && e.Reply.Wanted() {
		t.waiting = append(t.waiting, e.Reply)
	} else {
		out.Confirm(e.Reply, 1, ok)
	}
	if ok && kind == dedup.Transactional && !x.isDecided(t.key) && x.hasRoom() {
		x.keep(e.Seq, e.Message)
	} else {
		e.Message.Release(1)
	}
	x.close(t)
}

// apply applies a committed record, or a record that Recover has found. e.Message is borrowed.
func (x *transactions) apply(now int64, t *transaction, e *queue.LogEntry, kind dedup.Kind) {
	switch {
	case x.isDecided(t.key):
		x.log.Settle(e.Seq, e.Seq)
	case kind == dedup.Transactional:
		x.addPrepared(now, t, e)
	default:
		x.decide(now, t, e, kind)
	}
	x.close(t)
}

// addPrepared adds a stored message to t.
func (x *transactions) addPrepared(now int64, t *transaction, e *queue.LogEntry) {
	t.prepared = append(t.prepared, e.Seq)
	t.bytes += int64(e.Message.Size)
	t.left++
	x.stats.UndecidedMessages++
	if t.atomic {
		x.restartTimeout(now, t)
		return
	}
	if t.element == nil {
		t.element, t.began, t.checks = x.undecided.PushBack(t), e.Expires, e.Deliveries
		t.ownElement = t.account.undecided.PushBack(t)
		t.due = t.began + t.after + 1 // rounded up: the millisecond of arrival is not over
		if t.checks > 0 {
			t.due = now + t.after
		}
		if name := checkQueueOf(e.Message); name != "" {
			t.checkQueue = strings.Clone(name)
			x.chargeFor(t, int64(len(name)))
			x.schedule(now, t, t.due)
		}
	}
	if !t.canBeChecked() && e.Message.Flags&amqp.FlagReplyTo != 0 {
		f, _ := amqp.ParseRawProperties(e.Message.Header)
		t.replyTo = string(f.ReplyTo)
		x.chargeFor(t, int64(len(t.replyTo)))
		x.schedule(now, t, t.due)
	}
}

// decide applies the stored decision on t.
func (x *transactions) decide(now int64, t *transaction, e *queue.LogEntry, decision dedup.Kind) {
	o := remembered{decision, t.account, t.decider}
	t.decision, t.decisionSeq = decision, e.Seq
	x.decided[t.key], x.timed[e.Seq] = o, t.key
	x.charge(t.account, o.cost())
	if t.atomic {
		x.restartTimeout(now, t)
	} else {
		x.times.Add(now, min(e.Expires, now+x.rememberMax()), e.Seq) // the timeout may have been longer
	}
	if len(t.prepared) == 0 {
		return // its messages have failed, or had left before the start
	}
	if t.element != nil {
		x.undecided.Remove(t.element)
		t.account.undecided.Remove(t.ownElement)
		t.element, t.ownElement = nil, nil
		delete(x.timed, t.prepared[0])
		delete(x.dueChecks.due, t.prepared[0])
	}
	x.stats.UndecidedMessages -= len(t.prepared)
	x.stats.Releasing += len(t.prepared)
	x.count(decision)
	if decision == dedup.Rollback {
		x.rolledBack = append(x.rolledBack, t)
		t.routed = len(t.prepared)
		return
	}
	x.enqueue(t)
}

// count adds a stored decision to the statistics.
func (x *transactions) count(decision dedup.Kind) {
	switch decision {
	case dedup.Commit:
		x.stats.Committed++
	case dedup.GiveUp:
		x.stats.GivenUp++
	case dedup.Rollback:
		x.stats.RolledBack++
	}
}

// countUnapplied counts the decisions that were stored while the queue was paused for a hand-over. The next leader
// applies these decisions, but cannot tell them from the decisions that this node has counted.
func (x *transactions) countUnapplied() {
	decisions := map[dedup.Digest]dedup.Kind{} // a repeated decision has several records
	x.log.EachUnapplied(func(m *amqp.Message) {
		if kind := dedup.KeyOf(m).Kind; kind != dedup.Transactional && kind != dedup.Checkpoint {
			decisions[nameOf(m).key()] = kind
		}
	})
	for key, decision := range decisions {
		if !x.isDecided(key) {
			x.count(decision)
		}
	}
}
