package store

import (
	"math/bits"
	"slices"
	"sort"
	"sync"
)

// A chunk indexes up to 64 messages of one queue in one file, in order of seq. It takes 16 bytes per message plus 64,
// which is 17 per message in a deep queue. A chunk without slots is a placeholder for a page, whose locations are on
// disk.
type chunk struct {
	base  uint64 // seq of the first slot
	live  uint64 // a bit for each slot whose message is not settled
	file  *file
	slots []slot // nil if the chunk is a placeholder for page
	page  *page  // if there are slots: the page that they are being spilled to
}

type slot struct {
	delta  uint32 // seq minus chunk.base
	off    uint32
	size   uint32 // size of the record without padding
	layout layout
}

// content returns the size of the message's content.
func (s *slot) content() int64 { return s.layout.content(s.size) }

const (
	chunkMax   = 64
	chunkSmall = 8 // slots per chunk in a shallow queue
)

// chunkSizes are the possible capacities of a chunk. 1 is for the many mirrored queues that hold only a mark.
var chunkSizes = [...]int{1, chunkSmall, chunkMax}

var chunkPools [len(chunkSizes)]sync.Pool

func (c *chunk) last() uint64 {
	if c.slots == nil {
		return c.page.last
	}
	return c.base + uint64(c.slots[len(c.slots)-1].delta)
}

// from returns the first slot whose seq is at least seq.
func (c *chunk) from(seq uint64) int {
	if seq <= c.base {
		return 0
	}
	if i := seq - c.base; i < uint64(len(c.slots)) && uint64(c.slots[i].delta) == i {
		return int(i) // most chunks have consecutive numbers
	}
	return sort.Search(len(c.slots), func(i int) bool { return c.base+uint64(c.slots[i].delta) >= seq })
}

// mask returns the bits of the slots with seqs in [from, to].
func (c *chunk) mask(from, to uint64) uint64 {
	lo, hi := c.from(from), len(c.slots)
	if to < c.last() {
		hi = c.from(to + 1)
	}
	return bitsBelow(hi) &^ bitsBelow(lo)
}

func bitsBelow(n int) uint64 { return 1<<n - 1 } // all bits if n is 64 or more

// An index holds the locations of a queue's live messages. Its chunks are in order of seq and do not overlap.
type index struct {
	chunks      []*chunk
	head        int // position of the first chunk in use
	holes       int // nil chunks after head
	count       int
	bytes       int64 // total size of the records
	body        int64 // total size of the messages' content
	shared      int64 // the part of body that is in body records
	largeChunks int   // chunks of chunkMax slots
	fresh       int   // chunks that insert has created since the last spill
	loads       int   // pages loaded since the last full spill

	paged         uint64  // highest seq that was spilled to a page
	freed         []*page // obsolete pages, to be passed to Store.freed
	forceNewChunk bool    // the next message starts a new chunk
	unordered     bool    // chunks are out of order, while recovery reads the extents
}

// insert appends a message. The caller ensures that seq is higher than all others in the index.
func (x *index) insert(seq uint64, f *file, off, size uint32, l layout) {
	x.addSlot(seq, f, off, size, l)
	f.count.Add(1)
}

// addSlot is insert for a message that f.count already includes.
func (x *index) addSlot(seq uint64, f *file, off, size uint32, l layout) {
	x.appendSlot(seq, f, off, size, l)
	f.live.Add(int64(padded(int(size))))
}

// appendSlot is insert, except that the caller has to add the message to f.count and f.live.
func (x *index) appendSlot(seq uint64, f *file, off, size uint32, l layout) {
	var c *chunk
	if n := len(x.chunks); n > x.head {
		c = x.chunks[n-1]
	}
	// The placeholder of a page has no slots, and so counts as full.
	if c == nil || x.forceNewChunk || c.file != f || len(c.slots) == cap(c.slots) || seq-c.base > 1<<32-1 {
		if x.head > 64 && x.head > len(x.chunks)/2 {
			n := copy(x.chunks, x.chunks[x.head:])
			clear(x.chunks[n:])
			x.chunks, x.head = x.chunks[:n], 0
		}
		x.forceNewChunk = false
		switch {
		case x.count >= chunkMax:
			c = x.newChunk(chunkMax)
		case x.count == 0:
			c = x.newChunk(1)
		default:
			c = x.newChunk(chunkSmall)
		}
		x.fresh++
		c.base, c.file = seq, f
		x.chunks = append(x.chunks, c)
	}
	s := slot{uint32(seq - c.base), off, size, l}
	c.live |= 1 << len(c.slots)
	c.slots = append(c.slots, s)
	x.count++
	x.bytes += int64(padded(int(size)))
	x.body += s.content()
	x.shared += l.shared()
}

