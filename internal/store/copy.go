package store

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
	"time"
)

// A move is a live message that is copied to an extent.
type move struct {
	q    *Queue
	from *file
	entry
	to uint32 // offset of the copy
}

// A movedBody is a body that is copied to an extent.
type movedBody struct {
	from *file
	ref  reference
}

// errUnreadable is wrapped by the error of a copy whose source cannot be read.
var errUnreadable = errors.New("store: a file cannot be read")

var errStopped = errors.New("store: closing")

// copyLive copies the live messages in files to a new extent, sorted by queue and number, and updates the indexes. The
// result is nil if there are no live messages. A file that is unreadable, or does not list all its live messages, keeps
// these messages and is marked as stuck. A damaged record is copied unchanged, because another node may have the
// message. The copy is rate-limited unless unthrottled is set.
func (s *cleaner) copyLive(files []*file, unthrottled bool) (*file, error) {
	var count, total int64
	for _, f := range files {
		count += f.count.Load()
	}
	moves := make([]move, 0, count) // it may be larger than small messages, and growing it would take five times that
	for _, f := range files {
		bodies, err := s.eachLive(f, func(q *Queue, e *entry) {
			moves = append(moves, move{q: q, from: f, entry: *e})
			total += int64(padded(int(e.size)))
		})
		total += bodies
		if err != nil {
			f.stuck = true
			return nil, fmt.Errorf("%w: %s: %w", errUnreadable, f.name, err)
		}
	}
	if len(moves) == 0 {
		markStuck(files)
		return nil, nil
	}
	slices.SortFunc(moves, func(a, b move) int {
		return cmp.Or(cmp.Compare(a.q.id, b.q.id), cmp.Compare(a.seq, b.seq))
	})
	to, err := s.newExtent(total, func(to *file) error { return s.copyMoves(to, moves, unthrottled) })
	if err != nil {
		return nil, err
	}
	s.relocate(to, moves)
	markStuck(files)
	return to, nil
}

// newExtent returns a sealed extent with about size bytes of records, which fill writes.
func (s *Store) newExtent(size int64, fill func(*file) error) (*file, error) {
	to, err := s.newFile(extentSize(size))
	if err != nil {
		return nil, err
	}
	s.assignID(to, false)
	err = to.begin(kindExtent, nil)
	if err == nil {
		err = fill(to)
	}
	if err == nil {
		err = to.seal()
	}
	if err != nil {
		return nil, errors.Join(err, to.f.Close(), s.fs.Remove(to.name))
	}
	to.footer = footer{}
	to.written.Store(to.end)
	s.counters.moved.Add(uint64(to.end))
	return to, nil
}

// eachLive calls yield for each live message in f. It returns the bytes of the body records that they refer to.
func (s *Store) eachLive(f *file, yield func(*Queue, *entry)) (bodies int64, err error) {
	var q *Queue
	counted := map[reference]bool{}
	err = f.entries(func(e *entry) {
		if e.typ != typeMessage {
			return
		}
		q = s.ownerOf(e, q)
		if q == nil || !q.isLiveIn(e.seq, f) {
			return
		}
		if e.layout.isShared() && !counted[e.ref] {
			counted[e.ref] = true
			bodies += e.ref.recordBytes()
		}
		yield(q, e)
	})
	return bodies, err
}

// ownerOf returns the queue of an entry; nil if the queue was dropped. previous is the result for the entry before,
// which saves the lock within a run of one queue's entries.
func (s *Store) ownerOf(e *entry, previous *Queue) *Queue {
	if previous != nil && previous.id == e.queue {
		return previous
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queues[e.queue]
}

// markStuck marks the files that still have live messages after a copy. The indexes point to these files, so the files
// must stay.
func markStuck(files []*file) {
	for _, f := range files {
		f.stuck = f.count.Load() > 0
	}
}

// extentSize returns the size to allocate for an extent with n bytes of records.
func extentSize(n int64) int64 {
	return (dataStart + n + n/16 + footerSlack + blockSize - 1) &^ (blockSize - 1)
}

// isLiveIn reports whether message seq is live and in f.
func (q *Queue) isLiveIn(seq uint64, f *file) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.fileOf(seq) == f
}

