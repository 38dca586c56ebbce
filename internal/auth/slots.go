package auth

import (
	"cmp"
	"math/bits"
	"slices"
	"time"
)

// The limit for the guesses of a user's unknown clients has two parts. An allowance lets clients with few failures pass
// at once. All other attempts compete for time slots, each of which checks one password.
const (
	allowance    = 100 // guesses; grows back by one in a second
	slotInterval = 100 * time.Millisecond
	slotWindow   = time.Second // an attempt can choose among the slots of at least this time

	// historyHalfLife is long, so that an attacker with thousands of addresses cannot keep each of them clean.
	historyHalfLife = time.Hour
)

// A slot is the time at which one password of one client is checked. Parallel attempts of that client with that
// password share the slot. Other clients do not, or the shortcut would tell an attacker that a guess is right.
type slot struct {
	at      time.Time
	holder  *attempt
	waiters int
	lost    bool // to an attempt of a higher priority
}

// limit applies the user's limit to the attempt of an unknown client. It may change a.delay. t.mu is held.
func (t *throttle) limit(a *attempt, now time.Time) {
	if level(t.peek(a.pair, now)) == 0 && t.peek(a.user, now).guesses <= allowance-1 {
		if t.countGuess(a, a.user, now) {
			t.record(a, now)
		}
		return
	}
	slots := t.slots[a.user]
	at := slices.IndexFunc(slots, func(s *slot) bool { return s.holder.offer == a.offer })
	if at >= 0 {
		a.join(slots[at], now)
		return
	}
	since, retry := t.offered[a.offer]
	if !retry {
		since = now
		putBounded(t.offered, a.offer, now, t.entries)
	}
	a.since = since
	s := t.reserve(a, now)
	if s != nil || !retry { // a retry in vain does not lower the client's priority
		t.record(a, now)
	}
	if s == nil {
		a.rejected, a.delay = true, 0
		return
	}
	a.join(s, now)
}

// record adds an attempt to the histories of its client and its pair. t.mu is held.
func (t *throttle) record(a *attempt, now time.Time) {
	t.entry(a.client, now).history++
	t.entry(a.pair, now).history++
	a.recorded = true
}

// level is 0 for a history below freeFailures, and grows by one each time that the history doubles.
func level(f failures) int { return bits.Len(uint(f.history / freeFailures)) }

// reserve returns the first slot within guessDelayMax that is free, or whose holder has a lower priority. It returns
// nil if there is none. t.mu is held.
func (t *throttle) reserve(a *attempt, now time.Time) *slot {
	slots := t.slots[a.user]
	earliest := now.Add(min(a.delay, guessDelayMax-slotWindow))
	first := earliest.Add(slotInterval - earliest.Sub(t.began)%slotInterval)
	for at := first; at.Sub(now) <= guessDelayMax; at = at.Add(slotInterval) {
		i := slices.IndexFunc(slots, func(s *slot) bool { return s.at.Equal(at) })
		if i >= 0 {
			if !t.precedes(a, slots[i].holder, now) {
				continue
			}
			slots[i].lost = true
			slots = slices.Delete(slots, i, i+1)
		}
		s := &slot{at: at, holder: a}
		t.slots[a.user] = append(slots, s)
		return s
	}
	return nil
}

// precedes reports whether a has a higher priority than b. The address with fewer failures goes first, then the
// software with fewer failures, then the password that has been offered for longer. t.mu is held.
func (t *throttle) precedes(a, b *attempt, now time.Time) bool {
	return cmp.Or(
		cmp.Compare(level(t.peek(a.pair, now)), level(t.peek(b.pair, now))),
		cmp.Compare(level(t.peek(a.client, now)), level(t.peek(b.client, now))),
		a.since.Compare(b.since),
	) < 0
}

// join makes the attempt wait for s. The throttle's mutex is held.
func (a *attempt) join(s *slot, now time.Time) {
	s.waiters++
	a.slot, a.delay = s, max(s.at.Sub(now), 0)
}

// leaveSlot ends an attempt's wait for its slot, and sets a.rejected if the slot is lost. connected says whether the
// client still waits for the answer.
func (t *throttle) leaveSlot(a *attempt, connected bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := a.slot
	a.rejected = s.lost
	if connected && !s.lost {
		delete(t.offered, a.offer)
	}
	s.waiters--
	if s.waiters > 0 {
		return
	}
	t.slots[a.user] = slices.DeleteFunc(t.slots[a.user], func(other *slot) bool { return other == s })
	if len(t.slots[a.user]) == 0 {
		delete(t.slots, a.user)
	}
}
