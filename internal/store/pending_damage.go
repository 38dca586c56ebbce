package store

import "slices"

// Later records may have the deduplication id of a damaged message. The queue has to learn of the damage, or it would
// drop the publisher's retry. But a process may end before it opens the queue, and no later recovery finds the damage
// anew. So the manifest keeps the damage while it is pending.

// pendingDamage tells how long the damage that recovery has found in a queue is pending.
type pendingDamage struct {
	first    uint64 // lowest damaged number; 0: there is no damage
	live     uint64 // first live number from first on; 0: none
	last     uint64 // the queue's highest number at the recovery
	ids      uint64 // last live record of KindDedup after first, until it is settled; 0: none
	accepted bool   // AcceptLoss waits for the settlement of ids
}

// FirstDamaged returns the lowest number that recovery has found missing or unreadable; 0 if there is none. Later
// recoveries find that number or the next live number. The result is 0 once the queue has stored a new record, and has
// settled the old records of KindDedup after the damage.
func (q *Queue) FirstDamaged() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.firstDamaged()
}

// firstDamaged is FirstDamaged for a caller that holds q.mu.
func (q *Queue) firstDamaged() uint64 {
	if f := q.recovered; f != nil && (f.damage.ids != 0 || q.lastSynced.seq <= f.damage.last) {
		return f.damage.first
	}
	return 0
}

// AcceptLoss settles the missing numbers, and submits the settlement. If recovery has found records of KindDedup after
// the damage, the missing numbers are settled together with the last of these records instead.
func (q *Queue) AcceptLoss() {
	q.mu.Lock()
	if f := q.recovered; f != nil {
		f.damage.accepted = true
		q.settleAccepted()
	}
	q.mu.Unlock()
	q.Submit()
}

// settleDamage notes that the numbers in [from, to] are settled. q.recovered is not nil, and q.mu is held.
func (q *Queue) settleDamage(from, to uint64) {
	if d := &q.recovered.damage; from <= d.ids && d.ids <= to {
		d.ids = 0
		q.settleAccepted()
	}
}

// settleAccepted completes AcceptLoss if that is due. q.recovered is not nil, and q.mu is held.
func (q *Queue) settleAccepted() {
	f := q.recovered
	if !f.damage.accepted || f.damage.ids != 0 || q.dropped {
		return
	}
	for r := range f.missing.runs() {
		q.allocWriteState()
		q.addSettle(r.From, r.To)
	}
	f.missing = nil
}

// damagedNumbers returns the numbers for the manifest: the missing numbers, and a live number for pending damage that
// they do not show. That is the unreadable message, or the message after an accepted loss. q.recovered is not nil, and
// q.mu is held.
func (q *Queue) damagedNumbers() rangeSet {
	missing := q.recovered.missing // never changed in place
	if live := q.recovered.damage.live; q.firstDamaged() != missing.first() && q.firstDamaged() != 0 && q.isLive(live) {
		return missing.with(Range{live, live})
	}
	return missing
}

func (q *Queue) isLive(seq uint64) bool { return q.index.fileOf(seq) != nil }

// restoreDamage is the reverse of damagedNumbers, after the replay. The manifest may be older than AcceptLoss.
func (r *recovery) restoreDamage() {
	for _, st := range r.manifest.queues {
		q, first := r.s.queues[st.id], st.missing.first()
		if q != nil && first != 0 && (q.isLive(first) || q.last <= st.lastSynced.seq) {
			q.ensureRecovered().damage.first = first
		}
	}
}

// findPendingDamage sets q.recovered.damage at the end of the recovery.
func (q *Queue) findPendingDamage() {
	f := q.recovered
	if f == nil {
		return
	}
	numbers := slices.DeleteFunc(slices.Clone(f.unreadable), func(seq uint64) bool { return !q.isLive(seq) })
	numbers = append(numbers, f.missing.first(), f.damage.first)
	numbers = slices.DeleteFunc(numbers, func(seq uint64) bool { return seq == 0 })
	if len(numbers) == 0 {
		return
	}
	first := slices.Min(numbers)
	live, _ := q.First(first)
	f.damage = pendingDamage{first: first, live: live, last: q.last}
	for _, t := range slices.Backward(f.timed) {
		if t.Kind == KindDedup && t.Seq > first && q.isLive(t.Seq) {
			f.damage.ids = t.Seq
			break
		}
	}
}
