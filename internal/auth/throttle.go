package auth

import (
	"fmt"
	"hash/maphash"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A throttle slows down the guessing of passwords, for all ports of a node together. The reasons for its design
// are in docs/decisions/0024-wrong-passwords.md.
//
// A client is a user name, an address and a Peer.Software. A client is known after it has logged in. The throttle has
// three measures, and none of them depends on whether the attempt's password is right:
//
//   - The guesses of unknown clients are limited for each user, whatever the number of sockets: see slots.go.
//   - The count of guesses delays each attempt before its password is checked. Delaying only refusals would not do,
//     because an attacker takes a missing answer for a no, and hangs up. A known client is always checked after this
//     delay, which stays below the timeouts of clients.
//   - The count of refusals delays the answer to a wrong password. It slows down a client that repeats an outdated
//     password, which is a single guess and so costs the user's other clients nothing.
type throttle struct {
	// immutable
	seed    maphash.Seed
	began   time.Time // slots are multiples of slotInterval after it
	entries int       // at most, in each of failures, known, names and offered

	mu       sync.Mutex // guards the fields below, and the slots
	failures map[uint64]*failures
	known    map[uint64]softwares // by attempt.identity
	names    map[uint64]struct{}  // hashes of the names that have logged in with a password
	slots    map[uint64][]*slot   // by attempt.user; only those for which an attempt waits
	offered  map[uint64]time.Time // by attempt.offer: when an unchecked password has first asked for a slot
	logged   time.Time            // see worthLogging
}

// softwares has the attempt.software of the last logins of a user from an address, the latest first. The fixed size
// keeps one user from pushing the other users out of throttle.known.
type softwares [8]uint32

// failures are the counts of a client, a user at an address, an address, or a user. guesses and refusals are leaky
// buckets.
type failures struct {
	guesses  float64 // different wrong passwords
	refusals float64
	history  float64   // guesses while the client was unknown; halves in historyHalfLife
	updated  time.Time // of all counts

	recent   [4]uint64 // attempt.secret of the last guesses
	identity uint64    // attempt.identity of the last refusal of a user at an address
}

// The numbers are those for a user at an address. One count leaks out of each bucket in a second.
const (
	freeFailures = 10  // cause no delay
	guessesMax   = 500 // fill the bucket

	guessDelay      = 50 * time.Millisecond // for each further guess
	guessDelayMax   = 3 * time.Second       // Java's client waits 5 seconds for the answer
	refusalDelay    = 100 * time.Millisecond
	refusalDelayMax = 20 * time.Second
	refusalsMax     = freeFailures + float64(refusalDelayMax/refusalDelay)

	// addressWeight is the count of a failure for its address, which many clients may share.
	addressWeight = 0.1

	throttleEntries = 50_000
)

// An attempt is one login with credentials. Its hashes are keyed, so nobody can make them collide.
type attempt struct {
	client, pair, address, user uint64 // keys of throttle.failures; a pair is a user at an address

	identity  uint64 // the address, and the name in its exact spelling
	software  uint32 // not 0
	secret    uint64 // the name and the password
	offer     uint64 // the client and the secret
	guessable bool

	// Set by begin:
	delay    time.Duration // before the check
	rejected bool          // the password is not to be checked
	slot     *slot         // that the attempt waits for; nil: it needs none
	since    time.Time     // see throttle.offered
	counted  []uint64      // keys whose guesses include the attempt
	recorded bool          // the histories of the client and the pair include the attempt
	shared   bool          // it is a guess for the address too, if it fails
}

func newThrottle() *throttle {
	return &throttle{
		seed: maphash.MakeSeed(), began: time.Now(), entries: throttleEntries,
		failures: map[uint64]*failures{}, known: map[uint64]softwares{}, names: map[uint64]struct{}{},
		slots: map[uint64][]*slot{}, offered: map[uint64]time.Time{},
	}
}

func (t *throttle) newAttempt(c Credentials, p Peer) *attempt {
	addr := p.Addr.Unmap()
	if addr.Is6() { // one host can have all addresses of its network
		network, _ := addr.Prefix(64) // 64 is valid for IPv6
		addr = network.Addr()
	}
	type key struct {
		kind       string
		addr       netip.Addr
		name, more string
	}
	hash := func(k key) uint64 { return maphash.Comparable(t.seed, k) }
	user := strings.ToLower(strings.Join(strings.Fields(c.Name), " ")) // directories ignore case and spaces
	a := &attempt{
		client:    hash(key{kind: "client", addr: addr, name: user, more: p.Software}),
		pair:      hash(key{kind: "pair", addr: addr, name: user}),
		address:   hash(key{kind: "address", addr: addr}),
		user:      hash(key{kind: "user", name: user}),
		identity:  hash(key{kind: "identity", addr: addr, name: c.Name}),
		software:  uint32(hash(key{kind: "software", more: p.Software})) | 1,
		secret:    hash(key{kind: "secret", name: c.Name, more: c.Password}),
		guessable: !c.Verified && !IsToken(c.Password),
	}
	a.offer = maphash.Comparable(t.seed, [2]uint64{a.client, a.secret})
	return a
}

// begin decides whether an attempt is checked, and after which delay. It counts the attempt as a guess already, because
// a slow back end would otherwise check any number of parallel ones. If begin sets a.slot, the caller must call
// leaveSlot.
func (t *throttle) begin(a *attempt) {
	if !a.guessable {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now() // read under the mutex, so that no slot is given away after its time
	known := t.known[a.identity]
	if slices.Contains(known[:], a.software) {
		a.delay = delayAt(t.peek(a.client, now).guesses, guessDelay, guessDelayMax)
		t.countGuess(a, a.client, now)
		return
	}
	pair := t.peek(a.pair, now)
	a.delay = delayAt(max(pair.guesses, t.peek(a.address, now).guesses), guessDelay, guessDelayMax)
	isNew := t.countGuess(a, a.pair, now)
	// An attack on one user must not delay the other users at its address.
	a.shared = isNew && pair.guesses < freeFailures
	t.limit(a, now)
}

// countGuess adds an attempt to the guesses of a key, and reports whether it has. The repetition of a recent password
// does not count. t.mu is held.
func (t *throttle) countGuess(a *attempt, key uint64, now time.Time) bool {
	f := t.entry(key, now)
	if f.guesses > guessesMax-1 || slices.Contains(f.recent[:], a.secret) {
		return false
	}
	copy(f.recent[1:], f.recent[:])
	f.recent[0] = a.secret
	f.guesses++
	a.counted = append(a.counted, key)
	return true
}

// refused records a refusal, and returns the time for which its answer is to be delayed.
func (t *throttle) refused(a *attempt, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	address := t.entry(a.address, now)
	if a.shared {
		address.guesses = min(address.guesses+addressWeight, guessesMax)
	}
	pair := t.entry(a.pair, now)
	if pair.refusals < freeFailures {
		address.refusals = min(address.refusals+addressWeight, refusalsMax)
	}
	pair.refusals, pair.identity = min(pair.refusals+1, refusalsMax), a.identity
	return delayAt(max(pair.refusals, address.refusals), refusalDelay, refusalDelayMax)
}

// noGuess records that an attempt was not a wrong password: it has succeeded, or no back end has checked it.
func (t *throttle) noGuess(a *attempt, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.recorded {
		for _, key := range []uint64{a.client, a.pair} {
			f := t.entry(key, now)
			f.history = max(f.history-1, 0)
			t.deleteIfEmpty(key)
		}
	}
	for _, key := range a.counted {
		f := t.entry(key, now)
		f.guesses = max(f.guesses-1, 0)
		if at := slices.Index(f.recent[:], a.secret); at >= 0 {
			f.recent[at] = 0
		}
		t.deleteIfEmpty(key)
	}
}

// deleteIfEmpty deletes the entry for a key if its counts are 0. The entry must exist. t.mu is held.
func (t *throttle) deleteIfEmpty(key uint64) {
	if f := t.failures[key]; f.guesses == 0 && f.refusals == 0 && f.history == 0 {
		delete(t.failures, key)
	}
}

// proved records that the client knows the user's password. Earlier guesses stay: they may be those of an attacker
// behind the same proxy. names are the user's name as the client and as the back end spell it.
func (t *throttle) proved(a *attempt, names ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pair := t.failures[a.pair]; pair != nil && pair.identity == a.identity {
		pair.refusals = 0
	}
	known := t.known[a.identity]
	at := slices.Index(known[:], a.software)
	if at < 0 {
		at = len(known) - 1
	}
	copy(known[1:], known[:at])
	known[0] = a.software
	putBounded(t.known, a.identity, known, t.entries)
	for _, name := range names {
		putBounded(t.names, maphash.String(t.seed, name), struct{}{}, t.entries)
	}
}

// knows reports whether a user of that name has proved its password.
func (t *throttle) knows(name string) bool {
	hash := maphash.String(t.seed, name)
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.names[hash]
	return ok
}

// putBounded sets m[key]. If m would grow beyond most entries, it deletes an arbitrary entry first.
func putBounded[V any](m map[uint64]V, key uint64, value V, most int) {
	_, exists := m[key]
	if !exists && len(m) >= most {
		for other := range m {
			delete(m, other)
			break
		}
	}
	m[key] = value
}

// worthLogging reports whether a delay should be logged, which is once a minute.
func (t *throttle) worthLogging(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.logged) < time.Minute {
		return false
	}
	t.logged = now
	return true
}

// peek returns a copy of the counts for a key. t.mu is held.
func (t *throttle) peek(key uint64, now time.Time) failures {
	f := t.failures[key]
	if f == nil {
		return failures{}
	}
	f.leak(now)
	return *f
}

// entry returns the counts for a key, and adds them if necessary. t.mu is held.
func (t *throttle) entry(key uint64, now time.Time) *failures {
	f := t.failures[key]
	if f == nil {
		if len(t.failures) >= t.entries {
			t.evict(now)
		}
		f = &failures{updated: now}
		t.failures[key] = f
	}
	f.leak(now)
	return f
}

// evict deletes the entry with the fewest guesses among a few arbitrary ones. So a flood of names does not push out the
// counts of a user under attack. t.mu is held.
func (t *throttle) evict(now time.Time) {
	const samples = 16
	var victim uint64
	fewest, seen := math.Inf(1), 0
	for key, f := range t.failures {
		f.leak(now)
		if count := f.guesses + f.history; count < fewest {
			victim, fewest = key, count
		}
		seen++
		if seen == samples {
			break
		}
	}
	delete(t.failures, victim)
}

func (f *failures) leak(now time.Time) {
	if seconds := now.Sub(f.updated).Seconds(); seconds > 0 {
		f.guesses, f.refusals, f.updated = max(f.guesses-seconds, 0), max(f.refusals-seconds, 0), now
		f.history *= math.Exp2(-seconds / historyHalfLife.Seconds())
	}
}

// delayAt returns the delay for a bucket's count: step for each whole count above freeFailures, up to most.
func delayAt(count float64, step, most time.Duration) time.Duration {
	return min(time.Duration(max(count-freeFailures, 0))*step, most)
}

// throttled calls check for the credentials of the client p. After wrong passwords it waits for up to guessDelayMax
// before that, or refuses an unknown client without a check. check returns an identity, or the reason why there is
// none.
func (s *Store) throttled(
	mechanism string, c Credentials, p Peer, check func() (*identity, *LoginError),
) (id *identity, err *LoginError) {
	t := s.throttle
	a := t.newAttempt(c, p)
	if mechanism == anonymous {
		// The client has not chosen the password: a failure is no guess, and a success proves nothing.
		a.guessable = false
	}
	t.begin(a)
	connected := a.delay == 0 || s.delayCheck(p, a.delay)
	if a.slot != nil {
		t.leaveSlot(a, connected)
	}
	unchecked := func(why string) *LoginError {
		name := s.loggedName(c)
		return refuse(mechanism, name, fmt.Sprintf("user '%s' - password not checked: %s", name, why))
	}
	switch {
	case a.rejected:
		err = unchecked("too many guesses for this user")
	case !connected:
		err = unchecked("the connection has ended during the delay")
	default:
		id, err = check()
	}
	now := time.Now()
	switch {
	case err == nil:
		t.noGuess(a, now)
		if a.guessable && s.provesPassword(id, c.Name) {
			t.proved(a, c.Name, id.name)
		}
	case err.Undecided:
		t.noGuess(a, now)
	default:
		err.Delay = t.refused(a, now)
		err.Throttled = a.rejected || a.delay+err.Delay > 0
		if err.Throttled && t.worthLogging(now) {
			s.backends.log.Warn("too many failed logins: further ones are slowed down",
				"user", s.loggedName(c), "address", p.Addr.String())
		}
	}
	return id, err
}

// provesPassword reports whether a login shows that the client knows the password of name. Not every login does: a
// token is accepted under any name, and another back end may have a user with the name of one of the broker's own
// users.
func (s *Store) provesPassword(id *identity, name string) bool {
	_, own := s.User(name)
	by := id.link.authn.name
	return by == config.BackendInternal || by != config.BackendOAuth && !own
}

// delayCheck waits for d, and reports whether the client still waits for the answer.
func (s *Store) delayCheck(p Peer, d time.Duration) bool {
	if p.Wait != nil {
		return p.Wait(d)
	}
	s.wait(d)
	return true
}

// wait returns after d, or when the Store is closed.
func (s *Store) wait(d time.Duration) {
	if d > 0 {
		pulse.Sleep(s.backends.life.Done(), d)
	}
}
