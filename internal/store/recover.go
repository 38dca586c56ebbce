package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

// A Report describes the result of recovery by Open.
type Report struct {
	Queues   int
	Messages int   // live messages
	Bytes    int64 // sum of Queue.Bytes
	Torn     int   // damaged parts after the last known sync: writes that a crash cut short
	// ManifestLost reports that both manifests are damaged, gone or outdated. Messages that were settled long ago may
	// reappear.
	ManifestLost bool
	Damaged      []Damage
	New          bool // there was no store in dir
	// ClosedBy is the value of the last SetClosedBy that a successful Close followed, or 0 if anything was found
	// missing or damaged since.
	ClosedBy uint64
	Took     time.Duration
}

// Damage describes a fault of the disk: either the fault in a file, or its effect on one queue.
type Damage struct {
	Queue    uint64
	Known    bool  // Queue and Messages are valid; otherwise the lost Bytes may belong to any queue
	Messages int   // unreadable or missing messages; lost settlements are not counted, and their messages reappear
	Inexact  bool  // Messages is an upper bound: see Queue.Missing
	Bytes    int64 // bytes of the file that fail their checksum, or are gone
	File     string
	Err      error
}

// ErrMissing is wrapped by Damage.Err if data that had been synced is gone.
var ErrMissing = errors.New("data is missing")

// Open opens the store in dir, or creates an empty store. Damaged records are not an error: the report lists the
// losses. An error means that the disk cannot be read or written.
func Open(fs machine.FS, dir string, opt Options) (*Store, *Report, error) {
	begin := time.Now()
	r := newRecovery(fs, dir, opt)
	s := r.s
	err := r.load()
	if err == nil {
		err = r.save()
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open the message log: %w", err), r.close())
	}
	s.dropped = r.dropped
	r.report.Took = time.Since(begin)
	s.workers.Add(1 + s.opt.Readers)
	go s.committer.run() // ends when the store closes
	go s.cleaner.run()   // likewise
	for range s.opt.Readers {
		go s.runReader() // likewise
	}
	return s, r.report, nil
}

// newRecovery returns the recovery of a store that has no files and no goroutines yet.
func newRecovery(fs machine.FS, dir string, opt Options) *recovery {
	s := &Store{
		fs: fs, dir: dir, opt: opt.withDefaults(), opened: time.Now(), queues: map[uint64]*Queue{},
		wake: make(chan struct{}, 1), cleanerWake: make(chan struct{}, 1),
		done: make(chan struct{}), stop: make(chan struct{}), checks: make(chan func(*cleaner)),
		sealing: make(chan struct{}, 1),
	}
	s.pendingMax.Store(s.opt.PendingMax)
	s.reads.wake.L, s.stalled.of = &s.reads.mu, map[*Queue]int{}
	s.scratch = scratch{fs: fs, name: dir + "/scratch"}
	s.committer.Store, s.committer.commit.s, s.cleaner.Store = s, &s.committer, s
	s.committer.slowSync = watchdog{limit: s.opt.SlowSync, alarm: func(on bool) { s.alarm(AlarmSlow, on, nil) }}
	return &recovery{
		s: s, report: &Report{}, bounds: map[uint64]uint64{}, synced: map[uint64]int64{}, dropped: map[uint64]bool{},
		scans: map[*file][]damage{}, passed: map[*Queue]int{}, accounted: map[hole]bool{},
	}
}

