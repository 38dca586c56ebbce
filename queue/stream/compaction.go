package stream

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// This file is the leader's part of a compaction: when it begins, and how its chunks reach the log.
//
//	[old chunks ……][cut] [prefix chunk][new chunk][prefix chunk] … [manifest][empty chunk]
//	 └── read by a compactor ──► appended one by one      └─► committed: the chunks up to the cut are settled
//
// A compaction that ends early leaves only prefix chunks that nothing refers to. The next compaction truncates them.

// compactionState is the writer's state of compactions.
type compactionState struct {
	busy    bool   // a goroutine compacts, or reads the compacted prefix. Retention waits meanwhile
	retryAt int64  // no such goroutine begins before this time
	adopted uint64 // the manifest whose compacted prefix writer.oldest belongs to
	needs   uint64 // offset after the first run that the last compaction has left dirty; a run is cleaned as a whole
	passed  uint64 // the first chunk after retention has passed the compacted prefix; 0: retention has not
}

// The settings of Kafka are for large segments. Warren compacts sooner, so that a reader of the whole stream is quick.
const (
	dirtyBytesMax = 64 << 20
	dirtyAgeMax   = time.Hour
	// lagMin is how long a message stays by default, like one in Kafka's active segment. So consumers that keep up
	// get all messages.
	lagMin = time.Minute
	// commitTimeout ends the compaction of a stream that waits for its mirrors. Other streams need the node's turn.
	commitTimeout = time.Minute

	compactionPause = 1000    // milliseconds after a compaction
	compactionRetry = 10_000  // and after a failure
	noRoomRetry     = 600_000 // and after errNoRoom, since each attempt reads the stream
)

// awaitsCompaction reports whether writer.oldest is about to change, or is not known yet.
func (w *writer) awaitsCompaction() bool {
	return w.compaction.busy || w.compaction.adopted != w.newest.Manifest
}

// lagOf returns the age in milliseconds up to which a message is never removed.
func lagOf(c *queue.Compaction) int64 {
	return max(c.MinLag, min(lagMin, c.DirtyAge, c.MaxLag)).Milliseconds()
}

// compact begins a compaction if one is due, or plans the next check. It also adopts a new prefix.
func (st *Stream) compact(now int64) {
	w, set := &st.writer, st.host.Settings()
	c, adopts := &w.compaction, w.compaction.adopted != w.newest.Manifest
	switch {
	case c.busy || w.truncating || st.host.Halted() || !adopts && (!set.Compaction.On || w.oldest.seq == 0):
	case now < c.retryAt:
		w.checkAt = clock.Sooner(w.checkAt, c.retryAt)
	case adopts && w.newest.Manifest == 0: // retention has passed the compacted prefix
		c.adopted, c.passed, w.checkAt = 0, 0, now+1
	case adopts:
		st.inBackground(st.adoptPrefix())
	case w.truncateBefore == 0:
		if due := st.compactionDue(now); due > now {
			w.checkAt = clock.Sooner(w.checkAt, clock.WakeAt(now, due))
		} else if due != 0 {
			st.beginCompaction(now)
		}
	}
}

// compactionDue returns when the next compaction is due, unless more messages come; 0: never.
func (st *Stream) compactionDue(now int64) (due int64) {
	w, set := &st.writer, &st.host.Settings().Compaction
	total := uint64(st.extent().Bytes)
	dirty, since := total, w.oldest.Time
	if x := st.prefix.Load().index; x != nil {
		dirty, since = x.DirtyBytes+w.newest.Position+w.newest.Size-x.Position, x.DirtySince
		if x.Tombstones != 0 { // one compaction removes the tombstones of many
			due = x.Tombstones + set.KeepTombstones.Milliseconds()*9/8
		}
	}
	if dirty == 0 {
		return due
	}
	// With less than this age, a compaction would copy the same young messages again and again.
	ripe := since + lagOf(set)*3/2
	at := since + set.MaxLag.Milliseconds()
	if float64(dirty) >= set.DirtyRatio*float64(total) {
		at = min(at, since+min(set.DirtyAge, dirtyAgeMax).Milliseconds())
		if dirty >= uint64(min(set.DirtyBytes, dirtyBytesMax)) {
			at = now
		}
	}
	return clock.Sooner(due, max(at, ripe))
}

// beginCompaction starts a compactor, unless the disk or the subscriptions stand in its way.
func (st *Stream) beginCompaction(now int64) {
	w, set := &st.writer, st.host.Settings()
	e := st.extent()
	c := &compactor{
		stream: st, term: st.host.Term(), seeker: seeker{source: st.source()},
		limit: chunkLimit(set), first: cursor{w.oldest.seq, e.First}, until: math.MaxUint64,
		lag: lagOf(&set.Compaction), keepTombstones: set.Compaction.KeepTombstones.Milliseconds(),
		maxAge: set.MaxAge.Milliseconds(), position: w.oldest.Position,
	}
	if x := st.prefix.Load().index; x != nil {
		c.index.Clean = x.Clean
	}
	if e.Bytes <= set.HoldBytes {
		c.until = st.released(now).Next
	}
	if st.account.LowOnDisk() || c.until < e.Next && c.until < max(c.index.Clean+1, w.compaction.needs) {
		w.checkAt = clock.Sooner(w.checkAt, now+holdEvery)
		return
	}
	st.inBackground(func() (func(), error) {
		cut, err := c.begin()
		if err == nil {
			st.account.Compact(func() int {
				err = c.run(cut)
				return int(e.Bytes)
			})
		}
		if c.stalled != nil { // the chunk may be the manifest, so retention has to go on waiting
			<-c.stalled
		}
		return func() { w.compaction.needs = c.needs }, err
	})
}