// newChunk returns an empty chunk with capacity size, which is one of chunkSizes.
func (x *index) newChunk(size int) *chunk {
	if size == chunkMax {
		x.largeChunks++
	}
	if c, _ := chunkPools[slices.Index(chunkSizes[:], size)].Get().(*chunk); c != nil {
		return c
	}
	return &chunk{slots: make([]slot, 0, size)}
}

// free returns a chunk from newChunk to its pool.
func (x *index) free(c *chunk) {
	size := cap(c.slots)
	if size == chunkMax {
		x.largeChunks--
	}
	*c = chunk{slots: c.slots[:0]}
	chunkPools[slices.Index(chunkSizes[:], size)].Put(c)
}

// at returns the position of the first chunk that may hold seq or a higher number.
func (x *index) at(seq uint64) int {
	lo, hi := x.head, len(x.chunks)
	if lo < hi && x.chunks[lo] != nil && seq <= x.chunks[lo].last() {
		return lo // most acks are for the oldest messages
	}
	// Each probe of a deep index misses the processor's cache. So the search begins at an estimate, and moves away from
	// it in growing steps. Once the steps have passed the result, the search is binary.
	mid := x.estimate(seq)
	for step := 1; lo < hi; step *= 2 {
		if mid < lo || mid >= hi {
			mid, step = int(uint(lo+hi)>>1), len(x.chunks)
		}
		m := mid
		for m < hi && x.chunks[m] == nil {
			m++
		}
		if m < hi && x.chunks[m].last() < seq {
			lo, mid = m+1, m+step
		} else {
			hi, mid = mid, mid-step
		}
	}
	return lo
}

// estimate returns the position that seq would have if the numbers were spread evenly over the chunks.
func (x *index) estimate(seq uint64) int {
	chunks := x.chunks[x.head:]
	if len(chunks) == 0 {
		return x.head
	}
	first, last := chunks[0], chunks[len(chunks)-1]
	if first == nil || last == nil || seq < first.base || seq >= last.base {
		return len(x.chunks) - 1
	}
	return x.head + int(float64(seq-first.base)/float64(last.base-first.base)*float64(len(chunks)-1))
}

// seek returns the position of the first chunk that holds seq or a higher number, or len(x.chunks) if there is none.
func (x *index) seek(seq uint64) int {
	i := x.at(seq)
	for i < len(x.chunks) && x.chunks[i] == nil {
		i++
	}
	return i
}

// settle removes the messages in [from, to]. It returns how many were live, and whether a file may be freed.
func (x *index) settle(from, to uint64) (n int, emptied bool) {
	for i := x.at(from); i < len(x.chunks); i++ {
		c := x.chunks[i]
		if c == nil {
			continue
		}
		if c.base > to {
			break
		}
		if c.slots == nil {
			k, e := x.settlePage(i, from, to)
			n, emptied = n+k, emptied || e
		} else if kill := c.mask(from, to) & c.live; kill != 0 {
			emptied = x.removeSlots(i, kill) || emptied
			n += bits.OnesCount64(kill)
		}
	}
	x.compact()
	return n, emptied
}

