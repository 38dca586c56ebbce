package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A page is a queue.Page in the tail cache. The cache's mutex guards the cacheEntry.
type page struct {
	cacheEntry
	queue.Page
	size   int64 // memory of the messages, in bytes
	bodies int64 // part of size
}

// newPage returns a page without entries, with one reference.
func newPage(first, end uint64) *page {
	p := &page{First: first, End: end}
	p.Retain()
	return p
}

func (p *page) release() { p.Release() }

// pageOf decodes the first of some chunks with consecutive numbers, up to a weight of maxBytes. whole is the number of
// the chunks that are decoded to their ends. A large chunk has a page to itself, with the part that begins at offset;
// pageOf waits for its turn then. The caller must release the page.
func (tc *tailCache) pageOf(chunks []cachedChunk, offset uint64, maxBytes int) (p *page, whole int) {
	p = newPage(chunks[0].Offset, chunks[0].Offset)
	how, budget := tc.stream.forQueues(), tc.budget
	var arena amqp.Arena
	defer arena.Shrink()
	var header, named, partition []byte
	if name := tc.stream.host.Config().Name; tc.stream.owner.IsPartition(name) {
		partition = []byte(name)
	}
	for _, c := range chunks { // a copy, because the stream's cache may have the original
		maxBytes -= c.weight()
		large, end := c.large(), c.End()
		if c.Offset != p.End || c.visibility == undecided || len(p.Entries) > 0 && (maxBytes < 0 || large) {
			break
		}
		c.otherBuf = nil
		if large {
			end, _ = c.convert(context.Background(), offset, how, tc.pages.account) // only its context makes it fail
			p.First = c.Offset + uint64(c.partFirst)
			p.End = p.First
		}
		_, data := c.entries(chunk.AMQP091, how)
		p.Entries = slices.Grow(p.Entries, int(end-p.End))
		for ; p.End < end; p.End++ {
			var e chunk.Entry
			var m *amqp.Message
			var ok bool
			data, ok = e.Parse(data)
			if ok && !e.Absent() {
				if partition != nil {
					named = amqp.AppendHeaderWithText(named[:0], e.Header, queue.PartitionHeader, partition)
					e.Header = named
				}
				header = amqp.AppendHeaderWith(header[:0], e.Header, queue.OffsetHeader, int64(p.End))
				m = copyEntry(e.Address, header, e.Body, &arena, budget)
			}
			p.Entries = append(p.Entries,
				queue.PageEntry{Message: m, Time: c.Time, Hidden: ok && e.Absent() && c.Format == chunk.Kafka})
			p.size += int64(len(e.Address) + len(header) + len(e.Body) + itemOverhead)
			p.bodies += int64(len(e.Body))
		}
		c.forgetOther()
		if end == c.End() {
			whole++
		}
	}
	return p, whole
}

// copyEntry returns a message with copies of its parts, and one reference; nil if the header is malformed.
func copyEntry(address, header, body []byte, arena *amqp.Arena, budget *queue.Cache) *amqp.Message {
	buf, b := arena.Take(len(address)+len(header)+len(body), budget)
	i := copy(b, address)
	k := i + copy(b[i:], header)
	copy(b[k:], body)
	m, err := amqp.Restore(buf, b[:i:i], b[i:k:k], b[k:])
	if err != nil {
		buf.Release(1)
	}
	return m
}

// A pageCache is the content of a tailCache. Its list is sorted by First, and the pages may overlap. A load has the
// offset that its page must cover.
type pageCache struct {
	lru[*page, uint64, func(*queue.Page)]
	sampled bool     // a page has set TailState.AverageSize
	starts  []cursor // the offsets at which some chunks begin, ascending
}

const (
	pagesMax  = 1024
	startsMax = 4096
)

// cached returns the page with an offset, which the caller must release; nil if it is not in memory.
func (tc *tailCache) cached(offset uint64) *queue.Page {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	list := tc.pages.list
	after := sort.Search(len(list), func(i int) bool { return list[i].First > offset })
	for _, p := range slices.Backward(list[max(0, after-8):after]) {
		if p.Covers(offset) {
			p.Retain()
			p.used = clock.Millis()
			return &p.Page
		}
	}
	return nil
}

// take takes over a block with chunks, puts the page of the first chunks into the cache, and returns that page. The
// caller must release the page. offset and maxBytes are as for pageOf, and epoch is the TailState.Epoch from before the
// read. next is the first chunk that the page does not have to its end. Any goroutine may call take, but a runner must
// not pass a large chunk.
func (tc *tailCache) take(b *block, offset uint64, maxBytes int, epoch uint32) (p *page, next uint64) {
	p, whole := tc.pageOf(b.chunks, offset, maxBytes)
	from := cursor{b.first(), b.chunks[0].Offset}
	end := cursor{from.seq + uint64(whole), from.offset}
	if whole > 0 {
		end.offset = b.chunks[whole-1].End()
	}
	if tc.add(p, from, end, epoch) {
		tc.stream.tick() // for the timer of the sweep
	}
	b.release()
	return p, end.seq
}