// inBackground runs work on a new goroutine. If work succeeds in this term, the runner calls its result.
func (st *Stream) inBackground(work func() (apply func(), err error)) {
	w, term := &st.writer, st.host.Term()
	w.compaction.busy = true
	go func() { // ends with the work, which fails when this node no longer leads
		apply, err := work()
		st.host.Post(func(now int64) {
			if !st.leadsIn(term) {
				return
			}
			w.compaction.busy = false
			switch {
			case err == nil:
				apply()
			case errors.Is(err, errNoRoom):
				w.compaction.retryAt = now + noRoomRetry
				shortage := queue.Shortage{Effect: "a stream is not compacted", Limit: queue.LimitOfDisk}
				st.account.Report(st.host.Config(), shortage)
			default:
				w.compaction.retryAt = now + compactionRetry
			}
		}, nil)
	}()
}

func (st *Stream) leadsIn(term uint32) bool { return st.host.Proxy() == nil && st.host.Term() == term }

// adoptPrefix returns the work that finds the first chunk of a new prefix. Only then are the chunks settled that the
// compacted prefix replaces.
func (st *Stream) adoptPrefix() func() (func(), error) {
	w := &st.writer
	sk, manifest, last := seeker{source: st.source()}, w.newest.Manifest, w.seq
	return func() (func(), error) {
		oldest, err := sk.first(1, last)
		b := st.prefix.Load()
		if err == nil && (b.manifest != manifest || b.index == nil || oldest.seq == 0) {
			err = errPrefixUnknown
		}
		return func() {
			if oldest.lost > 0 || b.index.rebuilt { // the lost chunks must not seem to be deleted
				oldest.seq, oldest.Gap = 1, oldest.Offset-min(oldest.Offset, w.newest.Start)
			}
			w.oldest, w.truncateBefore = oldest.chunkHeader, b.index.Cut+1
			w.compaction.adopted, w.compaction.retryAt = manifest, clock.Millis()+compactionPause
		}, err
	}
}

// noteManifest is called when the leader's last committed chunk has changed.
func (st *Stream) noteManifest() {
	if b, manifest := st.prefix.Load(), st.writer.newest.Manifest; b.manifest != manifest ||
		b.settled != math.MaxUint64 {
		st.prefix.Store(&compactedPrefix{manifest: manifest, settled: math.MaxUint64})
	}
}

// keepsPrefix reports whether the truncation has to wait, because it takes prefix chunks that a committed manifest
// lists.
func (st *Stream) keepsPrefix(now int64) bool {
	w, x := &st.writer, st.prefix.Load().index
	if w.newest.Manifest == 0 || x != nil && w.truncateBefore <= x.Cut+1 {
		return false
	}
	if x != nil {
		// Two chunks get the new Start, so that damage to the last chunk alone does not bring the compacted prefix
		// back.
		w.compaction.passed = cmp.Or(w.compaction.passed, w.seq+1)
		if w.newest.seq >= w.compaction.passed {
			w.end.Manifest = 0
		}
		w.appendEmpty(now)
	}
	return true
}

var errNotAppended = errors.New("stream: the chunk of a compaction is not stored")

// appendOwn appends a chunk without messages, and waits until it is committed, or for commitTimeout. h has its Format
// and its Start. The cut of a compaction has the format Compacted.
func (c *compactor) appendOwn(h chunk.Header, entries []byte) (chunkHeader, error) {
	st, term, committed := c.stream, c.term, make(chan chunkHeader, 1)
	st.host.Post(func(int64) {
		if !st.leadsIn(term) || st.host.Halted() || st.account.LowOnDisk() || !st.host.Settings().Compaction.On {
			close(committed)
			return
		}
		w := &st.writer
		pc := &pendingChunk{buf: amqp.TightBuffer(len(entries)), committed: committed}
		pc.Header, pc.data = h, append(pc.buf.Bytes()[:0], entries...)
		w.enqueue(pc)
		w.charge(pc, len(entries))
		if h.Format == chunk.Manifest { // damage to the last chunk alone must not hide the compacted prefix
			w.anyChunk()
		}
	}, func() { close(committed) })
	select {
	case header, ok := <-committed:
		if ok {
			return header, nil
		}
	case <-time.After(commitTimeout):
		c.stalled = committed
	}
	return chunkHeader{}, errNotAppended
}
