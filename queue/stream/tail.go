package stream

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A tailCache is a stream as the subscriptions that this node leads see it. It tells them of new messages, and has the
// decoded messages that they share (page.go). The subscriptions use the cache on their own runners, through a
// tailReader each. Like the stream's consumers they read committed chunks from any copy. A Fetcher counts as a
// subscription, but uses recent commits (recent.go) instead of pages.
type tailCache struct {
	// immutable
	stream *Stream
	budget *queue.Cache

	// owned by the stream's runner
	readers   []*tailReader
	announced queue.Extent // end of the stream according to the leader, until this node's copy has got as far
	leader    leadership
	sections  bool // new pages have the sections of stream clients

	mu      sync.Mutex // guards the fields below
	now     queue.TailState
	source  Source // nil while the stream has no log
	end     uint64 // offset after the last message. now.Next is the stable offset
	last    uint64 // last chunk with messages below end, or a later chunk
	horizon horizon
	closed  bool // the cache has no readers any more
	pages   pageCache
	recent  lru[*block, struct{}, struct{}] // see keepRecent
}

// A leadership tells one time of leading a stream from the next. It is zero while this node knows of no leader.
type leadership struct {
	here    bool
	session uint64 // RPC session with another node
}

// A tailReader implements queue.TailReader.
type tailReader struct {
	// immutable
	wake    func() // must not block
	stream  *Stream
	fetches bool // the reader is a Fetcher

	cache  *tailCache  // set before Prime returns
	waits  atomic.Bool // the next change of the cache has to call wake
	near   atomic.Bool // see SetNear
	closed atomic.Bool
}

// OpenTail implements queue.Upstream.
func (st engine) OpenTail(subscription *queue.Queue) queue.TailReader {
	return st.openTail(func() { subscription.Post(queue.Tick()) }, false)
}

func (st *Stream) openTail(wake func(), fetches bool) *tailReader {
	r := &tailReader{wake: wake, stream: st, fetches: fetches}
	st.host.Post(func(int64) {
		if st.tailCache == nil {
			st.tailCache = &tailCache{stream: st, budget: st.budget(), sections: st.host.AllowsSections()}
			st.tailCache.pages.account = st.account
			st.tailCache.recent.account, st.tailCache.recent.budget = st.account, st.budget()
		}
		r.cache, st.tailCache.readers = st.tailCache, append(st.tailCache.readers, r)
		st.watching.Store(true)
	}, nil)
	return r
}

var errCopyBehind = errors.New("stream: no leader answers, and this node's copy lacks messages that were read before")

func (r *tailReader) Prime(seen uint64) (sure bool, err error) {
	st := r.stream
	stats, _, err := st.describe(true)
	if err != nil {
		return false, err
	}
	e := &stats.Stream
	if stats.Proxied && max(e.First, e.Stable()) < seen {
		return false, errCopyBehind
	}
	if !st.host.Do(func(int64) {
		st.advance(e.LastChunk, e.Next)
		r.cache.extend(e, st.source())
	}) {
		return false, st.host.Config().ErrGone()
	}
	return !stats.Proxied, nil
}

func (r *tailReader) Close() {
	if r.closed.Swap(true) {
		return
	}
	st := r.stream
	st.host.Post(func(int64) {
		r.cache.readers = slices.DeleteFunc(r.cache.readers, func(o *tailReader) bool { return o == r })
		if st.subscriptions() == 0 {
			st.closeTailCache()
			st.watching.Store(st.readers.n > 0)
		}
	}, nil)
}

func (r *tailReader) Await(version uint64) {
	r.waits.Store(true)
	if r.cache.state().Version != version && r.waits.Swap(false) {
		r.wake()
	}
}

func (r *tailReader) Closed() bool                                { return r.closed.Load() }
func (r *tailReader) State() queue.TailState                      { return r.cache.state() }
func (r *tailReader) SetNear(near bool)                           { r.near.Store(near) }
func (r *tailReader) Cached(offset uint64) *queue.Page            { return r.cache.cached(offset) }
func (r *tailReader) Fetch(offset uint64, done func(*queue.Page)) { r.cache.fetch(offset, done) }

func (r *tailReader) FindReuse(watermarks []queue.Watermark, before queue.TailState) queue.Reuse {
	reuse, end := r.stream.findReuse(watermarks)
	if reuse.Found {
		r.stream.host.Do(func(int64) { r.cache.forget(&before, &end) })
	}
	return reuse
}

// findReuse looks for a message that is younger than a watermark allows. end is the extent of the stream according to
// the leader. findReuse waits for the disk and for other nodes.
func (st *Stream) findReuse(watermarks []queue.Watermark) (r queue.Reuse, end queue.Extent) {
	var current bool // else this node's copy may still have the lost chunks
	st.host.Do(func(int64) {
		_, copied := st.committedHere()
		current = st.host.Proxy() == nil || !copied || st.copies.Current()
	})
	stats, sk, err := st.describe(true)
	if err != nil || stats.Proxied {
		return r, end
	}
	end, r.Sure = stats.Stream, current
	for _, w := range watermarks {
		if w.Next > end.Next { // the offsets may still be reused
			r.Sure = false
		}
		if w.Next <= end.First || w.Time >= end.Newest {
			continue
		}
		_, c, err := sk.search(end.FirstChunk, end.LastChunk, func(h *chunk.Header) bool {
			return h.Time > w.Time && !h.InPrefix() // a chunk of the compacted prefix has the time of its last message
		})
		if err != nil {
			r.Sure = false
		} else if c.seq != 0 && c.Offset < w.Next && (!r.Found || c.Offset < r.From) {
			r.Found, r.From = true, c.Offset
		}
	}
	return r, end
}

