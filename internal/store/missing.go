package store

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// This file tracks which data the store should have. An absent number usually means a settled message, so a lost record
// or file would otherwise look like an acknowledgement.
//
// The manifest lists all files with their synced ends, and the latest record of each queue. A queue's numbers rise in
// the order of the log. So a fault can only have taken the messages between the queue's last record before the fault
// and the queue's first record after the fault.

// Missing returns the numbers of the messages that faults of the disk may have taken from the queue, in order. Some of
// these messages may have been settled, or never written. A number stays missing until it is settled, also across
// restarts. A missing number is not live, and not higher than Last.
func (q *Queue) Missing() []Range {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.recovered == nil {
		return nil
	}
	return slices.Collect(q.recovered.missing.runs())
}

// Unreadable returns the numbers of the live messages whose records recovery has found damaged, in order. Only the
// first call returns them. Recovery reads few records, so Read may find more damage.
func (q *Queue) Unreadable() (seqs []uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.recovered; f != nil {
		seqs, f.unreadable = f.unreadable, nil
	}
	slices.Sort(seqs)
	return slices.DeleteFunc(slices.Compact(seqs), func(seq uint64) bool { return q.index.fileOf(seq) == nil })
}

// addMissing adds to the missing numbers. Only recovery calls it.
func (q *Queue) addMissing(r Range) {
	at := q.ensureRecovered()
	at.missing = at.missing.with(r)
}

// settleMissing removes [from, to] from the missing numbers, and reports whether there was any. q.recovered is not nil.
func (q *Queue) settleMissing(from, to uint64) (some bool) {
	if f := q.recovered; len(f.missing) > 0 {
		f.missing = f.missing.without(from, to, func(Range) { some = true })
	}
	return some
}

// A syncedRecord is the latest message record of a queue that is known to be synced.
type syncedRecord struct {
	seq  uint64
	file uint64 // id of the record's segment; 0 if the segment has left the log
}

// A queueState is the manifest's entry for a queue.
type queueState struct {
	id         uint64
	lastSynced syncedRecord
	keepsLast  bool
	missing    rangeSet
}

func (st *queueState) append(b []byte) []byte {
	length := uint64(len(st.missing)) << 1
	if st.keepsLast {
		length |= 1
	}
	b = amqp.AppendUvarints(b, st.id, st.lastSynced.seq, st.lastSynced.file, length)
	return append(b, st.missing...)
}

func decodeQueue(c *amqp.Cursor) queueState {
	st := queueState{id: c.Uvarint(), lastSynced: syncedRecord{c.Uvarint(), c.Uvarint()}}
	length := c.Uvarint()
	st.keepsLast, st.missing = length&1 != 0, c.Take(length>>1)
	c.Bad = c.Bad || !st.missing.valid()
	return st
}

// track adds q to the tracked queues. The caller has set q.tracked.
func (s *Store) track(q *Queue) {
	s.mu.Lock()
	s.tracked = append(s.tracked, q)
	s.mu.Unlock()
}

// describeQueues returns the states and gaps of the tracked queues, for a manifest with the given start of the log. It
// stops tracking the queues that the manifest need not describe.
func (s *Store) describeQueues(logStart uint64) (states []queueState, gaps []gapState) {
	s.mu.Lock()
	tracked := s.tracked
	s.tracked = nil
	s.mu.Unlock()
	tracked = slices.DeleteFunc(tracked, func(q *Queue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		st := queueState{id: q.id, lastSynced: q.lastSynced, keepsLast: q.keepsLast}
		if q.recovered != nil {
			st.missing = q.recovered.missing // never changed in place
		}
		if st.lastSynced.file < logStart {
			st.lastSynced.file = 0
		}
		q.tracked = !q.dropped && (st.keepsLast || st.lastSynced.file != 0 || len(st.missing) > 0 || q.hasGap())
		if q.tracked && q.hasGap() {
			gaps = append(gaps, gapState{q.id, q.recovered.gap.before})
		}
		if q.tracked && (st.lastSynced.seq > 0 || len(st.missing) > 0) {
			states = append(states, st)
		}
		return !q.tracked
	})
	s.mu.Lock()
	s.tracked = append(tracked, s.tracked...)
	s.mu.Unlock()
	return states, gaps
}

// checkpointEvery is the longest time for which the manifest lags behind the synced end of a busy log.
const checkpointEvery = 10 * time.Second

