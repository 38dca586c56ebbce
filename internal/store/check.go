package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// This file checks the files of a running store. The process has the files open, and has their metadata in memory. So
// the store can still heal a deleted file or a damaged header, which would cost messages after the next start.
//
// A segment or an extent is healed in one way, whatever the fault: the cleaner copies the live messages to a new
// extent, and removes the file. The store thereby also stops using disk blocks that have failed once.

// A Fault is a file that a restart would not find as the store has written it.
type Fault struct {
	File   string
	Err    error
	Fresh  bool // no earlier call of CheckFiles has returned this fault
	Healed bool // the file is rewritten or no longer needed; no later call returns this fault
}

var (
	errDeleted   = errors.New("the file was deleted or replaced")
	errShortened = errors.New("the file was shortened")
	errHead      = errors.New("the head of the file is damaged")
)

// CheckFiles checks that each file still has its name and its size. It heals the other files, and waits until they are
// healed.
//
// With pace, CheckFiles also reads the manifest, the file headers and the footers from the disk, and the records of
// segments without a footer. pace gets a function for each file, and must call the function or return an error. Message
// records are left to Queue.Verify. A file that no longer lists all its live messages is healed only when these
// messages are rewritten or settled.
//
// The error comes from ctx or from pace. Calls must not overlap each other, or Close.
func (s *Store) CheckFiles(ctx context.Context, pace func(read func()) error) ([]Fault, error) {
	s.mu.Lock()
	files := slices.Concat(s.log, s.extents)
	if f := s.activeAt.Load(); f != nil && f.written.Load() > 0 { // otherwise its head may not be written yet
		files = append(files, f)
	}
	s.mu.Unlock()
	for _, f := range files {
		if !f.faulty.Load() {
			if err := s.checkFile(f, pace); err != nil {
				return nil, err
			}
		}
	}
	s.checkSpares()
	// Only checkManifest replaces the manifest's files, so they can be looked at without waiting for the cleaner.
	var err error
	misplaced := func(f machine.File) bool { return inPlace(f, manifestRoom) != nil }
	if pace != nil || slices.ContainsFunc(s.cleaner.manifest.files[:], misplaced) {
		err = s.onCleaner(ctx, func(s *cleaner) { s.checkManifest(pace != nil) })
	}
	if err == nil && len(s.faults) > 0 {
		err = s.heal(ctx, pace != nil)
	}
	if err != nil {
		return nil, err
	}
	return s.reportFaults(), nil
}

// A fault is a Fault that has not been returned as healed yet.
type fault struct {
	Fault
	file     *file // nil for a manifest
	reopened bool  // of a manifest: the next write heals it
}

// refersTo reports whether f is a part of the store that the manifest on disk may refer to. s.mu is held.
func (s *Store) refersTo(f *file) bool {
	return s.activeAt.Load() == f || slices.Contains(s.log, f) || slices.Contains(s.extents, f) ||
		slices.Contains(s.awaitingManifest, f)
}

// checkFile checks a segment or an extent, unless the cleaner has freed it meanwhile.
func (s *Store) checkFile(f *file, pace func(func()) error) (err error) {
	var found error
	check := func() {
		s.mu.Lock()
		// Only a file without live messages can be free, which saves searching the lists.
		held, active := f.count.Load() > 0 || s.refersTo(f), f.active.Load()
		if held {
			f.pins.Add(1)
		}
		s.mu.Unlock()
		if !held {
			return
		}
		defer s.unpin(f)
		found = inPlace(f.f, f.size)
		if found == nil && pace != nil {
			found = f.readMetadata(!active && f.sealed)
			if found != nil && active { // the committer may have sealed it during the read
				found = f.readMetadata(false)
			}
		}
		if found == errShortened {
			f.f.Allocate(f.size) // so that the lost records are damaged ones, which can be copied and rewritten
		}
		f.faulty.Store(found != nil)
	}
	if pace == nil {
		check()
	} else {
		err = pace(check)
	}
	if found != nil {
		s.faults = append(s.faults, fault{Fault: Fault{File: f.name, Err: found, Fresh: true}, file: f})
	}
	return err
}

