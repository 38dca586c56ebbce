package seqset

import (
	"math"
	"slices"
	"sort"
)

// Arrivals has the approximate arrival times of a queue's messages, in ascending order and in bounded memory.
type Arrivals []arrival

// An arrival records the arrival time of the messages from seq up to the next arrival's seq.
type arrival struct {
	seq uint64
	at  int64 // Unix milliseconds
}

const (
	ArrivalEvery = 1000 // milliseconds that one arrival covers
	ArrivalsMax  = 64   // longest Arrivals
)

// AllArrivedAt returns the Arrivals in which all messages so far have arrived at the time now.
func AllArrivedAt(now int64) Arrivals { return Arrivals{{1, now}} }

// Add records the arrival time of the messages from seq on. oldest returns the number of the oldest message whose time
// is still needed. Add calls oldest only to make room.
func (v *Arrivals) Add(seq uint64, now int64, oldest func() uint64) {
	a := *v
	if n := len(a); n > 0 && now-a[n-1].at < ArrivalEvery {
		return
	}
	if len(a) == ArrivalsMax {
		if i := arrivalOf(a, oldest()); i > 0 {
			a = a[:copy(a, a[i:])]
		} else {
			a = thin(a, now)
		}
	}
	*v = append(a, arrival{seq, now})
}

// Time returns the arrival time of message seq, in Unix milliseconds. v must not be empty.
func (v Arrivals) Time(seq uint64) int64 { return v[arrivalOf(v, seq)].at }

// thin merges the two neighbouring arrivals that cause the smallest error relative to their age. The error in a
// message's age is at most a fifth.
func thin(a []arrival, now int64) []arrival {
	best, least := 1, math.Inf(1)
	for i := 1; i < len(a)-1; i++ {
		if error := float64(a[i+1].at-a[i-1].at) / float64(now-a[i-1].at); error < least {
			best, least = i, error
		}
	}
	return slices.Delete(a, best, best+1)
}

// arrivalOf returns the index of the arrival that covers message seq.
func arrivalOf(a []arrival, seq uint64) int {
	return max(0, sort.Search(len(a), func(i int) bool { return a[i].seq > seq })-1)
}
