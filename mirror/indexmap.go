package mirror

import (
	"cmp"
	"slices"
	"sort"
)

// An IndexMap maps the indexes of a queue's entries to their numbers in the node's message log. The two differ because
// the log never reuses a number, while a mirror may have to truncate its last entries and append others with the same
// indexes. So entries lie in the log in runs. Within a run, number and index differ by a constant.
//
// Each run begins with an epoch mark: a record with a number of its own, which holds the epoch and the index of the
// next entry. A restart restores the runs from the marks. Each entry has its epoch and index too, so it implies the
// mark of its run. A queue that is not Decision.Replicated needs neither: there the number of an entry is its index,
// and its epoch is 1.
type IndexMap struct {
	runs []mappedRun
	last Index  // last entry
	next uint64 // lowest number that was never used
	cut  bool   // the next entry begins a new run, even in the same epoch
	dead []DeadRange
}

// A mappedRun is a run with its position in the log.
type mappedRun struct {
	Run
	number uint64 // of the entry First
}

// A Mark is the record at the beginning of a run in the log.
type Mark struct {
	Number uint64
	Run
}

// shift returns by how much the numbers of m's run exceed its indexes. Each mark in a log has a higher shift than the
// mark before. The zero Mark stands for the run without a mark.
func (m Mark) shift() uint64 { return m.Number + 1 - uint64(max(m.First, 1)) }

// A Span is records that say what they are: the entries of a run from First on, up to the number To. The first record
// has the number after Number.
type Span struct {
	Mark
	To uint64
}

// A Gap is missing numbers, from From to To.
type Gap struct{ From, To uint64 }

// WithImplied returns marks, and in place of each missing mark the one that the entries of its run imply. An implied
// mark has a missing number. All lists are in order.
func WithImplied(marks []Mark, spans []Span, missing []Gap) []Mark {
	marks = slices.Clone(marks)
	for _, s := range slices.Backward(spans) {
		k := sort.Search(len(marks), func(k int) bool { return marks[k].Number > s.Number })
		i := sort.Search(len(missing), func(i int) bool { return missing[i].From > s.Number }) - 1
		var before Mark
		if k > 0 {
			before = marks[k-1]
		}
		if i < 0 || missing[i].To <= before.Number || s.shift() <= before.shift() {
			continue
		}
		m := Mark{min(missing[i].To, s.Number), s.Run}
		m.First -= Index(s.Number - m.Number)
		switch {
		case m.Number < s.shift(), k < len(marks) && marks[k].shift() < s.shift(): // copied from another log
		case k < len(marks) && marks[k].shift() == s.shift():
			marks[k] = m
		default:
			marks = slices.Insert(marks, k, m)
		}
	}
	return marks
}

// Names reports whether all missing numbers are certainly those of entries, and so none is that of a mark. That is so
// if the shift is the same on both sides of each gap. All lists are in order.
func Names(marks []Mark, spans []Span, missing []Gap) bool {
	for _, gap := range missing {
		k := sort.Search(len(marks), func(k int) bool { return marks[k].Number > gap.To })
		i := slices.IndexFunc(spans, func(s Span) bool { return s.To > gap.To }) // a repair leaves spans inside others
		var before Mark
		if k > 0 {
			before = marks[k-1]
		}
		byMark := k < len(marks) && marks[k].shift() == before.shift()+1
		byEntry := i >= 0 && spans[i].shift() == before.shift()
		if !byMark && !byEntry {
			return false
		}
	}
	return true
}

// A DeadRange is a range of numbers without live entries: truncated entries, or the mark of an empty run.
type DeadRange struct {
	From, To uint64
	after    uint64 // the range is settled once this number is stored: until then a restart needs the range
}

// OpenIndexMap returns the IndexMap of a log with these marks, which are in order. first is the lowest number that is
// not settled, and last is the highest number ever used.
func OpenIndexMap(marks []Mark, first, last uint64) *IndexMap {
	j := &IndexMap{next: last + 1}
	if len(marks) == 0 || first < marks[0].Number { // else the epochs before the first mark are unknown
		j.runs = []mappedRun{{unreplicated[0], 1}}
	}
	for _, m := range marks {
		j.last = j.Index(m.Number - 1)
		j.begin(m)
	}
	j.last = j.Index(last)
	return j
}

