package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// run is the cleaner's goroutine. The cleaner frees files without live messages, keeps the log within its limit,
// and keeps a spare file ready. It ends when the store closes.
func (s *cleaner) run() {
	defer s.workers.Done()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		s.cleanAt = time.Time{}
		if err := s.maintain(); err != nil {
			s.cleanAt = earlier(s.cleanAt, time.Now().Add(s.opt.ProbeInterval))
		}
		if !s.cleanAt.IsZero() {
			timer.Reset(max(time.Until(s.cleanAt), 1)) // not 0: see docs/design/testing.md
		}
		select {
		case <-s.stop:
			return
		case <-s.cleanerWake:
		case check := <-s.checks:
			check(s)
		case <-timer.C:
		}
	}
}

// maintain does all pending work of the cleaner. After an error it must be called again.
func (s *cleaner) maintain() error {
	for {
		next, err := s.newPlan()
		if err != nil {
			return err
		}
		uncache(next.log)
		s.measure(next.log)
		s.measure(next.extents)
		unthrottled := s.logBytes(&next) > 2*s.opt.LogMax
		err = s.shrinkLog(&next, unthrottled)
		if err == nil {
			err = s.copyFaultyExtent(&next, unthrottled)
		}
		switch {
		case err != nil:
		case !next.reclaim:
			err = s.merge(&next, unthrottled)
		case !next.changed: // else the next round has more room for the copy
			err = s.compactSparsest(&next, unthrottled)
		}
		if !next.changed {
			return errors.Join(err, s.recycle(s.opt.Spares), s.keepSpare())
		}
		spares := s.opt.Spares
		if next.reclaim {
			spares = 0 // a spare would take the room that the next copy needs
		}
		if perr := s.applyPlan(&next); perr != nil {
			return errors.Join(err, perr, s.keepSpare())
		}
		// Recycle in each round, because the loop does not end while the disk is busy.
		err = errors.Join(err, s.recycle(spares))
		if err != nil {
			return errors.Join(err, s.keepSpare())
		}
	}
}

// uncache drops segments from the page cache if nearly all their messages have FlagNoCache. The newest segment stays. A
// growing log would otherwise push everything else out of the cache, and take a new page for each page that it writes.
// In a virtual machine whose host reclaims free memory, new pages double the CPU time of a stream.
func uncache(log []*file) {
	for _, f := range log[:max(0, len(log)-1)] {
		if u, ok := f.f.(machine.Uncacher); ok && f.noCacheBytes > f.end/10*9 {
			f.noCacheBytes = 0
			u.Uncache()
		}
	}
}

// releaseDropped subtracts the messages of dropped queues from their files' counts, and releases obsolete pages.
func (s *Store) releaseDropped() error {
	s.mu.Lock()
	dead, pages := s.droppedChunks, s.pages
	s.droppedChunks, s.pages = nil, nil
	s.mu.Unlock()
	for _, chunks := range dead {
		x := index{chunks: chunks}
		x.settle(0, math.MaxUint64)
		pages = append(pages, x.freed...)
	}
	if len(pages) > 0 {
		return s.scratch.release(pages...)
	}
	return nil
}

// A plan is the set of files that the next manifest will describe.
type plan struct {
	log, extents []*file
	obsolete     []*file // no longer needed
	created      []*file // new extents
	changed      bool
	reclaim      bool // see Store.SetReclaim
}

// newPlan returns the plan that only frees the files without live messages.
func (s *Store) newPlan() (plan, error) {
	s.mu.Lock()
	next := plan{log: slices.Clone(s.log), extents: slices.Clone(s.extents), changed: s.manifestStale}
	s.mu.Unlock()
	next.changed = s.checkpointDue.Swap(false) || next.changed
	next.reclaim = s.reclaiming.Load()
	// A segment with a drop record may be freed only when the extents' counts reflect the drop. So the lists come
	// first.
	if err := s.releaseDropped(); err != nil {
		return plan{}, err
	}
	next.free()
	return next, nil
}

// free drops files without live messages: any extent, but segments only from the oldest end of the log, so that a
// settlement outlives its message.
func (p *plan) free() {
	n := 0
	for n < len(p.log) && p.log[n].count.Load() == 0 {
		n++
	}
	p.obsolete = append(p.obsolete, p.log[:n]...)
	p.log = p.log[n:]
	kept := p.extents[:0]
	for _, f := range p.extents {
		if f.count.Load() == 0 {
			p.obsolete = append(p.obsolete, f)
		} else {
			kept = append(kept, f)
		}
	}
	p.extents = kept
	p.changed = p.changed || len(p.obsolete) > 0
}

// logBytes returns the size of the log on disk, including the active segment.
func (s *Store) logBytes(p *plan) int64 {
	var n int64
	for _, f := range p.log {
		n += f.size
	}
	if f := s.activeAt.Load(); f != nil {
		n += f.size
	}
	return n
}

