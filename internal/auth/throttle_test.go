package auth

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
)

func address(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, byte(n >> 8), byte(n)}) }

// A trial is a login that a client tries.
type trial struct {
	name, password string
	addr           netip.Addr
	software       string
}

func (l trial) try(s *Store) error {
	_, err := s.AdmitPeer(Credentials{Name: l.name, Password: l.password}, Peer{Addr: l.addr, Software: l.software})
	return err
}

const attackTime = 20 * time.Second

// attack makes 200 attempts in a second for attackTime, each on a new socket. n counts the attempts. attack calls
// meanwhile after half of the time.
func attack(s *Store, guess func(n int) trial, meanwhile func()) {
	const interval = 5 * time.Millisecond
	var all sync.WaitGroup
	all.Go(func() {
		time.Sleep(attackTime/2 + interval/2)
		meanwhile()
	})
	for n := range int(attackTime / interval) {
		all.Go(func() { guess(n).try(s) })
		time.Sleep(interval)
	}
	all.Wait()
}

func TestThrottle(t *testing.T) {
	long.SkipIfShort(t)
	const (
		seconds    = int32((attackTime + guessDelayMax) / time.Second)
		slots      = seconds * int32(time.Second/slotInterval)
		perAddress = slots + freeFailures + 1
		perUser    = slots + seconds + allowance
		unlimited  = math.MaxInt32
	)
	ada, bob := trial{"ada", "ldap", address(1), "app"}, trial{"bob", "ldap", address(1), "app"}
	adaElsewhere := trial{"ada", "ldap", address(2), "app"}
	type waits map[trial]time.Duration // the longest time that each real login may take
	guessing := func(software string) func(int) trial {
		return func(n int) trial { return trial{"ada", fmt.Sprint(n), address(1), software} }
	}
	for _, tt := range []struct {
		name   string
		known  bool // ada has logged in before
		guess  func(n int) trial
		checks int32 // most wrong passwords that reach the back end
		waits  waits
	}{
		{"one address", false, guessing("tool"), perAddress, waits{bob: 0, adaElsewhere: 0, ada: guessDelayMax}},
		{"behind the user's proxy", true, guessing("tool"), perAddress, waits{bob: 0, adaElsewhere: 0, ada: 0}},
		{"changing software", true, func(n int) trial {
			return trial{"ada", fmt.Sprint(n), address(1), fmt.Sprint(n)}
		}, perAddress, waits{bob: 0, adaElsewhere: 0, ada: 0}},
		{"just like a known client", true, guessing("app"), unlimited,
			waits{bob: 0, adaElsewhere: 0, ada: guessDelayMax}},
		{"other spellings", false, func(n int) trial {
			return trial{fmt.Sprintf("%*s", n%50, "ADA"), fmt.Sprint(n), address(1), "app"}
		}, perAddress, waits{bob: 0, adaElsewhere: 0}},
		{"one IPv6 network", false, func(n int) trial {
			addr := netip.AddrFrom16([16]byte{0: 0x20, 14: byte(n >> 8), 15: byte(n)})
			return trial{"ada", fmt.Sprint(n), addr, "app"}
		}, perAddress, waits{bob: 0, adaElsewhere: 0}},
		{"many users", true, func(n int) trial {
			return trial{fmt.Sprint(n), "guess", address(1), "app"}
		}, unlimited, waits{ada: 0, bob: guessDelayMax, adaElsewhere: 0}},
		{"many addresses", true, func(n int) trial {
			return trial{"ada", fmt.Sprint(n), address(10 + n%100), "app"}
		}, perUser, waits{ada: 0, bob: 0, adaElsewhere: guessDelayMax}},
		{"each guess from a new address", true, func(n int) trial {
			return trial{"ada", fmt.Sprint(n), address(10 + n), "app"}
		}, perUser, waits{ada: 0, bob: 0}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := withChain(t, "ldap", false)
				logIn := func(l trial, most time.Duration) {
					began := time.Now()
					err := l.try(p.Store)
					if took := time.Since(began); err != nil || took > most {
						t.Errorf("%v after %v: %v", l, took, err)
					}
				}
				if tt.known {
					logIn(ada, 0)
				}
				p.ldap.logins.Store(0)
				attack(p.Store, tt.guess, func() {
					for l, most := range tt.waits {
						logIn(l, most)
					}
				})
				if n := p.ldap.logins.Load() - int32(len(tt.waits)); n > tt.checks {
					t.Errorf("%d wrong passwords were checked, want at most %d", n, tt.checks)
				}
				if len(p.throttle.slots) > 0 {
					t.Error("slots are left")
				}
				time.Sleep(guessesMax * time.Second)
				logIn(ada, slotInterval)
			})
		})
	}
}