// recovery rebuilds the index from the files. It relies on the order in which commits are written:
//
//   - Extents are read first. The manifest lists their live messages.
//   - Then the log is replayed, oldest segment first. A message is live from its record to its settlement. The log is
//     freed only from its oldest end, so a settlement cannot be gone while its message is still there.
//   - Of a sealed segment only the footer is read. Any other segment is read record by record; the salt distinguishes
//     its records from those of an earlier use of the file.
//   - The manifest, the next segment's header and later records each say how far a segment was synced. Damage after
//     that offset is a write that a crash cut short, and no sync has confirmed it. Damage before the offset is a fault
//     of the disk, and so is a file that is gone or ends too early. A fault is reported, and the queues remember the
//     numbers that it may have hit: see Queue.Missing.
//   - Scanned data may exist only in the page cache, so it is written again and synced before it counts as stored.
type recovery struct {
	s        *Store
	report   *Report
	manifest manifest
	heads    map[*file]*fileHead
	bounds   map[uint64]uint64 // by file id: the end of an abandoned segment's records
	synced   map[uint64]int64  // by file id: how far the file is known to have been synced
	absent   []uint64          // ids of the files that should be there and are not, ascending
	dropped  map[uint64]bool
	all      []*file
	scans    map[*file][]damage // files that were scanned; their footers are in memory until they are sealed

	unsynced []fileTail // their data may be in the page cache only

	manifestFound bool // see manifestFiles.open

	accounted map[hole]bool // the holes that the manifest lists

	faults int            // faults so far in the replay that may have hit any queue
	passed map[*Queue]int // value of faults at each queue's latest message

	pageErr error // the first failed read of a page: the index is incomplete, so the start fails
}

// A fileTail is the records of a file from an offset on.
type fileTail struct {
	f    *file
	from int64
}

// load reads the files, builds the indexes and fills the report. It changes no data in the files.
func (r *recovery) load() error {
	s := r.s
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return err
	}
	m, found, damaged, err := s.cleaner.manifest.open(s.fs, s.dir)
	if err != nil {
		return err
	}
	r.manifest, r.manifestFound = m, found
	for _, h := range m.holes {
		r.accounted[h] = true
	}
	s.lastID = m.lastID
	if err := r.openFiles(); err != nil {
		return err
	}
	r.report.New = !found && !damaged && len(r.all) == 0
	r.findAbsent()
	r.report.ManifestLost = !found && (damaged || r.anyLinked()) || r.outdated()
	if err := r.classifyFiles(); err != nil {
		return err
	}
	if err := r.index(); err != nil {
		return err
	}
	if r.pageErr != nil {
		return r.pageErr
	}
	for _, q := range s.queues {
		s.spill(q, true)
		r.report.Messages += q.index.count
		r.report.Bytes += q.index.bytes + q.index.shared
		r.finishQueue(q)
	}
	r.report.Queues = len(s.queues)
	return nil
}

// save writes the results of load: the unsynced records, the manifest, and the footers of the scanned files.
func (r *recovery) save() error {
	s, m := r.s, &r.manifest
	for _, t := range r.unsynced {
		if !slices.Contains(s.log, t.f) { // an extent is synced before it replaces anything
			t.from = t.f.end
		}
		if err := t.persist(); err != nil {
			return err
		}
	}
	s.checked = s.lastID
	faulty := r.report.ManifestLost || len(r.report.Damaged) > 0
	if !faulty {
		s.closedBy, r.report.ClosedBy = m.closedBy, m.closedBy
	}
	// The manifest comes before the footers: once a file has a new footer, no later recovery finds its faults anew.
	if faulty || !r.manifestFound {
		if err := s.cleaner.writeManifest(&plan{log: s.log, extents: s.extents}); err != nil {
			return err
		}
	} else {
		s.manifestStale = !s.cleaner.manifest.alike || len(r.scans) > 0 || len(m.files) < len(s.log)+len(s.extents)
	}
	for f := range r.scans {
		f.broken = f.seal() != nil || f.broken
		f.footer = footer{}
	}
	return nil
}

// persist writes the tail again, and syncs it. A sync alone is not enough: after an earlier process's sync has failed,
// the kernel still has the data, but no longer writes it. A block that fails each read is not in the page cache.
func (t fileTail) persist() error {
	f, block := t.f.f, make([]byte, blockSize)
	for off := t.from; off < t.f.end; off += blockSize - off%blockSize {
		b := block[:min(blockSize-off%blockSize, t.f.end-off)]
		n := 0
		for try := 0; try < 3 && n < len(b); try++ {
			n, _ = f.ReadAt(b, off)
		}
		if n < len(b) {
			continue
		}
		if _, err := f.WriteAt(b, off); err != nil {
			return fmt.Errorf("write %s: %w", t.f.name, err)
		}
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", t.f.name, err)
	}
	return nil
}

