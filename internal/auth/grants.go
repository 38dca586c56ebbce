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

// A cachedGrant is a back end's yes to one question of a session. While the back end fails, its last yes counts: so an
// outage does not stop clients that are at work.
type cachedGrant struct {
	question Question
	due      atomic.Bool // the next use must call permits.review; the only field on the path of a message

	mu      sync.Mutex // guards the fields below
	since   time.Time
	revoked bool
}

// grantCache holds the answers for a session whose permissions another back end than internal decides. It belongs to
// the session's goroutine.
type grantCache struct {
	backends *backends
	id       *identity
	tags     string

	all map[Question]*cachedGrant
	// The last ones for a queue or exchange, and for a topic's key: a publisher asks the same again and again.
	last, lastKey *cachedGrant
}

func newGrantCache(b *backends, id *identity) *grantCache {
	return &grantCache{backends: b, id: id, tags: strings.Join(id.tags, " ")}
}

// covers reports whether p answers the question and still counts. p may be nil. key is "" unless kind is Topic.
func (p *cachedGrant) covers(op Operation, kind Kind, vhost, name, key string) bool {
	if p == nil {
		return false
	}
	q := &p.question
	return q.Key == key && q.Op == op && q.Name == name && q.Kind == kind && q.Vhost == vhost && !p.due.Load()
}

// check answers q, and asks the back end if necessary. The reason is empty if a permit has answered.
func (gc *grantCache) check(q Question) Verdict {
	if q.Kind == Topic && gc.id.account.Fixed { // there may be a new key in each message
		return gc.backends.check(gc.id, q)
	}
	p := gc.all[q]
	if p == nil || p.due.Load() && !gc.renew(p) {
		q = q.clone() // the back end may still be at work when the caller has reused its buffer
		v := gc.ask(q)
		if v.Outcome == Denied || v.Outcome == Failed && (p == nil || p.isRevoked()) {
			delete(gc.all, q)
			return v
		}
		p = gc.add(q, v)
	}
	if q.Kind == Topic {
		gc.lastKey = p
	} else {
		gc.last = p
	}
	return Verdict{Outcome: Allowed}
}

func (gc *grantCache) ask(q Question) Verdict {
	q.Tags = gc.tags
	return gc.backends.check(gc.id, q)
}

func (gc *grantCache) add(q Question, v Verdict) *cachedGrant {
	if gc.all == nil || len(gc.all) >= cacheMax {
		gc.all = map[Question]*cachedGrant{}
	}
	p := &cachedGrant{question: q}
	if !gc.id.account.Fixed {
		p.record(v)
	}
	gc.all[q] = p
	return p
}

// renew reports whether a permit that is due may be used. If so, the back end is asked in the background.
func (gc *grantCache) renew(p *cachedGrant) bool {
	p.mu.Lock()
	usable := !p.revoked && time.Since(p.since) < maxAge
	p.mu.Unlock()
	if usable {
		p.due.Store(false)
		go func() { p.record(gc.ask(p.question)) }() // ends with the answer, after askLimit at the latest
	}
	return usable
}

// record notes the latest answer to the permit's question.
func (p *cachedGrant) record(v Verdict) {
	p.mu.Lock()
	p.since, p.revoked = time.Now(), v.Outcome == Denied
	p.mu.Unlock()
	if v.Outcome == Denied {
		p.due.Store(true)
	} else {
		time.AfterFunc(renewAfter, func() { p.due.Store(true) })
	}
}

func (p *cachedGrant) isRevoked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revoked
}
