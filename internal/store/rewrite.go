package store

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// Errors of Rewrite.
var (
	errOtherSize = errors.New("store: the message does not have the size of its record")
	errOtherBody = errors.New("store: the message does not have the body that its record refers to")
	// CheckFiles finds such damage, and has the segment sealed. The next Rewrite then succeeds.
	errNoReference = errors.New("store: the position of the message's body is unknown until its file has a footer")
)

// Rewrite writes messages over their damaged records. Each message must be a copy, from another node, of the live
// message with its Seq. Messages that are no longer live are skipped. The list and its memory are borrowed until done
// is called, on another goroutine, with the number of records written and the first error.
//
// A record in the active segment becomes durable with the next commit. If a crash comes first, or a sync fails, the
// message may be damaged as before: see Store.SyncRepairs.
//
// Rewrite never changes a record that may be intact. A new record lacks afterSync and the origin, so a failed write or
// a power cut could leave a mixture of both records. If the disk fails to read a record, the error wraps ErrIO.
func (q *Queue) Rewrite(list []Message, done func(n int, err error)) {
	if !q.s.reads.add(&readRequest{rewrite: func() { done(q.rewrite(list)) }}) {
		done(0, ErrClosed)
	}
}

func (q *Queue) rewrite(list []Message) (n int, err error) {
	defer q.s.lockRepairs()()
	var files []*file // with a pin each
	for i := range list {
		p, live, lerr := q.locate(list[i].Seq)
		err = cmp.Or(err, lerr)
		if !live {
			continue
		}
		if slices.Contains(files, p.file) {
			q.s.unpin(p.file)
		} else {
			files = append(files, p.file)
		}
		werr := rewriteAt(q.id, &list[i], p)
		if werr == nil {
			n++
		} else if err == nil {
			err = fmt.Errorf("rewrite message %d of queue %d in %s: %w", p.seq, q.id, p.file.name, werr)
		}
	}
	for _, f := range files {
		// A sync of the active segment could take an error that is meant for the committer.
		if !f.active.Load() {
			if serr := f.sync(); serr != nil && err == nil {
				err = fmt.Errorf("sync %s: %w", f.name, serr)
			}
		}
		q.s.unpin(f)
	}
	return n, err
}

// lockRepairs excludes repairs. Verify holds the lock while it compares the disk with the cache: a repair between those
// reads would look like damage to the disk alone. The cleaner holds the lock while it replaces records by their copies.
func (s *Store) lockRepairs() (unlock func()) {
	s.repairing <- struct{}{}
	return func() { <-s.repairing }
}

// SyncRepairs reports whether all records that Rewrite has written are durable. If not, SyncRepairs starts the work
// that makes them durable, and the caller should ask again later.
func (s *Store) SyncRepairs() (durable bool) {
	defer s.lockRepairs()()
	s.mu.Lock()
	files := slices.Concat(s.log, s.extents, s.awaitingManifest)
	if f := s.activeAt.Load(); f != nil {
		files = append(files, f)
	}
	needsManifest := countRepairs(s.unlisted) > 0 // a start would use the damaged originals
	s.mu.Unlock()
	files = slices.DeleteFunc(files, func(f *file) bool { return !f.hasUnsyncedRepairs() })
	for _, f := range files {
		if f.active.Load() {
			s.sealRequest.CompareAndSwap(nil, new(make(chan struct{})))
			s.wakeCommitter()
		} else { // after a failed sync only a copy helps
			f.faulty.Store(true)
			s.wakeCleaner()
		}
	}
	return len(files) == 0 && !needsManifest
}

// locate returns the location of a message that is live and on disk, with a pin on its file.
func (q *Queue) locate(seq uint64) (_ location, ok bool, _ error) {
	for {
		room := 0
		q.mu.Lock()
		locations, paged := q.index.locations(Range{seq, seq}, &room, nil, q.counts)
		q.mu.Unlock()
		switch {
		case len(locations) > 0:
			return locations[0], true, nil
		case paged == nil:
			return location{}, false, nil
		}
		if err := q.s.loadPage(q, paged); err != nil {
			return location{}, false, err
		}
	}
}

