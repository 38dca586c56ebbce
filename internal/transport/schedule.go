package transport

import (
	"math"
	"sync"
	"time"
)

// never is the time of a sweep that no timeout needs.
const never = time.Duration(math.MaxInt64)

// A schedule says when each connection has to be swept. The times lie in one array, because reading that array costs a
// thousandth of a visit to each connection.
//
// A connection is due at every sweep, unless its sweep is postponed. The sweeper sets Conn.postponed before it examines
// a connection. Whoever changes the examined state calls Conn.resumeSweeps afterwards. So either the sweeper sees the
// change, or resumeSweeps sees the flag.
type schedule struct {
	mu      sync.Mutex // guards entries and each Conn.slot; no other lock is taken while it is held
	entries []scheduled
}

type scheduled struct {
	conn *Conn
	at   time.Duration // since Server.began; 0: at every sweep
}

func (s *schedule) add(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.slot = int32(len(s.entries))
	s.entries = append(s.entries, scheduled{conn: c})
}

func (s *schedule) remove(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.entries) - 1
	s.entries[c.slot] = s.entries[last]
	s.entries[c.slot].conn.slot = c.slot
	s.entries[last] = scheduled{}
	s.entries = s.entries[:last]
}

// entry returns the entry of c; nil if c was removed. s.mu is held.
func (s *schedule) entry(c *Conn) *scheduled {
	if int(c.slot) < len(s.entries) && s.entries[c.slot].conn == c {
		return &s.entries[c.slot]
	}
	return nil
}

// takeDue appends the connections that are due to list. They are due at every sweep again.
func (s *schedule) takeDue(now time.Duration, list []*Conn) []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.entries {
		if e := &s.entries[i]; e.at <= now {
			e.at, list = 0, append(list, e.conn)
		}
	}
	return list
}

// postpone sets the time of the next sweep of c, unless resumeSweeps was called since c.postponed was set.
func (s *schedule) postpone(c *Conn, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entry(c); e != nil && c.postponed.Load() {
		e.at = at
	}
}

// resumeSweeps makes c due at every sweep again. Any goroutine may call it, with any lock.
func (c *Conn) resumeSweeps() {
	if !c.postponed.Load() {
		return
	}
	s := &c.server.schedule
	s.mu.Lock()
	defer s.mu.Unlock()
	c.postponed.Store(false)
	if e := s.entry(c); e != nil {
		e.at = 0
	}
}