// checkpoint makes the cleaner write the manifest if the log has a new segment, has become idle, or has grown for a
// while. Otherwise nothing would prove that the last commit was synced, or that the last segment existed. A busy
// committer calls checkpoint once in releaseEvery.
func (s *committer) checkpoint(now time.Time) {
	f := s.active
	if f == nil {
		return
	}
	at := fileEnd{f.id, uint64(f.synced.Load())}
	due := at.id != s.checkpointed.id || len(s.writing) == 0 || now.Sub(s.checkpointedAt) >= checkpointEvery
	if due && at.end > 0 && at != s.checkpointed {
		s.checkpointed, s.checkpointedAt = at, now
		s.checkpointDue.Store(true)
		s.wakeCleaner()
	}
}

// SetClosedBy sets a value that a successful Close records. The next Open reports the value as ClosedBy if all files
// are as Close has left them. With a value that identifies the process, the caller can tell the latest state of the
// store from an earlier state.
func (s *Store) SetClosedBy(value uint64) {
	s.mu.Lock()
	s.nextClosedBy = value
	s.mu.Unlock()
}

// lastCheckpoint writes the manifest when all goroutines have ended. It returns the error of the last write.
func (s *Store) lastCheckpoint() error {
	s.mu.Lock()
	if s.committer.failure == nil && s.nextClosedBy != 0 {
		s.closedBy = s.nextClosedBy
	}
	last := plan{log: s.log, extents: s.extents}
	s.mu.Unlock()
	return errors.Join(s.committer.failure, s.cleaner.writeManifest(&last))
}

// findAbsent works out which files should exist and how far they were synced, and reports the absent files.
func (r *recovery) findAbsent() {
	m := &r.manifest
	for _, f := range m.files {
		r.synced[f.id] = int64(f.end)
	}
	for _, x := range m.extents {
		r.synced[x.id] = max(r.synced[x.id], dataStart)
	}
	for _, h := range r.heads {
		if h.id > m.checked && h.prev.id >= max(m.logStart, 1) && m.gen > 0 {
			r.synced[h.prev.id] = max(r.synced[h.prev.id], int64(h.prev.end))
		}
	}
	there := make(map[uint64]bool, len(r.heads))
	for _, h := range r.heads {
		there[h.id] = true
	}
	for id := range r.synced {
		if !there[id] {
			r.absent = append(r.absent, id)
		}
		r.s.lastID = max(r.s.lastID, id)
	}
	slices.Sort(r.absent)
	for _, id := range r.absent {
		err := fmt.Errorf("%w: the file with id %d is gone, outdated or without a valid header", ErrMissing, id)
		r.reportFile(r.s.dir, r.synced[id], err)
	}
}

// anyLinked reports whether a file was written by a version that makes the manifest before the first segment.
func (r *recovery) anyLinked() bool {
	return slices.ContainsFunc(r.all, func(f *file) bool { return r.heads[f] != nil && r.heads[f].linked })
}

// outdated reports whether the manifest may be older than the files. The messages of absent files may then be in
// extents that the manifest does not list.
func (r *recovery) outdated() bool {
	return len(r.absent) > 0 && slices.ContainsFunc(r.all, func(f *file) bool {
		return f.kind == kindExtent && f.id > r.manifest.lastID && r.heads[f].end != 0
	})
}

// isNewFault reports whether e is a hole from a fault that the manifest does not account for. d is as in read.
func (r *recovery) isNewFault(f *file, e *entry, d *damage) bool {
	return e.fault && (d != nil || !r.accounted[holeOf(f, e)])
}

func holeOf(f *file, e *entry) hole { return hole{f.id, uint64(e.off), uint64(e.size)} }

// restoreQueues applies the manifest's states of queues, between the extents and the log. Extents have no order, so
// after a fault among them every number that is not live may be missing.
func (r *recovery) restoreQueues() {
	for _, st := range r.manifest.queues {
		q := r.s.queueLocked(st.id)
		q.keepsLast = st.keepsLast
		if st.lastSynced.file == 0 {
			q.last, q.lastSynced = max(q.last, st.lastSynced.seq), st.lastSynced
		}
		if len(st.missing) > 0 {
			q.ensureRecovered().missing = slices.Clone(st.missing)
		}
	}
	if r.report.ManifestLost { // its gaps may have been closed since; their numbers become missing below
		r.manifest.gaps = nil
	}
	for _, g := range r.manifest.gaps {
		r.s.queueLocked(g.queue).ensureRecovered().gap = gap{known: true, before: g.before, file: r.manifest.checked}
	}
	isExtent := func(id uint64) bool {
		return slices.ContainsFunc(r.manifest.extents, func(x extentState) bool { return x.id == id })
	}
	if r.report.ManifestLost || slices.ContainsFunc(r.absent, isExtent) {
		r.faults++
	}
	r.absent = slices.DeleteFunc(r.absent, isExtent)
	if r.faults == 0 {
		return
	}
	for _, q := range r.s.queues {
		if q.last > 0 {
			q.addMissing(Range{From: 1, To: q.last})
		}
	}
}

