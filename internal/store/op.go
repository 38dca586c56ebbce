package store

import (
	"iter"
	"sync"
)

// An op is a message on its way to the disk.
type op struct {
	m     Message
	state opState
	size  uint32 // of its record without padding

	// owned by the committer once taken
	skip bool   // it is not written
	off  uint32 // where its record goes
	head uint32 // of the record, as in slot
}

type opState uint8

const (
	opWaiting opState = iota
	opSettled         // before it was taken: need not be written
	opDead            // after it was taken: is on disk, perhaps
)

// opFrom returns the position of the first op with a seq of at least seq.
func opFrom(ops []op, seq uint64) int {
	lo, hi := 0, len(ops)
	if hi == 0 || ops[hi-1].m.Seq < seq {
		return hi
	}
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if ops[mid].m.Seq < seq {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// A line is the messages of a queue that wait for the committer, in order.
type line struct {
	ops  []op
	head int // those before are gone: their room is used again
}

func (l *line) waiting() []op { return l.ops[l.head:] }

func (l *line) add(m *Message, size int, pool *opPool) {
	switch {
	case len(l.ops) < cap(l.ops):
	case l.ops == nil:
		l.ops = pool.get()
	case l.head > len(l.ops)/2:
		n := copy(l.ops, l.ops[l.head:])
		clear(l.ops[n:])
		l.ops, l.head = l.ops[:n], 0
	default:
		l.ops, l.head = l.waiting(), 0 // append makes a larger array for these alone
	}
	l.ops = append(l.ops, op{m: *m, size: uint32(size)})
}

// take takes out the first n ops: with the array if no others wait, so that an idle queue has none.
func (l *line) take(n int, pool *opPool) (ops []op) {
	if ops = l.waiting(); n == len(ops) {
		*l = line{}
		return ops
	}
	if ops = nil; n > 0 {
		ops = append(pool.get(), l.waiting()[:n]...)
		l.drop(n)
	}
	return ops
}

// drop forgets the first n ops.
func (l *line) drop(n int) {
	clear(l.waiting()[:n])
	if l.head += n; l.head == len(l.ops) {
		l.ops, l.head = l.ops[:0], 0
	}
}

// coming yields the messages from from to to that are on their way to the disk and not settled, in order. q.mu is held.
func (q *Queue) coming(from, to uint64) iter.Seq[*op] {
	return func(yield func(*op) bool) {
		for _, ops := range [][]op{q.inFlight, q.line.waiting()} {
			for i := opFrom(ops, from); i < len(ops) && ops[i].m.Seq <= to; i++ {
				if ops[i].state == opWaiting && !yield(&ops[i]) {
					return
				}
			}
		}
	}
}

// opPool keeps slices of ops, so that idle queues hold none.
type opPool struct {
	mu   sync.Mutex // guards the fields below
	free [][]op
	held int // ops that free has room for
}

const (
	opPoolMax = 1 << 15 // ops that are kept in all; 160 bytes each
	opCapMax  = 1 << 13 // ops of a slice that is kept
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

// drop gives all of them up.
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
