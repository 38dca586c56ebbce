package quota

import (
	"math"
	"math/rand/v2"
	"time"
)

// headerAllowance is the part of a content header that counts for no rate, in bytes. Usual properties fit into it.
const headerAllowance = 1 << 10

// PublishBytes returns what a message counts for max-publish-bytes-rate, by the sizes of its content header and body.
func PublishBytes(header, body int) int { return body + max(0, header-headerAllowance) }

// An amount is a number of messages, and their PublishBytes.
type amount [2]int64

// The indexes of an amount.
const (
	inMessages = iota
	inBytes
)

// A Meter takes tokens for one publisher or consumer, from all limiters that apply to that client. It takes the tokens
// by the batch, so that most messages need no lock. One goroutine at a time may use a Meter. The zero Meter has no
// limiters, and must not be used.
type Meter struct {
	used    amount
	allowed amount  // used may grow up to here without asking a limiter
	debits  []debit // the user's come first, and the vhost's last: see reserve
}

// A debit is what a Meter has taken from one limiter.
type debit struct {
	from   *limiter
	unit   int // index into an amount
	tokens int64
	ticket float64
}

// settle returns the tokens beyond used to the limiter, or takes the missing tokens.
func (d *debit) settle(used int64) {
	if left := d.tokens - used; left > 0 {
		d.from.refund(left)
	} else if left < 0 {
		d.from.take(left, 0, 0, &d.ticket)
	}
	d.tokens, d.ticket = used, 0
}

// include adds a limiter to a new Meter. l may be nil.
func (m *Meter) include(l *limiter, unit int) {
	if l != nil {
		m.debits = append(m.debits, debit{from: l, unit: unit})
	}
}

// orNil returns m, or nil if m has no limiters.
func (m *Meter) orNil() *Meter {
	if len(m.debits) == 0 {
		return nil
	}
	return m
}

// Admit counts messages with the given PublishBytes, and returns 0. If the messages have to wait, Admit instead
// reserves tokens for them, and returns the expected wait. The caller then asks again after Pause.
func (m *Meter) Admit(messages, bytes int64) (wait time.Duration) {
	if m.TrySpend(messages, bytes) {
		return 0
	}
	wait = m.reserve(amount{messages, bytes}, math.MaxInt64)
	if wait == 0 {
		m.Spend(messages, bytes)
	}
	return wait
}

// TrySpend counts messages if the Meter has their tokens already, and reports whether it has. It can be inlined.
func (m *Meter) TrySpend(messages, bytes int64) bool {
	if m.used[inMessages]+messages > m.allowed[inMessages] || m.used[inBytes]+bytes > m.allowed[inBytes] {
		return false
	}
	m.Spend(messages, bytes)
	return true
}

// Wait returns the expected wait for the tokens that are reserved; 0 if they are there.
func (m *Meter) Wait() time.Duration { return m.reserve(amount{}, 0) }

// Credit returns how many messages may be delivered now, for a caller that learns only afterwards how many there were,
// and then calls Spend. want is the number that the caller expects. If the result is 0, wait is as for Admit.
func (m *Meter) Credit(want int64) (messages int64, wait time.Duration) {
	if m.credit() <= want/2 {
		wait = m.reserve(amount{inMessages: 1}, want)
	}
	return m.credit(), wait
}

func (m *Meter) credit() int64 { return max(0, m.allowed[inMessages]-m.used[inMessages]) }

// Spend counts messages, whether or not the Meter has their tokens. Later messages wait for the missing tokens.
func (m *Meter) Spend(messages, bytes int64) {
	m.used[inMessages] += messages
	m.used[inBytes] += bytes
}

// Forgive reduces the messages that were spent without tokens to those of one second.
func (m *Meter) Forgive() {
	if allowed := m.allowed[inMessages]; m.used[inMessages] > allowed {
		m.used[inMessages] = min(m.used[inMessages], allowed+m.Rate())
	}
}

// Rate returns the lowest rate of a consumer's Meter, in messages a second.
func (m *Meter) Rate() int64 {
	rate := float64(maxTokens)
	for _, d := range m.debits {
		d.from.mu.Lock()
		rate = min(rate, d.from.rate)
		d.from.mu.Unlock()
	}
	return int64(rate)
}

// reserve takes the tokens for need, and up to want tokens from the limiters that have plenty.
//
// While the client waits for one limiter, it has no tokens of the later limiters. Otherwise a user's clients could
// block the vhost's rate for all other users, with messages that the user's own rate does not allow.
func (m *Meter) reserve(need amount, want int64) (wait time.Duration) {
	allowed := amount{math.MaxInt64, math.MaxInt64}
	for i := range m.debits {
		d := &m.debits[i]
		if wait > 0 {
			d.settle(m.used[d.unit])
			m.allowed[d.unit] = min(m.allowed[d.unit], d.tokens)
			wait = max(wait, d.from.expectedWait(need[d.unit]))
			continue
		}
		tokens, w := d.from.take(d.tokens-m.used[d.unit], need[d.unit], want, &d.ticket)
		d.tokens += tokens
		wait, allowed[d.unit] = w, min(allowed[d.unit], d.tokens)
	}
	if wait == 0 {
		m.allowed = allowed
	}
	return wait
}

// Release returns the unused tokens to the limiters, and takes the missing tokens. The Meter stays usable.
func (m *Meter) Release() {
	for i := range m.debits {
		d := &m.debits[i]
		d.settle(m.used[d.unit])
		d.tokens = 0
	}
	m.used, m.allowed = amount{}, amount{}
}

// pauseMin is the shortest Pause.
const pauseMin = 10 * time.Millisecond

// Pause returns how long a client sleeps before it asks again, if it expects to wait for the given time. A long wait is
// cut short, because the limit or the node's share may change. A short wait is extended, so that tokens gather for a
// batch. The extension is random, or one client could always wake just after another client has taken all tokens.
func Pause(wait time.Duration) time.Duration {
	return min(max(wait, pauseMin+rand.N(2*pauseMin)), period)
}