// adoptRun is the average live bytes per queue that a segment needs to become an extent without copying. With less, a
// queue's messages are too scattered for sequential reads, so they are copied and grouped by queue.
const adoptRun = 32 << 10

// adoptable reports whether a segment can become an extent as it is.
func (f *file) adoptable() bool {
	live := f.liveBytes()
	return f.sealed && !f.faulty.Load() && 2*live >= f.end-dataStart && live >= adoptRun*int64(f.queues)
}

// deadBytes returns the part of the files' size that live messages do not use.
func deadBytes(files []*file) (n int64) {
	for _, f := range files {
		n += f.size - f.liveBytes()
	}
	return n
}

// shrinkLog removes the oldest segments while the log exceeds its limit or has a faulty file, or while the oldest
// segment has only marks. A segment that is mostly live becomes an extent without a copy. The live messages of any
// other segment are copied to a new extent.
//
// While the store reclaims space, shrinkLog also removes segments while half a segment or more can be gained. A sparse
// segment then becomes an extent without a copy too, because the disk may have no room until empty segments are freed.
//
// A log at rest that is mostly dead is shrunk as if its limit were 0. A call then makes at most one extent, so that the
// copies take little room before their sources are freed.
//
// No file is freed before the next manifest, and the log grows meanwhile. So a call removes at most about
// Options.LogMax bytes.
func (s *cleaner) shrinkLog(p *plan, unthrottled bool) error {
	limit, floor := s.opt.LogMax, s.logBytes(p)-s.opt.LogMax
	if floor <= 0 && !p.reclaim && s.shrinksAtRest(p.log) {
		limit, floor = 0, s.logBytes(p)-1
	}
	due := func() bool {
		return s.logBytes(p) > limit || p.log[0].onlyMarks() || anyFaulty(p.log) ||
			p.reclaim && deadBytes(p.log) >= s.opt.SegmentSize/2
	}
	for len(p.log) > 0 && s.logBytes(p) > floor && due() {
		from := p.log[:1]
		if f := from[0]; f.adoptable() || p.reclaim && f.sealed && f.count.Load() > 0 {
			p.extents = append(p.extents, f)
		} else {
			from = s.sparseRun(p, limit)
			created, err := s.copyLive(from, unthrottled)
			switch unreadable := errors.Is(err, errUnreadable); {
			case unreadable && len(from) > 1:
				continue // the next run ends before the file that is stuck now
			case err != nil && !unreadable:
				return err
			case created != nil:
				p.created, p.extents = append(p.created, created), append(p.extents, created)
			}
			for _, f := range from {
				if f.stuck { // keep the file, so that its readable records stay available
					p.extents = append(p.extents, f)
				} else {
					p.obsolete = append(p.obsolete, f)
				}
			}
		}
		p.log, p.changed = p.log[len(from):], true
	}
	return nil
}

// sparseRun returns the oldest segment, and the following segments that are beyond limit, in bytes, and fit into the
// same extent. A new file costs several syncs. With an extent for each segment, the cleaner could not keep up with a
// busy disk.
func (s *Store) sparseRun(p *plan, limit int64) []*file {
	excess := min(s.logBytes(p)-limit, s.opt.LogMax)
	var live int64
	for n, f := range p.log {
		live += f.liveBytes()
		if n > 0 && (excess <= 0 || live > s.opt.SegmentSize || f.adoptable() || f.stuck || p.log[0].stuck) {
			return p.log[:n]
		}
		excess -= f.size
	}
	return p.log
}

// merge copies the live messages of sparse or small extents to one new extent.
func (s *cleaner) merge(p *plan, unthrottled bool) error {
	var sparse, small []*file
	for _, f := range p.extents {
		switch live := f.liveBytes(); {
		case f.stuck || slices.Contains(p.created, f):
		case float64(live) < s.opt.MergeBelow*float64(f.size):
			sparse = append(sparse, f)
		case f.size < s.opt.SegmentSize/smallExtents:
			small = append(small, f)
		}
	}
	if len(small) >= smallExtents {
		sparse = append(sparse, small...)
	}
	var from []*file
	var total, size int64
	for _, f := range sparse {
		if live := f.liveBytes(); total+live <= s.opt.SegmentSize {
			from, total, size = append(from, f), total+live, size+f.size
		}
	}
	if 2*extentSize(total) > size && len(from) < smallExtents {
		return nil // the merge would not save much
	}
	return s.replaceExtents(p, from, unthrottled)
}

