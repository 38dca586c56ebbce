package queue

import (
	"math"
	"math/bits"

	"github.com/warrenmq/warren/amqp"
)

// ready holds the messages that wait for a consumer, in one level per priority. Its counts cover the messages in
// the fifos; state.disk counts the cold parts.
type ready struct {
	levels []level   // by priority; just one if the queue has no priorities
	used   [4]uint64 // a bit for each level that has messages, on disk or not
	n      int
	bytes  int64 // of bodies
	memory int64 // bytes of messages
	slack  int64 // see amqp.Message.Slack

	persistent share
	returned   amount // of all returnedItems; not part of the other counts
}

// A share counts the persistent messages among a set of messages.
type share struct {
	n     int
	bytes int64 // of bodies
}

// add counts m n times, if it is persistent.
func (sh *share) add(m *amqp.Message, n int) {
	if m.Persistent {
		sh.n += n
		sh.bytes += int64(n * m.Size)
	}
}

// atMost limits the share to a set that has lost messages. A lost record does not tell whether its message was
// persistent, so the share of a mixed set may stay too high until the set is empty.
func (sh *share) atMost(n int, bytes int64) {
	sh.n, sh.bytes = min(sh.n, n), min(sh.bytes, bytes)
}

// A level holds the ready messages of one priority: first those of fifo and returned, merged by their numbers, then the
// cold part.
type level struct {
	fifo
	memory int64 // bytes of messages in the fifo
	cold   *cold // nil if there is no cold part

	returned *returnedItems // nil if there are none
}

// first returns the first item before the cold part, which may be evicted; nil if there is none.
func (l *level) first() *item {
	if l.returned == nil {
		return l.peek()
	}
	return earlier(l.peek(), l.returned.items.Front())
}

// next is like first, for the items from number seq on. The result is valid as long as that of fifo.seek.
func (l *level) next(seq uint64) *item {
	if l.returned == nil {
		return l.seek(seq)
	}
	return earlier(l.seek(seq), l.returned.items.Seek(item{seq: seq}))
}

// earlier returns the item with the lower number. Both may be nil.
func earlier(a, b *item) *item {
	if a == nil || b != nil && b.seq < a.seq {
		return b
	}
	return a
}

// walk is fifo.from for all items before the cold part, which may be evicted.
func (l *level) walk(seq uint64, g func(*item) bool) {
	more := true
	returnedBefore := func(end uint64) bool {
		if l.returned != nil {
			for it := range l.returned.items.From(item{seq: seq}) {
				more = it.seq >= end || g(it)
				if !more || it.seq >= end {
					break
				}
			}
		}
		seq = end
		return more
	}
	l.from(seq, func(it *item) bool {
		more = returnedBefore(it.seq) && g(it)
		return more
	})
	if more {
		returnedBefore(math.MaxUint64)
	}
}

// items returns the number of messages before the cold part.
func (l *level) items() int { return l.len() + l.returned.len() }

// hot returns the approximate memory of the level, in bytes.
func (l *level) hot() int64 { return l.memory + int64(l.len())*MessageOverhead }

func newReady(maxPriority uint8) ready {
	return ready{levels: make([]level, int(maxPriority)+1)}
}

// level returns the index of the level for the given priority.
func (r *ready) level(priority uint8) uint8 {
	return uint8(min(int(priority), len(r.levels)-1))
}

func (r *ready) push(it *item) {
	r.levels[it.level].push(it)
	r.added(it)
}

// restore puts a removed item back at its old position.
func (r *ready) restore(it item) {
	l := &r.levels[it.level]
	if it.msg != nil {
		l.restore(it)
		r.added(&it)
		return
	}
	if l.returned == nil {
		l.returned = new(returnedItems)
	}
	l.returned.items.Put(it)
	l.returned.n++
	r.returned.add(&it, 1)
	r.mark(int(it.level))
}

func (r *ready) added(it *item) {
	size := int64(it.msg.Footprint())
	r.levels[it.level].memory += size
	r.used[it.level>>6] |= 1 << (it.level & 63)
	r.n++
	r.bytes += int64(it.msg.Size)
	r.memory += size
	r.slack += int64(it.msg.Slack())
	r.persistent.add(it.msg, 1)
}

// mark updates the bit of level l in used.
func (r *ready) mark(l int) {
	if v := &r.levels[l]; v.len() > 0 || v.returned != nil || v.cold != nil {
		r.used[l>>6] |= 1 << (l & 63)
	} else {
		r.used[l>>6] &^= 1 << (l & 63)
	}
}

// shrink frees memory when the queue is empty and unused.
func (r *ready) shrink() {
	for l := range r.levels {
		if f := &r.levels[l]; len(f.ring) > fifoFirst {
			f.ring = nil
		}
	}
}

// top returns the highest level that has messages, -1 if there are none.
func (r *ready) top() int { return r.below(len(r.levels)) }

// below returns the highest level below l that has messages, -1 if there is none.
func (r *ready) below(l int) int {
	for i := (l - 1) >> 6; i >= 0; i-- {
		used := r.used[i]
		if i == l>>6 {
			used &= 1<<(l&63) - 1
		}
		if used != 0 {
			return i<<6 + 63 - bits.LeadingZeros64(used)
		}
	}
	return -1
}

// peek returns the first message; nil if there is none, or if it has to be read first.
func (r *ready) peek() *item {
	if l := r.top(); l >= 0 {
		if it := r.levels[l].first(); it != nil && it.msg != nil {
			return it
		}
	}
	return nil
}

// pop moves the first item to *it. The first message must not be in a cold part.
func (r *ready) pop(it *item) {
	top := r.top()
	l := &r.levels[top]
	if l.returned != nil && l.first() != l.peek() {
		*it = r.removeReturned(uint8(top), l.first().seq)
		return
	}
	l.pop(it)
	r.removed(it)
}

func (r *ready) removed(it *item) {
	size := int64(it.msg.Footprint())
	r.n--
	r.bytes -= int64(it.msg.Size)
	r.memory -= size
	r.slack -= int64(it.msg.Slack())
	r.persistent.add(it.msg, -1)
	l := &r.levels[it.level]
	l.memory -= size
	if l.len() == 0 {
		r.mark(int(it.level))
	}
}

// remove removes the message with the given number, unless it is in a cold part. The item may be evicted.
func (r *ready) remove(seq uint64) (it item, ok bool) {
	for l := r.top(); l >= 0 && !ok; l = r.below(l) {
		it, ok = r.removeFrom(uint8(l), seq)
	}
	return it, ok
}

// removeFrom is remove for one level.
func (r *ready) removeFrom(level uint8, seq uint64) (it item, ok bool) {
	l := &r.levels[level]
	if l.returned.find(seq) != nil {
		return r.removeReturned(level, seq), true
	}
	it, ok = l.remove(seq)
	if ok {
		r.removed(&it)
	}
	return it, ok
}

// removeReturned removes a message that is among the returnedItems of a level.
func (r *ready) removeReturned(level uint8, seq uint64) item {
	l := &r.levels[level]
	it, _ := l.returned.items.Delete(item{seq: seq})
	r.returned.add(&it, -1)
	l.returned.n--
	if l.returned.n == 0 {
		l.returned = nil
		r.mark(int(level))
	}
	return it
}
