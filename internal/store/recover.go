package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// A Report describes the result of recovery by Open.
type Report struct {
	Queues   int
	Messages int   // live messages
	Bytes    int64 // size of their records
	Sealed   int   // files of which only the footer was read
	Scanned  int   // files read record by record
	Torn     int   // writes at the end of a file that a crash cut short; none of them was confirmed
	// ManifestLost reports that both manifests are damaged. Messages that were settled long ago may reappear.
	ManifestLost bool
	Damaged      []Damage
	New          bool // there was no store in dir
	Took         time.Duration
}

// Damage describes data that was lost in one place.
type Damage struct {
	Queue    uint64
	Known    bool  // Queue and Messages are valid; otherwise the lost Bytes may belong to any queue
	Messages int   // lost messages; lost settlements are not counted, and their messages reappear
	Bytes    int64 // bytes of the file that fail their checksum
	File     string
	Err      error
}

// Open opens the store in dir, or creates an empty one. Damaged records are not an error: the report lists the losses.
// An error means that the disk cannot be read or written.
func Open(fs FS, dir string, opt Options) (*Store, *Report, error) {
	begin := time.Now()
	s := &Store{
		fs: fs, dir: dir, opt: opt.withDefaults(), queues: map[uint64]*Queue{},
		wake: make(chan struct{}, 1), janitor: make(chan struct{}, 1),
		done: make(chan struct{}), stop: make(chan struct{}),
	}
	s.reads.wake.L = &s.reads.mu
	s.scratch = scratch{fs: fs, name: dir + "/scratch"}
	s.slowSync = watchdog{limit: s.opt.SlowSync, alarm: func(on bool) { s.alarm(AlarmSlow, on, nil) }}
	r := recovery{s: s, report: &Report{}, bounds: map[uint64]uint64{}, dropped: map[uint64]bool{}}
	if err := r.run(); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open the message log: %w", err), r.close())
	}
	r.report.Took = time.Since(begin)
	s.others.Add(1 + s.opt.Readers)
	go s.run()  // ends when the store closes
	go s.tidy() // likewise
	for range s.opt.Readers {
		go s.reader() // likewise
	}
	return s, r.report, nil
}

// recovery rebuilds the index from the files. It relies on the order in which commits are written:
//
//   - Extents are read first. The manifest lists their live messages.
//   - Then the log is replayed, oldest segment first. A message is live from its record to its settlement. The log is
//     freed only from its oldest end, so a settlement cannot be gone while its message is still there.
//   - Of a sealed segment only the footer is read. Any other segment is read record by record; the salt distinguishes
//     its records from those of an earlier use of the file.
//   - Damage at the end of the last segment is a write that a crash cut short. Its sync had not returned, so none of it
//     was confirmed. Damage elsewhere is a disk fault: it loses messages, and is reported. The number of such a
//     message is not used again, if its header is whole.
//   - Scanned data may exist only in the page cache, so it is synced before it counts as stored.
type recovery struct {
	s        *Store
	report   *Report
	manifest manifest
	heads    map[*file]*fileHead
	bounds   map[uint64]uint64
	dropped  map[uint64]bool
	all      []*file
}

func (r *recovery) run() error {
	s := r.s
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return err
	}
	m, found, damaged, err := s.manifest.open(s.fs, s.dir)
	if err != nil {
		return err
	}
	r.manifest = m
	r.report.ManifestLost = damaged && !found
	r.report.New = s.manifest.made
	s.lastID = m.lastID
	if err := r.openFiles(); err != nil {
		return err
	}
	for _, f := range s.extents {
		if err := r.extent(f); err != nil {
			return err
		}
	}
	for _, q := range s.queues {
		r.arrange(q)
	}
	for i, f := range s.log {
		if err := r.segment(f, i == len(s.log)-1); err != nil {
			return err
		}
	}
	for _, q := range s.queues {
		s.spill(q, true)
		r.report.Messages += q.index.count
		r.report.Bytes += q.index.bytes
	}
	r.report.Queues = len(s.queues)
	if r.report.ManifestLost {
		return s.manifest.write(s.snapshot(&plan{log: s.log, extents: s.extents}))
	}
	return nil
}

