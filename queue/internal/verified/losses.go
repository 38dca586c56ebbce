package verified

import "github.com/warrenmq/warren/queue/internal/seqset"

// Losses has the results that the searches of one log share. So a loss counts only once, however long it stays in the
// log.
type Losses struct {
	turn   chan struct{} // has a value during a search, which owns the other fields
	cache  Cache
	lost   seqset.Ranges
	latest int64 // the last result of Search
	found  int64 // the latest time of the new losses in the running search; 0: none
}

// NewLosses returns the Losses of a log that was not searched yet.
func NewLosses() *Losses { return &Losses{turn: make(chan struct{}, 1)} }

// Search waits for the other searches, and calls f. Only f may call the other methods. The result is the time of the
// latest loss in Unix milliseconds; 0 if there is none. The result rises with each new loss.
func (l *Losses) Search(f func(*Cache)) (lostAt int64) {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	f(&l.cache)
	if l.found != 0 {
		l.latest, l.found = max(l.latest+1, l.found), 0
	}
	return l.latest
}

// Add records a lost position of the log. Its message was stored by the time at.
func (l *Losses) Add(position uint64, at int64) {
	if !l.lost.Has(position) {
		l.lost, l.found = l.lost.With(position, position), max(l.found, at)
	}
}

// End returns the position after the highest lost position; 0 if there is none.
func (l *Losses) End() uint64 {
	if len(l.lost) == 0 {
		return 0
	}
	return l.lost[len(l.lost)-1].To + 1
}
