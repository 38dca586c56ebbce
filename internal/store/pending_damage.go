package store

import (
	"cmp"
	"slices"
)

// Later records may have the deduplication id of a damaged message. The queue has to learn of the damage, or it would
// drop the publisher's retry. But a process may end before it opens the queue, and no later recovery finds the damage
// anew. So the manifest keeps the damage while it is pending.

// pendingDamage tells how long the damage that recovery has found in a queue is pending.
type pendingDamage struct {
	first    uint64 // lowest damaged number; 0: there is no damage
	last     uint64 // the queue's highest number at the recovery
	ids      uint64 // last live record of KindDedup after first, until it is settled; 0: none
	accepted bool   // AcceptLoss waits for the settlement of ids
}

// FirstDamaged returns the lowest number that recovery has found missing or unreadable; 0 if there is none. Later
// recoveries find that number too, until the queue has stored a new record, and has settled the old records of
// KindDedup after the damage. From then on the result is 0.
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

// damagedNumbers returns the numbers for the manifest: the missing numbers, and FirstDamaged if that message is live.
// q.recovered is not nil, and q.mu is held.
func (q *Queue) damagedNumbers() rangeSet {
	missing := q.recovered.missing // never changed in place
	if first := q.firstDamaged(); first != 0 && q.isLive(first) {
		return missing.with(Range{first, first})
	}
	return missing
}

func (q *Queue) isLive(seq uint64) bool { return q.index.fileOf(seq) != nil }

// restoreUnreadable is the reverse of damagedNumbers, after the replay.
func (r *recovery) restoreUnreadable() {
	for _, st := range r.manifest.queues {
		if q, first := r.s.queues[st.id], st.missing.first(); q != nil && first != 0 && q.isLive(first) {
			f := q.ensureRecovered()
			f.unreadable = append(f.unreadable, first)
		}
	}
}

// findPendingDamage sets q.recovered.damage at the end of the recovery.
func (q *Queue) findPendingDamage() {
	f := q.recovered
	if f == nil {
		return
	}
	first := f.missing.first()
	for _, seq := range f.unreadable {
		if q.isLive(seq) {
			first = min(cmp.Or(first, seq), seq)
		}
	}
	if first == 0 {
		return
	}
	f.damage = pendingDamage{first: first, last: q.last}
	for _, t := range slices.Backward(f.timed) {
		if t.Kind == KindDedup && t.Seq > first && q.isLive(t.Seq) {
			f.damage.ids = t.Seq
			break
		}
	}
}
