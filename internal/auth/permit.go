package auth

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// renewAfter is the age from which the use of a permit makes the back end be asked again, in the background.
	renewAfter = 5 * time.Second
	// maxAge is the age from which a permit is not used without asking.
	maxAge = 10 * time.Second
)

// A permit is a back end's yes to one question of a session. While the back end fails, its last yes counts: so an
// outage does not stop clients that are at work.
type permit struct {
	question Question
	due      atomic.Bool // the next use must call permits.review; the only field on the path of a message

	mu      sync.Mutex // guards the fields below
	since   time.Time
	revoked bool
}

// permits holds the answers for a session whose permissions another back end than internal decides. It belongs to the
// session's goroutine.
type permits struct {
	backends *backends
	id       *identity
	tags     string

	all map[Question]*permit
	// The last ones for a queue or exchange, and for a topic's key: a publisher asks the same again and again.
	last, lastKey *permit
}

func newPermits(b *backends, id *identity) *permits {
	return &permits{backends: b, id: id, tags: strings.Join(id.tags, " ")}
}

// repeats reports whether the question is the last one, and its permit still counts.
func (ps *permits) repeats(op Operation, kind Kind, vhost, name string) bool {
	p := ps.last
	if p == nil {
		return false
	}
	q := &p.question
	return q.Op == op && q.Name == name && q.Kind == kind && q.Vhost == vhost && !p.due.Load()
}

// repeatsKey does the same for a key of a topic exchange.
func (ps *permits) repeatsKey(op Operation, vhost, exchange, key string) bool {
	p := ps.lastKey
	if p == nil {
		return false
	}
	q := &p.question
	return q.Key == key && q.Op == op && q.Name == exchange && q.Vhost == vhost && !p.due.Load()
}

// check answers q, and asks the back end if necessary. The reason is empty if a permit has answered.
func (ps *permits) check(q Question) Verdict {
	if q.Kind == Topic && ps.id.account.Fixed { // there may be a new key in each message
		return ps.backends.check(ps.id, q)
	}
	p := ps.all[q]
	if p == nil || p.due.Load() && !ps.review(p) {
		q = q.clone() // the back end may still be at work when the caller has reused its buffer
		v := ps.ask(q)
		if v.Outcome == Denied || v.Outcome == Failed && (p == nil || p.isRevoked()) {
			delete(ps.all, q)
			return v
		}
		p = ps.add(q, v)
	}
	if q.Kind == Topic {
		ps.lastKey = p
	} else {
		ps.last = p
	}
	return Verdict{Outcome: Allowed}
}

func (ps *permits) ask(q Question) Verdict {
	q.Tags = ps.tags
	return ps.backends.check(ps.id, q)
}

func (ps *permits) add(q Question, v Verdict) *permit {
	if ps.all == nil || len(ps.all) >= cacheMax {
		ps.all = map[Question]*permit{}
	}
	p := &permit{question: q}
	if !ps.id.account.Fixed {
		p.record(v)
	}
	ps.all[q] = p
	return p
}

// review reports whether a permit that is due may be used. If so, the back end is asked in the background.
func (ps *permits) review(p *permit) bool {
	p.mu.Lock()
	usable := !p.revoked && time.Since(p.since) < maxAge
	p.mu.Unlock()
	if usable {
		p.due.Store(false)
		go func() { p.record(ps.ask(p.question)) }() // ends with the answer, after askLimit at the latest
	}
	return usable
}

// record notes the latest answer to the permit's question.
func (p *permit) record(v Verdict) {
	p.mu.Lock()
	p.since, p.revoked = time.Now(), v.Outcome == Denied
	p.mu.Unlock()
	if v.Outcome == Denied {
		p.due.Store(true)
	} else {
		time.AfterFunc(renewAfter, func() { p.due.Store(true) })
	}
}

func (p *permit) isRevoked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revoked
}
