package stream

import (
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// describeTimeout is how long a node with a copy of a stream waits for the leader before it answers from the copy.
const describeTimeout = time.Second

// describe returns the stream's statistics, and a seeker for its chunks. The statistics come from the leader, so that
// they cover all confirmed messages. If the leader does not answer, the statistics come from this node's copy, and have
// Away set; with toEnd only if that copy is current. The error is for the client.
func (st *Stream) describe(toEnd bool) (stats queue.Stats, sk seeker, err error) {
	var copied bool
	var last uint64
	look := func(int64) { // called again before each use, because the log is opened by the first message
		sk.source = st.source()
		last, copied = st.committedHere()
		last, copied = max(last, st.last), copied && (!toEnd || st.copies.Current())
	}
	if !st.host.Do(look) {
		return stats, sk, st.host.Config().ErrGone()
	}
	var late <-chan time.Time
	if copied {
		timer := time.NewTimer(describeTimeout)
		defer timer.Stop()
		late = timer.C
	}
	ofLeader, err := st.host.LeaderStats(late)
	switch {
	case !st.host.Do(look):
		return stats, sk, st.host.Config().ErrGone()
	case ofLeader != nil:
		return *ofLeader, sk, nil
	case !copied && err != nil:
		return stats, sk, err
	}
	oldest, newest, tail, err := sk.ends(last)
	stats.Stream = extentOf(oldest.chunkHeader, newest.chunkHeader, last, tail, newest.End())
	stats.Proxied, stats.Consumers = true, st.host.Queue().StatsSnapshot().Consumers
	stats.Ready, stats.ReadyBytes = int(stats.Stream.Next-stats.Stream.First), stats.Stream.Bytes
	return stats, sk, st.errUnreadable(err)
}

func (st engine) Describe() (queue.Stats, error) {
	stats, _, err := st.describe(false)
	return stats, err
}

// errUnreadable turns an error of a seeker into an error for the client.
func (st *Stream) errUnreadable(err error) error {
	if err == nil {
		return nil
	}
	return amqp.TransientErrorf(amqp.NotFound, "no copy of %s can be read now", st.host.Config())
}

// resolveStart returns the place of s in the stream as it is now. toEnd is as for describe.
func (st *Stream) resolveStart(s queue.Start, toEnd bool) (at cursor, e queue.Extent, sk seeker, err error) {
	stats, sk, err := st.describe(toEnd)
	if err == nil {
		at, err = sk.seek(&stats.Stream, s)
		err = st.errUnreadable(err)
	}
	return at, stats.Stream, sk, err
}

// Offset returns the offset at which a consumer would begin with s. It waits for the disk and for other nodes. The
// error is for the client.
func (st *Stream) Offset(s queue.Start) (uint64, error) {
	at, _, _, err := st.resolveStart(s, needsEnd(s))
	return at.offset, err
}

// StoredAt returns when the message at an offset was stored, in Unix milliseconds. If the stream no longer has the
// message, that is the time of the next message; 0 if there is none. StoredAt waits like Offset.
func (st *Stream) StoredAt(offset uint64) (int64, error) {
	stats, sk, err := st.describe(false)
	e := &stats.Stream
	if err != nil || offset >= e.Next {
		return 0, err
	}
	offset = max(offset, e.First)
	_, c, err := sk.search(e.FirstChunk, e.LastChunk, func(h *chunk.Header) bool { return h.End() > offset })
	return c.Time, st.errUnreadable(err)
}

// Scan calls yield for the messages from s on, until yield returns false or has seen all messages that were confirmed
// and stable at the beginning. Scan leaves out unreadable messages, and messages that retention removes meanwhile. It
// waits for the disk and for other nodes. The error is that of ctx, or an error for the client.
func (st *Stream) Scan(ctx context.Context, s queue.Start, yield func(*queue.Record) bool) error {
	at, e, sk, err := st.resolveStart(s, true)
	if err != nil {
		return err
	}
	for more := true; more && at.seq <= e.LastChunk; {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := st.readCommitted(sk, horizonOf(&e), at.seq, e.LastChunk)
		if err != nil {
			return st.errUnreadable(err)
		}
		at.seq = b.to + 1
		more, err = b.scan(ctx, at.offset, st, yield)
		b.release()
		if err != nil {
			return err
		}
	}
	if !st.host.Do(func(int64) {}) {
		return st.host.Config().ErrGone() // its log has looked empty since then
	}
	return nil
}

// scan calls yield for the messages from an offset on, and returns false as soon as yield does. b is a block of st that
// is not in its cache.
func (b *block) scan(ctx context.Context, from uint64, st *Stream, yield func(*queue.Record) bool) (bool, error) {
	var r queue.Record
	how := st.forQueues()
	for i := range b.chunks {
		c := &b.chunks[i]
		if c.visibility == undecided && from < c.End() {
			return false, nil
		}
		for next := max(from, c.Offset); next < c.End() && c.visibility == visible; {
			end, err := c.convert(ctx, next, how, st.account)
			if err != nil {
				return false, err
			}
			r.Offset, r.Time = c.Offset+uint64(c.partFirst), c.Time
			buf, data := c.entries(chunk.AMQP091, how)
			var e chunk.Entry
			for rest, ok := e.Parse(data); ok; rest, ok = e.Parse(rest) {
				r.Message.View(buf, e.Address, e.Header, e.Body)
				if r.Offset >= from && !e.Absent() && !yield(&r) {
					return false, nil
				}
				r.Offset++
			}
			c.forgetOther()
			next = end
		}
	}
	return true, nil
}

// OffsetAfter returns the offset of the first message that a copy of the stream lacks if it has the chunks up to last.
// The result is within e, a recent extent of the stream. It may wait for the disk; the error is for the client.
func (st *Stream) OffsetAfter(last uint64, e *queue.Extent) (uint64, error) {
	switch {
	case last >= e.LastChunk:
		return e.Next, nil
	case last < e.FirstChunk:
		return e.First, nil
	}
	var sk seeker
	if !st.host.Do(func(int64) { sk.source = st.source() }) {
		return 0, st.host.Config().ErrGone()
	}
	c, err := sk.first(last+1, e.LastChunk)
	if c.seq == 0 {
		return e.Next, st.errUnreadable(err)
	}
	return c.Offset, nil
}
