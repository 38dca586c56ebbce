package queue

import "github.com/warrenmq/warren/amqp"

// An item is a message's entry in a queue.
type item struct {
	msg        *amqp.Message // holds one reference
	seq        uint64        // order of arrival
	expires    int64         // Unix milliseconds; 0: never
	deliveries uint32        // how often it was delivered and requeued
	redeliver  bool
	logged     bool  // it is in the log
	level      uint8 // effective priority
}

// set copies *it to *p field by field. A copy of the whole struct would stall the processor until the fields that were
// just set one by one have been stored.
func (p *item) set(it *item) {
	p.msg, p.seq, p.expires, p.deliveries = it.msg, it.seq, it.expires, it.deliveries
	p.redeliver, p.logged, p.level = it.redeliver, it.logged, it.level
}

// A fifo holds ready items in order of arrival. New items are appended to a ring. Requeued items are kept in a heap by
// seq, so that each gets its old position whatever the order of requeuing.
type fifo struct {
	ring []item // the length is a power of two
	head int
	n    int
	back []item // min-heap by seq
}

const fifoFirst = 8 // initial size of a ring

func (f *fifo) len() int { return f.n + len(f.back) }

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

// peek returns the first item, nil if there is none. It is valid until the next change.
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
		*it = f.popBack()
		return
	}
	p := f.at(0)
	*it = *p
	p.msg = nil
	f.head = (f.head + 1) & (len(f.ring) - 1)
	f.n--
	f.shrink()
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

// each calls g with every item, in no order.
func (f *fifo) each(g func(*item)) {
	for i := range f.back {
		g(&f.back[i])
	}
	for i := range f.n {
		g(f.at(i))
	}
}

// restore puts an item back at its old position.
func (f *fifo) restore(it item) {
	f.back = append(f.back, it)
	i := len(f.back) - 1
	for i > 0 {
		up := (i - 1) / 2
		if f.back[up].seq <= f.back[i].seq {
			break
		}
		f.back[up], f.back[i] = f.back[i], f.back[up]
		i = up
	}
}

func (f *fifo) popBack() item {
	it := f.back[0]
	last := len(f.back) - 1
	f.back[0] = f.back[last]
	f.back[last] = item{}
	f.back = f.back[:last]
	for i := 0; ; {
		least := i
		for _, c := range [2]int{2*i + 1, 2*i + 2} {
			if c < last && f.back[c].seq < f.back[least].seq {
				least = c
			}
		}
		if least == i {
			break
		}
		f.back[i], f.back[least] = f.back[least], f.back[i]
		i = least
	}
	if last == 0 {
		f.back = nil
	}
	return it
}

// remove removes the item with the given seq, at any position.
func (f *fifo) remove(seq uint64) (item, bool) {
	if got := f.take([]uint64{seq}); len(got) > 0 {
		return got[0], true
	}
	return item{}, false
}