// openFiles opens and classifies all files.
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
		if f.f, err = s.fs.Open(f.name); err != nil {
			return err
		}
		r.all = append(r.all, f)
		if f.size, err = f.f.Size(); err != nil {
			return err
		}
		if err := r.sort(f); err != nil {
			return err
		}
	}
	byID := func(a, b *file) int { return cmp.Compare(a.id, b.id) }
	slices.SortFunc(s.log, byID)
	slices.SortFunc(s.extents, byID)
	for _, f := range s.log {
		for _, b := range r.heads[f].bounds {
			r.bounds[b.id] = b.end
		}
	}
	return nil
}

// sort classifies f as an extent, a segment of the log, or an obsolete file.
func (r *recovery) sort(f *file) error {
	s := r.s
	h, ok, err := readHead(f.f)
	if err != nil && f.size >= dataStart {
		return fmt.Errorf("read %s: %w", f.name, err)
	}
	if !ok {
		if used, err := hasData(f); err != nil {
			return err
		} else if used {
			err := errors.New("no valid file header")
			r.report.Damaged = append(r.report.Damaged, Damage{File: f.name, Bytes: f.size, Err: err})
			return nil // leave the file untouched
		}
		s.gone = append(s.gone, f)
		return nil
	}
	f.id, f.salt, f.kind, f.bounds = h.id, h.salt, h.kind, h.bounds
	r.heads[f] = &h
	s.lastID = max(s.lastID, h.id)
	i := slices.IndexFunc(r.manifest.extents, func(x extentState) bool { return x.id == h.id })
	if i >= 0 {
		f.state = r.manifest.extents[i]
	}
	switch {
	case i >= 0, r.report.ManifestLost && h.kind == kindExtent && h.end != 0:
		s.extents = append(s.extents, f)
	case h.kind == kindSegment && h.id >= r.manifest.logStart:
		s.log = append(s.log, f)
	default:
		s.gone = append(s.gone, f)
	}
	return nil
}

// hasData reports whether a file without a valid head was ever used.
func hasData(f *file) (bool, error) {
	b := make([]byte, min(dataStart, f.size))
	if n, err := f.f.ReadAt(b, 0); n < len(b) {
		return false, fmt.Errorf("read %s: %w", f.name, err)
	}
	for _, c := range b {
		if c != 0 {
			return true, nil
		}
	}
	return false, nil
}

// read calls yield for each record of f, from its footer if it has one. It seals an unsealed file if possible.
func (r *recovery) read(f *file, last bool, yield func(*entry)) error {
	h := r.heads[f]
	if h.end != 0 {
		if b, err := readFooter(f.f, h); err == nil {
			f.end, f.off, f.sealed = int64(h.end), int64(h.end), true
			f.written.Store(f.end)
			r.report.Sealed++
			return eachFooter(b, dataStart, yield)
		}
	}
	r.report.Scanned++
	limit := f.size
	if end := r.bounds[f.id]; end != 0 {
		limit = min(limit, int64(end))
	} else if h.end != 0 {
		limit = min(limit, int64(h.end))
	}
	sc := scanner{f: f.f, salt: f.salt, limit: limit}
	torn := sc.run(func(e *entry) {
		f.footer.add(e)
		yield(e)
	}, func(d damage) { r.damaged(f, d) })
	if sc.err != nil {
		r.report.Damaged = append(r.report.Damaged, Damage{File: f.name, Bytes: limit - sc.end, Err: sc.err})
	}
	if last {
		r.report.Torn += len(torn)
	} else {
		for _, d := range torn {
			r.damaged(f, d)
		}
	}
	f.end, f.off = sc.end, sc.end
	f.written.Store(f.end)
	// The data may be in the page cache only. From now on it counts as stored.
	if err := f.f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", f.name, err)
	}
	if sc.err == nil {
		if err := f.seal(); err != nil {
			f.broken = true
		}
	}
	f.footer = footer{}
	return nil
}

