package mirror

import (
	"slices"
	"sort"
)

// A Run is a range of entries made in one epoch: from First up to the next run.
type Run struct {
	Epoch Epoch
	First Index
}

// A history is the list of runs of a log. It is never empty. Entries before the first run were made in its epoch or an
// earlier one, and are settled, so that their epoch does not matter. Messages share the runs: new ones are appended and
// old ones cut off, but none is changed.
//
// Two logs with an entry of the same index and epoch are the same up to there: an epoch has one leader, which never
// changes its entries, and a mirror takes an entry only behind all that the leader has before it.
type history []Run

// run returns the position of the run that i is in, -1 if it lies before all.
func (h history) run(i Index) int {
	return sort.Search(len(h), func(k int) bool { return h[k].First > i }) - 1
}

// at returns the epoch of entry i. For an entry before the first run that is the latest possible one.
func (h history) at(i Index) Epoch { return h[max(h.run(i), 0)].Epoch }

// of is like at, but returns 0 for an entry before the first run. A mirror adds such entries to its own last run. So
// only runs that are wholly settled can have a wrong epoch, and every other run begins where it does on its leader.
func (h history) of(i Index) Epoch {
	if i < h[0].First {
		return 0
	}
	return h.at(i)
}

// end returns the last entry of the run that i is in, of a log that ends with last.
func (h history) end(i, last Index) Index {
	if k := h.run(i) + 1; k < len(h) {
		return h[k].First - 1
	}
	return last
}

// mayLackEpoch reports whether there is an unused epoch between the run that i is in and the next run. present is the
// epoch that follows the last run.
func (h history) mayLackEpoch(i Index, present Epoch) bool {
	next := present
	if k := h.run(i) + 1; k < len(h) {
		next = h[k].Epoch
	}
	return next > h.at(i)+1
}

// add notes that the entries from first on, behind all others, are of epoch e. See of for 0.
func (h *history) add(e Epoch, first Index) {
	if e != 0 && (*h)[len(*h)-1].Epoch != e {
		*h = append(*h, Run{e, first})
	}
}

// cut forgets the entries behind last.
func (h *history) cut(last Index) {
	n := max(h.run(last), 0) + 1
	*h = slices.Clip((*h)[:n]) // new runs must not overwrite those that messages share
}

// trim forgets the runs that end before first, except the last run.
func (h *history) trim(first Index) {
	if k := h.run(first); k > 0 {
		*h = (*h)[k:]
	}
}

// common returns the last entry up to which a mirror's log is the same as its leader's, apart from settled entries.
func common(mirror history, last Index, leader history, leaderLast Index) Index {
	i := min(last, leaderLast)
	for i > 0 {
		m, l := mirror.run(i), leader.run(i)
		switch {
		case l < 0:
			return i // the leader has settled all that the mirror has there
		case m < 0 && leader[l].Epoch <= mirror[0].Epoch:
			return i // the mirror has settled it
		case m < 0:
			// A leader that restarted may have lost the last settled entries, and have used their indexes again.
			i = leader[l].First - 1
		case mirror[m].Epoch == leader[l].Epoch:
			return i
		default:
			i = max(mirror[m].First, leader[l].First) - 1
		}
	}
	return 0
}
