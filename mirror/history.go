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

// A runList is the list of runs of a log, like Kafka's leader epoch cache. A history is never empty. Entries before the
// first run are settled, so their epoch does not matter. Messages share the runs: runs are appended and cut off, but
// never changed.
//
// Two logs that have an entry with the same index and epoch are equal up to that entry. The reasons: an epoch has one
// leader, a leader never changes its entries, and a mirror appends an entry only after all the leader's earlier
// entries.
type runList []Run

// run returns the position of the run that contains i, or -1 if i precedes all runs.
func (h runList) run(i Index) int {
	return sort.Search(len(h), func(k int) bool { return h[k].First > i }) - 1
}

// at returns the epoch of entry i. For an entry before the first run, at returns the latest possible epoch.
func (h runList) at(i Index) Epoch { return h[max(h.run(i), 0)].Epoch }

// of is like at, but returns 0 for an entry before the first run. A mirror adds such entries to its own last run. So
// only fully settled runs can have a wrong epoch, and every other run begins at the same index as on the leader.
func (h runList) of(i Index) Epoch {
	if i < h[0].First {
		return 0
	}
	return h.at(i)
}

// end returns the last entry of the run that i is in, of a log that ends with last.
func (h runList) end(i, last Index) Index {
	if k := h.run(i) + 1; k < len(h) {
		return h[k].First - 1
	}
	return last
}

// add records that the entries from first on are of epoch e. They follow all other entries. For e = 0, see of.
func (h *runList) add(e Epoch, first Index) {
	if e != 0 && (*h)[len(*h)-1].Epoch != e {
		*h = append(*h, Run{e, first})
	}
}

// cut forgets the entries after last.
func (h *runList) cut(last Index) {
	n := max(h.run(last), 0) + 1
	*h = slices.Clip((*h)[:n]) // new runs must not overwrite those that messages share
}

// trim forgets the runs that end before first, except the last run.
func (h *runList) trim(first Index) {
	if k := h.run(first); k > 0 {
		*h = (*h)[k:]
	}
}

// common returns the last entry up to which a mirror's log is the same as its leader's, apart from settled entries.
func common(mirror runList, last Index, leader runList, leaderLast Index) Index {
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
