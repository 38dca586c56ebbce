package system

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// A protocol whose clients expect the whole message in a check names its own system queue in the annotation
// amqp.AnnotationCheckQueue of a transaction's first message. Each check is then that message, with a key of the kind
// dedup.Check and the transaction's owner. No receipts come, so the checks repeat until the decision or the timeout.
//
// The check queue confirms or refuses each check, like any publish. The answer only lets the next read begin. So at
// most one read of the log is in memory, however many checks are due.

// dueChecks is the part of transactions that sends these checks.
type dueChecks struct {
	due        map[uint64]*transaction // undecided, by the numbers of their first messages
	round      []uint64                // keys of due that are read before all others, ascending
	reading    bool
	unanswered int
}

// readChecks starts reading the messages of the next checks, unless earlier checks are in flight.
func (x *transactions) readChecks() {
	c := x.dueChecks
	if c.reading || c.unanswered > 0 {
		return
	}
	if len(c.due) == 0 {
		*c = dueChecks{}
		return
	}
	var seqs []uint64
	for len(seqs) == 0 {
		if len(c.round) == 0 {
			c.round = slices.Sorted(maps.Keys(c.due))
		}
		next := c.round[:min(len(c.round), checksMax)]
		seqs = slices.DeleteFunc(slices.Clone(next), func(seq uint64) bool { return c.due[seq] == nil })
		if len(seqs) == 0 {
			c.round = c.round[len(next):]
		}
	}
	c.reading = true
	x.log.Read(seqs, func(_ int64, r queue.ReadResult) {
		c.reading = false
		if x.dueChecks == c && !x.host.Halted() {
			x.postChecks(seqs, r)
		}
	})
}

// postChecks sends the checks whose messages have fitted into a read.
func (x *transactions) postChecks(seqs []uint64, r queue.ReadResult) {
	c := x.dueChecks
	for _, seq := range seqs {
		m, status := r.Message(seq)
		if status == queue.ReadSkipped {
			return
		}
		t := c.due[seq]
		delete(c.due, seq)
		c.round = c.round[slices.Index(c.round, seq)+1:]
		if m == nil || t == nil || t.decision != 0 { // a loss is reported after the decision
			continue
		}
		x.host.Counters().DiskReads++
		to := x.owner.CheckQueue(t.checkQueue)
		if to == nil {
			continue
		}
		check := x.keepCopy(m)
		dropCheckQueue(check)
		dedup.Key{Kind: dedup.Check, ID: t.key}.PutOwned(check, t.account.owner)
		c.unanswered++
		from := x.newChannel(to, func(int64, []uint64, bool) { c.unanswered-- })
		from.addEvent(check, queue.Publish(check, from, 1))
		from.flush()
		check.Release(1)
	}
}

func checkQueueOf(m *amqp.Message) string { return m.Annotations().Get(amqp.AnnotationCheckQueue) }

// dropCheckQueue prepares m for leaving the queue of transactions. Only the creator of m may call it.
func dropCheckQueue(m *amqp.Message) {
	m.SetAnnotations(m.Annotations().Without(amqp.AnnotationCheckQueue))
}
