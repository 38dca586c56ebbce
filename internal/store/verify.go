package store

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/warrenmq/warren/internal/machine"
)

// direct is a File whose reads come from the disk itself, if possible. Cached pages would hide damage, and a read of
// everything would push the pages that are in use out of the cache.
type direct struct{ machine.File }

func (d direct) ReadAt(p []byte, off int64) (int, error) {
	if f, ok := d.File.(machine.DirectReader); ok {
		return f.ReadDirect(p, off)
	}
	return d.File.ReadAt(p, off)
}

// Find returns the queue with the given id, nil if there is none.
func (s *Store) Find(id uint64) *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queues[id]
}

// Verified is the result of a call of Verify.
type Verified struct {
	Next     uint64 // number at which to continue; 0 if there are no further messages in the range
	Bytes    int64  // size of the records that were read
	Restored int    // records that were damaged on the disk, and were written again from the system's cache
}

// Verify reads the live messages in [from, to] from the disk, and passes each to yield, in ascending order. A message
// is valid only during its call. Verify stops after about maxBytes. An unreadable message has Err. Messages that are
// not written yet are left out. Unlike Read, Verify waits for the disk. It must not be called during or after
// Store.Close.
func (q *Queue) Verify(from, to uint64, maxBytes int, yield func(*Message)) (v Verified) {
	var locations []location
	for {
		var paged *chunk
		room := maxBytes
		q.mu.Lock()
		locations, paged = q.index.locations(Range{From: from, To: to}, &room, nil, q.counts)
		q.mu.Unlock()
		if len(locations) > 0 {
			break
		}
		if paged == nil {
			return v
		}
		if err := q.s.loadPage(q, paged); err != nil {
			for _, m := range q.failFirst([]Range{{From: from, To: to}}, err) {
				if m.Seq < to {
					v.Next = m.Seq + 1
				}
				yield(&m)
			}
			return v
		}
	}
	if last := locations[len(locations)-1].seq; last < to {
		v.Next = last + 1
	}
	var span, content []byte
	var m Message
	for rest := locations; len(rest) > 0; {
		near := rest[:coalesce(rest)]
		rest = rest[len(near):]
		first, last := near[0], near[len(near)-1]
		size := int(last.off - first.off + last.size)
		span = slices.Grow(span[:0], size)[:size]
		n, _ := direct{first.file.f}.ReadAt(span, int64(first.off)) // v.read finds out which records an error concerns
		for _, p := range near {
			at := int(p.off - first.off)
			rec := span[at:][:p.size]
			var err error
			if valid := func() bool { return decodeAt(rec, q.id, p, &m) }; at+len(rec) > n || !valid() {
				err = v.read(p.file, rec, int64(p.off), valid)
			}
			if err == nil && p.layout.isShared() {
				ref, _ := parseReference(rec)
				content = slices.Grow(content[:0], int(ref.size))[:ref.size]
				got, _ := direct{p.file.f}.ReadAt(content, ref.start())
				if valid := func() bool { return ref.matches(content) }; got < len(content) || !valid() {
					err = v.read(p.file, content, ref.start(), valid)
				}
				m.Body = content
				if err != nil {
					q.s.bodyDamaged.Store(true)
				}
			}
			if err != nil {
				m = Message{Seq: p.seq, Err: fmt.Errorf("read a message in %s: %w", p.file.name, err)}
				q.reportDamaged(&m)
			}
			v.Bytes += int64(padded(len(rec))) + p.layout.shared()
			yield(&m)
			q.s.unpin(p.file)
		}
	}
	return v
}

// decodeAt decodes rec into m, if it is the undamaged record of the queue's message at p.
func decodeAt(rec []byte, queue uint64, p location, m *Message) (ok bool) {
	var h header
	if !h.isAt(rec, queue, p) || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC {
		return false
	}
	h.message(rec[recordHeader:], m)
	return true
}

// read reads a single record or body at off from the disk into b. valid reports whether b has the right bytes. If only
// the page cache has these bytes, read writes them to the disk again, and counts that in v.
func (v *Verified) read(from *file, b []byte, off int64, valid func() bool) error {
	read := func(f machine.File) error {
		if n, err := f.ReadAt(b, off); n < len(b) {
			return from.readError(err)
		} else if !valid() {
			return ErrDamaged
		}
		return nil
	}
	f := from.reader()
	err := read(direct{f})
	if err != nil && read(f) == nil {
		// No sync, which could take an error that is meant for the committer. The direct read flushes the pages.
		if _, err := f.WriteAt(b, off); err != nil {
			return fmt.Errorf("%w: %w", ErrIO, err)
		}
		err = read(direct{f})
		if err == nil {
			v.Restored++
		}
	}
	return err
}
