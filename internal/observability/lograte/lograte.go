// Package lograte limits the rate of log lines that clients can cause by the million. The broker, the budgets and the
// ports ask a Limiter before they log. The package does not write the lines.
//
// rate.Sometimes of golang.org/x/time does not fit, because it has no keys and does not count the skipped calls.
package lograte

import (
	"sync"
	"time"
)

const (
	// Interval is the least time between two lines with the same key.
	Interval = time.Minute

	keysMax = 100 // of one Limiter
)

// A Limiter allows one line for each key in an Interval, and only for a bounded number of keys. So a key may contain a
// name that a client has chosen. The zero value is ready for use, and any goroutine may use it.
type Limiter[K comparable] struct {
	mu       sync.Mutex // guards the fields below
	keys     map[K]line
	purgedAt time.Time
	others   int // skipped lines whose keys are not in keys
}

// A line is the last allowed line of a key.
type line struct {
	at      time.Time
	skipped int // lines since then
}

// Allow reports whether to log a line now. If lines were skipped before, attrs has a key and a value for package slog
// with their number. The caller appends attrs to the line.
func (l *Limiter[K]) Allow(key K) (attrs []any, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	last, known := l.keys[key]
	if known && now.Sub(last.at) < Interval {
		last.skipped++
		l.keys[key] = last
		return nil, false
	}
	if !known && !l.makeRoom(now) {
		l.others++
		return nil, false
	}
	skipped := last.skipped + l.others
	l.keys[key] = line{at: now}
	l.others = 0
	if skipped == 0 {
		return nil, true
	}
	return []any{"similar_skipped", skipped}, true
}

// makeRoom reports whether there is room for another key. It looks for expired keys at most once a second, so that a
// flood of new keys costs little. l.mu is held.
func (l *Limiter[K]) makeRoom(now time.Time) bool {
	if l.keys == nil {
		l.keys = make(map[K]line)
	}
	if len(l.keys) == keysMax && now.Sub(l.purgedAt) >= time.Second {
		l.purgedAt = now
		for key, last := range l.keys {
			if now.Sub(last.at) >= Interval {
				l.others += last.skipped
				delete(l.keys, key)
			}
		}
	}
	return len(l.keys) < keysMax
}