func (r *recovery) damaged(f *file, d damage) {
	x := Damage{Queue: d.queue, Known: d.known, Bytes: d.size, File: f.name, Err: ErrDamaged}
	if d.typ == typeMessage {
		x.Messages = 1
	}
	ds := r.report.Damaged
	if n := len(ds); n > 0 && ds[n-1].Queue == x.Queue && ds[n-1].Known == x.Known && ds[n-1].File == x.File {
		ds[n-1].Messages += x.Messages
		ds[n-1].Bytes += x.Bytes
		return
	}
	r.report.Damaged = append(ds, x)
}

// extent indexes the messages of an extent that the manifest lists as live.
func (r *recovery) extent(f *file) error {
	all := r.report.ManifestLost || f.state.all
	live, out := newCursor(f.state.live), newCursor(f.state.out)
	counts := f.state.counts
	err := r.read(f, false, func(e *entry) {
		at := uint64(e.off) / recordAlign
		if e.typ != typeMessage || !all && !live.holds(at) {
			return
		}
		for len(counts) > 0 && counts[0].From < at {
			counts = counts[1:]
		}
		if len(counts) > 0 && counts[0].From == at {
			e.deliveries = uint32(counts[0].To)
		}
		q := r.s.queueLocked(e.queue)
		q.last = max(q.last, e.seq)
		if out.holds(at) {
			q.out = max(q.out, e.seq)
		}
		r.insert(q, f, e)
	})
	f.described = f.count.Load()
	return err
}

// insert adds a message to the index, unless it is transient.
func (r *recovery) insert(q *Queue, f *file, e *entry) {
	if e.flags&FlagTransient != 0 {
		return
	}
	x := &q.index
	if n := len(x.chunks); n > x.head && e.seq <= x.chunks[n-1].last() {
		x.cut, x.mixed = true, true // arrange restores the order
	}
	x.insert(e.seq, f, e.off, e.size, e.head)
	if q.inFile != f.id {
		q.inFile = f.id
		f.queues++
	}
	if e.flags&FlagMark != 0 {
		at := q.atStart()
		at.marks = append(at.marks, Mark{e.seq, e.expires, e.deliveries})
	} else {
		if e.deliveries != 0 {
			q.count(e.seq, e.deliveries)
		}
		q.expires = q.expires || e.expires != 0
	}
	if e.flags&FlagTimed != 0 {
		at := q.atStart()
		at.timed = append(at.timed, Timed{e.seq, e.expires})
	}
	q.account()
	if q.toSpill() {
		r.s.spill(q, false)
	}
}

// settle replays a settlement. It first loads pages that are settled only in part, so that the sizes stay exact.
func (r *recovery) settle(q *Queue, p Range) {
	x := &q.index
	for _, end := range [...]uint64{p.From, p.To} {
		if i := x.seek(end); i < len(x.chunks) {
			if c := x.chunks[i]; c.slots == nil && c.base <= p.To && (p.From > c.base || p.To < c.page.last) {
				r.s.load(q, c)
			}
		}
	}
	x.settle(p.From, p.To)
	q.account()
}

