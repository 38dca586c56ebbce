package store

import (
	"fmt"
	"hash/crc32"
	"slices"
)

// A directReader is a File that can be read without the system's cache.
type directReader interface {
	// ReadDirect is like ReadAt. It neither uses nor fills the cache, if the file system allows that.
	ReadDirect(p []byte, off int64) (int, error)
}

// direct is a File whose reads come from the disk itself, if possible. Cached pages would hide damage, and a read of
// everything would push the pages that are in use out of the cache.
type direct struct{ File }

func (d direct) ReadAt(p []byte, off int64) (int, error) {
	if f, ok := d.File.(directReader); ok {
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
	for len(locations) == 0 {
		var paged *chunk
		room := maxBytes
		q.mu.Lock()
		locations, paged = q.index.locations(Range{from, to}, &room, nil, q.counts)
		q.mu.Unlock()
		if len(locations) == 0 && paged == nil {
			return v
		} else if len(locations) == 0 {
			q.s.loadPage(q, paged)
		}
	}
	if last := locations[len(locations)-1].seq; last < to {
		v.Next = last + 1
	}
	var span []byte
	var m Message
	for rest := locations; len(rest) > 0; {
		near := rest[:coalesce(rest)]
		rest = rest[len(near):]
		first, last := near[0], near[len(near)-1]
		size := int(last.off - first.off + last.size)
		span = slices.Grow(span[:0], size)[:size]
		n, _ := direct{first.file.f}.ReadAt(span, int64(first.off)) // reread finds out which records an error concerns
		for _, p := range near {
			at := int(p.off - first.off)
			rec := span[at:][:p.size]
			if at+len(rec) > n || !decodeAt(rec, q.id, p, &m) {
				if reread(rec, q.id, p, &m) {
					v.Restored++
				}
			}
			v.Bytes += int64(padded(len(rec)))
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

// reread reads a single record into rec and m, after a read of several records has failed. If only the page cache has
// the good bytes, reread writes them to the disk again, and returns true.
func reread(rec []byte, queue uint64, p location, m *Message) (restored bool) {
	read := func(f File) error {
		if n, err := f.ReadAt(rec, int64(p.off)); n < len(rec) {
			return err
		} else if !decodeAt(rec, queue, p, m) {
			return ErrDamaged
		}
		return nil
	}
	f := p.file.f
	err := read(direct{f})
	if err != nil && read(f) == nil {
		// No sync, which could take an error that is meant for the committer. The direct read flushes the pages.
		_, err = f.WriteAt(rec, int64(p.off))
		if err == nil {
			err = read(direct{f})
		}
		restored = err == nil
	}
	if err != nil {
		*m = Message{Seq: p.seq, Err: fmt.Errorf("read a message in %s: %w", p.file.name, err)}
	}
	return restored
}
