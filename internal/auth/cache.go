package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/container"
)

// answersMax is the number of logins that a cache remembers, and also the number of permissions. Beyond answersMax,
// arbitrary answers are evicted.
const answersMax = 100_000

// A cache is a back end that remembers the answers of another back end.
type cache struct {
	Backend
	ttl      time.Duration
	refusals bool
	counts   *cacheCounts
	salt     string

	logins answerCache[loginKey]
	checks answerCache[checkKey]
}

type cacheCounts struct{ hits, misses atomic.Int64 }

// A loginKey is a hash of the credentials, so that a wrong password never hits the answer for the right password.
type loginKey [sha256.Size]byte

type checkKey struct {
	login loginKey
	Question
}

// newCaches returns a function that puts a source behind a cache. Each source always gets the same cache. The Store's
// own users get no cache, so their changes take effect at once.
func newCaches(ttl time.Duration, refusals bool, counts *cacheCounts) func(source) source {
	made := map[source]*cache{}
	return func(s source) source {
		if s.name == config.BackendInternal {
			return s
		}
		if made[s] == nil {
			made[s] = &cache{Backend: s.Backend, ttl: ttl, refusals: refusals, counts: counts, salt: rand.Text()}
		}
		return source{made[s], s.counters}
	}
}

func (c *cache) Login(ctx context.Context, with Credentials) (*Account, Verdict) {
	h := hmac.New(sha256.New, []byte(c.salt))
	fmt.Fprintf(h, "%t %d %d %s%s%s", with.Verified, len(with.Name), len(with.ClientID),
		with.Name, with.ClientID, with.Password)
	key := loginKey(h.Sum(nil))
	return c.logins.get(ctx, c, key, func() (*Account, Verdict) {
		a, v := c.Backend.Login(ctx, with)
		if a == nil || a.Fixed {
			return a, v
		}
		cached := *a
		cached.Rights = cachedRights{c, key, a.Rights}
		return &cached, v
	})
}

type cachedRights struct {
	cache *cache
	login loginKey
	Rights
}

func (r cachedRights) Check(ctx context.Context, q Question) Verdict {
	_, v := r.cache.checks.get(ctx, r.cache, checkKey{r.login, q.clone()}, func() (*Account, Verdict) {
		return nil, r.Rights.Check(ctx, q)
	})
	return v
}

// clone returns q with strings that may be retained.
func (q Question) clone() Question {
	q.Vhost, q.Name, q.Key = strings.Clone(q.Vhost), strings.Clone(q.Name), strings.Clone(q.Key)
	return q
}

// An answerCache holds answers by their questions. A pending answer is shared too, so a thousand connections of one
// user that log in together cause one request to the back end.
type answerCache[K comparable] struct {
	mu      sync.Mutex // guards answers
	answers map[K]*answer
}

type answer struct {
	known   chan struct{} // closed when the fields below are set
	account *Account
	verdict Verdict
	until   time.Time
	timer   *time.Timer // evicts the answer; guarded by the answerCache's mutex
}

// get returns the answer for key, and calls ask if there is none.
func (m *answerCache[K]) get(ctx context.Context, c *cache, key K, ask func() (*Account, Verdict)) (*Account, Verdict) {
	a, isNew := m.find(key)
	if !isNew {
		c.counts.hits.Add(1)
		select {
		case <-a.known:
			return a.account, a.verdict
		case <-ctx.Done():
			return nil, Fail(ErrTimeout)
		}
	}
	c.counts.misses.Add(1)
	a.account, a.verdict = ask()
	a.until = time.Now()
	if o := a.verdict.Outcome; o == Allowed || o == Denied && c.refusals {
		a.until = a.until.Add(c.ttl)
	}
	if u := a.account; u != nil && !u.Expires.IsZero() && u.Expires.Before(a.until) {
		a.until = u.Expires
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	close(a.known)
	if left := time.Until(a.until); m.answers[key] == a && left > 0 {
		a.timer = time.AfterFunc(left, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.forget(key, a)
		})
	} else {
		m.forget(key, a)
	}
	return a.account, a.verdict
}

// find returns the answer for key. The caller must complete a new answer.
func (m *answerCache[K]) find(key K) (a *answer, isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a = m.answers[key]
	if a != nil {
		if a.timer == nil || time.Now().Before(a.until) {
			return a, false
		}
		m.forget(key, a)
	}
	for other, old := range m.answers {
		if len(m.answers) < answersMax {
			break
		}
		m.forget(other, old)
	}
	a = &answer{known: make(chan struct{})}
	container.Put(&m.answers, key, a)
	return a, true
}

// forget removes a, unless another answer has replaced it. m.mu is held.
func (m *answerCache[K]) forget(key K, a *answer) {
	if m.answers[key] != a {
		return
	}
	if a.timer != nil {
		a.timer.Stop()
	}
	delete(m.answers, key)
	if len(m.answers) == 0 {
		m.answers = nil // a map does not shrink
	}
}
