package store

import (
	"sync/atomic"
	"time"
)

// All queues share the commits, so a flood in one vhost would add to the latency of all others: their messages would
// wait behind its backlog, and then for a commit of megabytes. Three rules prevent that, much as FQ-CoDel (RFC 8290)
// favours sparse flows. A tenant is *light* if it has had little to write for a while.
//
//  1. The queues of a light tenant go first in a commit.
//  2. While the publishers of a light tenant wait for confirms, the commits of the other tenants are short, and
//     their backlog is limited to a few such commits.
//  3. A light tenant gets no backpressure.

// A Tenant is a set of queues whose load counts together, such as those of a vhost. The zero value is ready for use.
type Tenant struct {
	pending    atomic.Int64 // the tenant's part of Store.pending
	heavyUntil atomic.Int64 // nanoseconds since Store.opened
}

const (
	lightMax     = 128 << 10   // pending bytes up to which a tenant is light
	tenantWindow = time.Second // how long a tenant stays heavy, and commits stay short
)

// isLight reports whether t has had little to write recently.
func (s *Store) isLight(t *Tenant, now time.Time) bool {
	return int64(now.Sub(s.opened)) >= t.heavyUntil.Load()
}

// classify compares the pending bytes of t with lightMax, and reports whether t is light.
func (s *Store) classify(t *Tenant, now time.Time) (light bool) {
	if t.pending.Load() > lightMax {
		t.heavyUntil.Store(int64(now.Add(tenantWindow).Sub(s.opened)))
	}
	return s.isLight(t, now)
}

// SetTenant makes q a part of t. Only the first call has an effect. Until then q is a tenant of its own, which is never
// exempt from backpressure.
func (q *Queue) SetTenant(t *Tenant) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tenant.CompareAndSwap(nil, t) && q.writeState != &idleWriteState {
		t.pending.Add(q.ownTenant.pending.Swap(0))
	}
}

// currentTenant returns the Tenant that counts q's messages. q.mu is held, and q has its own writeState if the result
// is changed.
func (q *Queue) currentTenant() *Tenant {
	if t := q.tenant.Load(); t != nil {
		return t
	}
	return &q.ownTenant
}

// Pressure returns nil while the disk keeps up. Otherwise it returns a channel that is closed when the disk has caught
// up.
func (q *Queue) Pressure() <-chan struct{} {
	if q.largeBodies.Load() > 0 {
		if slow := q.s.largePending.pressure(q.s.opt.PendingMax); slow != nil {
			return slow
		}
	}
	slow := q.s.pressure()
	if t := q.tenant.Load(); slow != nil && t != nil && t.pending.Load() <= lightMax {
		return nil
	}
	return slow
}

// lightFirst moves the queues that have messages of a light tenant to the front of list, and returns their number. Both
// parts keep their order. The caller is the committer.
func (s *committer) lightFirst(list []*Queue) (light int) {
	heavy := s.heavy
	for _, q := range list {
		if q.light.Load() {
			list[light] = q
			light++
		} else {
			heavy = append(heavy, q)
		}
	}
	copy(list[light:], heavy)
	clear(heavy)
	s.heavy = heavy[:0]
	return light
}

// A shortLimit finds the size of a short commit: about the size at which a commit takes shortFactor times as long as a
// small commit. So a slow disk still gets large writes, and about a third of its time goes to the fixed costs.
type shortLimit struct {
	bytes   int           // 0 before the first commit
	floor   time.Duration // moving average of the duration of small commits
	commits int           // calls of next
}

const (
	shortMin     = 64 << 10 // bytes
	shortFactor  = 3
	shortPending = 8  // commits
	probeEvery   = 32 // commits

	// batchOverhead is what each queue counts in a short commit, in bytes, like opOverhead for each message. A
	// thousand tiny messages for as many queues take far longer than their bytes.
	batchOverhead = 1 << 10
)

// next returns the limit for the next short commit, in bytes. Some commits are small, so that the floor follows the
// disk even during a flood.
func (l *shortLimit) next() int {
	l.commits++
	if l.commits%probeEvery == 0 {
		return shortMin
	}
	return max(l.bytes, shortMin)
}

// pendingMax returns the limit of Store.pending while commits are short, in bytes.
func (l *shortLimit) pendingMax() int64 { return shortPending * int64(max(l.bytes, shortMin)) }

// learn adapts the limit to a synced commit. most is the limit of any commit, in bytes.
func (l *shortLimit) learn(bytes int, took time.Duration, most int) {
	if bytes <= 2*shortMin {
		l.floor += (took - l.floor) / 8
	}
	switch {
	case bytes < l.bytes/2 || bytes > 2*l.bytes: // such a commit says little about a commit of the limit's size
	case took <= shortFactor*l.floor:
		l.bytes += l.bytes / 8
	default:
		l.bytes -= l.bytes / 4
	}
	l.bytes = min(max(l.bytes, shortMin), most)
}
