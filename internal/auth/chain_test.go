package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// A puppet is a back end that the test controls. It knows the user u by the password that is its own name.
type puppet struct {
	name           string
	account        Account
	login, check   atomic.Uint32 // Outcome
	logins, checks atomic.Int32
	delay          atomic.Int64 // time.Duration
}

func (*puppet) Close() {}

func (p *puppet) Login(_ context.Context, c Credentials) (*Account, Verdict) {
	p.logins.Add(1)
	time.Sleep(time.Duration(p.delay.Load()))
	if o := Outcome(p.login.Load()); o != Allowed {
		return nil, Verdict{o, o.String()}
	}
	if !c.Verified && c.Password != p.name {
		return nil, Deny("wrong password")
	}
	a := p.account
	a.Name, a.Rights = c.Name, p
	return &a, Allow("ok")
}

func (p *puppet) Check(context.Context, Question) Verdict {
	p.checks.Add(1)
	time.Sleep(time.Duration(p.delay.Load()))
	return Verdict{Outcome(p.check.Load()), "because"}
}

type puppets struct {
	*Store
	ldap, http, oauth puppet
}

// withChain returns a Store with a chain such as "ldap http/internal". Behind the cache is ldap, for a minute.
func withChain(t testing.TB, chain string, refusals bool) *puppets {
	p := &puppets{Store: newStore(t)}
	must(t, p.ChangeUser("u", func(u *User) { u.Tags = []string{"both", "internal"} }))
	byName := map[string]*puppet{"ldap": &p.ldap, "http": &p.http, "oauth2": &p.oauth}
	for name, b := range byName {
		b.name, b.account.Tags = name, []string{"both", name}
		b.login.Store(uint32(Allowed))
		b.check.Store(uint32(Allowed))
	}
	p.oauth.account.Fixed = true
	c := config.Backends{Cache: config.Cache{Of: config.Link{Authn: "ldap", Authz: "ldap"}, TTL: time.Minute,
		Refusals: refusals}}
	for link := range strings.FieldsSeq(chain) {
		names := strings.Split(link, "/")
		c.Chain = append(c.Chain, config.Link{Authn: names[0], Authz: names[len(names)-1]})
	}
	must(t, p.OpenBackends(&c, slog.New(slog.DiscardHandler),
		func(name string, _ *Providers) (Backend, error) { return byName[name], nil }))
	return p
}

func (p *puppets) admit(password string) (*Session, error) {
	return p.Admit(Credentials{Name: "u", Password: password}, there.Addr)
}

func (p *puppets) session(t testing.TB, password string) *Session {
	s, err := p.admit(password)
	must(t, err)
	return s
}

func TestChain(t *testing.T) {
	for _, tt := range []struct {
		chain, password string
		ldap            Outcome
		want            string // the tags and whether the user may open /, or the reason
	}{
		{"ldap internal", "ldap", Allowed, "[both ldap] true"},
		{"ldap internal", "p", Allowed, "[both internal] false"}, // the one that accepts decides alone
		{"ldap internal", "p", Failed, "[both internal] false"},
		{"ldap http internal", "x", Failed,
			"ldap: failed; http: wrong password; internal: user 'u' - invalid credentials"},
		{"ldap", "p", Allowed, "ldap: wrong password"},
		{"ldap/internal", "ldap", Allowed, "[both ldap internal] false"},
		{"internal/ldap", "p", Allowed, "[both internal ldap] true"},
		{"internal/ldap", "ldap", Allowed, "user 'u' - invalid credentials"},
		{"http/ldap", "http", Denied, "http authn: ok; ldap authz: denied"},
		{"http/ldap http", "http", Denied, "[both http] true"},
		{"cache", "ldap", Allowed, "[both ldap] true"},
	} {
		p := withChain(t, tt.chain, false)
		p.ldap.login.Store(uint32(tt.ldap))
		s, err := p.admit(tt.password)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(s.Tags, s.MayOpen("/"))
		}
		if got != tt.want {
			t.Errorf("%s with password %s: %s, want %s", tt.chain, tt.password, got, tt.want)
		}
	}
}

func TestChainLimitsWhoIsAsked(t *testing.T) {
	p := withChain(t, "ldap oauth2", false)
	if _, err := p.AdmitToken("oauth2", there.Addr); err != nil || p.ldap.logins.Load() != 0 {
		t.Errorf("a token: %v, and the directory has seen it %d times", err, p.ldap.logins.Load())
	}
	if _, ok := p.Trusted("u"); ok {
		t.Error("one of the broker's own users is trusted, though the chain lacks internal")
	}
	_, err := p.Admit(Credentials{Name: "guest", Password: "ldap"}, there.Addr)
	if refused := new(LoginError); !errors.As(err, &refused) || !refused.Remote {
		t.Errorf("the directory's guest, from another machine: %v", err)
	}
}

func TestCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withChain(t, "cache", false)
		p.ldap.delay.Store(int64(time.Second))
		want := func(when string, logins, checks int32) {
			t.Helper()
			if l, c := p.ldap.logins.Swap(0), p.ldap.checks.Swap(0); l != logins || c != checks {
				t.Errorf("%s: %d logins and %d checks, want %d and %d", when, l, c, logins, checks)
			}
		}
		use := func() {
			if s, err := p.admit("ldap"); err != nil || s.CheckVhost("/") != nil || !s.mayWrite("/", "x") {
				t.Error("refused", err)
			}
		}
		var all sync.WaitGroup
		for range 100 {
			all.Go(use)
		}
		all.Wait()
		want("together", 1, 2)
		for range 2 {
			if _, err := p.admit("wrong"); err == nil {
				t.Error("a wrong password profits from the right one")
			}
		}
		want("refusals", 2, 0)
		p.ldap.login.Store(uint32(Failed))
		use()
		want("during an outage", 0, 0)
		time.Sleep(time.Minute)
		if _, err := p.admit("ldap"); err == nil {
			t.Error("a login outlives the cache's time")
		}
		p.ldap.login.Store(uint32(Allowed))
		use()
		want("after the outage", 2, 2)
		time.Sleep(2 * time.Minute)
		c := p.backends.chain[0].authn.Backend.(*cache)
		c.logins.mu.Lock()
		defer c.logins.mu.Unlock()
		if c.logins.answers != nil {
			t.Error("old logins stay in memory, with their passwords")
		}
	})
}

func TestCacheOfRefusalsAndTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withChain(t, "cache", true)
		p.admit("wrong")
		p.admit("wrong")
		p.ldap.account.Expires = time.Now().Add(time.Second)
		p.admit("ldap")
		p.admit("ldap")
		time.Sleep(time.Second)
		p.admit("ldap")
		if n := p.ldap.logins.Load(); n != 3 {
			t.Errorf("%d logins, want 3: the refusal, the token, and the token after its end", n)
		}
	})
}

// TestCachedGrantsAge follows a publisher while the back end is slow, fails, and withdraws the permission.
func TestCachedGrantsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withChain(t, "http", false)
		s := p.session(t, "http")
		// publish reports how many of n publishes, one a second, are allowed. It fails the test if one waits.
		publish := func(n int) (allowed int) {
			t.Helper()
			for range n {
				time.Sleep(time.Second)
				synctest.Wait()
				before := time.Now()
				if s.mayWrite("/", "x") {
					allowed++
					if time.Since(before) > 0 {
						t.Fatal("a busy publisher waits for the back end")
					}
				}
			}
			return allowed
		}
		s.mayWrite("/", "x")
		p.http.delay.Store(int64(1500 * time.Millisecond))
		if n, asked := publish(60), p.http.checks.Load(); n != 60 || asked < 6 || asked > 12 {
			t.Errorf("in a minute %d publishes were allowed, with %d questions", n, asked)
		}
		p.http.check.Store(uint32(Failed))
		if publish(60) != 60 {
			t.Error("an outage stops a publisher")
		}
		time.Sleep(time.Hour)
		if !s.mayWrite("/", "x") {
			t.Error("an outage stops a publisher that has paused")
		}
		const silent = "refused for user 'u', the HTTP service did not answer"
		if err := s.Check(Write, Exchange, "/", "new"); err == nil || !strings.HasSuffix(err.Error(), silent) {
			t.Errorf("a new question during the outage: %v", err)
		}
		p.http.check.Store(uint32(Denied))
		publish(10)
		if publish(1) != 0 {
			t.Error("a permission outlives its withdrawal by more than ten seconds")
		}
		p.http.check.Store(uint32(Failed))
		if publish(1) != 0 {
			t.Error("an outage brings a withdrawn permission back")
		}
		p.http.check.Store(uint32(Allowed))
		s.mayWrite("/", "x")
		p.http.check.Store(uint32(Denied))
		time.Sleep(maxAge)
		if s.mayWrite("/", "x") {
			t.Error("an idle client uses an old permission once more")
		}
	})
}

func TestCachedGrantAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withChain(t, "http", false)
		s := p.session(t, "http")
		s.mayWrite("/", "x")
		p.http.check.Store(uint32(Failed))
		time.Sleep(maxAge)
		s.mayWrite("/", "x")
		p.http.check.Store(uint32(Denied))
		time.Sleep(maxAge)
		if s.mayWrite("/", "x") {
			t.Error("an idle client uses a permission that was withdrawn after the outage")
		}
	})
}

func TestKeyIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withChain(t, "http", false)
		s := p.session(t, "http")
		must(t, s.CheckKey(Write, "/", "x", "k"))
		p.http.check.Store(uint32(Denied))
		time.Sleep(maxAge)
		if s.mayTopic(Write, "/", "x", "k") {
			t.Error("the last key's cached grant does not age")
		}
	})
}

// TestCachedGrantsAreDistinct checks that a cached grant answers only its own question.
func TestCachedGrantsAreDistinct(t *testing.T) {
	p := withChain(t, "http", false)
	s := p.session(t, "http")
	must(t, s.Check(Write, Exchange, "/", "x"))
	must(t, s.CheckKey(Write, "/", "x", "k"))
	p.http.check.Store(uint32(Denied))
	must(t, s.Check(Write, Exchange, "/", "x"))
	for i, err := range []error{
		s.Check(Read, Exchange, "/", "x"), s.Check(Write, Queue, "/", "x"), s.Check(Write, Exchange, "v", "x"),
		s.Check(Write, Exchange, "/", "y"), s.CheckKey(Write, "/", "x", ""), s.CheckKey(Read, "/", "x", "k"),
		s.CheckKey(Write, "v", "x", "k"), s.CheckKey(Write, "/", "y", "k"),
	} {
		if err == nil {
			t.Errorf("question %d is allowed by another one's cached grant", i)
		}
	}
}

func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, chain := range []string{"oauth2", "oauth2/internal"} {
			p := withChain(t, chain, false)
			began := time.Now()
			p.oauth.account.Expires = began.Add(time.Minute)
			s, ended := p.session(t, "oauth2"), make(chan time.Time, 2)
			s.OnExpiry(func() { ended <- time.Now() })
			if s.Renew("wrong", "/") == nil {
				t.Error("a wrong secret renews a token")
			}
			p.oauth.account.Expires = began.Add(time.Hour)
			must(t, s.Renew("oauth2", "/"))
			if took := (<-ended).Sub(began); took != time.Hour {
				t.Errorf("%s: the session ends after %v", chain, took)
			}
		}
	})
}

// TestAdoptChecksVhost has a client log in again as its namesake in a directory, which guards only the vhost.
func TestAdoptChecksVhost(t *testing.T) {
	p := withChain(t, "oauth2 ldap", false)
	s := p.session(t, "oauth2")
	p.ldap.check.Store(uint32(Denied))
	if s.Adopt(p.session(t, "ldap"), "/") == nil {
		t.Error("the connection passes to a user who may not open its vhost")
	}
	p.ldap.check.Store(uint32(Allowed))
	must(t, s.Adopt(p.session(t, "ldap"), "/"))
}

func TestRefusalOfLongName(t *testing.T) {
	_, err := newStore(t).Admit(Credentials{Name: strings.Repeat("ä", 1<<19), Password: "x"}, there.Addr)
	if n := len(err.Error()); n > 1000 {
		t.Errorf("the reason has %d bytes", n)
	}
}

func TestSilentProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Providers).New("p")
		var silent atomic.Bool
		ask := func() (time.Duration, error) {
			began := time.Now()
			_, err := Ask(t.Context(), p, func(context.Context) (bool, error) {
				if !silent.Load() {
					return true, nil
				}
				time.Sleep(5 * time.Second)
				return false, &url.Error{URL: "http://p/?password=secret", Err: context.DeadlineExceeded}
			})
			return time.Since(began), err
		}
		silent.Store(true)
		for i, want := range []time.Duration{5 * time.Second, 5 * time.Second, 5 * time.Second, silentTimeout, 0, 0} {
			if took, err := ask(); took != want || err == nil || strings.Contains(err.Error(), "secret") {
				t.Errorf("request %d: %v after %v, want a failure after %v", i, err, took, want)
			}
		}
		silent.Store(false)
		time.Sleep(5 * time.Second)
		if _, err := ask(); err != nil || p.stats().Down {
			t.Errorf("the first request after the outage: %v", err)
		}
	})
}

func TestCachedGrantsAllocateNothing(t *testing.T) {
	for _, backend := range []string{"ldap", "oauth2"} {
		s := withChain(t, backend, false).session(t, backend)
		if n := testing.AllocsPerRun(100, func() {
			if !s.mayWrite("/", "x") || !s.mayWrite("/", "y") || !s.mayTopic(Write, "/", "x", "k") {
				t.Error("refused")
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations, want none", backend, n)
		}
	}
}

func BenchmarkCachedGrant(b *testing.B) {
	s := withChain(b, "cache", false).session(b, "ldap")
	for b.Loop() {
		s.mayWrite("/", "xchange")
	}
}
