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
	user string
}

// newSuspect ignores case and spaces in the name, as directories do. It keeps a hash, because the name may be long.
func newSuspect(addr netip.Addr, name string) suspect {
	sum := sha256.Sum256([]byte(strings.ToLower(strings.Join(strings.Fields(name), " "))))
	return suspect{addr, string(sum[:])}
}

type suspicion struct {
	failures int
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

// tried records the result of an attempt.
func (g *guard) tried(s suspect, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if ok {
		delete(g.wrong, s)
		return
	}
	now := time.Now()
	w := g.wrong[s]
	if w == nil || now.Sub(w.last) > forgiveAfter {
		g.makeRoom(now)
		w = &suspicion{}
		g.wrong[s] = w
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