// Last returns the last entry.
func (j *IndexMap) Last() Index { return j.last }

// Epoch returns the epoch of the last run. A leader appends its new entries to that run.
func (j *IndexMap) Epoch() Epoch { return j.runs[len(j.runs)-1].Epoch }

// Runs returns the epochs of the entries.
func (j *IndexMap) Runs() []Run {
	if len(j.runs) == 1 && j.runs[0].Run == unreplicated[0] {
		return unreplicated
	}
	runs := make([]Run, len(j.runs))
	for i, r := range j.runs {
		runs[i] = r.Run
	}
	return runs
}

// Marks returns the marks of the runs. A log that has never been replicated has a run without a mark.
func (j *IndexMap) Marks() (marks []Mark) {
	for _, r := range j.runs {
		if r.number > 1 {
			marks = append(marks, Mark{r.number - 1, r.Run})
		}
	}
	return marks
}

// LogInfo returns the length and the epochs of the log up to the entry stored. The last run is empty if the log has
// caught up with a leader that has appended nothing in its epoch.
func (j *IndexMap) LogInfo(stored Index) LogInfo {
	runs := runList(j.Runs())
	runs.cut(stored + 1)
	return LogInfo{Runs: runs, Last: stored}
}

// CaughtUp records that the log has all entries of the leader of epoch e. top is the highest number in the log. If
// CaughtUp returns a mark, the caller must append the mark to the log.
//
// A restart then finds the epoch and the log's length, even if the last entries have no records.
func (j *IndexMap) CaughtUp(e Epoch, top uint64) (mark Mark, needed bool) {
	j.cut = j.cut || top < j.Number(j.last)
	return j.Begin(e)
}

// Reset forgets all entries. The mark must be appended to the log.
func (j *IndexMap) Reset() Mark {
	j.last, j.cut = 0, true
	mark, _ := j.Begin(unreplicated[0].Epoch)
	return mark
}

// Extend adds the entries up to last, made in epoch e (0: as in Message.Of). If Extend returns a mark, the caller must
// append the mark to the log first. Entries that are already settled leave their numbers unused.
func (j *IndexMap) Extend(e Epoch, last Index) (mark Mark, needed bool) {
	mark, needed = j.Begin(cmp.Or(e, j.Epoch()))
	if needed {
		j.last = last
		j.next = j.Number(last) + 1
		return mark, true
	}
	j.next += uint64(last - j.last)
	j.last = last
	return Mark{}, false
}

// Begin begins a run of epoch e after the last entry, unless the log is already in such a run. The caller must append
// the mark to the log. The leader of a replicated queue calls Begin before it appends anything.
func (j *IndexMap) Begin(e Epoch) (mark Mark, needed bool) {
	if !j.cut && j.Epoch() == e {
		return Mark{}, false
	}
	mark = Mark{j.next, Run{e, j.last + 1}}
	j.begin(mark)
	return mark, true
}

func (j *IndexMap) begin(m Mark) {
	// The last run is dead from the new run's first index on. If no entry of a run is left, its mark is dead too.
	for n := len(j.runs); n > 0; n = len(j.runs) {
		r := &j.runs[n-1]
		if r.First < m.First {
			if from := r.number + uint64(m.First-r.First); from < m.Number {
				j.dead = append(j.dead, DeadRange{from, m.Number - 1, m.Number})
			}
			break
		}
		if r.number > 1 && (n > 1 || m.First > 1) {
			j.dead = append(j.dead, DeadRange{r.number - 1, m.Number - 1, m.Number})
		} else if m.Number > 1 { // nothing is left
			j.dead = append(j.dead, DeadRange{1, m.Number - 1, m.Number})
		}
		j.runs = j.runs[:n-1]
	}
	j.runs = append(j.runs, mappedRun{m.Run, m.Number + 1})
	j.next, j.cut = max(j.next, m.Number+1), false
}

