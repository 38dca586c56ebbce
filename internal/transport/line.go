package transport

import (
	"slices"

	"github.com/warrenmq/warren/queue"
)

// A Line holds the queues whose consumers wait for a shared resource: room in the connection's Outbox, or slots in a
// prefetch. Queues are called in order of arrival, and each call reserves units of the resource until the queue has
// answered it. So a queue that is busy, or served by another node, is not overtaken by one that answers faster.
//
// The Outbox's mutex guards it.
type Line struct {
	Waiting  []*queue.Queue
	Reserved int // units reserved for all open turns
	called   []Turn
	turns    uint64 // number of turns so far
}

// A Turn is a call that the queue has not answered.
type Turn struct {
	Number uint64
	Queue  *queue.Queue
	left   int // units reserved for it
}

// Wait puts q at the end of the line, if it is not in the line yet.
func (l *Line) Wait(q *queue.Queue) {
	if !slices.Contains(l.Waiting, q) {
		l.Waiting = append(l.Waiting, q)
	}
}

// Call removes the first queue from the line and reserves units for it. The queue answers with the turn's number.
func (l *Line) Call(units int) Turn {
	l.turns++
	t := Turn{l.turns, l.Waiting[0], units}
	l.Waiting = slices.Delete(l.Waiting, 0, 1)
	l.called = append(l.called, t)
	l.Reserved += units
	return t
}

// Take uses one unit that is reserved for q, and reports whether there was one.
func (l *Line) Take(q *queue.Queue) bool {
	for i := range l.called {
		if t := &l.called[i]; t.Queue == q && t.left > 0 {
			t.left--
			l.Reserved--
			return true
		}
	}
	return false
}

// Answered ends the given turns and frees the units that they have not used.
func (l *Line) Answered(turns []uint64) {
	l.called = slices.DeleteFunc(l.called, func(t Turn) bool {
		over := slices.Contains(turns, t.Number)
		if over {
			l.Reserved -= t.left
		}
		return over
	})
}
