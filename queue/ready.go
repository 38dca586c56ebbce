package queue

import (
	"math/bits"

	"github.com/warrenmq/warren/amqp"
)

// ready holds the messages that wait for a consumer: one level, or one for each priority. What is in memory of
// them is counted here, and what is on disk only in disk.
type ready struct {
	levels []level   // by priority; one of them unless the queue has priorities
	used   [4]uint64 // a bit for each level that has messages, on disk or not
	n      int
	bytes  int64 // of bodies
	memory int64 // bytes of messages

	persistent share
}

// A share is a part of some messages: the persistent ones.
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

// A level is the ready messages of one priority: those in memory and, behind them, those on disk only.
type level struct {
	fifo
	memory int64 // bytes of messages in the fifo
	cold   *cold // nil if nothing is on disk only
}

// hot returns the memory that the level takes, about.
func (l *level) hot() int64 { return l.memory + int64(l.len())*itemOverhead }

func newReady(maxPriority uint8) ready {
	return ready{levels: make([]level, int(maxPriority)+1)}
}

// level returns the one for messages of the given priority.
func (r *ready) level(priority uint8) uint8 {
	return uint8(min(int(priority), len(r.levels)-1))
}

func (r *ready) push(it *item) {
	r.levels[it.level].push(it)
	r.added(it)
}

// restore puts an item that was taken out back into its old place.
func (r *ready) restore(it item) {
	r.levels[it.level].restore(it)
	r.added(&it)
}

func (r *ready) added(it *item) {
	size := int64(it.msg.Footprint())
	r.levels[it.level].memory += size
	r.used[it.level>>6] |= 1 << (it.level & 63)
	r.n++
	r.bytes += int64(it.msg.Size)
	r.memory += size
	r.persistent.add(it.msg, 1)
}

// mark notes whether level l has messages.
func (r *ready) mark(l int) {
	if v := &r.levels[l]; v.len() > 0 || v.cold != nil {
		r.used[l>>6] |= 1 << (l & 63)
	} else {
		r.used[l>>6] &^= 1 << (l & 63)
	}
}

// shrink gives memory back when nothing waits and nobody uses the queue.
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
		return r.levels[l].peek()
	}
	return nil
}

// pop takes out what peek returns, which must not be nil, and copies it to it.
func (r *ready) pop(it *item) {
	r.levels[r.top()].pop(it)
	r.removed(it)
}

func (r *ready) removed(it *item) {
	size := int64(it.msg.Footprint())
	r.n--
	r.bytes -= int64(it.msg.Size)
	r.memory -= size
	r.persistent.add(it.msg, -1)
	l := &r.levels[it.level]
	if l.memory -= size; l.len() == 0 {
		r.mark(int(it.level))
	}
}

// remove takes out the message with the given number, if it is in memory.
func (r *ready) remove(seq uint64) (it item, ok bool) {
	for l := r.top(); l >= 0 && !ok; l = r.below(l) {
		it, ok = r.levels[l].remove(seq)
	}
	if ok {
		r.removed(&it)
	}
	return it, ok
}
