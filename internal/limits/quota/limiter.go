package quota

import (
	"slices"
	"sync"
	"time"
)

// A limiter is this node's token bucket for one rate of the cluster. The bucket may be overdrawn. A client that
// overdraws it gets a ticket, and waits until the bucket has been filled up to that ticket.
//
// golang.org/x/time/rate fixes a reservation's time in advance. Here the share changes several times a second.
type limiter struct {
	mu     sync.Mutex // guards the fields below
	rate   float64    // tokens a second, for the cluster
	share  float64    // tokens a second, for this node; above 0
	burst  float64    // capacity of the bucket
	filled float64    // all tokens that have entered the bucket
	taken  float64    // all tokens that have left it; a ticket is a value of taken
	at     time.Time  // of the last refill

	// The current period.
	began            time.Time
	offered, spilled float64 // tokens of the share; tokens for which the bucket had no room
	used             float64

	history [usePeriods]float64 // tokens a second that were used in the last periods
	last    rateUse
}

// usePeriods is the number of periods over which the use is averaged for operators.
const usePeriods = 8

// A rateUse is a node's use of a rate, in tokens a second.
type rateUse struct {
	Used float64 `json:"used,omitzero"` // recently, by clients
	// Demand is what the bucket has absorbed in the last period, or the whole rate if the bucket was never full. The
	// use would not do: a client could save up in one bucket while another node spends the whole rate.
	Demand float64 `json:"demand,omitzero"`
}

// newLimiter returns a full bucket.
func newLimiter(rate int64) *limiter {
	r, now := float64(rate), time.Now()
	return &limiter{rate: r, share: r, burst: r, filled: r, at: now, began: now}
}

// refill adds the tokens since the last refill. l.mu is held.
func (l *limiter) refill() {
	now := time.Now()
	tokens := l.share * now.Sub(l.at).Seconds()
	l.at = now
	l.offered += tokens
	l.add(tokens)
}

// add puts tokens into the bucket, as far as they fit. l.mu is held.
func (l *limiter) add(tokens float64) {
	l.filled += tokens
	if most := l.taken + l.burst; l.filled > most {
		l.spilled += l.filled - most
		l.filled = most
	}
}

// spareFraction limits the tokens that a client takes ahead of its need, as a fraction of those in the bucket.
const spareFraction = 1.0 / 16

// take returns further tokens for a client that has some left: enough to have need, and up to want if the bucket has
// plenty. ticket is the client's, and is replaced if the client has too few tokens. wait is the time until that ticket
// is due, at the present share.
func (l *limiter) take(left, need, want int64, ticket *float64) (tokens int64, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// The clock is the dearest part of a quota that is not reached. A late refill adds at most one period to a burst.
	if l.filled-l.taken-float64(need-left) < l.burst/2 {
		l.refill()
	}
	spare := int64(min(max(0, l.filled-l.taken)*spareFraction, maxTokens))
	tokens = max(0, max(need, min(want, spare))-left)
	l.taken += float64(tokens)
	l.used += float64(tokens)
	if need > left {
		*ticket = l.taken
	}
	return tokens, l.until(*ticket)
}

// expectedWait returns the wait of a client that would take the given tokens now.
func (l *limiter) expectedWait(tokens int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refill()
	return l.until(l.taken + float64(tokens))
}

// until returns the time until a ticket is due, at the present share. l.mu is held.
func (l *limiter) until(ticket float64) time.Duration {
	if ticket <= l.filled {
		return 0
	}
	return 1 + time.Duration(min((ticket-l.filled)/l.share, maxSeconds)*float64(time.Second))
}

// These bounds keep absurd limits from overflowing integers.
const (
	maxTokens  = 1 << 40
	maxSeconds = 1 << 30
)

// refund returns tokens that were taken and not used.
func (l *limiter) refund(tokens int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used -= float64(tokens)
	l.add(float64(tokens))
}

// divide sets the cluster's rate, and this node's share. demands are those of the other nodes. active is the number of
// other nodes with clients of the tenant. Their buckets and this bucket together hold the tokens of one second.
func (l *limiter) divide(rate int64, demands []float64, active int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refill()
	l.rate = float64(rate)
	l.share, l.burst = fairShare(l.rate, demands), l.rate/float64(1+active)
	l.filled = min(l.filled, l.taken+l.burst)
}

// fairShare returns the part of rate that max-min fairness gives a node with an unbounded demand. It sorts demands,
// which are those of the other nodes.
func fairShare(rate float64, demands []float64) float64 {
	slices.Sort(demands)
	nodes := float64(1 + len(demands))
	for _, demand := range demands {
		if demand >= rate/nodes {
			break
		}
		rate, nodes = rate-demand, nodes-1
	}
	return rate / nodes
}

// use returns this node's use of the rate. It ends the current period, if that period is over.
func (l *limiter) use() rateUse {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refill()
	if l.at.Sub(l.began) < period {
		return l.last
	}
	seconds := l.at.Sub(l.began).Seconds()
	copy(l.history[1:], l.history[:])
	l.history[0] = l.used / seconds
	var sum float64
	for _, used := range l.history {
		sum += used
	}
	l.last = rateUse{Used: max(0, sum/usePeriods), Demand: l.rate}
	if l.spilled > 0 {
		l.last.Demand = max(0, l.offered-l.spilled) / seconds
	}
	l.began, l.offered, l.spilled, l.used = l.at, 0, 0, 0
	return l.last
}

// full reports whether the bucket is full, so that a new limiter would be no different.
func (l *limiter) full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refill()
	return l.filled >= l.taken+l.burst
}