// TestRetriesGetIn has an attacker that nothing tells from 100 real clients, which have never logged in.
func TestRetriesGetIn(t *testing.T) {
	for name, guess := range map[string]func(n int) trial{
		"the same client":   func(n int) trial { return trial{"ada", fmt.Sprint(n), address(1), "app"} },
		"changing software": func(n int) trial { return trial{"ada", fmt.Sprint(n), address(1), fmt.Sprint(n)} },
		"new addresses":     func(n int) trial { return trial{"ada", fmt.Sprint(n), address(10 + n), "app"} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, ada := withChain(t, "ldap", false), trial{"ada", "ldap", address(1), "app"}
				attack(p.Store, guess, func() {
					var clients sync.WaitGroup
					for range 100 {
						clients.Go(func() {
							if ada.try(p.Store) != nil {
								time.Sleep(time.Second)
								if err := ada.try(p.Store); err != nil {
									t.Errorf("the second attempt: %v", err)
								}
							}
						})
					}
					clients.Wait()
				})
			})
		})
	}
}

// TestRightGuessHasNoShortcut checks that the real user's logins do not make the same password pass for an attacker.
// Otherwise each unchecked refusal would tell that a guess is wrong.
func TestRightGuessHasNoShortcut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle()
		begin := func(password string, addr netip.Addr, software string) *attempt {
			a := th.newAttempt(Credentials{Name: "ada", Password: password}, Peer{Addr: addr, Software: software})
			th.begin(a)
			return a
		}
		th.proved(begin("right", address(1), "known"))
		for n := range 100 {
			begin(fmt.Sprint(n), address(1), "tool")
		}
		if begin("right", address(1), "new").rejected || begin("right", address(2), "tool").rejected {
			t.Fatal("the real user is refused")
		}
		time.Sleep(time.Millisecond)
		if !begin("right", address(1), "tool").rejected {
			t.Error("the attacker's right guess is checked")
		}
	})
}

// TestOutdatedPassword checks that clients with an old password get slow refusals, and delay no client with the new.
func TestOutdatedPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := withChain(t, "ldap", false), time.Now()
		var refused *LoginError
		for range 1000 {
			_, err := p.admit("old")
			errors.As(err, &refused)
		}
		if refused.Delay != refusalDelayMax || !refused.Throttled {
			t.Errorf("the last refusal is delayed by %v", refused.Delay)
		}
		p.session(t, "ldap")
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the checks have waited %v", waited)
		}
	})
}

// TestReconnectsAreNoGuesses has many clients log in together, while the back end is slow or down.
func TestReconnectsAreNoGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := withChain(t, "ldap", false), time.Now()
		p.ldap.login.Store(uint32(Failed))
		for n := range 1000 {
			p.admit(fmt.Sprint(n))
		}
		p.ldap.login.Store(uint32(Allowed))
		p.ldap.delay.Store(int64(time.Second))
		var all sync.WaitGroup
		for n := range 1000 {
			all.Go(func() {
				l := []trial{
					{name: "one for all", password: "ldap", addr: there.Addr},
					{name: "one for all", password: "ldap", addr: address(n)},
					{name: fmt.Sprint(n), password: "ldap", addr: there.Addr},
				}[n%3]
				if err := l.try(p.Store); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("the logins took %v", took)
		}
	})
}

func TestWrongSecretsAreSlowedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := withChain(t, "oauth2", false), time.Now()
		session := p.session(t, "oauth2")
		for n := range 100 {
			if session.Renew(fmt.Sprint(n), "/") == nil {
				t.Fatal("a wrong secret is accepted")
			}
		}
		if took := time.Since(began); took < time.Minute {
			t.Errorf("100 wrong secrets took %v", took)
		}
		must(t, session.Renew("oauth2", "/"))
	})
}

func TestThrottleIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle()
		th.entries = 1000
		try := func(name, password string, addr netip.Addr) *attempt {
			a := th.newAttempt(Credentials{Name: name, Password: password}, Peer{Addr: addr})
			th.begin(a)
			th.refused(a, time.Now())
			return a
		}
		for n := range 2 * th.entries {
			try("ada", fmt.Sprint(n), address(0))
			th.proved(try(fmt.Sprint(n), "guess", address(1+n)))
		}
		if max(len(th.failures), len(th.known), len(th.offered)) > th.entries {
			t.Errorf("%d counts, %d logins and %d passwords are kept", len(th.failures), len(th.known), len(th.offered))
		}
		if !try("ada", "another", address(0)).rejected {
			t.Error("a flood of names has erased the count for ada")
		}
	})
}
