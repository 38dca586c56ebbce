package store

import "time"

// A linger tracks how quickly a queue's messages are settled. If settling takes only a few milliseconds, new messages
// linger: the committer delays their write by Options.Linger. Most of these messages then never have to be written, and
// are confirmed without a sync. docs/design/storage.md has the measured saving. The queue's mu guards the fields.
type linger struct {
	active bool      // the queue's messages linger, at most until since plus Options.Linger
	upTo   uint64    // last message at the start of the current delay
	since  time.Time // start of the current delay

	backoff time.Duration // time without delays after a delay has timed out; 0: the last delay succeeded
	until   time.Time     // end of the backoff

	settled int     // messages settled since looked
	rate    float64 // recent settlements per second
	rateAt  time.Time
}

// Limits on linger.backoff.
const (
	backoffMin = 4 // times Options.Linger
	backoffMax = time.Second
)

// unawaitedMax is the size in bytes up to which messages that nobody waits for collect for a later commit. More would
// gain nothing, and would leave the processor's cache.
const unawaitedMax = 256 << 10

// A request tells the committer when to poll a queue for messages. The zero request is for settlements.
type request struct {
	urgent bool      // poll now, unless a poll is planned by the time below
	by     time.Time // poll at this time at the latest; may be zero
	light  *Tenant   // of the queue, if Queue.light is set
}

// request returns the request for q, which has waiting or elided messages. q.mu is held.
func (q *Queue) request(now time.Time) request {
	waiting, opt := q.queued.waiting(), &q.s.opt
	switch {
	case q.stickyFailure && len(waiting) == 0:
	case q.unawaited():
		return request{by: now.Add(opt.SettleDelay)}
	case q.lingers(now):
		return request{by: q.linger.since.Add(opt.Linger)}
	case len(waiting) == 0: // the messages were confirmed when they were settled
		return request{by: now.Add(opt.Linger)}
	case waiting[0].m.Seq > q.awaited && opt.CommitDelay > 0:
		return request{urgent: true, by: now.Add(opt.CommitDelay)}
	}
	return request{urgent: true}
}

// unawaited reports whether q's waiting and elided messages can share a later commit. q.mu is held.
func (q *Queue) unawaited() bool {
	first := q.elided
	if waiting := q.queued.waiting(); len(waiting) > 0 {
		first = waiting[0].m.Seq
	}
	return first > q.wanted && q.s.pending.Load() < unawaitedMax
}

// lingers decides whether the write of q's messages is delayed. q.mu is held.
func (q *Queue) lingers(now time.Time) bool {
	p := &q.linger
	if q.stickyFailure {
		p.active = false
		return false
	}
	limit := q.s.opt.Linger
	if past := now.Sub(p.rateAt); past > 0 {
		recent := limit.Seconds() / 2
		p.rate = (p.rate*recent + float64(p.settled)) / (recent + past.Seconds())
		p.settled, p.rateAt = 0, now
	}
	waiting := q.queued.waiting()
	if p.active && (len(waiting) == 0 || waiting[0].m.Seq > p.upTo) {
		p.active, p.backoff = false, 0
	}
	// Hold only if all present messages would be settled within the limit at the current rate.
	here := float64(q.index.count + len(q.inFlight) + len(waiting))
	soon := here <= p.rate*limit.Seconds() && q.s.pending.Load() < q.s.opt.PendingMax/4
	switch {
	case len(waiting) == 0 || waiting[0].m.Seq <= q.noLingerUpTo || !soon || now.Before(p.until):
		p.active = false
	case !p.active:
		p.active, p.upTo, p.since = true, q.last, now
	case now.Sub(p.since) >= limit:
		p.active = false
		p.backoff = min(max(2*p.backoff, backoffMin*limit), backoffMax)
		p.until = now.Add(p.backoff)
	}
	return p.active
}

// dropSettled drops the settled messages at the front of q.queued, and returns the sum of their pendingBytes. q.mu is
// held.
func (q *Queue) dropSettled() (bytes int64) {
	n, waiting := 0, q.queued.waiting()
	for ; n < len(waiting) && waiting[n].state == opSettled; n++ {
		o := &waiting[n]
		bytes += o.pendingBytes()
		q.elided = o.m.Seq
		o.m.Release()
	}
	if n > 0 {
		q.s.counters.elided.Add(uint64(n))
		q.queued.drop(n)
		q.currentTenant().pending.Add(-bytes)
	}
	return bytes
}