// passAbsent passes over the absent segments before the segment with an id.
func (r *recovery) passAbsent(id uint64) {
	for len(r.absent) > 0 && r.absent[0] < id {
		r.absent = r.absent[1:]
		r.faults++
	}
}

// checkLastSynced finds the messages that are missing after the last record of each queue.
func (r *recovery) checkLastSynced() {
	for _, st := range r.manifest.queues {
		if q := r.s.queues[st.id]; q != nil && st.lastSynced.seq > q.last {
			q.addMissing(Range{From: q.last + 1, To: st.lastSynced.seq})
			q.last = st.lastSynced.seq
		}
	}
}

// finishQueue ends the recovery of q: it reports the missing messages, and tracks q if necessary.
func (r *recovery) finishQueue(q *Queue) {
	missing := 0
	if at := q.recovered; at != nil && len(at.missing) > 0 {
		if at.forked {
			q.addMissing(Range{From: q.last + 1, To: q.last + 1})
		}
		at.missing = q.notLive(at.missing)
		for m := range at.missing.runs() {
			missing += int(m.To - m.From + 1)
			q.last = max(q.last, m.To)
		}
	}
	if missing > 0 {
		d := Damage{Queue: q.id, Known: true, Messages: missing, Inexact: true, File: r.s.dir, Err: ErrMissing}
		r.report.Damaged = append(r.report.Damaged, d)
	}
	if q.lastSynced.seq < q.last && q.lastSynced.file == 0 {
		q.lastSynced.seq = q.last
	}
	if at := q.recovered; q.hasGap() { // the records that follow the gap may be in an extent by now
		for _, t := range at.timed {
			if i, listed := slices.BinarySearch(at.torn, t.Seq); t.Seq > at.gap.before && !listed {
				at.torn = slices.Insert(at.torn, i, t.Seq)
			}
		}
	}
	q.tracked = q.keepsLast || q.lastSynced.file != 0 || missing > 0 || q.hasGap()
	if q.tracked {
		r.s.tracked = append(r.s.tracked, q)
	}
}

// notLive returns the numbers in ns that are not live.
func (q *Queue) notLive(ns rangeSet) rangeSet {
	var out runBuilder
	for r := range ns.runs() {
		next := r.From
		absentUpTo := func(last uint64) {
			if next <= last {
				out.next(next, true)
				out.next(last, true)
				out.end()
			}
		}
		q.each(r.From, func(live Range) bool {
			if live.From > r.To {
				return false
			}
			absentUpTo(live.From - 1)
			next = live.To + 1
			return true
		})
		absentUpTo(r.To)
	}
	return out.end()
}

// reportFile reports a fault whose bytes may belong to any queue.
func (r *recovery) reportFile(name string, bytes int64, err error) {
	r.report.Damaged = append(r.report.Damaged, Damage{File: name, Bytes: bytes, Err: err})
}

// reportDamage reports a damaged part of f. Consecutive parts of one queue share a report.
func (r *recovery) reportDamage(f *file, d *damage) {
	x := Damage{Queue: d.header.queue, Known: d.isRecord(), Bytes: d.size, File: f.name, Err: ErrDamaged}
	if d.unread {
		x.Err = ErrIO
	}
	if d.indexable() && !r.dropped[x.Queue] { // finishQueue reports the other messages
		x.Messages = 1
		if at := r.s.queueLocked(x.Queue).ensureRecovered(); !d.unread {
			at.unreadable = append(at.unreadable, d.header.seq)
		}
	}
	ds := r.report.Damaged
	if n := len(ds); n > 0 && ds[n-1].Queue == x.Queue && ds[n-1].Known == x.Known && ds[n-1].File == x.File {
		ds[n-1].Messages += x.Messages
		ds[n-1].Bytes += x.Bytes
		return
	}
	r.report.Damaged = append(ds, x)
}
