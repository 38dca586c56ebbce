package queue

import (
	"math/bits"
	"sort"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// An item is a message's entry in a queue.
type item struct {
	msg        *amqp.Message // holds one reference; nil while the message is evicted
	seq        uint64        // order of arrival
	expires    int64         // Unix milliseconds; 0: never
	deliveries deliveryCount // how often it was delivered and requeued
	redeliver  bool
	logged     bool  // it is in the log
	level      uint8 // effective priority

	// These stand for an evicted message: see body. They are set when the item is delivered.
	persistent bool
	size       uint32

	accounted bool // with redeliver: the queue knows how each earlier delivery has ended. See failures
}

// set copies *from to *it field by field. A copy of the whole struct would stall the processor until the fields that
// were just set one by one have been stored.
func (it *item) set(from *item) {
	it.msg, it.seq, it.expires, it.deliveries = from.msg, from.seq, from.expires, from.deliveries
	it.redeliver, it.logged, it.level = from.redeliver, from.logged, from.level
	it.persistent, it.size, it.accounted = from.persistent, from.size, from.accounted
}

// Before implements container.Ordered.
func (it item) Before(other item) bool { return it.seq < other.seq }

// A fifo holds ready items in order of arrival. New items are appended to a ring. Requeued items are kept in a heap by
// seq, so that each gets its old position whatever the order of requeuing. An item that is removed from the middle of
// the ring leaves a hole, which has its number but no message.
type fifo struct {
	ring  []item // the length is a power of two
	head  int
	n     int // entries in the ring
	holes int // part of n; the first and the last entry are never holes
	back  container.Heap[item]
}

const (
	fifoFirst = 8  // initial size of a ring
	backMax   = 32 // requeued items that are searched one by one however short the ring is
)

func (f *fifo) len() int { return f.n - f.holes + len(f.back) }

func (f *fifo) at(i int) *item { return &f.ring[(f.head+i)&(len(f.ring)-1)] }

func (f *fifo) push(it *item) {
	if f.n == len(f.ring) {
		f.resize(max(fifoFirst, 2*len(f.ring)))
	}
	f.ring[(f.head+f.n)&(len(f.ring)-1)].set(it)
	f.n++
}

func (f *fifo) resize(size int) {
	ring := make([]item, size)
	for i := range f.n {
		ring[i] = *f.at(i)
	}
	f.ring, f.head = ring, 0
}

// peek returns the first item, nil if there is none. The result is valid until the next change.
func (f *fifo) peek() *item {
	switch {
	case len(f.back) > 0 && (f.n == 0 || f.back[0].seq < f.at(0).seq):
		return &f.back[0]
	case f.n > 0:
		return f.at(0)
	}
	return nil
}

// pop moves the first item, which must exist, to *it.
func (f *fifo) pop(it *item) {
	if len(f.back) > 0 && (f.n == 0 || f.back[0].seq < f.at(0).seq) {
		*it = f.removeBack(0)
		return
	}
	p := f.at(0)
	*it = *p
	p.msg = nil
	f.head = (f.head + 1) & (len(f.ring) - 1)
	f.n--
	if f.holes > 0 {
		f.skipHoles()
	}
	f.shrink()
}

// skipHoles removes the holes at the beginning of the ring.
func (f *fifo) skipHoles() {
	for f.holes > 0 && f.at(0).msg == nil {
		f.head = (f.head + 1) & (len(f.ring) - 1)
		f.n--
		f.holes--
	}
}

// compact removes all holes.
func (f *fifo) compact() {
	if f.holes == 0 {
		return
	}
	to := 0
	for i := range f.n {
		if it := *f.at(i); it.msg != nil {
			f.at(i).msg = nil
			*f.at(to) = it
			to++
		}
	}
	f.n, f.holes = to, 0
}

// shrink frees memory when little of the ring is in use.
func (f *fifo) shrink() {
	if f.n == 0 {
		f.head = 0
		if len(f.ring) > 1024 {
			f.ring = nil // do not keep the memory of a past backlog
		}
	} else if f.n < len(f.ring)/8 && len(f.ring) > 4096 {
		f.resize(len(f.ring) / 4)
	}
}

// fit is like shrink, for a time when memory is short: it also reduces a small ring.
func (f *fifo) fit() {
	if len(f.ring) > fifoFirst && f.n < len(f.ring)/4 {
		f.resize(max(fifoFirst, 2<<bits.Len(uint(f.n))))
	}
}

// each calls g with every item, in no order.
func (f *fifo) each(g func(*item)) {
	for i := range f.back {
		g(&f.back[i])
	}
	for i := range f.n {
		if it := f.at(i); it.msg != nil {
			g(it)
		}
	}
}

// restore puts an item back at its old position.
func (f *fifo) restore(it item) { f.back.Push(it) }

// removeBack removes element i of the requeued items.
func (f *fifo) removeBack(i int) item {
	it := f.back.Remove(i)
	if len(f.back) == 0 {
		f.back = nil
	}
	return it
}

// search returns the position in the ring of the first entry with that number or a higher one.
func (f *fifo) search(seq uint64) int {
	if f.n == 0 || seq <= f.at(0).seq {
		return 0
	}
	last := f.at(f.n - 1).seq
	if seq > last {
		return f.n
	}
	// Numbers are mostly consecutive, so the distances to both ends leave little to search.
	low, high := f.n-1-int(min(last-seq, uint64(f.n-1))), int(min(seq-f.at(0).seq, uint64(f.n-1)))
	switch {
	case f.at(low).seq >= seq:
		return low
	case f.at(high-1).seq < seq:
		return high
	}
	return low + sort.Search(high-low, func(i int) bool { return f.at(low+i).seq >= seq })
}

// seek returns the first item with that number or a higher one; nil if there is none. The result is valid until the
// next change, seek or find.
func (f *fifo) seek(seq uint64) (first *item) {
	f.limitBack()
	for i := range f.back {
		if it := &f.back[i]; it.seq >= seq && (first == nil || it.seq < first.seq) {
			first = it
		}
	}
	for i := f.search(seq); i < f.n && (first == nil || f.at(i).seq < first.seq); i++ {
		if it := f.at(i); it.msg != nil {
			return it
		}
	}
	return first
}

// find returns the item with that number; nil if there is none. The item is valid as long as a result of seek. inBack
// is its index in back, or -1.
func (f *fifo) find(seq uint64) (it *item, inBack int) {
	f.limitBack()
	if i := f.search(seq); i < f.n {
		if it := f.at(i); it.seq == seq && it.msg != nil {
			return it, -1
		}
	}
	for i := range f.back {
		if f.back[i].seq == seq {
			return &f.back[i], i
		}
	}
	return nil, -1
}

// limitBack merges the requeued items into the ring if they are too many to search one by one. A merge copies the ring,
// so the limit grows with the square root of its length, which keeps both costs low.
func (f *fifo) limitBack() {
	if n := len(f.back); n > backMax && n > 4*f.n/n {
		f.merge()
	}
}

func (f *fifo) merge() {
	all := fifo{ring: make([]item, 1<<bits.Len(uint(f.len())))}
	f.from(0, func(it *item) bool {
		all.push(it)
		return true
	})
	*f = all
}

// remove removes the item with the given seq, at any position.
func (f *fifo) remove(seq uint64) (it item, ok bool) {
	p, i := f.find(seq)
	if p == nil {
		return it, false
	}
	if i >= 0 {
		return f.removeBack(i), true
	}
	it = *p
	p.msg = nil
	f.holes++
	f.skipHoles()
	for f.holes > 0 && f.at(f.n-1).msg == nil { // or each seek for a new item would walk over them
		f.n--
		f.holes--
	}
	if f.holes > 64 && f.holes > f.n-f.n/4 {
		f.compact()
	}
	f.shrink()
	return it, true
}