// openFiles opens all files, and reads their heads.
func (r *recovery) openFiles() error {
	s := r.s
	names, err := s.fs.List(s.dir)
	if err != nil {
		return err
	}
	r.heads = map[*file]*fileHead{}
	for _, base := range names {
		stem, ok := strings.CutSuffix(base, fileSuffix)
		if !ok {
			continue
		}
		n := 0
		if _, err := fmt.Sscanf(stem, "%08d", &n); err != nil {
			continue
		}
		s.lastName = max(s.lastName, n)
		f := &file{name: s.dir + "/" + base}
		f.f, err = s.fs.Open(f.name)
		if err != nil {
			return err
		}
		r.all = append(r.all, f)
		f.size, err = f.f.Size()
		if err != nil {
			return err
		}
		h, ok, err := readHead(f.f)
		if err != nil && f.size >= dataStart {
			return fmt.Errorf("read %s: %w", f.name, err)
		}
		if ok {
			f.id, f.salt, f.kind, f.bounds, f.prev = h.id, h.salt, h.kind, h.bounds, h.prev
			r.heads[f] = &h
			s.lastID = max(s.lastID, h.id)
		}
	}
	slices.SortStableFunc(r.all, func(a, b *file) int { return cmp.Compare(a.id, b.id) })
	return nil
}

// classifyFiles classifies each file as an extent, a segment of the log, or obsolete.
func (r *recovery) classifyFiles() error {
	s := r.s
	for _, f := range r.all {
		h := r.heads[f]
		if h == nil {
			if err := r.classifyHeaderless(f); err != nil {
				return err
			}
			continue
		}
		i := slices.IndexFunc(r.manifest.extents, func(x extentState) bool { return x.id == h.id })
		switch {
		case r.report.ManifestLost && (h.kind == kindSegment || h.end != 0):
			// A segment may have become an extent, and be older than other extents. So none can be replayed.
			s.extents = append(s.extents, f)
		case i >= 0:
			f.state = r.manifest.extents[i]
			s.extents = append(s.extents, f)
		case h.kind == kindSegment && h.id >= r.manifest.logStart:
			s.log = append(s.log, f)
		default:
			s.obsolete = append(s.obsolete, f)
			continue
		}
		for _, b := range h.bounds {
			r.bounds[b.id] = b.end
		}
	}
	return nil
}

// classifyHeaderless classifies a file without a valid header. A file that may hold messages is reported and left
// untouched.
func (r *recovery) classifyHeaderless(f *file) error {
	size := int64(dataStart)
	if len(r.absent) > 0 {
		size += blockSize // an absent file with a zeroed header must not pass for a torn first write
	}
	b := make([]byte, min(size, f.size))
	if n, err := f.f.ReadAt(b, 0); n < len(b) {
		return fmt.Errorf("read %s: %w", f.name, err)
	}
	switch {
	case allZero(b):
	case len(r.absent) == 0 && r.manifestFound: // no file is missed, so a crash has torn the first write to this one
		r.report.Torn++
	default:
		r.reportFile(f.name, f.size, errors.New("no valid file header"))
		return nil
	}
	r.s.obsolete = append(r.s.obsolete, f)
	return nil
}

// index builds the indexes from the extents and the log.
func (r *recovery) index() error {
	s := r.s
	for _, f := range s.extents {
		if err := r.extent(f); err != nil {
			return err
		}
	}
	for _, q := range s.queues {
		r.sortIndex(q)
	}
	r.restoreQueues()
	replayed := s.log
	if r.report.ManifestLost {
		replayed = s.extents // for their settlements
	}
	for _, f := range replayed {
		r.passAbsent(f.id)
		if err := r.segment(f); err != nil {
			return err
		}
	}
	r.passAbsent(math.MaxUint64)
	r.checkLastSynced()
	return nil
}