// removeSlots removes the slots in mask from chunk i, and reports whether the chunk's file may be freed. The caller
// must call compact.
func (x *index) removeSlots(i int, mask uint64) (emptied bool) {
	c := x.chunks[i]
	c.invalidateSpill()
	var size, body int64
	for m := mask; m != 0; m &= m - 1 {
		s := &c.slots[bits.TrailingZeros64(m)]
		size += int64(padded(int(s.size)))
		body += s.content()
		x.shared -= s.layout.shared()
	}
	n := bits.OnesCount64(mask)
	c.live &^= mask
	emptied = c.file.subtractLive(n, size)
	x.count -= n
	x.bytes -= size
	x.body -= body
	switch {
	case c.live == 0:
		x.free(c)
		x.chunks[i] = nil
		x.holes++
	case cap(c.slots) == chunkMax && bits.OnesCount64(c.live) <= chunkSmall && i < len(x.chunks)-1:
		x.chunks[i] = x.shrunk(c)
	}
	return emptied
}

// subtractLive subtracts n live messages with the given record bytes from f's counts, and reports whether the cleaner
// may be able to free f now.
func (f *file) subtractLive(n int, bytes int64) (emptied bool) {
	f.live.Add(-bytes)
	return (f.count.Add(int64(-n)) == 0 || f.onlyMarks()) && !f.active.Load()
}

// compact removes nil chunks from both ends, and from the middle if they are the majority.
func (x *index) compact() {
	for n := len(x.chunks); n > x.head && x.chunks[n-1] == nil; n-- {
		x.chunks = x.chunks[:n-1]
		x.holes--
	}
	for x.head < len(x.chunks) && x.chunks[x.head] == nil {
		x.head++
		x.holes--
	}
	switch n := len(x.chunks) - x.head; {
	case n == 0:
		if cap(x.chunks) > chunkMax {
			x.chunks = nil // do not retain the array of a formerly deep queue
		}
		x.chunks, x.head, x.holes = x.chunks[:0], 0, 0
	case x.holes > 64 && x.holes > n/2:
		kept := make([]*chunk, 0, n-x.holes)
		for _, c := range x.chunks[x.head:] {
			if c != nil {
				kept = append(kept, c)
			}
		}
		x.chunks, x.head, x.holes = kept, 0, 0
	}
}

// shrunk returns a small chunk with the live slots of c, and frees c.
func (x *index) shrunk(c *chunk) *chunk {
	d := x.newChunk(chunkSmall)
	d.file = c.file
	for m := c.live; m != 0; m &= m - 1 {
		s := c.slots[bits.TrailingZeros64(m)]
		if len(d.slots) == 0 {
			d.base = c.base + uint64(s.delta)
		}
		s.delta = uint32(c.base + uint64(s.delta) - d.base)
		d.live |= 1 << len(d.slots)
		d.slots = append(d.slots, s)
	}
	x.free(c)
	return d
}

// find returns the position of the chunk that holds seq, if seq is live.
func (x *index) find(seq uint64) (i int, ok bool) {
	i = x.seek(seq)
	if i == len(x.chunks) || seq < x.chunks[i].base {
		return 0, false
	}
	c := x.chunks[i]
	if c.slots == nil {
		return i, c.page.live.contains(seq)
	}
	return i, c.live&c.mask(seq, seq) != 0
}

// sum returns how many live messages there are in [from, to], and the bytes of their content.
func (x *index) sum(from, to uint64) (n int, body int64) {
	for i := x.at(from); i < len(x.chunks); i++ {
		c := x.chunks[i]
		if c == nil {
			continue
		}
		if c.base > to {
			break
		}
		if c.slots == nil {
			k := 0
			for r := range c.page.live.runs() {
				if lo, hi := max(r.From, from), min(r.To, to); lo <= hi {
					k += int(hi - lo + 1)
				}
			}
			n += k
			body += c.page.body * int64(k) / int64(c.page.n())
			continue
		}
		for m := c.live & c.mask(from, to); m != 0; m &= m - 1 {
			n++
			body += c.slots[bits.TrailingZeros64(m)].content()
		}
	}
	return n, body
}

// fileOf returns the file that holds message seq, or nil if it is not live.
func (x *index) fileOf(seq uint64) *file {
	i, ok := x.find(seq)
	switch {
	case !ok:
		return nil
	case x.chunks[i].slots == nil:
		return x.chunks[i].page.part(seq).file
	}
	return x.chunks[i].file
}
