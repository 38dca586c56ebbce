package stream

import (
	"time"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// What the external tests need of the package's inside. They are external because they use package queuetest.

const (
	BlockBytes       = blockBytes
	BlockReadsMax    = blockReadsMax
	CacheBytesMax    = cacheBytesMax
	CacheLife        = cacheLife
	DescribeTimeout  = describeTimeout
	PendingBytesMax  = pendingBytesMax
	ReportEvery      = reportEvery
	RereadAfter      = rereadAfter
	RevokeAfter      = revokeAfter
	TailDelay        = tailDelay
	TrackingBytesMax = trackingBytesMax
)

var PartBytes, KeysMax = &partBytes, &keysMax

func (st *Stream) Host() queue.Host { return st.host }

// The next four methods are for a stream without a runner, as after synctest.Wait.

func (st *Stream) Producers() []chunk.Producer { return st.writer.producers.list }
func (st *Stream) HasGroups() bool             { return st.groups != nil }

// Unsettled returns the number of deliveries that the stream remembers of its first consumer, which is in a group.
func (st *Stream) Unsettled() int { return len(st.readers.slots[0].progress.unsettled) }

// LargestPage returns the size of the largest page in the tail cache, in bytes.
func (st *Stream) LargestPage() (size int64) {
	if st.tailCache != nil {
		for _, p := range st.tailCache.pages.list {
			size = max(size, p.size)
		}
	}
	return size
}

// RewindTailCache tells the subscriptions that the stream has lost all messages.
func (st *Stream) RewindTailCache() { st.host.Do(func(int64) { st.tailCache.rewind(0, 0) }) }

// WaitFrom begins the waits of consumers at a time in the future, as if the clock had been set back since.
func (st *Stream) WaitFrom(ahead time.Duration) {
	st.host.Do(func(now int64) {
		began := now + ahead.Milliseconds()
		st.cache.retryAt, st.leaderInfo.pendingAt = began+rereadAfter, began+tailDelay
	})
}

// AppendFrom gives the next chunks a time in the future, as after a leader whose clock was ahead.
func (st *Stream) AppendFrom(ahead time.Duration) {
	st.host.Do(func(now int64) { st.writer.end.Time = now + ahead.Milliseconds() })
}
