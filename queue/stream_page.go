package queue

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A page is consecutive messages of a stream as subscriptions deliver them: with the header x-stream-offset. They are
// decoded once, and all subscriptions on the node share them. A page does not change.
type page struct {
	first, end uint64      // offset of the first message, and after the last
	entries    []pageEntry // nil if the stream has none of them
	bytes      int64
	bodies     int64 // part of bytes
	refs       atomic.Int32
	used       int64 // time of the last use, Unix milliseconds; guarded by the feed's mu
}

type pageEntry struct {
	msg  *amqp.Message // with a reference; nil if it is unreadable
	time int64         // when it was stored, Unix milliseconds
}

func newPage(first, end uint64) *page {
	p := &page{first: first, end: end}
	p.refs.Store(1)
	return p
}

// pageOf decodes the first of some chunks with consecutive numbers, up to a weight of maxBytes, and returns the number
// of those that it has decoded to their ends. A large chunk has a page to itself, with the part that begins at offset;
// pageOf waits for its turn then. The caller must release the result.
func (f *feed) pageOf(chunks []cached, offset uint64, maxBytes int) (p *page, whole int) {
	p = newPage(chunks[0].Offset, chunks[0].Offset)
	stream, budget := f.stream.cfg.Name, f.budget
	var arena amqp.Arena
	defer arena.Shrink()
	var header []byte
	for _, c := range chunks { // a copy, because the stream's cache may have the original
		maxBytes -= c.weight()
		large, end := c.large(), c.End()
		if c.Offset != p.end || len(p.entries) > 0 && (maxBytes < 0 || large) {
			break
		}
		c.otherBuf = nil
		if large {
			c.convertPart(offset, stream, f.pages.account)
			p.first, end = c.Offset+uint64(c.partFirst), c.Offset+uint64(c.partEnd)
			p.end = p.first
		}
		_, data := c.entries(chunk.AMQP091, stream)
		p.entries = slices.Grow(p.entries, int(end-p.end))
		for ; p.end < end; p.end++ {
			var e chunk.Entry
			var m *amqp.Message
			var ok bool
			data, ok = e.Parse(data)
			if ok && !e.Absent() {
				header = amqp.AppendHeaderWith(header[:0], e.Header, OffsetHeader, int64(p.end))
				m = copyEntry(e.Address, header, e.Body, &arena, budget)
			}
			p.entries = append(p.entries, pageEntry{m, c.Time})
			p.bytes += int64(len(e.Address) + len(header) + len(e.Body) + itemOverhead)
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
func copyEntry(address, header, body []byte, arena *amqp.Arena, budget *Cache) *amqp.Message {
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

func (p *page) covers(offset uint64) bool { return p.first <= offset && offset < p.end }

func (p *page) entry(offset uint64) pageEntry {
	if p.entries == nil {
		return pageEntry{}
	}
	return p.entries[offset-p.first]
}

// release drops a reference. p may be nil.
func (p *page) release() {
	if p == nil || p.refs.Add(-1) > 0 {
		return
	}
	for _, e := range p.entries {
		if e.msg != nil {
			e.msg.Release(1)
		}
	}
}

// pages is the cache of a feed. Its limits are those of the consumers' blocks.
type pages struct {
	account *Account // charged for bytes; immutable

	list    []*page // by first; they may overlap
	bytes   int64
	sweepAt int64 // when unused pages are dropped; 0: there are none
	sampled bool  // a page has set the feed's average

	loads  []*pageLoad
	starts []cursor // the offsets at which some chunks begin, ascending
}

// A pageLoad is a read of the page with an offset.
type pageLoad struct {
	offset  uint64
	waiting []func(*page)
}

const (
	pagesMax  = 1024
	startsMax = 4096
)

// cached returns the page with an offset, which the caller must release; nil if it is not in memory.
func (f *feed) cached(offset uint64) *page {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := f.pages.list
	after := sort.Search(len(list), func(i int) bool { return list[i].first > offset })
	for _, p := range slices.Backward(list[max(0, after-8):after]) {
		if p.covers(offset) {
			p.refs.Add(1)
			p.used = clock.Millis()
			return p
		}
	}
	return nil
}

// take takes over a block with chunks, puts the page of the first ones into the cache, and returns it. The caller must
// release it. offset and maxBytes are as for pageOf, and epoch is that from before the read. next is the first chunk
// that the page does not have to its end. Any goroutine may call take, but a runner must not pass a large chunk.
func (f *feed) take(b *block, offset uint64, maxBytes int, epoch uint32) (p *page, next uint64) {
	p, whole := f.pageOf(b.chunks, offset, maxBytes)
	from := cursor{b.first(), b.chunks[0].Offset}
	end := cursor{from.seq + uint64(whole), from.offset}
	if whole > 0 {
		end.offset = b.chunks[whole-1].End()
	}
	if f.add(p, from, end, epoch) {
		f.stream.Post(Event{kind: kindTick}) // for the timer of the sweep
	}
	b.release()
	return p, end.seq
}

// add implements take. from and end are places at which chunks begin. first reports whether the cache was empty.
func (f *feed) add(p *page, from, end cursor, epoch uint32) (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.pages
	if f.closed || f.now.Epoch != epoch || len(p.entries) == 0 {
		return false
	}
	p.refs.Add(1)
	p.used = clock.Millis()
	i := sort.Search(len(c.list), func(i int) bool { return c.list[i].first > p.first })
	c.list, c.bytes, c.sampled = slices.Insert(c.list, i, p), c.bytes+p.bytes, true
	c.account.Cache(p.bytes)
	f.now.AverageSize = p.bodies / int64(len(p.entries))
	for len(c.list) > pagesMax || len(c.list) > 1 && (c.bytes > blocksBytesMax || f.budget.Full()) ||
		!c.account.MayCache(c.bytes) {
		oldest := slices.MinFunc(c.list, func(a, b *page) int { return cmp.Compare(a.used, b.used) })
		c.drop(func(p *page) bool { return p == oldest })
	}
	c.note(from)
	c.note(end)
	first = c.sweepAt == 0
	c.sweepAt = cmp.Or(c.sweepAt, p.used+blockLife)
	return first
}

// note remembers where a chunk begins. A subscription that reads on needs no search then.
func (c *pages) note(start cursor) {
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

func (c *pages) drop(unwanted func(*page) bool) {
	c.list = slices.DeleteFunc(c.list, func(p *page) bool {
		if !unwanted(p) {
			return false
		}
		c.bytes -= p.bytes
		c.account.Cache(-p.bytes)
		p.release()
		return true
	})
	if len(c.list) == 0 {
		c.list, c.sweepAt = nil, 0
	}
}

// sweep drops the pages that were not used for a while, if that is due.
func (c *pages) sweep(now int64) {
	if c.sweepAt != 0 && waited(now, c.sweepAt, blockLife) {
		c.sweepAt = now + blockLife
		c.drop(func(p *page) bool { return now-p.used >= blockLife || p.used > now })
	}
}

func (c *pages) clear() {
	c.drop(func(*page) bool { return true })
	c.starts = nil
}

// deadline returns when the cache has to be swept; 0: never. f may be nil.
func (f *feed) deadline() int64 {
	if f == nil {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pages.sweepAt
}

// fetch reads the page with an offset, and calls done on another goroutine. done must release the page, which is nil
// if the feed or the store is closed. While no copy of the stream can answer, fetch tries again.
func (f *feed) fetch(offset uint64, done func(*page)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.pages
	if i := slices.IndexFunc(c.loads, func(l *pageLoad) bool { return l.offset == offset }); i >= 0 {
		c.loads[i].waiting = append(c.loads[i].waiting, done)
		return
	}
	l := &pageLoad{offset, []func(*page){done}}
	c.loads = append(c.loads, l)
	go func() { // ends with the page, or with the feed
		p, err := f.load(offset)
		for err != nil && !errors.Is(err, store.ErrClosed) {
			p, err = f.load(offset)
		}
		f.mu.Lock()
		c.loads = slices.DeleteFunc(c.loads, func(o *pageLoad) bool { return o == l })
		f.mu.Unlock()
		for _, done := range l.waiting {
			if p != nil {
				p.refs.Add(1)
			}
			done(p)
		}
		p.release()
	}()
}

// load is one attempt of fetch. It waits for the disk or for other nodes.
func (f *feed) load(offset uint64) (*page, error) {
	f.mu.Lock()
	find, epoch, last, closed := finder{source: f.source}, f.now.Epoch, f.last, f.closed
	from, end := cursor{seq: 1}, cursor{last + 1, max(f.now.Next, offset+1)}
	starts := f.pages.starts
	i := sort.Search(len(starts), func(i int) bool { return starts[i].offset > offset })
	if i < len(starts) {
		end = starts[i]
	}
	if i > 0 {
		from = starts[i-1]
	}
	f.mu.Unlock()
	if closed {
		return nil, store.ErrClosed
	}
	for search := from.offset != offset; from.seq < end.seq; search = true {
		if search {
			_, c, err := find.search(from.seq, end.seq-1, func(h *chunk.Header) bool { return h.End() > offset })
			if err != nil {
				return nil, err
			} else if c.seq == 0 {
				break
			}
			from.seq = c.seq
		}
		b, err := find.read(from.seq, max(last, from.seq), blockBytes)
		if err != nil {
			return nil, err
		}
		from.seq = b.to + 1
		if len(b.chunks) == 0 {
			continue
		}
		first := b.first()
		p, next := f.take(b, offset, partBytes, epoch)
		from.seq = max(next, first+1)
		if p.covers(offset) {
			return p, nil
		}
		p.release()
		if p.first > offset {
			return f.missing(find, last, offset, p.first)
		}
	}
	return f.missing(find, last, offset, end.offset)
}

// missing returns the page for offsets that the stream does not have, and reports them unless retention has removed
// them. Retention leaves no earlier chunk behind, readable or not. last is the stream's last chunk.
func (f *feed) missing(find finder, last, first, end uint64) (*page, error) {
	oldest, err := find.first(1, last)
	if err != nil {
		return nil, err
	}
	if oldest.lost > 0 || oldest.seq != 0 && oldest.Offset < first {
		f.stream.owner.(StreamOwner).Skipped(f.stream, first, end)
	}
	return newPage(first, end), nil
}
