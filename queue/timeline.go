package queue

import (
	"encoding/binary"
	"math/bits"
)

// A timeline orders message numbers by due time. Times are Unix milliseconds.
//
// It is a hierarchical timing wheel. Messages due within the second are in a heap. All others are in slots, packed into
// about four bytes each: 64 slots of a second, 64 of a minute, and so on, each level 64 times as wide as the one below.
// When a slot's time has come, its entries are spread over the level below. So adding a message takes constant time,
// and a message is touched once for each level that it passes. The alternative, one heap of all messages, is four times
// as large and accesses its memory at random.
type timeline struct {
	n    int
	base int64 // a multiple of slotWidth; soon has the entries due before base+slotWidth
	soon []due // a heap
	used [timeLevels]uint64
	wide [timeLevels]*[64]slot // nil for a level whose bits in used are all 0
}

// due is a message's number and its time.
type due struct {
	at  int64
	seq uint64
}

// A slot holds delta-encoded entries: for each, the differences of at and seq to the previous entry.
type slot struct {
	packed []byte
	last   due
}

const (
	slotBits   = 10 // a slot of the lowest level is 1,024 ms wide
	slotWidth  = 1 << slotBits
	levelBits  = 6
	timeLevels = 6
	timeMax    = 1<<(slotBits+levelBits*timeLevels) - 1 // in the year 4199
)

func (a due) before(b due) bool { return a.at < b.at || a.at == b.at && a.seq < b.seq }

// add inserts an entry. now is the current time, or an earlier one.
func (t *timeline) add(now int64, d due) {
	if t.n == 0 {
		t.base = min(now, d.at) &^ (slotWidth - 1)
	}
	t.n++
	d.at = min(d.at, timeMax)
	t.put(d)
}

func (t *timeline) put(d due) {
	if d.at < t.base+slotWidth {
		t.push(d)
		return
	}
	// The highest digit in which the time differs from base selects the level, and its value selects the slot.
	level := (bits.Len64(uint64(d.at^t.base)>>slotBits) - 1) / levelBits
	i := d.at >> (slotBits + levelBits*level) & (1<<levelBits - 1)
	if t.wide[level] == nil {
		t.wide[level] = new([64]slot)
	}
	s := &t.wide[level][i]
	s.packed = binary.AppendVarint(s.packed, d.at-s.last.at)
	s.packed = binary.AppendVarint(s.packed, int64(d.seq-s.last.seq))
	s.last = d
	t.used[level] |= 1 << i
}

// next returns when to call peek again, which is no later than the first due time; 0 if the timeline is empty.
func (t *timeline) next() int64 {
	if len(t.soon) > 0 {
		return t.soon[0].at
	}
	if level, i := t.first(); level >= 0 {
		return t.begins(level, i)
	}
	return 0
}

// first returns the first slot that is not empty; level is -1 if there is none.
func (t *timeline) first() (level, i int) {
	for level, used := range t.used {
		if used != 0 {
			return level, bits.TrailingZeros64(used)
		}
	}
	return -1, 0
}

// begins returns the start time of a slot.
func (t *timeline) begins(level, i int) int64 {
	shift := slotBits + levelBits*level
	return t.base>>(shift+levelBits)<<(shift+levelBits) | int64(i)<<shift
}

// peek returns the first message that is due at now.
func (t *timeline) peek(now int64) (d due, ok bool) {
	for len(t.soon) == 0 {
		level, i := t.first()
		if level < 0 || t.begins(level, i) > now {
			return due{}, false
		}
		t.open(level, i)
	}
	return t.soon[0], t.soon[0].at <= now
}

// open spreads the entries of the first slot over the lower levels and the heap.
func (t *timeline) open(level, i int) {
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
func (s *slot) each(f func(due)) {
	var d due
	for b := s.packed; len(b) > 0; {
		at, n := binary.Varint(b)
		seq, m := binary.Varint(b[n:])
		b = b[n+m:]
		d.at += at
		d.seq += uint64(seq)
		f(d)
	}
}

// each calls f for every entry, in no order.
func (t *timeline) each(f func(due)) {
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

// pop removes the entry that peek has returned.
func (t *timeline) pop() {
	h := t.soon
	last := len(h) - 1
	d := h[last]
	h = h[:last]
	for i := 0; last > 0; {
		least := 2*i + 1
		if least+1 < last && h[least+1].before(h[least]) {
			least++
		}
		if least >= last || !h[least].before(d) {
			h[i] = d
			break
		}
		h[i] = h[least]
		i = least
	}
	t.soon = h
	t.n--
	if t.n == 0 || last == 0 && cap(h) > 1024 {
		t.soon = nil
	}
}

// push puts d into the heap.
func (t *timeline) push(d due) {
	h := append(t.soon, d)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 2
		if !d.before(h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = d
	t.soon = h
}
