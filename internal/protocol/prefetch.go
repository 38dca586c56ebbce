package protocol

import (
	"math"

	"math/rand/v2"

	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
)

// SetPrefetch limits the unacknowledged deliveries of each future consumer. 0 means no limit.
func (d *Deliveries) SetPrefetch(limit int) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	d.prefetch = int32(min(limit, math.MaxInt32))
}

// SetSharedPrefetch limits the unacknowledged deliveries of all the channel's consumers together. 0 means no limit. A
// higher limit resumes the queues with the next Session.Flush.
func (d *Deliveries) SetSharedPrefetch(limit int) {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	if d.shared.session == nil { // only once, because Confirmed reads the field without the lock
		d.shared.session = d.ch.session
	}
	d.shared.limit = limit
	d.shared.scheduleGrants()
}

// sharedPrefetch is a prefetch that several queues share: that of a channel, or that of a consumer of a partitioned
// queue. While a channel's prefetch is used up, no-ack consumers get nothing either, although they use no slots in it.
// Out guards the fields.
type sharedPrefetch struct {
	session   *Session           // set with the first limit, and immutable from then on
	limit     int                // 0: none
	used      int                // unacknowledged deliveries; also counted without a limit, which may be set later
	waiters   transport.WaitList // queues that wait for slots
	scheduled bool               // it is in Session.freed
}

// admits reports whether q may deliver a message now. If not, q is resumed when it gets a grant.
func (p *sharedPrefetch) admits(q *queue.Queue) bool {
	if p.limit == 0 || p.used < p.limit && (p.waiters.Take(q) || p.free() > 0 && p.waiters.Len() == 0) {
		return true
	}
	p.waiters.Wait(q)
	return false
}

// hasSlot is admits without turns: q may take a slot that is reserved for another queue.
func (p *sharedPrefetch) hasSlot(q *queue.Queue) bool {
	if p.limit == 0 || p.used < p.limit {
		return true
	}
	p.waiters.Wait(q)
	return false
}

// free returns the number of slots that are neither used nor reserved.
func (p *sharedPrefetch) free() int { return p.limit - p.used - p.waiters.Reserved }

// grantNext grants the first waiting queue its share of the free slots, if there are any.
func (p *sharedPrefetch) grantNext() (g transport.Grant, ok bool) {
	n := p.waiters.Len()
	free := p.free()
	switch {
	case n == 0 || p.limit > 0 && free <= 0:
		return transport.Grant{}, false
	case p.limit == 0:
		return p.waiters.GrantNext(0), true
	}
	share := (free + rand.IntN(n)) / n // rounded at random if the slots do not divide evenly
	return p.waiters.GrantNext(max(1, share)), true
}

// grantAll makes grants to all queues for which there are slots. The caller must resume these queues.
func (p *sharedPrefetch) grantAll() (grants []transport.Grant) {
	for g, ok := p.grantNext(); ok; g, ok = p.grantNext() {
		grants = append(grants, g)
	}
	return grants
}

// release frees a delivery's slot in the shared prefetch, and the charge for its copy. The caller is the reader, and
// Out is locked.
func (d *Deliveries) release(u *unackedDelivery) {
	if d.copies != nil {
		d.releaseCopy(u.tag)
	}
	if !u.exempt {
		d.shared.used--
		d.shared.scheduleGrants()
	}
	if d.partitioned != nil {
		d.releasePartitioned(u)
	}
}

// scheduleGrants makes the next flush distribute the free slots, if queues wait for them. The caller is the reader, and
// Out is locked.
func (p *sharedPrefetch) scheduleGrants() {
	if p.waiters.Len() > 0 && !p.scheduled {
		p.scheduled = true
		p.session.freed = append(p.session.freed, p)
	}
}

// grantPrefetch collects the events that resume the queues which wait for slots that have become free.
func (s *Session) grantPrefetch() {
	if len(s.freed) == 0 {
		return
	}
	s.Out.Lock()
	defer s.Out.Unlock()
	for i, p := range s.freed {
		for g, ok := p.grantNext(); ok; g, ok = p.grantNext() {
			s.AddEvent(g.Queue, queue.Resumed(p, g.Number))
		}
		p.scheduled = false
		s.freed[i] = nil
	}
	s.freed = s.freed[:0]
}

// Confirmed implements queue.Publisher, for the answers of the queues that were resumed because there are free slots.
// It ends the given grants. Their unused slots go to the next queues.
func (p *sharedPrefetch) Confirmed(numbers []uint64, _ bool) {
	out := &p.session.Out
	out.Lock()
	p.waiters.Complete(numbers)
	grants := p.grantAll()
	out.Unlock()
	p.resume(grants)
}

// resume notifies queues of their grants. The caller may be a queue's runner, and has not locked Out.
func (p *sharedPrefetch) resume(grants []transport.Grant) {
	for _, g := range grants {
		g.Queue.Post(queue.Resumed(p, g.Number))
	}
}

// Acquire implements queue.Session.
func (d *queueSession) Acquire(qc *queue.Consumer) bool {
	s := d.ch.session
	s.Out.Lock()
	defer s.Out.Unlock()
	c := qc.Data.(*Consumer)
	if c.credit != nil {
		ok := !d.ch.closing() && d.credits.admits(c.credit)
		if ok {
			d.credits.reserve(c.credit, 1)
		}
		return ok
	}
	// Queues take turns at one prefetch only. Otherwise they could pass the grants of two around for ever.
	own, ownAdmits := c.ownPrefetch(), (*sharedPrefetch).admits
	if d.shared.limit > 0 {
		ownAdmits = (*sharedPrefetch).hasSlot
	}
	switch {
	case d.ch.closing(), own != nil && (c.partitioned.removed || !ownAdmits(own, qc.Queue())):
		return false
	case !d.shared.admits(qc.Queue()):
		return false
	}
	d.shared.used++
	if own != nil {
		own.used++
	}
	return true
}

// Closing implements queue.ClosingSession.
func (d *queueSession) Closing() bool {
	out := &d.ch.session.Out
	out.Lock()
	defer out.Unlock()
	return d.ch.closing()
}

// Release implements queue.Session.
func (d *queueSession) Release(qc *queue.Consumer, slots int) {
	c, out := qc.Data.(*Consumer), &d.ch.session.Out
	if c.credit != nil {
		d.releaseCredit(c.credit, slots)
		return
	}
	own := c.ownPrefetch()
	var ownGrants []transport.Grant
	out.Lock()
	d.shared.used -= slots
	grants := d.shared.grantAll()
	if own != nil {
		own.used -= slots
		ownGrants = own.grantAll()
		(*Deliveries)(d).forgetIfEnded(c)
	}
	out.Unlock()
	d.shared.resume(grants)
	own.resume(ownGrants)
}
