package stream

import (
	"math/rand/v2"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A Stream is one node's part of a stream. Any goroutine may call the exported methods, whichever node leads, unless a
// method's comment says otherwise.
type Stream struct {
	// immutable
	host       queue.Host
	owner      Owner
	account    *queue.Account
	producerID uint64        // identifies this node's publishes to the stream, whichever node leads
	learning   chan struct{} // semaphore, see prefixRead.inTurn

	prefix   atomic.Pointer[compactedPrefix] // never nil
	windows  abortWindows
	deleted  atomic.Bool   // set before any client hears of the deletion
	watching atomic.Bool   // this node has consumers
	next     atomic.Uint64 // offset after the last committed message, as far as this node knows
	fetched  atomic.Uint64 // records that Fetchers have read, and that counters lacks

	// owned by the queue's runner
	copies     Copies        // nil on a single node
	withPrefix *prefixSource // see source
	last       uint64        // last committed chunk, as far as this node knows
	tail       uint64        // offset of the last committed chunk that has messages
	writer     writer        // empty unless this node leads

	readers    readers
	joining    int // consumers whose start is being looked for
	cache      blockCache
	counters   consumerCounters // of this node's consumers, until they are added to the leader's counters
	leaderInfo leaderInfo
	peers      map[*queue.Peer]*peerInfo // nil unless peers have reported consumers
	tailCache  *tailCache                // nil unless subscriptions read the stream on this node

	watchers map[Watcher]struct{}
	leader   string // last leader that was known

	groups       *groups // nil while there are no members
	lastMemberID uint32
	electAt      int64 // no member is made active before this time
	storeAt      int64 // when the offsets of consumers in groups are stored; 0: never
}

// Owner is a stream's interface to the broker. Any goroutine may call its methods, which must not block.
type Owner interface {
	// Skipped reports that the messages with offsets in [from, to) are unreadable on all nodes. At either end of the
	// stream the range may be wider than the loss. The same offsets may be reported again.
	Skipped(q *queue.Queue, from, to uint64)
	// PartitionIndex returns the Member.Partition for a stream of a super stream.
	PartitionIndex(super, stream string) int
	// IsPartition reports whether the stream with a name is bound to a super stream.
	IsPartition(stream string) bool
	// Subscriptions returns the subscriptions of the stream q.
	Subscriptions(q *queue.Queue) []*queue.Queue
}

// Engine returns the factory that makes a queue a stream, for queue.NewWithEngine and queue.NewProxyWithEngine.
func Engine(owner Owner) queue.EngineFactory {
	return func(h queue.Host) queue.Engine {
		st := &Stream{host: h, owner: owner, account: h.Account(), producerID: rand.Uint64() | 1}
		st.learning = make(chan struct{}, 1)
		st.prefix.Store(new(compactedPrefix))
		st.writer.tracking.usage.account, st.cache.account = st.account, st.account
		return engine{st}
	}
}

// Of returns the Stream of q; nil if q is not a stream.
func Of(q *queue.Queue) *Stream {
	e, _ := q.Engine().(engine)
	return e.Stream
}

// engine has the methods that only the actor may call. They are kept apart from those of Stream, which are for clients.
type engine struct{ *Stream }

// The queue's actor and its subscriptions find these interfaces by type assertions.
var (
	_ queue.Clustered      = engine{}
	_ queue.LocalConsumers = engine{}
	_ queue.Upstream       = engine{}
)

func (st engine) NeedsStart() bool { return st.host.Log() != nil }

func (st engine) EndBatch(now int64, out *queue.Effects) {
	st.storeAll(now)
	switch px := st.host.Proxy(); {
	case st.host.Closed():
		st.close(out)
	case px != nil:
		st.followTail(now)
		st.deliver(now, out)
		st.report(now, px)
		st.runGroups(now)
	default:
		st.write(now)
		st.refuseDeadLetters(now, out)
		st.deliver(now, out)
		st.runGroups(now)
		st.counters.addTo(st.host.Counters())
		st.counters = consumerCounters{}
	}
	st.watchLeader()
	if st.tailCache != nil {
		st.updateTailCache(now)
	}
}

func (st engine) Deadline() int64 {
	at := clock.Sooner(st.cache.deadline(), st.tailCache.deadline())
	at = clock.Sooner(at, clock.Sooner(st.writer.checkAt, st.writer.refuseAt))
	at = clock.Sooner(at, clock.Sooner(st.groupsDeadline(), st.storeAt))
	if st.host.Proxy() != nil {
		at = clock.Sooner(at, clock.Sooner(st.leaderInfo.pendingAt, st.leaderInfo.reportAt))
	}
	return at
}

func (st engine) Stats(s *queue.Stats) {
	s.Consumers = st.consumers()
	if st.host.Proxy() != nil {
		return
	}
	if st.groups != nil {
		s.Consumers += st.groups.waiting
	}
	s.Stream = st.extent()
	s.Ready, s.ReadyBytes = int(s.Stream.Next-s.Stream.First), s.Stream.Bytes
	s.Persistent, s.PersistentBytes = s.Ready, s.ReadyBytes
}

func (st engine) Usage() (used, empty bool) {
	e := st.extent()
	return st.consumers() > 0, e.First == e.Next && st.writer.idle()
}

func (st engine) Purge(done func(error)) int {
	done(st.host.Config().ErrUnsupported("queue.purge"))
	return 0
}

// Drain has nothing to wait for: a stream passes no messages on.
func (engine) Drain(int64, bool) (wait func()) { return nil }

// Drop only takes note of the deletion. EndBatch closes the stream.
func (st engine) Drop(*queue.Effects) { st.deleted.Store(true) }

// close releases the memory of a stream that is deleted or stopped.
func (st *Stream) close(out *queue.Effects) {
	gone := st.host.Deleted()
	st.deleted.Store(gone) // for a deletion by another node
	st.writer.each(func(pc *pendingChunk) {
		for i := range pc.runs {
			if r := &pc.runs[i]; gone {
				r.answer(r.reply.OKIfDeleted(), out)
			}
		}
	})
	st.writer.reset()
	st.host.Shrink()
	if gone {
		st.cancelAll(out)
	}
	st.cache.clear()
	st.closeTailCache()
	st.groups, st.watchers = nil, nil
}

// tick causes another batch. Any goroutine may call it.
func (st *Stream) tick() { st.host.Queue().Post(queue.Tick()) }

// advance records that the chunks up to last are committed, and that the offsets below next are in use.
func (st *Stream) advance(last, next uint64) {
	if next > st.next.Load() {
		st.next.Store(next)
	}
	if last > st.last {
		st.last = last
		st.readers.grown()
	}
}

// rewind handles the loss of committed chunks, which happens only if all complete copies are gone. Their offsets will
// be used again, so the consumers' positions mean nothing any more.
func (st *Stream) rewind(last, next uint64, out *queue.Effects) {
	for _, r := range st.readers.slots {
		if r != nil && r.progress != nil {
			r.progress.owns = false // its offset would make the group skip new messages
		}
	}
	st.cancelAll(out)
	st.last, st.tail, st.leaderInfo.announced, st.leaderInfo.pendingAt = last, min(st.tail, next), 0, 0
	st.leaderInfo.first, st.leaderInfo.next, st.leaderInfo.horizon = 0, 0, horizon{}
	st.windows.clear()
	st.next.Store(next)
	if st.host.Proxy() != nil { // the lost chunks may have had a manifest
		st.prefix.Store(new(compactedPrefix))
	}
	if st.tailCache != nil {
		st.tailCache.rewind(last, next)
	}
}

// extent returns the retained part of a stream that this node leads.
func (st *Stream) extent() queue.Extent {
	return extentOf(st.writer.oldest, st.writer.newest, st.last, st.tail, st.next.Load())
}
