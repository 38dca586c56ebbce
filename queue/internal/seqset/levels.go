package seqset

// Levels maps message numbers to priority levels. The map is needed because all priorities of a queue share one log.
// One log gives the messages the same order on all nodes. The alternative, a log for each priority, would need a group
// of mirrors for each.
//
// Only messages that were in a cold part have an entry, of one byte, until they are settled. An item in memory has its
// own level field. Put needs a map that is not nil.
type Levels map[uint64]*levelPage

// A levelPage holds the levels of messages with consecutive numbers.
type levelPage struct {
	there [levelPageSize / 64]uint64 // a bit for each message
	of    [levelPageSize]uint8
}

const levelPageSize = 512

func (p *levelPage) has(i uint64) bool { return p.there[i/64]&(1<<(i%64)) != 0 }

// Put records the level of a message, and reports whether the entry is new.
func (v Levels) Put(seq uint64, level uint8) bool {
	p, i := v[seq/levelPageSize], seq%levelPageSize
	if p == nil {
		p = new(levelPage)
		v[seq/levelPageSize] = p
	}
	if p.has(i) {
		return false
	}
	p.there[i/64] |= 1 << (i % 64)
	p.of[i] = level
	return true
}

// Find returns the level of a message; ok is false if it is not there.
func (v Levels) Find(seq uint64) (level uint8, ok bool) {
	if p := v[seq/levelPageSize]; p != nil && p.has(seq%levelPageSize) {
		return p.of[seq%levelPageSize], true
	}
	return 0, false
}

// Clear removes the messages in the range [from, to].
func (v Levels) Clear(from, to uint64) {
	for seq := from; seq <= to && len(v) > 0; seq++ {
		p, i := v[seq/levelPageSize], seq%levelPageSize
		if p == nil {
			seq |= levelPageSize - 1 // on to the next page
			continue
		}
		p.there[i/64] &^= 1 << (i % 64)
		if p.there == [levelPageSize / 64]uint64{} {
			delete(v, seq/levelPageSize)
		}
	}
}

// Runs calls yield for each run of consecutive messages of a level within [from, to], in order, until yield returns
// false. yield may clear the messages.
func (v Levels) Runs(level uint8, from, to uint64, yield func(from, to uint64) bool) {
	begun := uint64(0) // start of the current run; 0 if there is none
	for seq := from; seq <= to; {
		p, end := v[seq/levelPageSize], min(to, seq|(levelPageSize-1))
		for ; seq <= end; seq++ {
			i := seq % levelPageSize
			if p != nil && p.has(i) && p.of[i] == level {
				if begun == 0 {
					begun = seq
				}
				continue
			}
			if begun != 0 && !yield(begun, seq-1) {
				return
			}
			begun = 0
			if p == nil {
				seq = end
			}
		}
	}
	if begun != 0 {
		yield(begun, to)
	}
}
