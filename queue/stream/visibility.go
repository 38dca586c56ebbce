package stream

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// Readers get only what is committed. Each block passes hideUncommitted before a reader or a cache gets it. The only
// exceptions are a Fetcher that asks for uncommitted records, and searches.

// A horizon is what a node knows about the transactions up to some committed chunk. The zero horizon knows nothing.
type horizon struct {
	chunk    uint64
	stable   uint64 // see chunk.Header.Stable
	lastList uint64 // no later chunk lists aborts
}

func horizonOf(e *queue.Extent) horizon { return horizon{e.LastChunk, e.Stable(), e.LastList} }

// extend moves h to a later horizon, and reports whether more offsets are stable.
func (h *horizon) extend(to horizon) bool {
	if to.stable <= h.stable {
		return false
	}
	*h = to
	return true
}

// horizon returns the present horizon. The caller is the runner.
func (st *Stream) horizon() horizon {
	if st.host.Proxy() != nil {
		return st.leaderInfo.horizon
	}
	return horizonOf(new(st.extent()))
}

// A visibility says whether readers get the messages of a chunk.
type visibility uint8

const (
	visible   visibility = iota
	hidden               // a marker, or aborted. The chunk has a batch without records instead
	undecided            // readers wait, and read the chunk again when it is stable
)

// An abortWindow lists the aborted transactions that have chunks in a part of the stream. It is immutable.
type abortWindow struct {
	from    uint64   // number of the first chunk
	stable  uint64   // offset at which the part ends
	aborted []uint64 // see chunk.Transactions.Transaction; ascending
	// unknown has the parts in which any transaction may be aborted, because a list is unreadable on all nodes. Each
	// begins at an offset, and ends at the chunk of that list.
	unknown []cursor
}

func (w *abortWindow) covers(c *chunkHeader) bool {
	return w != nil && c.seq >= w.from && c.End() <= w.stable
}

// abortWindows has the windows that readers have needed last.
type abortWindows struct {
	mu   sync.Mutex // guards list
	list []*abortWindow
}

const (
	windowsMax   = 8
	windowChunks = 4096 // the least that a window covers, unless the stream ends sooner
)

func (ws *abortWindows) find(c *chunkHeader) *abortWindow {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if i := slices.IndexFunc(ws.list, func(w *abortWindow) bool { return w.covers(c) }); i >= 0 {
		return ws.list[i]
	}
	return nil
}

func (ws *abortWindows) add(w *abortWindow) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.list = slices.Insert(ws.list[:min(len(ws.list), windowsMax-1)], 0, w)
}

func (ws *abortWindows) clear() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.list = nil
}

func (b *block) hasTransactions() bool {
	return slices.ContainsFunc(b.chunks, func(c cachedChunk) bool { return c.Transaction != 0 })
}

// hideUncommitted sets the visibility of the chunks of b, which must not be in a cache. It may wait for the disk and
// for other nodes. After an error the caller must release b, and may read it again.
func (st *Stream) hideUncommitted(b *block, sk seeker, h horizon) error {
	w := &abortWindow{from: h.lastList, stable: h.stable}
	for i := range b.chunks {
		c := &b.chunks[i]
		switch {
		case c.Transaction == 0:
			continue
		case c.Marker != chunk.Undecided:
			c.hide()
			continue
		case c.End() > h.stable:
			c.visibility = undecided
			continue
		case !w.covers(&c.chunkHeader):
			w = st.windows.find(&c.chunkHeader)
		}
		if w == nil {
			var err error
			w, err = sk.readWindow(&c.chunkHeader, h)
			if err != nil {
				return err
			}
			st.windows.add(w)
		}
		if _, aborted := slices.BinarySearch(w.aborted, c.Transaction); aborted {
			c.hide()
		} else if slices.ContainsFunc(w.unknown, func(u cursor) bool { return c.End() > u.offset && c.seq < u.seq }) {
			st.owner.Skipped(st.host.Queue(), c.Offset, c.End())
			c.hide()
		}
	}
	return nil
}

// hide replaces the entries of c by a batch without records.
func (c *cachedChunk) hide() {
	c.release()
	c.buf, c.region = amqp.TightBuffer(recordbatch.HeaderSize), nil
	empty := recordbatch.Begin(c.buf.Bytes()[:0], c.Offset)
	c.data, c.Unpacked, c.visibility = empty.End(c.End()), 0, hidden
}

var errReplaced = errors.New("stream: retention or a compaction has removed the chunks during the read")

// readWindow returns a window that covers c, which is stable at h.
func (sk seeker) readWindow(c *chunkHeader, h horizon) (*abortWindow, error) {
	if c.seq+windowChunks < h.chunk { // the rest of the stream may have any number of lists
		_, end, err := sk.search(c.seq+windowChunks, h.chunk,
			func(o *chunk.Header) bool { return o.Stable() >= c.End() })
		if err != nil || end.InPrefix() {
			return nil, cmp.Or(err, errReplaced)
		}
		if end.seq != 0 {
			h = horizon{end.seq, end.Stable(), end.lastList()}
		}
	}
	w := &abortWindow{from: h.lastList, stable: h.stable}
	for w.from > c.seq {
		list, err := sk.first(w.from, w.from)
		lost := err == nil && list.seq == 0
		if lost {
			list, err = sk.last(c.seq, w.from-1)
		}
		if err != nil || list.seq == 0 || list.InPrefix() {
			return nil, cmp.Or(err, errReplaced)
		}
		if lost {
			w.unknown, w.from = append(w.unknown, cursor{w.from, list.Stable()}), list.lastList()
			continue
		}
		chunk.EachRecord(list.tracking, nil, nil, func(r chunk.TransactionRecord) {
			if r.Outcome == chunk.Aborted {
				w.aborted = append(w.aborted, r.Chunk)
			}
		})
		w.from = min(list.LastList, w.from-1)
	}
	slices.Sort(w.aborted)
	return w, nil
}

// readCommitted is seeker.read with hideUncommitted.
func (st *Stream) readCommitted(sk seeker, h horizon, from, to uint64) (*block, error) {
	b, err := sk.read(from, to, blockBytes)
	if err != nil {
		return nil, err
	}
	if err := st.hideUncommitted(b, sk, h); err != nil {
		b.release()
		return nil, err
	}
	return b, nil
}