// inPlace returns an error if f no longer has its name, or has less than size bytes. A failed system call does not
// count as a fault of the file.
func inPlace(f machine.File, size int64) error {
	if named, ok := f.(machine.NamedFile); ok && named.Unlinked() {
		return errDeleted
	}
	if n, err := f.Size(); err == nil && n < size {
		return errShortened
	}
	return nil
}

// checkHead returns the second copy of f's head, or an error if one of the copies is damaged on the disk.
func (f *file) checkHead() (h fileHead, err error) {
	b := make([]byte, dataStart)
	if n, err := (direct{f.f}).ReadAt(b, 0); n < len(b) {
		return h, fmt.Errorf("%w: %w", errHead, err)
	}
	for block := range slices.Chunk(b, blockSize) {
		if !h.parse(block) || h.id != f.id || h.salt != f.salt {
			return h, errHead
		}
	}
	return h, nil
}

// readMetadata reads what recovery would read of f, and returns an error if some of it is damaged.
func (f *file) readMetadata(sealed bool) error {
	h, err := f.checkHead()
	if err != nil {
		return err
	}
	disk := direct{f.f}
	if sealed {
		_, err := readFooter(disk, &h)
		return err
	}
	sc := scanner{f: disk, limit: f.written.Load()}
	for off := int64(dataStart); off < sc.limit; {
		var h header
		if !h.parse(sc.view(off, recordHeader), f.salt) {
			return cmp.Or(sc.err, ErrDamaged)
		}
		if h.typ&typeMask != typeBody { // Queue.Verify checks a body along with its messages
			rec := sc.view(off, h.size())
			if len(rec) < h.size() || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC {
				return cmp.Or(sc.err, ErrDamaged)
			}
		}
		off += int64(padded(h.size()))
	}
	return nil
}

// checkSpares gives up the spare files that are not in place, before they get messages.
func (s *Store) checkSpares() {
	s.mu.Lock()
	spares := slices.Clone(s.spares)
	s.mu.Unlock()
	for _, f := range spares {
		if inPlace(f.f, f.size) == nil {
			continue
		}
		s.fs.MkdirAll(s.dir) // if this fails, so does the next new file
		s.mu.Lock()
		if i := slices.Index(s.spares, f); i >= 0 { // otherwise the next check finds it in the log
			f.faulty.Store(true)
			s.spares, s.obsolete = slices.Delete(s.spares, i, i+1), append(s.obsolete, f)
		}
		s.mu.Unlock()
		s.wakeCleaner()
	}
}

// checkManifest checks both files of the manifest, and makes the cleaner rewrite a faulty file. Only the cleaner calls
// it.
func (s *cleaner) checkManifest(contents bool) {
	mf := &s.manifest
	s.mu.Lock()
	contents = contents && !s.manifestStale && mf.gen > 0 // otherwise the files need not have the newest manifest
	s.mu.Unlock()
	for i, name := range manifestNames {
		name = s.dir + "/" + name
		found := inPlace(mf.files[i], manifestRoom)
		if found == nil && contents {
			var gen uint64
			gen, found = readManifest(mf.files[i])
			if found == nil && gen != mf.gen {
				found = errManifest
			}
		}
		at := slices.IndexFunc(s.faults, func(f fault) bool { return f.File == name })
		if found == nil && (at < 0 || s.faults[at].reopened) {
			continue
		}
		if at < 0 {
			at, s.faults = len(s.faults), append(s.faults, fault{Fault: Fault{File: name, Err: found, Fresh: true}})
		}
		s.faults[at].reopened = s.reopenManifest(i, name) == nil
	}
}

// readManifest returns the generation of the manifest that f has on disk, or an error if f has no valid manifest.
func readManifest(f machine.File) (gen uint64, err error) {
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	b := make([]byte, size)
	if n, err := (direct{f}).ReadAt(b, 0); n < len(b) {
		return 0, fmt.Errorf("%w: %w", errManifest, err)
	}
	var m manifest
	err = m.decode(b)
	return m.gen, err
}

// reopenManifest opens or creates a file of the manifest again, for the next write. After a failure the old file stays
// in use, and the next check tries again.
func (s *cleaner) reopenManifest(i int, name string) error {
	mf := &s.manifest
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return err
	}
	f, err := s.fs.Open(name)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Allocate(mf.room), s.fs.SyncDir(s.dir)); err != nil {
		return errors.Join(err, f.Close())
	}
	mf.files[i].Close()
	mf.files[i], mf.first = f, i // the intact file is overwritten last
	s.mu.Lock()
	s.manifestStale = true
	s.mu.Unlock()
	return nil
}

