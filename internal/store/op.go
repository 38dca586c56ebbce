package store

import (
	"iter"
	"sort"
	"sync"
)

// An op is a message on its way to the disk.
type op struct {
	m     Message
	state opState
	size  uint32 // size of its record without padding

	// owned by the committer once the op is in a commit
	skip   bool   // the message is not written
	off    uint32 // file offset of its record
	layout layout
}

// opOverhead is the approximate memory of an op and of the amqp.Message that it refers to, in bytes.
const opOverhead = 320

// pendingBytes returns what o adds to Store.pending. A shared body counts for each of its messages, which may have
// copies of it. A large body counts in Store.largePending instead.
func (o *op) pendingBytes() int64 {
	n := int64(o.size) + opOverhead
	if o.m.BodyID != 0 && o.largeBody() == nil {
		n += int64(o.m.ContentSize())
	}
	return n
}

// largeBody returns nil unless o's message is large.
func (o *op) largeBody() *largeBody {
	b, _ := o.m.Memory.(*largeBody)
	return b
}

type opState uint8

const (
	opWaiting         opState = iota
	opSettled                 // settled while waiting: need not be written
	opSettledInFlight         // settled during its commit: may be on disk
)

// opFrom returns the position of the first op with a seq of at least seq.
func opFrom(ops []op, seq uint64) int {
	if n := len(ops); n == 0 || ops[n-1].m.Seq < seq {
		return n
	}
	return sort.Search(len(ops), func(i int) bool { return ops[i].m.Seq >= seq })
}

// An opQueue holds the messages of a queue that wait for the committer, in order.
type opQueue struct {
	ops  []op
	head int // first waiting op; the space before head is reused
}

func (l *opQueue) waiting() []op { return l.ops[l.head:] }

func (l *opQueue) add(m *Message, size int, pool *opPool) *op {
	switch {
	case len(l.ops) < cap(l.ops):
	case l.ops == nil:
		l.ops = pool.get()
	case l.head > len(l.ops)/2:
		n := copy(l.ops, l.ops[l.head:])
		clear(l.ops[n:])
		l.ops, l.head = l.ops[:n], 0
	default:
		l.ops, l.head = l.waiting(), 0 // append copies only the waiting ops to a larger array
	}
	l.ops = append(l.ops, op{m: *m, size: uint32(size)})
	return &l.ops[len(l.ops)-1]
}

// take removes and returns the first n ops. If no other ops wait, take hands over the array, so that an idle queue has
// no array.
func (l *opQueue) take(n int, pool *opPool) (ops []op) {
	ops = l.waiting()
	if n == len(ops) {
		*l = opQueue{}
		return ops
	}
	ops = nil
	if n > 0 {
		ops = append(pool.get(), l.waiting()[:n]...)
		l.drop(n)
	}
	return ops
}

// drop discards the first n ops.
func (l *opQueue) drop(n int) {
	clear(l.waiting()[:n])
	l.head += n
	if l.head == len(l.ops) {
		l.ops, l.head = l.ops[:0], 0
	}
}

// unwritten yields the unsettled messages in [from, to] that are waiting or in flight, in order. q.mu is held.
func (q *Queue) unwritten(from, to uint64) iter.Seq[*op] {
	return func(yield func(*op) bool) {
		for _, ops := range [][]op{q.inFlight, q.queued.waiting()} {
			for i := opFrom(ops, from); i < len(ops) && ops[i].m.Seq <= to; i++ {
				if ops[i].state == opWaiting && !yield(&ops[i]) {
					return
				}
			}
		}
	}
}

// opPool recycles slices of ops, so that idle queues need not keep any.
type opPool struct {
	mu   sync.Mutex // guards the fields below
	free [][]op
	held int // total capacity of the slices in free
}

const (
	opPoolMax = 1 << 15 // limit on held; an op has 192 bytes
	opCapMax  = 1 << 13 // capacity of the largest slice that is kept
)

func (p *opPool) get() []op {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free); n > 0 {
		ops := p.free[n-1]
		p.free[n-1] = nil
		p.free = p.free[:n-1]
		p.held -= cap(ops)
		return ops
	}
	return make([]op, 0, 8)
}

// drop empties the pool.
func (p *opPool) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free, p.held = nil, 0
}

func (p *opPool) put(ops []op) {
	if cap(ops) > opCapMax {
		return
	}
	clear(ops)
	p.mu.Lock()
	if p.held+cap(ops) <= opPoolMax {
		p.free = append(p.free, ops[:0])
		p.held += cap(ops)
	}
	p.mu.Unlock()
}
