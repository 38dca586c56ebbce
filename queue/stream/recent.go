package stream

import (
	"slices"

	"github.com/warrenmq/warren/internal/machine/clock"
)

// The leader's tail cache keeps the last few small commits for Fetchers. One that keeps up then needs no read from the
// log, which would cost a system call and two wake-ups. For a large commit that cost does not matter.
const (
	recentMax   = 8        // commits
	recentBytes = 32 << 10 // of the buffers of one commit
)

// fetching reports whether a Fetcher waits for the next commit. tc may be nil. The caller is the stream's runner.
func (tc *tailCache) fetching() bool {
	return tc != nil && slices.ContainsFunc(tc.readers, func(r *tailReader) bool { return r.fetches && r.waits.Load() })
}

// keepRecent keeps the chunks of a commit if they are small, with references of its own. The caller is the stream's
// runner.
func (tc *tailCache) keepRecent(now int64, committed []*pendingChunk) {
	bytes := 0
	for _, pc := range committed {
		bytes += cap(pc.data) + cachedOverhead
	}
	if bytes == 0 || bytes > recentBytes {
		return
	}
	chunks := make([]cachedChunk, len(committed))
	for i, pc := range committed {
		pc.buf.Retain(1)
		chunks[i] = cachedChunk{chunkHeader: pc.chunkHeader, buf: pc.buf, data: pc.data}
	}
	tc.mu.Lock()
	defer tc.mu.Unlock()
	tc.recent.insert(now, len(tc.recent.list), wholeBlock(chunks), int64(bytes))
	tc.recent.evict(recentMax, 0, tc.budget)
}

// recentAt returns a copy of the recent commit that begins at a cursor and ends by chunk last; nil if there is none.
// The caller must release the block. The offset has to match too, because a compaction gives the numbers of chunks
// another meaning.
func (tc *tailCache) recentAt(at cursor, last uint64) *block {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	for _, b := range tc.recent.list {
		if at == (cursor{b.from, b.chunks[0].Offset}) && b.to <= last {
			for i := range b.chunks {
				b.chunks[i].buf.Retain(1)
			}
			return wholeBlock(slices.Clone(b.chunks))
		}
	}
	return nil
}

// dropCached drops all pages and recent commits. tc.mu is held.
func (tc *tailCache) dropCached() {
	tc.pages.clear()
	tc.recent.dropAll()
}

// deadline returns when the cache has to be swept; 0: never. tc may be nil.
func (tc *tailCache) deadline() int64 {
	if tc == nil {
		return 0
	}
	tc.mu.Lock()
	defer tc.mu.Unlock()
	return clock.Sooner(tc.pages.sweepAt, tc.recent.sweepAt)
}