// Truncate forgets the entries after last.
func (j *IndexMap) Truncate(last Index) {
	if last < j.last {
		j.last, j.cut = last, true
	}
}

// WriteFailed records that the log has forgotten all that it had not stored, perhaps including a mark. The entries keep
// their numbers.
func (j *IndexMap) WriteFailed() { j.cut = true }

// Number returns the number of entry i in the log.
func (j *IndexMap) Number(i Index) uint64 {
	k := sort.Search(len(j.runs), func(k int) bool { return j.runs[k].First > i }) - 1
	if k < 0 {
		return 0 // settled long ago
	}
	return j.runs[k].number + uint64(i-j.runs[k].First)
}

// Index returns the last entry at number or before it.
func (j *IndexMap) Index(number uint64) Index {
	k := sort.Search(len(j.runs), func(k int) bool { return j.runs[k].number > number }) - 1
	if k < 0 {
		if len(j.runs) > 0 {
			return j.runs[0].First - 1
		}
		return 0
	}
	i := j.runs[k].First + Index(number-j.runs[k].number)
	if k+1 < len(j.runs) {
		i = min(i, j.runs[k+1].First-1)
	}
	return i
}

// Entry returns the entry at number; ok is false if there is none, or none any more.
func (j *IndexMap) Entry(number uint64) (i Index, ok bool) {
	i, n := j.Span(number, number)
	return i, n > 0
}

// Span returns the entry at number, and the count of consecutive entries from there up to the number to. The count is 0
// if there is no entry at number, or no longer.
func (j *IndexMap) Span(number, to uint64) (i Index, n uint64) {
	k := sort.Search(len(j.runs), func(k int) bool { return j.runs[k].number > number }) - 1
	if k < 0 || number > j.end(k) {
		return 0, 0
	}
	i = j.runs[k].First + Index(number-j.runs[k].number)
	last := j.last
	if k+1 < len(j.runs) {
		last = min(last, j.runs[k+1].First-1)
	}
	if i > last {
		return 0, 0
	}
	return i, min(uint64(last-i), min(to, j.end(k))-number) + 1
}

// end returns the last number of run k. The run's entries may end before the next run's first index, if the entries in
// between are settled.
func (j *IndexMap) end(k int) uint64 {
	if k+1 < len(j.runs) {
		return j.runs[k+1].number - 2 // before its mark
	}
	return j.next - 1
}

// Numbers calls yield for each range of numbers that holds entries in r.
func (j *IndexMap) Numbers(r Range, yield func(from, to uint64)) {
	r.To = min(r.To, j.last)
	for k, p := range j.runs {
		from, to := max(r.From, p.First), r.To
		if k+1 < len(j.runs) {
			to = min(to, j.runs[k+1].First-1)
		}
		if from > to {
			continue
		}
		a, b := p.number+uint64(from-p.First), min(p.number+uint64(to-p.First), j.end(k))
		if a <= b {
			yield(a, b)
		}
	}
}

// Plain reports whether Stored has nothing to do for any argument: the log is one run.
func (j *IndexMap) Plain() bool { return len(j.runs) == 1 && len(j.dead) == 0 }

// Stored returns the numbers that may be settled now that the log has stored all records up to number. That includes
// the marks before the run of the oldest live entry.
func (j *IndexMap) Stored(number uint64, oldest Index) []DeadRange {
	k := sort.Search(len(j.runs), func(k int) bool { return j.runs[k].First > oldest }) - 1
	for k = min(k, len(j.runs)-1); k > 0 && j.runs[k].number-1 > number; k-- {
	}
	var out []DeadRange
	if k > 0 {
		// One settlement covers all earlier runs. A crash may keep a later settlement and lose an earlier one, and
		// without the marks a restart would restore truncated entries.
		out = append(out, DeadRange{From: 1, To: j.runs[k].number - 2})
		j.runs = slices.Delete(j.runs, 0, k)
	}
	j.dead = slices.DeleteFunc(j.dead, func(v DeadRange) bool {
		if v.after <= number {
			out = append(out, v)
			return true
		}
		return false
	})
	return out
}