// heal makes the committer seal a faulty active segment, and waits for the cleaner to remove the faulty files. If again
// is set, the cleaner also retries the files that it could not copy before.
func (s *Store) heal(ctx context.Context, again bool) error {
	if err := s.sealIfFaulty(ctx); err != nil {
		return err
	}
	err := s.onCleaner(ctx, func(s *cleaner) {
		for _, f := range s.faults {
			if f.file != nil && (again || f.Fresh) {
				f.file.stuck = false
				s.fs.MkdirAll(s.dir) // if this fails, so does the copy
			}
		}
	})
	if err != nil {
		return err
	}
	return s.onCleaner(ctx, func(*cleaner) {}) // the cleaner does its work between two calls
}

// sealIfFaulty waits until the committer has left a faulty active segment.
func (s *Store) sealIfFaulty(ctx context.Context) error {
	s.sealing <- struct{}{}
	defer func() { <-s.sealing }()
	if f := s.activeAt.Load(); f == nil || !f.faulty.Load() {
		return nil
	}
	left := make(chan struct{})
	s.sealRequest.Store(&left)
	s.wakeCommitter()
	select {
	case <-left:
		return nil
	case <-s.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sealFaulty seals the active segment if sealIfFaulty has asked for that. The next commit starts a new segment.
func (s *committer) sealFaulty() {
	if s.sealRequest.Load() == nil {
		return
	}
	defer close(*s.sealRequest.Swap(nil))
	switch f := s.active; {
	case f == nil || !f.faulty.Load():
	case f.seal() != nil:
		s.abandon()
	default:
		f.footer = footer{}
		s.retire()
	}
}

// onCleaner makes the cleaner call f between two rounds of its work, and waits until f has returned.
func (s *Store) onCleaner(ctx context.Context, f func(*cleaner)) error {
	done := make(chan struct{})
	select {
	case s.checks <- func(c *cleaner) { f(c); close(done) }:
		<-done
		return nil
	case <-s.stop:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reportFaults returns all faults, and forgets the healed faults.
func (s *Store) reportFaults() (out []Fault) {
	kept := s.faults[:0]
	for _, f := range s.faults {
		s.mu.Lock()
		f.Healed = f.reopened && !s.manifestStale || f.file != nil && !s.refersTo(f.file)
		s.mu.Unlock()
		out = append(out, f.Fault)
		if !f.Healed {
			f.Fresh = false
			kept = append(kept, f)
		}
	}
	s.faults = kept
	return out
}

// anyFaulty reports whether a check has found a fault in one of the files.
func anyFaulty(files []*file) bool {
	return slices.ContainsFunc(files, func(f *file) bool { return f.faulty.Load() })
}

// stuckRetry is the time between two attempts to copy a faulty file.
const stuckRetry = time.Minute

// retryStuck lets the cleaner try the faulty files again from time to time, because an error of the disk may pass.
func (s *cleaner) retryStuck(extents []*file) {
	for _, f := range extents {
		switch {
		case !f.stuck || !f.faulty.Load():
		case f.retryAt.After(time.Now()):
			s.cleanAt = earlier(s.cleanAt, f.retryAt)
		default:
			f.stuck = false
		}
	}
}

// copyFaultyExtent copies the live messages of a faulty extent to a new one. The next round takes the next faulty
// extent.
func (s *cleaner) copyFaultyExtent(p *plan, unthrottled bool) error {
	s.retryStuck(p.extents)
	i := slices.IndexFunc(p.extents, func(f *file) bool { return f.faulty.Load() && !f.stuck })
	if i < 0 {
		return nil
	}
	f := p.extents[i]
	created, err := s.copyLive([]*file{f}, unthrottled)
	f.retryAt = time.Now().Add(stuckRetry)
	if err != nil && !errors.Is(err, errUnreadable) {
		return err
	}
	if !f.stuck {
		p.extents, p.obsolete = slices.Delete(p.extents, i, i+1), append(p.obsolete, f)
	}
	if created != nil {
		p.created, p.extents = append(p.created, created), append(p.extents, created)
	}
	p.changed = true
	return nil
}
