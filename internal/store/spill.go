package store

import (
	"cmp"
	"hash/crc32"
	"slices"
)

// largeChunkBytes is the memory used by a large chunk.
const largeChunkBytes = 64 + 16*chunkMax

// loadsMax is the number of page loads after which a queue's whole index is checked for parts to spill again.
const loadsMax = 64

// A spillRule says which chunks of an index move to the disk.
type spillRule struct {
	kept  int // chunks at each end that stay in memory, because they are used next
	least int // chunks of the smallest page
}

// spillRule returns the present rule. ok is false if no part of q's index should be spilled. q.mu is held.
//
// Above their limit the indexes spill whole pages, far from their ends. This rule frees nothing if thousands of queues
// have a short backlog each. So if the indexes still grow, they spill small pages too, and keep only a chunk at each
// end.
func (q *Queue) spillRule() (rule spillRule, ok bool) {
	used, limit := q.s.indexBytes.Load(), q.s.opt.IndexMax
	rule = spillRule{kept: pageChunks, least: pageChunks}
	if used > limit+limit/4 {
		rule = spillRule{kept: 1, least: max(pageChunks/4, 1)}
	}
	return rule, used > limit && q.index.largeChunks >= rule.kept+rule.least
}

// needsSpill reports whether q has grown enough since its last spill to need another spill. q.mu is held.
func (q *Queue) needsSpill() bool {
	rule, ok := q.spillRule()
	return ok && q.index.fresh >= 2*rule.kept && !q.spilling
}

// account updates Store.indexBytes with the memory used by q's index. q.mu is held.
func (q *Queue) account() {
	if d := q.index.largeChunks - q.countedChunks; d != 0 {
		q.s.indexBytes.Add(int64(d) * largeChunkBytes)
		q.countedChunks = q.index.largeChunks
	}
}

// spill writes pages of q's index to disk for as long as spillRule requires. Unless all is set, only the chunks after
// the last page are considered. Chunks that cannot be written stay in memory. Readers, the cleaner and recovery call
// spill.
func (s *Store) spill(q *Queue, all bool) {
	var buf []byte
	for more := true; more; {
		var p *page
		var chunks []*chunk
		q.mu.Lock()
		if rule, ok := q.spillRule(); ok {
			chunks = q.index.spillable(rule, all)
		}
		if chunks == nil {
			q.index.fresh = 0
			if all {
				q.index.loads = 0
			}
			q.spilling = false
			q.mu.Unlock()
			return
		}
		p, buf = pageOf(chunks, buf[:0])
		for _, c := range chunks {
			c.page = p
		}
		q.mu.Unlock()

		err := s.scratch.put(p, buf)

		q.mu.Lock()
		used := err == nil && !q.dropped && q.index.replace(p, len(chunks))
		if !used && !q.dropped {
			q.index.cancelSpill(p)
		}
		q.account()
		more = err == nil
		q.spilling = more
		q.mu.Unlock()
		if err == nil && !used {
			s.releasePages(p)
		}
	}
}

// spillable returns the first run of consecutive chunks that can form a page, or nil. The search starts after the last
// page, or at the head if all is set.
func (x *index) spillable(rule spillRule, all bool) []*chunk {
	if x.unordered {
		return nil
	}
	i := x.head + rule.kept
	if !all && x.paged > 0 {
		i = max(i, x.seek(x.paged+1))
	}
	n := 0
	for ; i < len(x.chunks)-rule.kept && n < pageChunks; i++ {
		if c := x.chunks[i]; c != nil && c.page == nil { // neither a page, nor being spilled
			n++
		} else if n < rule.least {
			n = 0
		} else {
			break
		}
	}
	if n < rule.least {
		return nil
	}
	return slices.Clone(x.chunks[i-n : i])
}

// replace puts a placeholder in the place of the n chunks that p was built from. It returns false if the chunks have
// changed.
func (x *index) replace(p *page, n int) bool {
	if p.stale {
		return false
	}
	i := len(x.chunks) - 1
	for x.chunks[i] == nil || x.chunks[i].page != p {
		i--
	}
	i -= n - 1
	base := x.chunks[i].base
	for k := range n {
		x.free(x.chunks[i+k])
		x.chunks[i+k] = nil
	}
	x.chunks[i] = &chunk{base: base, page: p}
	x.holes += n - 1
	x.fresh -= n
	x.paged = max(x.paged, p.last)
	x.compact()
	return true
}

// cancelSpill cancels the spill of p; its chunks stay in memory.
func (x *index) cancelSpill(p *page) {
	for _, c := range x.chunks[x.head:] {
		if c != nil && c.page == p {
			c.page = nil
		}
	}
}

