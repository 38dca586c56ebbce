package queue

import (
	"math/bits"

	"github.com/warrenmq/warren/amqp"
)

// ready holds the messages that wait for a consumer, in one level per priority. Its counts cover the messages in
// memory; state.disk counts those that are on disk only.
type ready struct {
	levels []level   // by priority; just one if the queue has no priorities
	used   [4]uint64 // a bit for each level that has messages, on disk or not
	n      int
	bytes  int64 // of bodies
	memory int64 // bytes of messages
	slack  int64 // see amqp.Message.Slack

	persistent share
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

// A level holds the ready messages of one priority: first those in memory, then those on disk only.
type level struct {
	fifo
	memory int64 // bytes of messages in the fifo
	cold   *cold // nil if nothing is on disk only
}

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
	r.slack += int64(it.msg.Slack())
	r.persistent.add(it.msg, 1)
}

// mark updates the bit of level l in used.
func (r *ready) mark(l int) {
	if v := &r.levels[l]; v.len() > 0 || v.cold != nil {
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
		return r.levels[l].peek()
	}
	return nil
}

// pop moves the item that peek returns, which must not be nil, to *it.
func (r *ready) pop(it *item) {
	r.levels[r.top()].pop(it)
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

// remove removes the message with the given number, if it is in memory.
func (r *ready) remove(seq uint64) (it item, ok bool) {
	for l := r.top(); l >= 0 && !ok; l = r.below(l) {
		it, ok = r.levels[l].remove(seq)
	}
	if ok {
		r.removed(&it)
	}
	return it, ok
}
