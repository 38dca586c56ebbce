package system

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// schedule sets the time of t's next check. A check after the timeout gets no timer, because the timer would outlast
// the transaction and its charge.
func (x *transactions) schedule(now int64, t *transaction, at int64) {
	t.due = at
	if t.element != nil && t.canBeChecked() && at <= max(now+x.limits.Timeout, x.timeoutOf(t)) {
		x.timed[t.prepared[0]] = t.key
		x.times.Add(now, at, t.prepared[0])
	}
}

func (t *transaction) canBeChecked() bool { return t.replyTo != "" || t.checkQueue != "" }

// checked counts a check that has reached a consumer, once.
func (x *transactions) checked(now int64, t *transaction, receipt *amqp.Message) {
	count, _ := amqp.Headers(receipt.Header).Count(CheckCountHeader)
	if t.element == nil || count != int64(t.checks)+1 {
		return
	}
	x.stats.Checks++
	t.checks, t.resends = t.checks+1, 0
	x.log.SetDeliveries(t.prepared[0], t.checks)
	x.schedule(now, t, now+t.after)
}

// tick sends the checks that are due, and forgets old decisions.
func (x *transactions) tick(now int64) {
	for range checksMax {
		d, ok := x.times.Peek(now)
		if !ok {
			return
		}
		x.times.Pop()
		key, ok := x.timed[d.Seq]
		switch t := x.open[key]; {
		case !ok:
		case !x.isDecided(key):
			if d.At == t.due && t.decision == 0 {
				x.sendCheck(now, t)
			}
		case t != nil: // without the decision its messages would be undecided after a restart
			x.times.Add(now, now+rememberMin, d.Seq)
		default:
			x.forgetDecision(key, d.Seq)
		}
	}
}

// forgetDecision removes the decision with the record seq from memory and from the log.
func (x *transactions) forgetDecision(key dedup.Digest, seq uint64) {
	o := x.decided[key]
	x.charge(o.account, -o.cost())
	delete(x.timed, seq)
	delete(x.decided, key)
	x.log.Settle(seq, seq)
}

// sendCheck sends the next check of t, or gives t up after the last check. A queue may lose a check, so the check is
// repeated until a consumer has received a copy. A queue that still has the check drops the copy.
func (x *transactions) sendCheck(now int64, t *transaction) {
	wait := min(t.after<<min(t.resends, 16), max(t.after, resendMax))
	t.resends = uint8(min(int(t.resends)+1, math.MaxUint8))
	x.schedule(now, t, now+wait)
	if t.checkQueue != "" {
		container.Put(&x.dueChecks.due, t.prepared[0], t)
		return
	}
	if t.checks >= t.limit {
		x.appendDecision(now, t, dedup.GiveUp, queue.Reply{})
		return
	}
	headers := amqp.Table{{Name: CheckCountHeader, Value: int64(t.checks) + 1}, {Name: ReleasedHeader, Value: t.id}}
	if t.account.owner != "" {
		headers = append(headers, amqp.Field{Name: OwnerHeader, Value: t.account.owner})
	}
	m := controlMessage(dedup.Check, t.replyTo, t.name(), headers...)
	for _, to := range x.owner.Route(m, nil) {
		// A stream would keep all copies, and report no delivery.
		if _, keepsAll := to.Engine().(queue.LocalConsumers); !keepsAll {
			to.Post(queue.Publish(m, nil, 0))
		}
	}
	m.Release(1)
}
