package mirror

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

// A simLog is one queue's log on one node, like that of internal/store: numbers only rise, a sync makes all written
// records durable, and a crash keeps a beginning of the others, and any of the settlements.
type simLog struct {
	recs    []simRec // written records, in order; settled ones are taken out in time
	top     uint64   // the highest number ever
	synced  uint64   // numbers up to here are durable, or settled before they were written
	written uint64   // the highest number that a restart will find a trace of
	volatil bool     // nothing survives

	committed uint64   // the last number that is recorded as committed
	missing   []uint64 // numbers that the disk is known to have lost
}

type simRec struct {
	number  uint64
	id      int  // of the message; 0 for a mark
	mark    Mark // if id is 0
	entry   Run  // otherwise: its epoch and index
	settled bool
	durably bool // the settlement is on disk
	prefix  bool // the mark was settled in one record with all before it
}

func (l *simLog) append(r simRec) {
	if r.number <= l.top {
		panic("the log was given a number that is not higher than those before")
	}
	l.top = r.number
	l.recs = append(l.recs, r)
}

func (l *simLog) noteCommitted(number uint64) { l.committed = max(l.committed, number) }

func (l *simLog) find(number uint64) int {
	i, _ := slices.BinarySearchFunc(l.recs, number, func(r simRec, n uint64) int { return cmp.Compare(r.number, n) })
	return i
}

func (l *simLog) settle(from, to uint64) {
	for i := l.find(from); i < len(l.recs) && l.recs[i].number <= to; i++ {
		r := &l.recs[i]
		r.settled, r.prefix = true, r.prefix || from == 1 && r.id == 0 && !r.settled
	}
}

// sync makes all records up to number durable, and forgets those that are settled for good.
func (l *simLog) sync(number uint64) {
	l.synced = max(l.synced, number)
	keep := l.recs[:0]
	for _, r := range l.recs {
		if r.number <= l.synced && (!r.settled || r.id == 0) {
			l.written = max(l.written, r.number)
		}
		if r.settled && r.number <= l.synced {
			if r.durably {
				continue
			}
			r.durably = true
		}
		keep = append(keep, r)
	}
	l.recs = keep
}

// forget drops records that were not stored, like the store after a failed write.
func (l *simLog) forget() {
	l.recs = l.recs[:l.find(l.synced+1)]
}

// crash returns the log that a restart finds.
func (l *simLog) crash(rng *rand.Rand) *simLog {
	c := &simLog{volatil: l.volatil}
	if l.volatil {
		return c
	}
	c.top, c.missing = l.written, l.missing
	tail := rng.IntN(len(l.recs) + 1)
	for _, r := range l.recs {
		if r.number > l.synced {
			if tail == 0 {
				break
			}
			tail--
			if r.settled && rng.IntN(2) == 0 {
				continue // it was not written any more
			}
		}
		if r.settled && (r.durably || rng.IntN(2) == 0) {
			c.top = max(c.top, r.number)
			if r.prefix {
				c.recs = nil
			}
			continue
		}
		r.settled, r.durably, r.prefix = false, false, false
		c.recs = append(c.recs, r)
		c.top = max(c.top, r.number)
	}
	c.synced, c.written, c.committed = c.top, c.top, min(l.committed, c.top)
	if l.committed > max(l.synced, c.top) { // the record of that commit lies behind a lost entry
		c.committed = 0
	}
	return c
}

// lose removes a run of records, as a fault of the disk does that the store notices.
func (l *simLog) lose(rng *rand.Rand) {
	from := rng.IntN(len(l.recs) + 1)
	to := from + rng.IntN(len(l.recs)-from+1)
	l.missing = slices.Clone(l.missing)
	for _, r := range l.recs[from:to] {
		l.missing = append(l.missing, r.number)
	}
	slices.Sort(l.missing)
	l.recs = slices.Delete(l.recs, from, to)
}

// gaps returns the missing numbers.
func (l *simLog) gaps() (list []Gap) {
	for _, n := range l.missing {
		if k := len(list) - 1; k >= 0 && list[k].To+1 >= n {
			list[k].To = n
		} else {
			list = append(list, Gap{n, n})
		}
	}
	return list
}

// rewrite puts a record in the place of a missing number. Without a record the number is settled.
func (l *simLog) rewrite(number uint64, r *simRec) {
	l.missing = slices.DeleteFunc(slices.Clone(l.missing), func(n uint64) bool { return n == number })
	if r != nil {
		l.recs = slices.Insert(l.recs, l.find(number), *r)
	}
}

// indexMap returns the IndexMap that a start makes of the log.
func (l *simLog) indexMap() *IndexMap {
	j, _ := l.open()
	return j
}

// open is indexMap, with the damage of the log.
func (l *simLog) open() (*IndexMap, Damage) {
	var marks []Mark
	var spans []Span
	first := l.top + 1
	for _, r := range l.recs {
		if !r.settled {
			first = min(first, r.number)
		}
		if r.id == 0 && !r.settled {
			marks = append(marks, r.mark)
		} else if !r.settled {
			spans = append(spans, Span{Mark{r.number - 1, r.entry}, r.number})
		}
	}
	damage := NoDamage
	if len(l.missing) > 0 {
		first, damage = min(first, l.missing[0]), Missing
		if !Names(marks, spans, l.gaps()) {
			marks, damage = WithImplied(marks, spans, l.gaps()), Unnamed
		}
	}
	return OpenIndexMap(marks, first, l.top), damage
}