// moveBlock is the size of a read or write in bytes, unless a record is larger.
const moveBlock = 1 << 20

// An extentWriter appends records to a new extent, in blocks.
type extentWriter struct {
	s           *cleaner
	to          *file
	unthrottled bool
	out         []byte // the bytes from to.end that are not written yet
	unsynced    int    // bytes
}

// read appends size bytes at off of a file to w.out, and returns them.
func (w *extentWriter) read(from *file, off int64, size int) ([]byte, error) {
	at := len(w.out)
	w.out = slices.Grow(w.out, size)[:at+size]
	if got, err := from.reader().ReadAt(w.out[at:], off); got < size {
		from.stuck = true
		return nil, fmt.Errorf("%w: %s: %w", errUnreadable, from.name, from.readError(err))
	}
	return w.out[at:], nil
}

// flush writes w.out if it has at least the given number of bytes.
func (w *extentWriter) flush(least int) error {
	n, to := len(w.out), w.to
	if n < least {
		return nil
	}
	if _, err := to.f.WriteAt(w.out, to.end); err != nil {
		return fmt.Errorf("write %s: %w", to.name, err)
	}
	to.end += int64(n)
	w.out = w.out[:0]
	w.unsynced += n
	if w.unsynced >= 8*moveBlock { // keeps the committer's syncs from waiting behind a lot of data
		w.unsynced = 0
		if err := to.f.Sync(); err != nil {
			return fmt.Errorf("sync %s: %w", to.name, err)
		}
	}
	return w.s.copyRate.wait(n, w.s.opt.MoveRate, w.unthrottled, w.s.stop)
}

// copyBodies appends each body that moves refer to, once, and makes the moves refer to the copies.
func (w *extentWriter) copyBodies(moves []move) error {
	copies := map[movedBody]uint32{}
	for i := range moves {
		m := &moves[i]
		if !m.layout.isShared() {
			continue
		}
		body := movedBody{m.from, m.ref}
		if copies[body] == 0 {
			copies[body] = uint32(w.to.off)
			if err := w.copyBody(body); err != nil {
				return err
			}
		}
		m.ref.off = copies[body]
	}
	return nil
}

func (w *extentWriter) copyBody(b movedBody) error {
	w.out = appendBodyHeader(w.out, b.ref.size, w.to.salt)
	w.to.off += w.to.addBody(&w.to.footer, b.ref.size)
	for at := b.ref.start(); at < b.ref.end(); at += moveBlock {
		if _, err := w.read(b.from, at, int(min(moveBlock, b.ref.end()-at))); err != nil {
			return err
		}
		if err := w.flush(moveBlock); err != nil {
			return err
		}
	}
	w.out = append(w.out, zeros[:padded(int(b.ref.size))-int(b.ref.size)]...)
	return nil
}

// copyMoves appends the records of moves to the extent to, after their bodies.
func (s *cleaner) copyMoves(to *file, moves []move, unthrottled bool) error {
	w := extentWriter{s: s, to: to, unthrottled: unthrottled}
	to.off = to.end
	if err := w.copyBodies(moves); err != nil {
		return err
	}
	var last *Queue
	for i := 0; i < len(moves); {
		first := &moves[i]
		n, size := adjacent(moves[i:])
		records, err := w.read(first.from, int64(first.off), size)
		if err != nil {
			return err
		}
		for k := range n {
			m := &moves[i+k]
			rec := records[m.off-first.off:][:padded(int(m.size))]
			m.prepare(rec, to)
			to.off += int64(len(rec))
			if m.q != last {
				last = m.q
				to.queues++
			}
		}
		i += n
		if err := w.flush(moveBlock); err != nil {
			return err
		}
	}
	return w.flush(0)
}

// adjacent returns how many of the first moves to fetch with one read, and their size in bytes.
func adjacent(moves []move) (n, size int) {
	first := &moves[0]
	n, size = 1, padded(int(first.size))
	for ; n < len(moves) && size < moveBlock/4; n++ {
		m := &moves[n]
		if m.from != first.from || int64(m.off) != int64(first.off)+int64(size) {
			break
		}
		size += padded(int(m.size))
	}
	return n, size
}