// rewriteAt writes m over the record at p, and over the body that the record refers to.
func rewriteAt(queue uint64, m *Message, p location) error {
	intact, err := intactRecord(queue, p)
	if err != nil {
		return err
	}
	var ref reference
	if p.layout.isShared() {
		var known bool
		ref, known = referenceAt(p, intact)
		if !known {
			return errNoReference
		}
		if int(ref.size) != m.content() || ref.crc != m.contentCRC(0) { // other queues depend on the body
			return errOtherBody
		}
	}
	rec, err := recordAt(queue, m, p, ref)
	if err != nil {
		return err
	}
	defer p.file.repairs.Add(1) // after the write, so that an earlier sync does not count
	if intact != nil {
		rec = intact // still written, because only the cache may have it
	}
	if p.layout.isShared() {
		if err := rewriteBody(p.file, ref, m); err != nil {
			return err
		}
	}
	_, err = p.file.f.WriteAt(rec, int64(p.off))
	return err
}

// rewriteBody writes the content of m over the body record that ref refers to. An intact header keeps its bytes.
func rewriteBody(f *file, ref reference, m *Message) error {
	head, err := readPresent(f, ref.off, recordHeader)
	if err != nil {
		return err
	}
	var h header
	if !h.parse(head, f.salt) || h.typ&typeMask != typeBody || h.body != ref.size {
		head = appendBodyHeader(nil, ref.size, f.salt)
	}
	body := encoder{f: f, at: int64(ref.off), buf: head}
	body.writeContent(m)
	return body.err
}

// intactRecord returns the record at p, or nil if the record is damaged. The error wraps ErrIO.
func intactRecord(queue uint64, p location) ([]byte, error) {
	rec, err := readPresent(p.file, p.off, p.size)
	if !decodeAt(rec, queue, p, new(Message)) {
		return nil, err
	}
	return rec, nil
}

// readPresent returns size bytes at off, or nil if the file ends too early. The error wraps ErrIO.
func readPresent(f *file, off, size uint32) ([]byte, error) {
	b := make([]byte, size)
	switch n, err := f.f.ReadAt(b, int64(off)); {
	case n == len(b):
		return b, nil
	case errors.Is(err, io.EOF):
		return nil, nil
	default:
		return nil, readError(err)
	}
}

// referenceAt returns the reference of the message at p, from its intactRecord or else from the file's footer.
func referenceAt(p location, intact []byte) (ref reference, known bool) {
	if intact != nil {
		ref, _ = parseReference(intact)
		return ref, true
	}
	_ = p.file.entries(func(e *entry) { // after an error the reference may stay unknown
		if e.typ == typeMessage && e.off == p.off && e.layout == p.layout {
			ref, known = e.ref, true
		}
	})
	return ref, known
}

// recordAt returns a record of m that fills the location p, with ref if the layout of p is shared. One copy of a
// message may have a delivery count or an origin in its record, and another copy may not. So the size of p decides
// which of these fields the record gets.
func recordAt(queue uint64, m *Message, p location, ref reference) ([]byte, error) {
	plain := *m
	plain.Deliveries, plain.Origin, plain.BodyID = 0, Origin{}, 0
	if p.layout.isShared() {
		plain.BodyID = cmp.Or(m.BodyID, amqp.NewBodyID())
		plain.Body, plain.More = ref.append(nil, plain.BodyID), nil
	}
	var h header
	h.describe(queue, &plain)
	h.typ &^= hasOrigin
	spare := int(p.size) - (recordHeader + h.prefix() + plain.payload())
	if spare == 4 || spare == 20 {
		h.typ |= hasDeliveries
		plain.Deliveries = p.deliveries
		if m.Flags&FlagMark != 0 {
			plain.Deliveries = m.Deliveries // see Mark
		}
	}
	if spare == 16 || spare == 20 {
		h.typ |= hasOrigin
	}
	rec := h.appendPrefix(make([]byte, recordHeader, p.size), &plain)
	rec = plain.appendContent(append(append(rec, m.Address...), m.Props...))
	expires, _ := m.storedExpiry()
	if len(rec) != int(p.size) || kindOf(h.flags, expires, h.head()) != m.Kind {
		return nil, errOtherSize
	}
	h.body, h.bodyCRC = p.size-recordHeader, crc32.Checksum(rec[recordHeader:], castagnoli)
	h.put(rec, p.file.salt)
	return rec, nil
}
