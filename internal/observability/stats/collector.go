package stats

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Source is an object with its own counters.
type Source interface {
	// Collect records the object's values in c. One goroutine at a time calls it.
	Collect(c *Collector)
}

// A Collector records the values of all objects that were active. Inactive objects cost nothing. Its methods may be
// called by any goroutine.
type Collector struct {
	now atomic.Uint32 // tick for which changes are recorded; advanced by Advance

	mu     sync.Mutex // guards active, past, and the marked fields of each Member
	active []*Member  // members to collect
	past   []*Member  // members with old records, which compact will merge or delete
	next   int        // index in past at which compact continues

	round sync.Mutex // held during Collect; guards spare
	spare []*Member
}

// A Member is an object whose numbers are collected.
type Member struct {
	Series
	keep Tick // length of the history

	// Guarded by Collector.mu:
	waiting bool // is in active
	listed  bool // is in past
	gone    bool

	visit  sync.Mutex // held while source is called; guards it
	source Source     // nil if the values are recorded by others, or if the object is gone
}

// NewMember returns a member whose history is kept for the given time. source is nil if others record its values.
func NewMember(keep time.Duration, source Source) *Member {
	return &Member{keep: ticks(keep), source: source}
}

// Now returns the current tick.
func (c *Collector) Now() Tick { return Tick(c.now.Load()) }

// Active reports that m's values have changed, so that the next Collect calls its source.
func (c *Collector) Active(m *Member) {
	c.mu.Lock()
	if !m.waiting {
		m.waiting = true
		c.active = append(c.active, m)
	}
	c.mu.Unlock()
}

// Gone records m's values for the last time, and releases its source.
func (c *Collector) Gone(m *Member) {
	m.visit.Lock()
	if m.source != nil {
		m.source.Collect(c)
		m.source = nil
	}
	m.visit.Unlock()
	c.mu.Lock()
	m.gone = true
	c.mu.Unlock()
}

// Collect calls the sources of all members that were active since the last call.
func (c *Collector) Collect() {
	c.round.Lock()
	defer c.round.Unlock()
	c.mu.Lock()
	list := c.active
	c.active = c.spare[:0]
	for _, m := range list {
		m.waiting = false
	}
	c.mu.Unlock()
	for i, m := range list {
		m.visit.Lock()
		if m.source != nil {
			m.source.Collect(c)
		}
		m.visit.Unlock()
		list[i] = nil
	}
	c.spare = list
	if cap(list) > 1<<16 {
		c.spare = nil
	}
}

// Advance ends an interval: it collects the remaining changes, and starts the interval that contains now.
func (c *Collector) Advance(now time.Time) {
	c.Collect()
	if t := TickAt(now); t > c.Now() {
		c.now.Store(uint32(t))
		c.compact(t)
	}
}

// Set records m's current values, and returns the change.
func (c *Collector) Set(m *Member, v *Values) (change Values) {
	change, past := m.Series.Set(c.Now(), v)
	if past {
		c.remember(m)
	}
	return change
}

// Add records a change of m's values.
func (c *Collector) Add(m *Member, change *Values) {
	if m.Series.Add(c.Now(), change) {
		c.remember(m)
	}
}

// remember adds m to the members with old records.
func (c *Collector) remember(m *Member) {
	c.mu.Lock()
	if !m.listed {
		m.listed = true
		c.past = append(c.past, m)
	}
	c.mu.Unlock()
}

// pastMax is the number of members up to which each member keeps its history for the full time. With more members, the
// time is reduced in proportion.
const pastMax = 10_000

// compact merges or deletes old records of some members. Each member's turn comes once a minute.
func (c *Collector) compact(now Tick) {
	c.mu.Lock()
	n := len(c.past)/int(ticks(time.Minute)) + 1
	share := min(1, pastMax/float64(len(c.past)+1))
	c.mu.Unlock()
	for range n {
		c.mu.Lock()
		if len(c.past) == 0 {
			c.mu.Unlock()
			return
		}
		c.next %= len(c.past)
		m := c.past[c.next]
		gone := m.gone
		c.mu.Unlock()
		keep := time.Duration(share * float64(m.keep) * float64(Interval))
		empty := gone || m.compact(now, max(keep, time.Minute)) == 0
		c.mu.Lock()
		if empty {
			last := len(c.past) - 1
			c.past[c.next] = c.past[last]
			c.past[last] = nil
			c.past = c.past[:last]
			m.listed = false
		} else {
			c.next++
		}
		c.mu.Unlock()
	}
}

// Forget deletes the history of all members, but not their current values.
func (c *Collector) Forget() {
	c.mu.Lock()
	past := slices.Clone(c.past)
	c.mu.Unlock()
	for _, m := range past {
		m.compact(c.Now(), 0)
	}
}