// prepare adapts rec, the record of m, to the offset to.off in the extent, and adds the record to the extent's footer.
func (m *move) prepare(rec []byte, to *file) {
	var h header
	if !h.parse(rec, m.from.salt) || h.queue != m.q.id || h.seq != m.seq || h.size() != int(m.size) {
		m.restoreHeader(rec)
	} else if h.isReference() && crc32.Checksum(rec[recordHeader:m.size], castagnoli) == h.bodyCRC {
		_, id := parseReference(rec[:m.size])
		m.ref.append(rec[:m.size-referenceSize], id)
		h.bodyCRC = crc32.Checksum(rec[recordHeader:m.size], castagnoli)
		h.put(rec, 0)
	}
	setSalt(rec, to.salt)
	m.to = uint32(to.off)
	e := m.entry
	e.off = m.to
	to.footer.add(&e)
}

// restoreHeader replaces the damaged header of rec, so that the copy stays a record of its message.
// The body's checksum is wrong on purpose, because the lengths of the body's parts are unknown.
func (m *move) restoreHeader(rec []byte) {
	h := header{
		typ: typeMessage, queue: m.q.id, seq: m.seq, priority: m.priority, flags: m.flags,
		props: min(m.layout.head(m.size), maxProps),
		body:  m.size - recordHeader, bodyCRC: ^crc32.Checksum(rec[recordHeader:m.size], castagnoli),
	}
	if m.layout.isShared() {
		h.typ = typeReference
	}
	h.put(rec, 0)
}

// relocate updates the indexes with the messages' locations in the extent to.
func (s *Store) relocate(to *file, moves []move) {
	for i := 0; i < len(moves); {
		n, paged := moves[i].q.relocate(to, moves[i:])
		if paged != nil && s.loadPage(moves[i].q, paged) != nil {
			return // the remaining messages stay in their files, see markStuck
		}
		i += n
	}
}

// relocate updates the chunk of the first move with the new locations, and returns the number of moves handled. If the
// locations are paged out, it returns 0 and the placeholder to load.
func (q *Queue) relocate(to *file, moves []move) (n int, paged *chunk) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := &moves[0]
	if q.index.fileOf(first.seq) != first.from {
		return 1, nil // settled meanwhile
	}
	i, _ := q.index.find(first.seq)
	c := q.index.chunks[i]
	if c.slots == nil {
		return 0, c
	}
	live, last := int64(0), c.last()
	var slots [chunkMax]uint32
	var covered uint64
	for n < len(moves) && moves[n].q == q && moves[n].seq <= last {
		m := &moves[n]
		n++
		k := c.from(m.seq)
		if k == len(c.slots) || c.base+uint64(c.slots[k].delta) != m.seq || c.live&(1<<k) == 0 {
			continue
		}
		slots[k] = m.to
		covered |= 1 << k
		live += int64(padded(int(m.size)))
	}
	if c.live != covered {
		return n, nil // the damaged file does not list all its messages: leave the chunk unchanged
	}
	c.invalidateSpill()
	for k := range c.slots {
		c.slots[k].off = slots[k]
	}
	count := int64(bits.OnesCount64(covered))
	c.file.live.Add(-live)
	c.file.count.Add(-count)
	c.file = to
	to.live.Add(live)
	to.count.Add(count)
	return n, nil
}

// A rateLimiter limits the cleaner's write rate.
type rateLimiter struct{ until time.Time }

// wait sleeps for the time that n bytes take at rate bytes a second, unless unthrottled is set. It returns errStopped
// if stop is closed.
func (b *rateLimiter) wait(n int, rate int64, unthrottled bool, stop <-chan struct{}) error {
	now := time.Now()
	if b.until.Before(now) {
		b.until = now
	}
	b.until = b.until.Add(time.Duration(float64(n) / float64(rate) * float64(time.Second)))
	if unthrottled {
		b.until = now
	}
	t := time.NewTimer(max(time.Until(b.until), 1)) // not 0: see docs/design/testing.md
	defer t.Stop()
	select {
	case <-stop:
		return errStopped
	case <-t.C:
		return nil
	}
}