// arrange sorts the chunks that were inserted file by file. If they overlap, because extents were merged, all messages
// are inserted again. A message can be in two files if the source of a copy could not be freed; then the first is used.
func (r *recovery) arrange(q *Queue) {
	x := &q.index
	if at := q.found; at != nil {
		slices.SortFunc(at.timed, func(a, b Timed) int { return cmp.Compare(a.Seq, b.Seq) })
		at.timed = slices.Compact(at.timed)
	}
	x.chunks, x.head, x.holes = slices.DeleteFunc(x.chunks[x.head:], func(c *chunk) bool { return c == nil }), 0, 0
	slices.SortFunc(x.chunks, func(a, b *chunk) int { return cmp.Compare(a.base, b.base) })
	x.mixed = false
	overlap := false
	for i := 1; i < len(x.chunks); i++ {
		overlap = overlap || x.chunks[i].base <= x.chunks[i-1].last()
	}
	if !overlap {
		r.s.spill(q, true)
		return
	}
	type found struct {
		placed
		f *file
	}
	var all []found
	old := x.chunks
	for _, c := range old {
		if c.slots == nil {
			for _, e := range r.s.places(q, c) {
				all = append(all, found{e, c.page.part(e.seq).file})
			}
		}
		for _, s := range c.slots {
			all = append(all, found{placed{c.base + uint64(s.delta), s.off, s.size, s.head}, c.file})
		}
	}
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Compare(a.seq, b.seq) })
	*x = index{}
	for i, m := range all {
		if i == 0 || m.seq != all[i-1].seq {
			x.insert(m.seq, m.f, m.off, m.size, m.head)
		}
	}
	gone := index{chunks: old}
	gone.settle(0, math.MaxUint64)
	r.s.freed(gone.freed...)
	q.account()
	r.s.spill(q, true)
}

// segment replays a segment of the log.
func (r *recovery) segment(f *file, last bool) error {
	s := r.s
	var q *Queue
	var hole int64 // offset of the latest damage; 0: none
	var behind []*Queue
	type suspect struct {
		q    *Queue
		seq  uint64
		hole int64
	}
	var suspects []suspect // see Found.Torn
	err := r.read(f, last, func(e *entry) {
		if e.typ == typeHole {
			hole = int64(e.off)
		}
		if e.typ == typeHole && (e.seq == 0 || e.flags&FlagMark != 0) || r.dropped[e.queue] {
			return
		}
		if q == nil || q.id != e.queue {
			q = s.queueLocked(e.queue)
		}
		switch e.typ {
		case typeMessage, typeHole: // a damaged message may have been confirmed, so its number stays in use
			if e.seq > q.last {
				if q.checkGap(e, f, hole) {
					behind = append(behind, q)
				}
				if q.last = e.seq; e.typ == typeMessage {
					r.insert(q, f, e)
					if hole > 0 && e.flags&FlagTimed != 0 {
						suspects = append(suspects, suspect{q, e.seq, hole})
					}
				}
			}
		case typeSettle:
			for _, p := range e.pairs {
				q.last = max(q.last, p.To)
				if p.From == 0 {
					q.out = max(q.out, p.To)
					continue
				}
				r.settle(q, p)
				if len(q.counts) > 0 && p.From <= p.To {
					q.uncount(p.From, p.To)
				}
			}
		case typeCounts:
			for _, p := range e.pairs {
				if _, ok := q.index.find(p.From); ok {
					q.count(p.From, uint32(p.To))
				}
			}
		case typeDrop:
			r.dropped[q.id] = true
			delete(s.queues, q.id)
			s.dead = append(s.dead, q.index.chunks[q.index.head:])
			q = nil
		}
	})
	for _, m := range suspects {
		if f.end-m.hole <= s.doubtful() {
			at := m.q.atStart()
			at.torn = append(at.torn, m.seq)
		}
	}
	for _, q := range behind {
		if at := q.found; f.end-at.gap.off > s.doubtful() {
			at.gap = gap{}
		}
	}
	if err != nil && errors.Is(err, errFooter) {
		r.report.Damaged = append(r.report.Damaged, Damage{File: f.name, Bytes: f.size, Err: err})
		return nil
	}
	return err
}

// close closes the files that Open has opened, after an error.
func (r *recovery) close() error {
	errs := []error{r.s.manifest.close()}
	for _, f := range r.all {
		if f.f != nil {
			errs = append(errs, f.f.Close())
		}
	}
	return errors.Join(errs...)
}
