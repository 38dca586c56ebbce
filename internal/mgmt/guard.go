package mgmt

import (
	"crypto/sha256"
	"net/netip"
	"strings"
	"sync"
	"time"
)

// A guard slows down attempts to guess passwords. It counts failures by address and user name together. So an attack
// blocks neither the user at other addresses nor other users behind the same proxy.
type guard struct {
	mu    sync.Mutex // guards wrong
	wrong map[suspect]*suspicion
}

type suspect struct {
	addr netip.Addr
	user nameHash
}

// A nameHash stands for a name, which may be long.
type nameHash [sha256.Size]byte

// newSuspect ignores case and spaces in the name, as directories do.
func newSuspect(addr netip.Addr, name string) suspect {
	return suspect{addr, sha256.Sum256([]byte(strings.ToLower(strings.Join(strings.Fields(name), " "))))}
}

type suspicion struct {
	failures int
	spelling nameHash  // of the name in all failures; zero if they differ
	until    time.Time // time until which attempts are refused
	last     time.Time
}

const (
	freeFailures = 10               // consecutive failures without a delay
	longestWait  = time.Minute      // maximum delay; it doubles with each further failure
	forgiveAfter = 10 * time.Minute // time without a failure after which earlier ones are forgotten
	suspectsMax  = 10_000
)

// wait returns the time until the suspect may try again.
func (g *guard) wait(s suspect) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if w := g.wrong[s]; w != nil {
		return time.Until(w.until)
	}
	return 0
}

// acquit forgets the failures after a login with the name's password. Another spelling may be another of the broker's
// own users, so its password proves nothing.
func (g *guard) acquit(s suspect, name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if w := g.wrong[s]; w != nil && w.spelling == sha256.Sum256([]byte(name)) {
		delete(g.wrong, s)
	}
}

// failed records a wrong password.
func (g *guard) failed(s suspect, name string) {
	now, spelling := time.Now(), nameHash(sha256.Sum256([]byte(name)))
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.wrong[s]
	if w == nil || now.Sub(w.last) > forgiveAfter {
		g.makeRoom(now)
		w = &suspicion{spelling: spelling}
		g.wrong[s] = w
	} else if w.spelling != spelling {
		w.spelling = nameHash{}
	}
	w.last = now
	if w.failures++; w.failures >= freeFailures {
		w.until = now.Add(min(time.Second<<min(w.failures-freeFailures, 10), longestWait))
	}
}

// makeRoom deletes old entries if there are too many, and an arbitrary one if none is old.
func (g *guard) makeRoom(now time.Time) {
	if g.wrong == nil {
		g.wrong = make(map[suspect]*suspicion)
	}
	if len(g.wrong) < suspectsMax {
		return
	}
	var victim suspect
	for s, w := range g.wrong {
		if victim = s; now.Sub(w.last) > forgiveAfter {
			delete(g.wrong, s)
		}
	}
	if len(g.wrong) >= suspectsMax {
		delete(g.wrong, victim)
	}
}