// add implements take. from and end are places at which chunks begin. first reports whether the cache was empty.
func (tc *tailCache) add(p *page, from, end cursor, epoch uint32) (first bool) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	c := &tc.pages
	if tc.closed || tc.now.Epoch != epoch || len(p.Entries) == 0 {
		return false
	}
	p.Retain()
	first = c.sweepAt == 0
	i := sort.Search(len(c.list), func(i int) bool { return c.list[i].First > p.First })
	c.insert(clock.Millis(), i, p, p.size)
	c.sampled = true
	tc.now.AverageSize = p.bodies / int64(len(p.Entries))
	c.evict(pagesMax, 1, tc.budget)
	c.addStart(from)
	c.addStart(end)
	return first
}

// addStart remembers where a chunk begins. A subscription that reads on needs no search then.
func (c *pageCache) addStart(start cursor) {
	i := sort.Search(len(c.starts), func(i int) bool { return c.starts[i].offset >= start.offset })
	if i < len(c.starts) && c.starts[i].offset == start.offset {
		return
	}
	c.starts = slices.Insert(c.starts, i, start)
	if len(c.starts) > startsMax {
		for i := range startsMax / 2 {
			c.starts[i] = c.starts[2*i]
		}
		c.starts = c.starts[:startsMax/2]
	}
}

func (c *pageCache) clear() {
	c.dropAll()
	c.starts = nil
}

// fetch implements queue.TailReader.Fetch.
func (tc *tailCache) fetch(offset uint64, done func(*queue.Page)) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	l := tc.pages.await(done, offset, func(o uint64) bool { return o == offset })
	if l == nil {
		return
	}
	go func() { // ends with the page, or with the cache
		p, err := tc.load(offset)
		for err != nil && !errors.Is(err, store.ErrClosed) {
			time.Sleep(rereadAfter * time.Millisecond)
			p, err = tc.load(offset)
		}
		tc.mu.Lock()
		tc.pages.endLoad(l)
		tc.mu.Unlock()
		for _, done := range l.waiting {
			if p != nil {
				p.Retain()
			}
			done(p)
		}
		p.Release()
	}()
}

var errUndecided = errors.New("stream: the message belongs to an open transaction")

// load is one attempt of fetch. It waits for the disk or for other nodes.
func (tc *tailCache) load(offset uint64) (*queue.Page, error) {
	tc.mu.Lock()
	sk, epoch, last, closed, h := seeker{source: tc.source}, tc.now.Epoch, tc.last, tc.closed, tc.horizon
	from, end := cursor{seq: 1}, cursor{last + 1, max(tc.now.Next, offset+1)}
	likely := end
	starts := tc.pages.starts
	i := sort.Search(len(starts), func(i int) bool { return starts[i].offset > offset })
	if i < len(starts) {
		likely = starts[i]
	}
	if i > 0 {
		from = starts[i-1]
	}
	tc.mu.Unlock()
	if closed {
		return nil, store.ErrClosed
	}
	for search := from.offset != offset; from.seq < end.seq; search = true {
		if search {
			reached := func(h *chunk.Header) bool { return h.End() > offset }
			_, c, err := sk.search(from.seq, likely.seq-1, reached)
			if err == nil && c.seq == 0 { // a compaction may have joined the chunk to later chunks
				_, c, err = sk.search(max(from.seq, likely.seq), last, reached)
			}
			if err != nil {
				return nil, err
			} else if c.seq == 0 {
				break
			}
			from.seq = c.seq
		}
		b, err := tc.stream.readCommitted(sk, h, from.seq, max(last, from.seq))
		if err != nil {
			return nil, err
		}
		from.seq = b.to + 1
		if len(b.chunks) == 0 {
			continue
		}
		if c := b.chunks[0].Header; offset < c.Offset && offset >= c.Offset-c.Gap {
			b.release()
			return &newPage(c.Offset-c.Gap, c.Offset).Page, nil
		}
		if c := &b.chunks[0]; c.visibility == undecided && c.Offset <= offset && offset < c.End() {
			b.release()
			return nil, errUndecided
		}
		first, gapAt := b.first(), b.chunks[0].Offset-b.chunks[0].Gap
		p, next := tc.take(b, offset, partBytes, epoch)
		from.seq = max(next, first+1)
		if p.Covers(offset) {
			return &p.Page, nil
		}
		p.Release()
		if p.First > offset {
			return tc.missing(sk, last, offset, gapAt)
		}
	}
	return tc.missing(sk, last, offset, end.offset)
}

// missing returns the page for offsets that the stream does not have, and reports them unless retention has removed
// them. Retention leaves no earlier chunk behind in one copy, lost or not. But a node that does not lead reads from
// several copies, and its own may be behind: it needs a loss record as proof. last is the stream's last chunk.
func (tc *tailCache) missing(sk seeker, last, first, end uint64) (*queue.Page, error) {
	oldest, err := sk.first(1, last)
	lost := oldest.seq != 0 && oldest.Offset-oldest.Gap <= first
	if lost && !tc.stream.host.Queue().Leads() {
		before, _, failed := sk.search(1, last, func(h *chunk.Header) bool { return h.End() > first })
		next, unread := sk.first(before.seq+1, last)
		lost, err = next.lost > 0, cmp.Or(failed, unread)
	}
	if err != nil {
		return nil, err
	}
	if lost || oldest.lost > 0 {
		tc.stream.owner.Skipped(tc.stream.host.Queue(), first, end)
	}
	return &newPage(first, end).Page, nil
}