// compactSparsest copies the extent with the fewest live bytes, among the extents that a copy would at least halve.
// Unlike merge it needs as little room as possible, and each copy makes room for the next.
func (s *cleaner) compactSparsest(p *plan, unthrottled bool) error {
	var sparsest *file
	for _, f := range p.extents {
		live := f.liveBytes()
		if !f.stuck && 2*extentSize(live) <= f.size && (sparsest == nil || live < sparsest.liveBytes()) {
			sparsest = f
		}
	}
	if sparsest == nil {
		return nil
	}
	return s.replaceExtents(p, []*file{sparsest}, unthrottled)
}

// replaceExtents replaces the extents in from by one new extent with their live messages.
func (s *cleaner) replaceExtents(p *plan, from []*file, unthrottled bool) error {
	created, err := s.copyLive(from, unthrottled)
	if errors.Is(err, errUnreadable) {
		return nil
	}
	if err != nil {
		return err
	}
	from = slices.DeleteFunc(from, func(f *file) bool { return f.stuck })
	p.extents = slices.DeleteFunc(p.extents, func(f *file) bool { return slices.Contains(from, f) })
	p.obsolete = append(p.obsolete, from...)
	if created != nil {
		p.created = append(p.created, created)
		p.extents = append(p.extents, created)
	}
	p.changed = true
	return nil
}

// smallExtents is the number of small extents that is worth a merge. An extent is small if it has less than
// 1/smallExtents of the segment size.
const smallExtents = 8

// applyPlan writes the manifest for p, and applies p in memory. If the write fails, p is applied anyway, and the
// obsolete files are kept until a later write succeeds. A rollback would leave segments in the log that are older than
// copied segments, but recovery assumes that all extents are older than the log.
func (s *cleaner) applyPlan(p *plan) error {
	err := s.writeManifest(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	// The committer may have appended segments since the plan was made. Only the cleaner changes anything else.
	for len(s.log) > 0 && p.moved(s.log[0]) {
		s.log = s.log[1:]
	}
	s.extents, s.manifestStale = p.extents, err != nil
	s.awaitingManifest = append(s.awaitingManifest, p.obsolete...)
	if err == nil {
		s.obsolete, s.awaitingManifest = append(s.obsolete, s.awaitingManifest...), nil
	}
	return err
}

// moved reports whether p removes f from the log.
func (p *plan) moved(f *file) bool {
	return slices.Contains(p.obsolete, f) || slices.Contains(p.extents, f)
}

// writeManifest writes the manifest of p.
func (s *cleaner) writeManifest(p *plan) error {
	s.mu.Lock()
	m := &manifest{lastID: s.lastID, logStart: s.lastID + 1, checked: s.checked, closedBy: s.closedBy}
	log := slices.DeleteFunc(slices.Clone(s.log), p.moved)
	if f := s.activeAt.Load(); f != nil {
		log = append(log, f)
	}
	s.mu.Unlock()
	if len(log) > 0 {
		m.logStart = log[0].id
	}
	m.queues, m.gaps = s.describeQueues(m.logStart)
	for _, f := range slices.Concat(p.extents, log) {
		if end := f.synced.Load(); end > 0 {
			m.files = append(m.files, fileEnd{f.id, uint64(end)})
		}
		m.holes = append(m.holes, f.holes...)
	}
	for _, f := range p.extents {
		state, err := s.describe(f)
		if err != nil {
			return fmt.Errorf("read %s: %w", f.name, err)
		}
		m.extents = append(m.extents, state)
	}
	return s.manifest.write(m)
}

// recycle turns obsolete files into spares until there are sparesMax, and removes the others, once no reader is using
// them. A spare gets a new struct, so that no state of the last use carries over.
func (s *Store) recycle(sparesMax int) error {
	s.mu.Lock()
	var remove []*file
	kept := s.obsolete[:0]
	for _, f := range s.obsolete {
		switch {
		case f.pins.Load() > 0:
			kept = append(kept, f)
		case f.size == s.opt.SegmentSize && f.reusable() && len(s.spares) < sparesMax:
			s.spares = append(s.spares, &file{f: f.f, name: f.name, size: f.size})
		default:
			remove = append(remove, f)
		}
	}
	clear(s.obsolete[len(kept):])
	s.obsolete = kept
	s.mu.Unlock()
	var errs []error
	for _, f := range remove {
		errs = append(errs, f.f.Close())
		if err := s.fs.Remove(f.name); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (f *file) reusable() bool { return !f.broken && !f.exposed.Load() && !f.faulty.Load() }

// keepSpare creates a spare file if there is none. So the committer need not wait for a new file, and a full disk is
// detected before the space is needed.
func (s *Store) keepSpare() error {
	s.mu.Lock()
	have := len(s.spares) > 0
	s.mu.Unlock()
	if have {
		s.alarm(AlarmSpace, false, nil)
		return nil
	}
	f, err := s.newFile(s.opt.SegmentSize)
	s.alarm(AlarmSpace, err != nil, err)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.spares = append(s.spares, f)
	s.mu.Unlock()
	return nil
}
