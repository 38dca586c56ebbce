package queue

import (
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// A Retry defines how long requeued messages wait before they are delivered again. The zero Retry means no delay.
type Retry struct {
	Failed   bool          // delay messages requeued by basic.reject, or by the end of a session
	Returned bool          // delay messages requeued by basic.nack or basic.recover
	First    time.Duration // the first delay
	Longest  time.Duration // the longest delay; 0: no limit
	Factor   int64         // each delay is Factor times the previous one; 0: the nth is n times First
}

// retryDelayMax is the longest delay of a requeued message in milliseconds: 49 days.
const retryDelayMax = math.MaxUint32

// wait returns the delay, in milliseconds, of a message that was requeued n times.
func (r *Retry) wait(n uint32, why Verdict) int64 {
	if why == failed && !r.Failed || why == returned && !r.Returned {
		return 0
	}
	wait := float64(r.First.Milliseconds())
	if r.Factor == 0 {
		wait *= float64(n)
	} else {
		wait *= math.Pow(float64(r.Factor), float64(n-1))
	}
	longest := int64(retryDelayMax)
	if r.Longest > 0 {
		longest = min(longest, r.Longest.Milliseconds())
	}
	return int64(min(wait, float64(longest)))
}

// retries holds the requeued messages that wait for their retry delay. For a message in the log only the due time and
// the number are kept. The message is read back when it is due. A restart of the node ends the delay.
type retries struct {
	s *state

	amount
	times  timewheel.Wheel
	kept   map[uint64]item // messages that are not in the log, by number
	memory int64           // of kept, see memoryOf
	asked  []uint64        // numbers of the messages being read
	full   bool            // there is no room in memory for the due messages
}

// delayRetry delays an item by wait milliseconds. key is as for state.restore.
func (s *state) delayRetry(now int64, it item, key keyID, wait int64) {
	r := s.retries
	if r == nil {
		r = &retries{s: s}
		s.retries = r
	}
	at := now + wait
	if it.expires != 0 {
		at = min(at, it.expires)
	}
	r.add(&it, 1)
	r.times.Add(now, at, it.seq)
	s.order.delay(&it, key)
	if it.logged {
		it.release()
		return
	}
	container.Put(&r.kept, it.seq, it)
	r.memory += memoryOf(it.msg)
}

// restoreDue makes the due messages ready, or starts reading them. The result reports whether any message became ready.
func (r *retries) restoreDue(now int64, q *Queue) (some bool) {
	s := r.s
	if r.asked != nil {
		return false
	}
	for len(r.asked) < fetchMax {
		d, ok := r.times.Peek(now)
		if !ok {
			break
		}
		it, kept := r.kept[d.Seq]
		r.full = !kept && s.memoryFull() && !r.neededNow()
		if r.full {
			break
		}
		r.times.Pop()
		if kept {
			delete(r.kept, d.Seq)
			r.memory -= memoryOf(it.msg)
			r.restore(now, it)
			s.order.undelay(d.Seq)
			some = true
		} else {
			r.asked = append(r.asked, d.Seq)
		}
	}
	r.freeIfEmpty()
	if r.asked == nil {
		return some
	}
	s.readBack(r.asked, loadBytes, q, func(now int64, list []store.Message) bool {
		if s.retries != r {
			return false
		}
		r.restoreRead(now, list, q)
		return true
	})
	return some
}

// memoryFull reports whether enough messages are in memory for now, and hotMax or the cache allows no more.
func (s *state) memoryFull() bool {
	hot := s.hot()
	return hot > int64(loadBytes) && (hot >= hotMax || s.storage.cache.Full())
}

// neededNow reports whether due messages are needed although memoryFull is true. With order by key, the messages in
// memory may all be waiting for their keys. With selectors, no consumer may want the messages in memory. In both cases
// due messages get as much room again. Beyond that, due messages are read for selecting consumers while the cache has
// room. With order by key they are read only for a client that has found nothing else, and only if they hold their
// keys. Due messages that do not hold their keys may all belong to one busy key.
func (r *retries) neededNow() bool {
	s, o := r.s, r.s.order
	return s.overtaking() && s.hot() < 2*hotMax || o != nil && o.lacking && !o.RetryPass ||
		s.selecting() && !s.storage.cache.Full()
}

// restoreRead makes the messages that were read ready. A requested number that is missing before the end of list
// belongs to a message that could not be written.
func (r *retries) restoreRead(now int64, list []store.Message, q *Queue) {
	s := r.s
	asked := r.asked
	r.asked = nil
	lost := 0
	if len(list) > 0 { // some may not have fitted in this read
		last := list[len(list)-1].Seq
		for len(asked) > 0 && asked[len(asked)-1] > last {
			r.times.Add(now, now, asked[len(asked)-1])
			asked = asked[:len(asked)-1]
		}
	}
	for i := range list {
		var it item
		if s.itemOf(&list[i], &it) {
			r.restore(now, it)
			continue
		}
		_, size := s.logState.log.Count(list[i].Seq, list[i].Seq)
		r.n--
		r.bytes -= size
		s.doneWith(list[i].Seq)
		lost++
	}
	for _, seq := range asked {
		s.order.undelay(seq)
		s.dirty = true
	}
	if unwritten := len(asked) - len(list); unwritten > 0 {
		r.n -= unwritten
		r.recount(s.logState.log)
	}
	if lost > 0 || len(asked) > len(list) {
		r.persistent.atMost(r.n-len(r.kept), r.bytes-r.keptBytes())
	}
	r.freeIfEmpty()
	s.unreported += lost
}

// recount recomputes the bytes after messages could not be written, whose sizes are unknown. recount asks the log about
// each message. No read may be in progress.
func (r *retries) recount(log Log) {
	r.bytes = r.keptBytes()
	r.times.Each(func(d timewheel.Timer) {
		if _, kept := r.kept[d.Seq]; !kept {
			_, size := log.Count(d.Seq, d.Seq)
			r.bytes += size
		}
	})
}

// keptBytes returns the body bytes of the messages that are not in the log.
func (r *retries) keptBytes() (n int64) {
	for _, it := range r.kept {
		n += int64(it.msg.Size)
	}
	return n
}

// restore makes a delayed item ready.
func (r *retries) restore(now int64, it item) {
	r.add(&it, -1)
	r.s.restore(now, it, 0)
}

// freeIfEmpty removes r from its queue if no message waits.
func (r *retries) freeIfEmpty() {
	if r.n == 0 {
		r.s.retries = nil
	}
}

// dropRetries removes and returns the retries, and releases their messages in memory. Those in the log stay there.
func (s *state) dropRetries() *retries {
	r := s.retries
	if r != nil {
		s.retries = nil
		for _, it := range r.kept {
			it.msg.Release(1)
		}
	}
	if o := s.order; o != nil {
		for seq := range o.retrying {
			o.undelay(seq)
		}
	}
	return r
}

// purge settles the messages of the result of dropRetries, and returns their number. r may be nil.
func (r *retries) purge() int {
	if r == nil {
		return 0
	}
	gone := slices.Clone(r.asked)
	r.times.Each(func(d timewheel.Timer) {
		if _, kept := r.kept[d.Seq]; !kept {
			gone = append(gone, d.Seq)
		}
	})
	slices.Sort(gone)
	for _, seq := range gone {
		r.s.logState.done(seq)
		r.s.annotations.forget(seq)
	}
	for seq := range r.kept {
		r.s.annotations.forget(seq)
	}
	return r.n
}

// len returns the number of messages that wait for a retry. r may be nil.
func (r *retries) len() int {
	if r == nil {
		return 0
	}
	return r.n
}
