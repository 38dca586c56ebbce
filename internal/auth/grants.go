package auth

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// renewAfter is the age from which the use of a cached grant asks the back end again, in the background.
	renewAfter = 5 * time.Second
	// maxAge is the age from which a cached grant is not used before the back end has been asked again.
	maxAge = 10 * time.Second
)

// A cachedGrant is a back end's positive answer to one question of a session. While the back end fails, its last
// positive answer stays valid. So an outage does not stop clients that are at work.
type cachedGrant struct {
	question Question
	due      atomic.Bool // the next use must call grantCache.renew; the only field on a message's path

	mu      sync.Mutex // guards the fields below
	since   time.Time
	revoked bool
}

// A grantCache holds the grants of a session whose permissions come from a back end other than internal. The session's
// goroutine owns the grantCache.
type grantCache struct {
	backends *backends
	id       *identity
	tags     string

	all map[Question]*cachedGrant
	// The last grants for a queue or exchange, and for a topic's key: a publisher asks the same question again and
	// again.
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

// check answers q, and asks the back end if necessary. The reason is empty if the answer comes from the cache.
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

// renew reports whether a grant that is due may still be used. If so, renew asks the back end in the background.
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

// record notes the latest answer to the cached grant's question.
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
