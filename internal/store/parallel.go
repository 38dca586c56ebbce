package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/machine/sysmon"
)

// A commit grows while the committer is busy. So a large commit shows that one goroutine is not enough. The committer
// then cuts the commit into slices, and further goroutines help to encode and checksum the slices. The disk gets each
// slice at once, so the disk works while later slices are encoded. After the sync the goroutines share the queues in
// the same way.
//
// The slices are written in their order, and none is written after a failed write. The commit is synced and completed
// as a whole, before the next commit begins. So the rules for crashes and failures do not depend on this file.

// parallel is the state of a commit for work on several goroutines.
type parallel struct {
	sliceBytes int // size at which a slice ends
	slices     []slice
	groups     []batchGroup
	workers    []*commitWorker

	file   *file      // that the slices are written to
	bodies *bodyTable // of file
}

const (
	slicesMax = 16 // slices in a commit of Options.CommitMax bytes
	slicesMin = 4  // for fewer slices the helpers and the early writeback cost more CPU than they are worth

	// The work of complete is counted in messages.
	batchWork = 8   // of a batch, besides its messages
	groupWork = 512 // at which a batchGroup ends
)

// A commitWorker is the memory of one goroutine. It is kept for the next commit.
type commitWorker struct{ buf []byte }

// A position is a place between two records of a commit: before a message, or before a batch if op is 0.
type position struct{ batch, op int }

// A slice is consecutive records of a commit. The first slice also has the commit's drops.
type slice struct {
	from, to   position
	start, end int64  // offsets in the segment; end is set by encodeSlice
	footer     footer // unused in the first slice
	err        error
	written    chan struct{} // closed when err is set; nil in the last slice
}

// A batchGroup is consecutive batches that one goroutine completes, with the results that are for the committer.
type batchGroup struct {
	batches []batch
	reads   []*readRequest // that have waited for the commit, or that spill an index
	added   fileUse
}

// split cuts the commit into slices, for a segment whose records end at off. A commit with shared bodies is one slice,
// because its records depend on each other.
func (c *commit) split(off int64) {
	c.slices = c.slices[:0]
	last := c.addSlice(position{}, off)
	if c.shares || c.bytes < slicesMin*c.sliceBytes {
		return
	}
	off += int64(recordHeader * len(c.drops))
	for i := range c.batches {
		t := &c.batches[i]
		for k := range t.ops {
			o := &t.ops[k]
			if o.skip {
				continue
			}
			if off-last.start >= int64(c.sliceBytes) {
				last.to, last.written = position{i, k}, make(chan struct{})
				last = c.addSlice(last.to, off)
			}
			off += int64(padded(int(o.size)))
		}
		off += int64(pairsBytes(len(t.countUpdates)) + pairsBytes(len(t.settles)))
	}
}

// addSlice appends a slice that reaches to the end of the commit. The result is valid until the next call.
func (c *commit) addSlice(from position, start int64) *slice {
	n := len(c.slices)
	c.slices = slices.Grow(c.slices, 1)[:n+1]
	sl := &c.slices[n]
	*sl = slice{from: from, to: position{batch: len(c.batches)}, start: start, footer: sl.footer}
	return sl
}

// group divides the commit's batches into groups.
func (c *commit) group() {
	c.groups = c.groups[:0]
	first, work := 0, 0
	for i := range c.batches {
		work += batchWork + len(c.batches[i].ops)
		if work >= groupWork || i == len(c.batches)-1 {
			c.groups = append(c.groups, batchGroup{batches: c.batches[first : i+1]})
			first, work = i+1, 0
		}
	}
}

// inParallel calls do for the tasks 0 to n-1, and waits for them. The tasks begin in their order, so a task may wait
// for an earlier task. The caller takes tasks too, so the commit does not wait for helpers that get no processor.
func (c *commit) inParallel(n int, do func(c *commit, task int, w *commitWorker)) {
	goroutines := 1
	if n > 1 {
		goroutines = min(n, sysmon.Procs(), slicesMax)
	}
	for len(c.workers) < goroutines {
		c.workers = append(c.workers, new(commitWorker))
	}
	if goroutines == 1 {
		for task := range n {
			do(c, task, c.workers[0])
		}
		return
	}
	var next atomic.Int64
	var done sync.WaitGroup
	done.Add(n)
	work := func(w *commitWorker) {
		for task := int(next.Add(1)) - 1; task < n; task = int(next.Add(1)) - 1 {
			do(c, task, w)
			done.Done()
		}
	}
	for _, w := range c.workers[1:goroutines] {
		go work(w) // ends when no task is left; a helper that comes late touches nothing
	}
	work(c.workers[0])
	done.Wait()
}
