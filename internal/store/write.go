package store

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// write writes and completes the commit. If the disk fails, the messages fail, and everything else is kept for a retry.
func (s *committer) write(now time.Time) {
	c := &s.commit
	if c.bytes > 0 {
		try, err := s.failure == nil || !now.Before(s.probeAt), s.failure
		if try {
			err = s.tryWrite()
			if err != nil && !errors.Is(err, errNoRoom) {
				err = s.retryInNewSegment(err)
			}
		}
		if err != nil {
			c.failMessages(err)
			s.bodies = nil // it has entries for the failed messages
			if c.bytes > 0 && !s.writeRest() {
				s.putBack()
				c.settleErr = err
			}
		}
		if try {
			s.recordResult(err, now)
		}
	}
	s.complete()
}

// retryInNewSegment abandons the active file after a failed write or sync, and writes the commit to a new segment.
func (s *committer) retryInNewSegment(first error) error {
	s.abandon()
	err := s.tryWrite()
	if err == nil {
		return nil
	}
	s.abandonAfter(err)
	return errors.Join(first, err)
}

// writeRest writes the remainder of the commit after refuse, if there is an active file, and reports success.
func (s *committer) writeRest() bool {
	if s.active == nil {
		return false
	}
	err := s.tryWrite()
	s.abandonAfter(err)
	return err == nil
}

// failMessages marks the commit's messages as failed with err, so that they are not written.
func (c *commit) failMessages(err error) {
	c.bytes = recordHeader * len(c.drops)
	c.records, c.reused, c.sync = 0, 0, c.awaited
	for i := range c.batches {
		t := &c.batches[i]
		if t.last != 0 && t.err == nil {
			t.err = err
		}
		for k := range t.ops {
			t.ops[k].skip = true
		}
		c.bytes += pairsBytes(len(t.settles)) + pairsBytes(len(t.countUpdates))
	}
}

// putBack returns the commit's settlements, delivery counts and drops to their lists, for a retry.
func (s *committer) putBack() {
	c := &s.commit
	var list []*Queue
	for i := range c.batches {
		t := &c.batches[i]
		if len(t.settles) == 0 && len(t.countUpdates) == 0 {
			continue
		}
		t.q.mu.Lock()
		t.q.settles = append(append([]Range(nil), t.settles...), t.q.settles...)
		t.q.countUpdates = append(append([]Range(nil), t.countUpdates...), t.q.countUpdates...)
		if !t.q.dirty && !t.q.dropped {
			t.q.dirty = true
			list = append(list, t.q)
		}
		t.q.mu.Unlock()
	}
	s.mu.Lock()
	s.dirty = append(s.dirty, list...)
	s.drops = append(s.drops, c.drops...)
	s.mu.Unlock()
}

// abandonAfter abandons the active file if err is the error of a write or a sync. err may be nil.
func (s *committer) abandonAfter(err error) {
	if err != nil && !errors.Is(err, errNoRoom) {
		s.abandon()
	}
}

// abandon stops using the active file after an error. Its records up to file.end stay valid.
func (s *committer) abandon() {
	f := s.active
	if f == nil {
		return
	}
	f.giveUpSealing()
	f.off = f.end
	f.footer = footer{}
	s.retire()
}

// retire moves the active segment to the log's read-only segments.
func (s *committer) retire() {
	f := s.active
	s.active, s.unsynced = nil, false
	clear(s.bodies)
	s.mu.Lock()
	s.activeAt.Store(nil)
	f.active.Store(false)
	s.log = append(s.log, f)
	s.mu.Unlock()
	s.wakeCleaner()
}

// recordResult records the result of an attempt to write, and raises or clears the alarm.
func (s *committer) recordResult(err error, now time.Time) {
	s.failure = err
	if err != nil {
		s.probeAt = now.Add(s.opt.ProbeInterval)
	}
	s.alarm(AlarmFailed, err != nil, err)
}

// probe tests whether a failed disk can take a commit again. It runs when there is nothing to write.
func (s *committer) probe(now time.Time) {
	err := s.ensureRoom(min(s.opt.CommitMax, int(s.opt.SegmentSize/4)), s.settlementReserve())
	if err == nil {
		err = s.sync()
	}
	s.abandonAfter(err)
	s.recordResult(err, now)
}

// errNoRoom is wrapped by the errors that occur when no new segment can be allocated.
var errNoRoom = errors.New("store: no segment to write to")

// settlementReserve returns the bytes of a segment that only settlements may use, because they are needed to free a
// full disk.
func (s *Store) settlementReserve() int { return int(min(256<<10, s.opt.SegmentSize/16)) }