// invalidateSpill invalidates a running spill of c, which is about to change.
func (c *chunk) invalidateSpill() {
	if c.page != nil {
		c.page.stale = true
		c.page = nil
	}
}

// A pageEntry is the location of a message's record within its file.
type pageEntry struct {
	seq       uint64
	off, size uint32
	layout    layout
}

// loadPage reads the locations of a page back into memory. c is the page's placeholder in q's index. Readers, the
// cleaner and recovery call loadPage. The error wraps ErrIO; the page then stays on disk.
func (s *Store) loadPage(q *Queue, c *chunk) error {
	found, err := s.pageEntries(q, c)
	if err != nil {
		return err
	}
	q.mu.Lock()
	i := q.index.seek(c.base)
	if i == len(q.index.chunks) || q.index.chunks[i] != c {
		q.mu.Unlock()
		return nil // another goroutine has loaded the page, or all of it is settled
	}
	q.index.expandPage(i, found)
	q.account()
	again := q.index.loads >= loadsMax
	q.mu.Unlock()
	s.releasePages(c.page)
	if again {
		s.spill(q, true)
	}
	return nil
}

// pageEntries reads the locations of a page's messages. Some of them may have been settled since.
func (s *Store) pageEntries(q *Queue, c *chunk) (found []pageEntry, err error) {
	b, err := s.scratch.get(c.page)
	if err != nil || crc32.Checksum(b, castagnoli) != c.page.crc {
		return s.rebuildPage(q, c)
	}
	c.page.entries(b, func(e pageEntry) { found = append(found, e) })
	return found, nil
}

// rebuildPage rebuilds the locations of an unreadable page from the files that hold its messages.
func (s *Store) rebuildPage(q *Queue, c *chunk) (found []pageEntry, err error) {
	q.mu.Lock()
	if q.dropped { // the cleaner owns the page now, see releaseDropped
		q.mu.Unlock()
		return nil, nil
	}
	p := *c.page
	p.parts = slices.Clone(p.parts)
	files := slices.DeleteFunc(slices.Clone(p.parts), func(t part) bool { return t.n == 0 })
	for _, t := range files {
		t.file.pins.Add(1)
	}
	q.mu.Unlock()
	for _, t := range files {
		fileErr := t.file.entries(func(e *entry) {
			if e.typ == typeMessage && e.queue == q.id && p.live.contains(e.seq) && p.part(e.seq).file == t.file {
				found = append(found, pageEntry{e.seq, e.off, e.size, e.layout})
			}
		})
		err = cmp.Or(err, fileErr)
		s.unpin(t.file)
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(found, func(a, b pageEntry) int { return cmp.Compare(a.seq, b.seq) })
	return slices.CompactFunc(found, func(a, b pageEntry) bool { return a.seq == b.seq }), nil
}

// expandPage replaces the page at position i with chunks for the locations in found. It also corrects the sizes that
// settlePage has estimated.
//
// A live message that is not in found stays in the index as unreadable, because it would otherwise pass for a settled
// message. Its location is smaller than a header, so that no read succeeds and no Rewrite fits.
func (x *index) expandPage(i int, found []pageEntry) {
	p := x.chunks[i].page
	y := index{count: chunkMax} // makes addSlot use large chunks
	for r := range p.live.runs() {
		for seq := r.From; seq <= r.To; seq++ {
			for len(found) > 0 && found[0].seq < seq {
				found = found[1:]
			}
			e := pageEntry{seq: seq, size: recordHeader - 1}
			if len(found) > 0 && found[0].seq == seq {
				e = found[0]
			}
			y.addSlot(seq, p.part(seq).file, e.off, e.size, e.layout)
		}
	}
	n, bytes := 0, int64(0)
	for _, t := range p.parts { // after adding the new chunks' bytes, so that no file appears empty
		t.file.live.Add(-t.bytes)
		n += t.n
		bytes += t.bytes
	}
	x.loads++
	y.count -= chunkMax
	x.count += y.count - n
	x.bytes += y.bytes - bytes
	x.body += y.body - p.body
	x.shared += y.shared - p.shared
	x.largeChunks += y.largeChunks
	if len(y.chunks) == 0 {
		x.chunks[i] = nil
		x.holes++
		x.compact()
	} else {
		x.chunks = slices.Replace(x.chunks, i, i+1, y.chunks...)
	}
}

// releasePages hands obsolete pages to the cleaner.
func (s *Store) releasePages(pages ...*page) {
	s.mu.Lock()
	s.pages = append(s.pages, pages...)
	s.mu.Unlock()
	s.wakeCleaner()
}
