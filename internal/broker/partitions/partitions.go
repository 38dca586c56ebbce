// Package partitions answers the requests to a partitioned queue for which all its leaders have to be asked. Package
// broker calls it. No answer is of one moment, because each partition has its own leader.
package partitions

import (
	"cmp"
	"slices"
	"sync"

	"github.com/warrenmq/warren/queue"
)

// A State is the result of queue.Queue.Touch for a partition.
type State struct {
	queue  *queue.Queue
	stats  queue.Stats
	exists bool
	err    error
}

// Ask asks the leaders of some partitions: all at the same time if they may be remote.
func Ask(parts []*queue.Queue, remote bool) []State {
	states := make([]State, len(parts))
	var asking sync.WaitGroup
	for i, part := range parts {
		s := &states[i]
		s.queue = part
		ask := func() { s.stats, s.exists, s.err = part.Touch() }
		if remote {
			asking.Go(ask)
		} else {
			ask()
		}
	}
	asking.Wait()
	return states
}

// Sum is queue.Queue.Touch for the whole queue. Of the statistics it has only what queue.Stats.AddPartition adds.
func Sum(states []State) (sum queue.Stats, ok bool, err error) {
	ok = true
	for i := range states {
		s := &states[i]
		sum.AddPartition(&s.stats)
		ok, err = ok && s.exists, cmp.Or(err, s.err)
	}
	return sum, ok, err
}

// Get is queue.Queue.Get for the whole queue. It tries the partition with the oldest message first, and reports the
// failure of a partition only if no other partition has a message.
func Get(states []State, sess queue.Session, noAck bool) (got bool, err error) {
	ready := 0
	for i := range states {
		ready, err = ready+states[i].stats.Ready, cmp.Or(err, states[i].err)
	}
	slices.SortStableFunc(states, func(a, b State) int {
		return cmp.Or(min(b.stats.Ready, 1)-min(a.stats.Ready, 1), cmp.Compare(a.stats.Oldest, b.stats.Oldest))
	})
	for i := range states {
		s := &states[i]
		if s.err != nil || i > 0 && s.stats.Ready == 0 { // the first is asked in any case, for its errors
			continue
		}
		got, failure := s.queue.GetFromPartition(sess, noAck, ready-s.stats.Ready)
		if got {
			return true, nil
		}
		err = cmp.Or(err, failure)
	}
	return false, err
}