// ensureRoom ensures that the active segment has room for n plus reserve bytes, and starts a new segment if necessary.
func (s *committer) ensureRoom(n, reserve int) error {
	if s.active != nil && s.active.room() >= int64(n+reserve) {
		return nil
	}
	return s.nextSegment(n, reserve)
}

// nextSegment seals the active segment, if there is one, and starts a segment with room for n plus reserve bytes.
func (s *committer) nextSegment(n, reserve int) error {
	old := s.active
	f, err := s.nextFile(dataStart + int64(n+reserve) + int64(n)/8 + footerSlack)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoRoom, err)
	}
	if old != nil {
		s.counters.footers.Add(uint64(len(old.footer.b)))
		if old.seal() != nil {
			old.giveUpSealing() // recovery will scan the file; data that needed a sync is already synced
		}
		s.retire()
		f.footer.b, old.footer.b = old.footer.b[:0], nil
	}
	bounds := s.assignID(f, true)
	s.active = f
	if err := f.begin(kindSegment, bounds); err != nil {
		return err
	}
	s.wakeCleaner() // to replace the spare file
	return nil
}

// nextFile returns a spare or a new file of at least size bytes.
func (s *Store) nextFile(size int64) (*file, error) {
	size = max(size, s.opt.SegmentSize)
	if f := s.spare(size); f != nil {
		return f, nil
	}
	f, err := s.newFile(size)
	s.alarm(AlarmSpace, err != nil, err)
	return f, err
}

// spare removes and returns a spare file of at least size bytes, or nil if there is none. The file that was freed last
// is preferred: its pages are still in the page cache, and its blocks have been written before.
func (s *Store) spare(size int64) *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, f := range slices.Backward(s.spares) {
		if f.size >= size {
			s.spares = append(s.spares[:i], s.spares[i+1:]...)
			return f
		}
	}
	return nil
}

// tryWrite encodes the commit for the active segment, writes it, and syncs it if necessary.
func (s *committer) tryWrite() error {
	c := &s.commit
	reserve := 0
	if c.records > 0 {
		reserve = s.settlementReserve()
	}
	if s.active == nil || s.active.room() < int64(c.bytes+reserve) {
		if err := s.nextSegment(c.bytes+c.reused, reserve); err != nil {
			return err
		}
	}
	f := s.active
	if err := c.encode(f, &s.bodies); err != nil {
		return err
	}
	if c.sync {
		if err := s.sync(); err != nil {
			return err
		}
	} else if c.syncSoon && !s.unsynced {
		s.unsynced, s.syncAt = true, time.Now().Add(s.opt.FlushInterval)
	}
	s.counters.written.Add(uint64(f.off - f.end))
	f.end = f.off
	f.written.Store(f.end)
	s.counters.commits.Add(1)
	s.counters.messages.Add(uint64(c.records))
	return nil
}

// sync syncs the active segment.
func (s *committer) sync() error {
	s.slowSync.begin()
	begin := time.Now()
	err := s.active.f.Sync()
	took := time.Since(begin)
	s.slowSync.end()
	s.counters.syncs.Add(1)
	if s.opt.Synced != nil {
		s.opt.Synced(took)
	}
	if err != nil {
		return fmt.Errorf("sync %s: %w", s.active.name, err)
	}
	s.unsynced = false
	s.active.synced.Store(s.active.off)
	return nil
}

// lateSync syncs the data that was written without a sync. If that fails the file is abandoned; no message is waiting
// for the outcome.
func (s *committer) lateSync() {
	if err := s.sync(); err != nil {
		s.abandon()
		s.probe(time.Now())
	}
}

// A watchdog raises an alarm while a sync takes longer than a limit.
type watchdog struct {
	limit   time.Duration
	timer   *time.Timer
	running atomic.Bool
	alarm   func(on bool)
}

func (w *watchdog) begin() {
	w.running.Store(true)
	if w.timer == nil {
		w.timer = time.AfterFunc(w.limit, w.fire)
	} else {
		w.timer.Reset(w.limit)
	}
}

func (w *watchdog) end() {
	w.running.Store(false)
	w.timer.Stop()
	w.alarm(false) // even after a fast sync: the previous sync's timer may have fired late
}

// fire raises the alarm. The timer may fire after the sync has ended; then the alarm is cleared again.
func (w *watchdog) fire() {
	w.alarm(true)
	if !w.running.Load() {
		w.alarm(false)
	}
}

// finish syncs and seals the active segment when the store closes.
func (s *committer) finish() {
	if s.active == nil {
		return
	}
	if s.unsynced {
		if err := s.sync(); err != nil {
			s.failure = errors.Join(s.failure, err)
			s.abandon()
			return
		}
	}
	if err := s.active.seal(); err != nil {
		s.failure = errors.Join(s.failure, err)
	}
	s.retire()
}
