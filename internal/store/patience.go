package store

import "time"

// A patience knows how soon a queue's messages are settled. Where that takes a few milliseconds the committer
// leaves new ones alone that long: most need not get to the disk then, and their publishers have their confirms
// without a sync. Without it a consumer that keeps up costs 35 % more CPU for each message of 1 KiB. Its fields
// are guarded by the queue's mu.
type patience struct {
	held  bool      // the committer leaves the queue's messages alone, and looks again soon
	upTo  uint64    // messages up to here have been left alone since since
	since time.Time // when it was held, or what was there then was settled

	backoff time.Duration // pause after a message was left alone in vain; 0: the last one was not
	until   time.Time     // when that is over

	settled int     // messages, since looked
	rate    float64 // messages settled in a second, lately
	looked  time.Time
}

const (
	looks      = 4           // how often the committer looks at a queue within the time that a message is left alone
	backoffMax = time.Second // the longest patience.backoff
)

// holds decides whether the committer leaves q's messages alone. q.mu is held.
func (q *Queue) holds(now time.Time) bool {
	p := &q.patience
	limit := q.s.opt.Patience
	if past := now.Sub(p.looked); past > 0 {
		recent := limit.Seconds() / 2
		p.rate = (p.rate*recent + float64(p.settled)) / (recent + past.Seconds())
		p.settled, p.looked = 0, now
	}
	waiting := q.line.waiting()
	if p.held && (len(waiting) == 0 || waiting[0].m.Seq > p.upTo) {
		p.held, p.backoff = false, 0
	}
	// As many messages as there are take this long to be settled at that rate.
	here := float64(q.index.count + len(q.inFlight) + len(waiting))
	soon := here <= p.rate*limit.Seconds() && q.s.pending.Load() < q.s.opt.PendingMax/4
	switch {
	case len(waiting) == 0 || !soon || q.chained || now.Before(p.until):
		p.held = false
	case !p.held:
		p.held, p.upTo, p.since = true, q.last, now
	case now.Sub(p.since) >= limit:
		p.held = false
		p.backoff = min(max(2*p.backoff, looks*limit), backoffMax)
		p.until = now.Add(p.backoff)
	}
	return p.held
}

// shed drops the messages at the front of the line that are settled, and returns the bytes that their records
// would have taken. q.mu is held.
func (q *Queue) shed() (bytes int64) {
	n, waiting := 0, q.line.waiting()
	for ; n < len(waiting) && waiting[n].state == opSettled; n++ {
		o := &waiting[n]
		bytes += int64(o.size)
		q.elided = o.m.Seq
		o.m.release()
	}
	if n > 0 {
		q.s.counters.elided.Add(uint64(n))
		q.line.drop(n)
	}
	return bytes
}
