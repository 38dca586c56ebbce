// Package timewheel orders sequence numbers by the times at which they are due. Package queue uses it for expiry and
// retries, and package system for delayed messages and the checks of transactions. It has no clock and starts no timer:
// the caller passes in the time, in Unix milliseconds.
//
// A Wheel is a hierarchical timing wheel. Timers that are due within the second are in a heap. All others are in slots,
// packed into about four bytes each. Each level has 64 slots, and is 64 times as wide as the level below:
//
//	base
//	 │ heap │ level 0: slots of a second │ level 1: slots of a minute │ level 2: slots of an hour │ ...
//	     ▲──────────┘       ▲──────────────────────┘      ▲──────────────────────┘
//	     when a slot begins, its timers are spread over the lower levels and the heap
//
// So adding a timer takes constant time, and a timer is touched once for each level that it passes. The alternative,
// one heap of all timers, is four times as large and accesses its memory at random.
//
// # Invariants
//
//  1. Timers leave in the order of their times. Timers with the same time leave in the order of their numbers.
//  2. Peek returns no timer before its time, and Next is never later than the first timer.
//  3. The heap has exactly the timers that are due before base+slotWidth.
//  4. A timer cannot be cancelled. The caller has to ignore the timers that it no longer needs.
package timewheel

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// A Wheel is a set of timers. The zero Wheel is empty. A Wheel is not safe for concurrent use.
type Wheel struct {
	n    int
	base int64 // a multiple of slotWidth; soon has the entries due before base+slotWidth
	soon container.Heap[Timer]
	used [timeLevels]uint64
	wide [timeLevels]*[64]slot // nil for a level whose bits in used are all 0
}

// A Timer is a sequence number, and the time at which it is due.
type Timer struct {
	At  int64
	Seq uint64
}

// A slot holds delta-encoded entries: for each, the differences of at and seq to the previous entry.
type slot struct {
	packed []byte
	last   Timer
}

const (
	slotBits   = 10 // a slot of the lowest level is 1,024 ms wide
	slotWidth  = 1 << slotBits
	levelBits  = 6
	timeLevels = 6
	timeMax    = 1<<(slotBits+levelBits*timeLevels) - 1 // in the year 4199
)

// Before reports whether a leaves a Wheel before b.
func (a Timer) Before(b Timer) bool { return a.At < b.At || a.At == b.At && a.Seq < b.Seq }

// Len returns the number of timers.
func (t *Wheel) Len() int { return t.n }

// Add adds a timer for seq at the time at. now is the current time, or an earlier one.
func (t *Wheel) Add(now, at int64, seq uint64) {
	if t.n == 0 {
		t.base = min(now, at) &^ (slotWidth - 1)
	}
	t.n++
	t.put(Timer{min(at, timeMax), seq})
}

func (t *Wheel) put(d Timer) {
	if d.At < t.base+slotWidth {
		t.soon.Push(d)
		return
	}
	// The highest digit in which the time differs from base selects the level, and its value selects the slot.
	level := (bits.Len64(uint64(d.At^t.base)>>slotBits) - 1) / levelBits
	i := d.At >> (slotBits + levelBits*level) & (1<<levelBits - 1)
	if t.wide[level] == nil {
		t.wide[level] = new([64]slot)
	}
	s := &t.wide[level][i]
	s.packed = binary.AppendVarint(s.packed, d.At-s.last.At)
	s.packed = binary.AppendVarint(s.packed, int64(d.Seq-s.last.Seq))
	s.last = d
	t.used[level] |= 1 << i
}

// Next returns when to call Peek again, which is no later than the first due time; 0 if the wheel is empty.
func (t *Wheel) Next() int64 {
	if len(t.soon) > 0 {
		return t.soon[0].At
	}
	if level, i := t.first(); level >= 0 {
		return t.begins(level, i)
	}
	return 0
}

// first returns the first slot that is not empty; level is -1 if there is none.
func (t *Wheel) first() (level, i int) {
	for level, used := range t.used {
		if used != 0 {
			return level, bits.TrailingZeros64(used)
		}
	}
	return -1, 0
}

// begins returns the start time of a slot.
func (t *Wheel) begins(level, i int) int64 {
	shift := slotBits + levelBits*level
	return t.base>>(shift+levelBits)<<(shift+levelBits) | int64(i)<<shift
}

// Peek returns the first timer, if it is due at now.
func (t *Wheel) Peek(now int64) (d Timer, ok bool) {
	for len(t.soon) == 0 {
		level, i := t.first()
		if level < 0 || t.begins(level, i) > now {
			return Timer{}, false
		}
		t.open(level, i)
	}
	return t.soon[0], t.soon[0].At <= now
}

// open spreads the entries of the first slot over the lower levels and the heap.
func (t *Wheel) open(level, i int) {
	t.base = t.begins(level, i)
	s := t.wide[level][i]
	t.wide[level][i] = slot{}
	t.used[level] &^= 1 << i
	if t.used[level] == 0 {
		t.wide[level] = nil
	}
	s.each(t.put)
}

// each calls f for every entry, in order of insertion.
func (s *slot) each(f func(Timer)) {
	var d Timer
	for b := s.packed; len(b) > 0; {
		at, n := binary.Varint(b)
		seq, m := binary.Varint(b[n:])
		b = b[n+m:]
		d.At += at
		d.Seq += uint64(seq)
		f(d)
	}
}

// Each calls f for every timer, in no order.
func (t *Wheel) Each(f func(Timer)) {
	for _, d := range t.soon {
		f(d)
	}
	for _, slots := range t.wide {
		if slots == nil {
			continue
		}
		for i := range slots {
			slots[i].each(f)
		}
	}
}

// Snapshot returns a function that is like Each for the present timers. Another goroutine may call the function while t
// changes. Snapshot does not copy the entries of the slots, because t only ever appends to them.
func (t *Wheel) Snapshot() (each func(f func(Timer))) {
	c := &Wheel{soon: slices.Clone(t.soon)}
	for level, slots := range t.wide {
		if slots != nil {
			c.wide[level] = new(*slots)
		}
	}
	return c.Each
}

// Pop removes the timer that Peek has returned.
func (t *Wheel) Pop() {
	t.soon.Pop()
	t.n--
	if t.n == 0 {
		t.soon = nil
	}
}