// read calls yield for each entry of f, from the footer if f has a footer. For a hole that this recovery has found,
// yield also gets the damaged part. For other entries the second argument is nil.
func (r *recovery) read(f *file, yield func(*entry, *damage)) error {
	b, err := r.footer(f)
	if err != nil {
		return err
	}
	damaged := r.scans[f]
	f.holes = nil // a file may be read twice
	f.bodies.Store(0)
	return eachFooter(b, dataStart, func(e *entry) {
		if e.typ == typeBody { // it belongs to no queue
			f.bodies.Add(int64(padded(int(e.size))))
			return
		}
		if e.typ == typeHole && e.fault {
			f.holes = append(f.holes, holeOf(f, e))
		}
		if e.hides && !slices.Contains(f.hidden, holeOf(f, e)) {
			f.hidden = append(f.hidden, holeOf(f, e))
			f.count.Add(1)
			r.s.hidden.Add(1)
			f.failsReads.Store(true)
		}
		for e.typ == typeHole && len(damaged) > 0 {
			d := &damaged[0]
			damaged = damaged[1:]
			if d.off == int64(e.off) {
				yield(e, d)
				return
			}
		}
		yield(e, nil)
	})
}

// footer reads the footer of f, or builds a footer from the records.
func (r *recovery) footer(f *file) ([]byte, error) {
	if _, scanned := r.scans[f]; scanned {
		return f.footer.b, nil
	}
	h := r.heads[f]
	b, err := readFooter(f.f, h)
	if err == nil && int64(h.end) >= r.synced[f.id] {
		f.end, f.sealed = int64(h.end), true
		f.sealedHead.Store(h)
		if synced := r.synced[f.id]; f.end > synced {
			r.unsynced = append(r.unsynced, fileTail{f, synced})
		}
	} else {
		b, err = r.scan(f)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", f.name, err)
		}
	}
	f.off = f.end
	f.written.Store(f.end)
	f.synced.Store(f.end)
	return b, nil
}

// scan reads the records of f, reports their damage, and returns their footer. It passes over blocks that fail each
// time. It fails if errors come and go, or if the disk reads nothing: a later start can do better.
func (r *recovery) scan(f *file) ([]byte, error) {
	if _, err := f.checkHead(); err != nil { // probably torn by the crash: the cleaner replaces the file
		f.faulty.Store(true)
	}
	h := r.heads[f]
	sc := scanner{f: f.f, salt: f.salt, limit: f.size, synced: r.synced[f.id]}
	if end := cmp.Or(r.bounds[f.id], h.end); end != 0 {
		sc.limit = min(sc.limit, max(int64(end), sc.synced))
	}
	sc.run(f.footer.add)
	if len(sc.damaged) > 0 { // only now is it known how far the file was synced
		if !h.linked {
			sc.synced = max(sc.synced, sc.end-r.s.tornWindow())
		}
		f.footer = footer{}
		sc.run(f.footer.add)
	}
	if sc.err != nil {
		readable := func(block int64) bool { n, _ := f.f.ReadAt(make([]byte, 1), block); return n > 0 }
		if _, ok, _ := readHead(direct{f.f}); !ok || slices.ContainsFunc(slices.Repeat(sc.bad, 3), readable) {
			return nil, sc.err
		}
		f.failsReads.Store(true)
	}
	for _, d := range sc.damaged {
		if d.fault {
			r.reportDamage(f, &d)
		} else {
			r.report.Torn++
		}
	}
	f.end, f.size = sc.end, max(f.size, sc.end)
	r.scans[f], r.unsynced = sc.damaged, append(r.unsynced, fileTail{f, sc.synced})
	return f.footer.b, nil
}

// close closes the files that Open has opened, after an error.
func (r *recovery) close() error {
	errs := []error{r.s.cleaner.manifest.close()}
	for _, f := range r.all {
		if f.f != nil {
			errs = append(errs, f.f.Close())
		}
	}
	return errors.Join(errs...)
}