// subscriptions returns the number of subscriptions that read the stream on this node.
func (st *Stream) subscriptions() int {
	if st.tailCache == nil {
		return 0
	}
	return len(st.tailCache.readers)
}

func (tc *tailCache) state() queue.TailState {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	return tc.now
}

// updateTailCache passes the changes of the stream on to the tail cache. It is called after each batch, before the
// confirms are sent. So a client finds a confirmed message in a subscription on the same node.
func (st *Stream) updateTailCache(now int64) {
	tc, c, px := st.tailCache, &st.leaderInfo, st.host.Proxy()
	tc.ledBy(px, queue.Watermark{Next: c.next, Time: c.newest})
	if px == nil {
		tc.extend(new(st.extent()), st.source())
	} else {
		// The leader's announcement usually comes just before the chunks. Under load a newer one has come by then.
		for _, e := range [...]queue.Extent{tc.announced, c.extent()} {
			tc.announced = e
			if e.LastChunk > st.last {
				break
			}
			e.First, e.Newest = min(c.first, e.Next), c.newest
			tc.extend(&e, st.source())
		}
	}
	tc.mu.Lock()
	if !tc.sections && st.host.AllowsSections() { // filters of AMQP 1.0 would misjudge the messages of older pages
		tc.sections = true
		tc.pages.clear()
	}
	tc.pages.sweep(now)
	tc.recent.sweep(now)
	tc.mu.Unlock()
}

// ledBy tells the readers if the stream's leader has changed. px is nil if this node leads. announced is the last end
// that another node has announced: the cache may reach that end after the change.
func (tc *tailCache) ledBy(px *queue.Proxy, announced queue.Watermark) {
	leader := leadership{here: px == nil}
	if px != nil {
		leader.session = px.Session()
	}
	if leader == tc.leader {
		return
	}
	tc.leader = leader
	tc.mu.Lock()
	tc.now.Former = queue.Watermark{Next: max(tc.now.Next, announced.Next), Time: max(tc.now.Newest, announced.Time)}
	tc.recent.dropAll()
	tc.now.LeaderChanges++
	tc.now.Version++
	tc.mu.Unlock()
	tc.wake()
}

// wake runs the subscriptions that wait for a change.
func (tc *tailCache) wake() {
	for _, r := range tc.readers {
		if r.waits.Load() && r.waits.Swap(false) {
			r.wake()
		}
	}
}

// near reports whether any reader is about to read the newest messages. tc may be nil.
func (tc *tailCache) near() bool {
	return tc != nil && slices.ContainsFunc(tc.readers, func(r *tailReader) bool { return r.near.Load() })
}

// closeTailCache releases the memory of the tail cache, if there is one, and ends its reads.
func (st *Stream) closeTailCache() {
	if tc := st.tailCache; tc != nil {
		tc.mu.Lock()
		tc.closed = true
		tc.dropCached()
		tc.mu.Unlock()
		tc.wake()
		st.tailCache = nil
	}
}

// extend extends the cache to e, and wakes the tail readers that wait for that. The caller is the stream's runner.
func (tc *tailCache) extend(e *queue.Extent, source Source) {
	tc.mu.Lock()
	n := &tc.now
	changed := tc.horizon.extend(horizonOf(e)) || e.First > n.First || e.Next > tc.end
	n.First, tc.end, tc.last, tc.source = max(n.First, e.First), max(tc.end, e.Next), max(tc.last, e.LastChunk), source
	n.Next, n.Newest = max(n.First, tc.horizon.stable), max(n.Newest, e.Newest)
	if changed {
		n.Version++
	}
	if e.Bytes > 0 && !tc.pages.sampled { // too high, because e.Bytes includes the properties
		n.AverageSize = e.Bytes / int64(e.Next-e.First)
	}
	tc.mu.Unlock()
	if changed {
		tc.wake()
	}
}

// rewind makes the tail readers forget the messages from an offset on. The caller is the stream's runner.
func (tc *tailCache) rewind(last, next uint64) {
	tc.mu.Lock()
	n := &tc.now
	n.First, n.Next, n.Kept, tc.end, tc.last = min(n.First, next), min(n.Next, next), next, next, last
	tc.announced, tc.horizon = queue.Extent{}, horizon{last, n.Next, last}
	tc.stream.windows.clear()
	n.Epoch++
	n.Version++
	tc.dropCached()
	tc.mu.Unlock()
	tc.wake()
}

// forget drops the pages, because a reader has found reused offsets. before is the state of the cache before the leader
// described the stream as e. The caller is the stream's runner.
func (tc *tailCache) forget(before *queue.TailState, e *queue.Extent) {
	tc.mu.Lock()
	tc.now.Newest = max(tc.now.Newest, e.Newest)
	tc.dropCached()
	tc.mu.Unlock()
	if e.Next < before.Next && tc.state().Epoch == before.Epoch {
		tc.rewind(e.LastChunk, e.Next)
	}
}
