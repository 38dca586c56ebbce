package stream

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// Headers of messages in streams, and arguments of their consumers.
const (
	filterHeader       = "x-stream-filter-value"
	filterArgument     = "x-stream-filter"
	unfilteredArgument = "x-stream-match-unfiltered"
)

// A chunkReader is a consumer or a ChunkSubscription of a stream.
type chunkReader struct {
	stream     *Stream
	c          *queue.Consumer
	sub        *ChunkSubscription // in place of c
	filter     *filter            // nil: all messages
	asksOffset bool               // the selector of c may name x-stream-offset
	progress   *progress          // nil unless c is in a group
	shown      atomic.Uint64      // cursor.offset, for other goroutines

	cursor
	at      int    // bytes of chunk seq that the reader has passed
	passed  uint32 // messages in those bytes
	part    uint32 // cached.partFirst of the entries in which at counts
	cut     uint64 // their chunk's Cut: a compaction gives the chunk's number to other entries
	block   *block // last block used, which may have left the cache
	damaged bool   // the reader has passed unreadable chunks since its last message

	handle  queue.Handle // of all its deliveries; an acknowledgement only returns credit
	credit  int          // messages that the reader may get; chunks for a ChunkSubscription
	checked uint64       // bytes that a ChunkSubscription has got, see checkFirst
	waits   readerWait
	starved bool // its last turn ended for lack of room
	room    int  // bytes that the session granted while the reader had no block
}

// askRoom returns the room of r's client, see Session.Room.
func (r *chunkReader) askRoom() int {
	if r.sub != nil {
		return r.sub.Subscriber.Room()
	}
	return r.c.Session.Room(r.c)
}

// A readerWait is the reason for which a reader gets no messages.
type readerWait uint8

const (
	forTurn     readerWait = iota // the reader is in readers.ready
	forCredit                     // the reader has none
	forRoom                       // the reader is in readers.starved
	forChunk                      // the reader is in readers.atEnd
	forBlock                      // the reader is in a blockLoad
	forElection                   // the reader is in a group, and not reading
	forEver                       // the reader is cancelled
)

// readers holds the consumers of a stream on this node.
type readers struct {
	slots []*chunkReader // by Handle.Slot; nil if unused
	n     int
	gen   uint32

	ready, starved, atEnd []*chunkReader
}

// wake gives r a turn at the end of the batch.
func (rs *readers) wake(r *chunkReader) {
	if r.waits != forEver {
		r.waits, rs.ready = forTurn, append(rs.ready, r)
	}
}

// wakeAll wakes the readers in a list, and returns it emptied.
func (rs *readers) wakeAll(list []*chunkReader) []*chunkReader {
	for _, r := range list {
		rs.wake(r)
	}
	clear(list)
	return list[:0]
}

func (rs *readers) resume() { rs.starved = rs.wakeAll(rs.starved) }
func (rs *readers) grown()  { rs.atEnd = rs.wakeAll(rs.atEnd) }

// renew returns all of a consumer's credit. Its earlier deliveries can still be settled, without effect.
func (rs *readers) renew(r *chunkReader) {
	rs.gen++
	r.handle, r.credit = queue.NewHandle(r.handle.Slot(), rs.gen), r.c.Prefetch
	if r.waits == forCredit {
		rs.wake(r)
	}
}

// newReader validates a consumer of a stream, in RabbitMQ's order.
func (st *Stream) newReader(c *queue.Consumer) (r *chunkReader, start queue.Start, err error) {
	if v, given := c.Args.Lookup(queue.OffsetHeader); given {
		var ok bool
		start, ok = queue.ParseStart(v, clock.Now())
		if !ok {
			reason := fmt.Sprintf("{invalid_stream_offset_arg,{%s,%s}}", amqp.TypeName(v), term.Erlang(v))
			return nil, start, st.host.Config().ErrArgument(queue.OffsetHeader, reason)
		}
	}
	r = &chunkReader{stream: st, c: c, credit: c.Prefetch}
	r.asksOffset = strings.Contains(c.Selector().String(), queue.OffsetHeader)
	r.filter, err = st.parseFilter(c.Args)
	if err == nil {
		err = st.host.Config().CheckArguments(c.Args)
	}
	switch {
	case err != nil:
	case c.Prefetch == 0:
		err = amqp.Errorf(amqp.PreconditionFailed, "consumer prefetch count is not set for '%s'", st.host.Config())
	case c.NoAck && !c.Credited:
		err = st.host.Config().ErrUnsupported("automatic acknowledgement")
	}
	return r, start, err
}

func (st engine) Consume(c *queue.Consumer, started func()) error {
	r, start, err := st.newReader(c)
	if err != nil {
		return err
	}
	r.progress, err = st.parseGroup(r, start)
	if err != nil {
		return err
	}
	return st.start(r, start, func() {
		c.SetReader(r)
		if r.progress != nil {
			st.join(&r.progress.member)
		}
		started()
	})
}

// start finds the place of r and adds r to the readers. It calls started before the first delivery.
func (st *Stream) start(r *chunkReader, start queue.Start, started func()) (err error) {
	// The leader hears of the consumer before it answers for the place, so that a deletion with if-unused after
	// basic.consume-ok finds the stream in use.
	st.host.Do(func(int64) { st.joining++ })
	var e queue.Extent
	r.cursor, e, _, err = st.resolveStart(start, needsEnd(start))
	if err != nil {
		st.host.Do(func(int64) { st.joining-- })
		return err
	}
	if r.sub != nil {
		r.offset = min(r.offset, e.Next)
	}
	r.shown.Store(r.offset)
	if !st.host.Do(func(int64) {
		st.advance(e.LastChunk, e.Next)
		st.learn(horizonOf(&e))
		st.joining--
		st.addReader(r)
		started()
	}) {
		return st.host.Config().ErrGone()
	}
	return nil
}

func (st *Stream) addReader(r *chunkReader) {
	rs := &st.readers
	slot := slices.Index(rs.slots, nil)
	if slot < 0 {
		slot, rs.slots = len(rs.slots), append(rs.slots, nil)
	}
	rs.gen++
	rs.slots[slot], r.handle = r, queue.NewHandle(uint32(slot), rs.gen)
	rs.n++
	st.watching.Store(true)
	rs.wake(r)
}

func (st engine) Cancel(which func(*queue.Consumer) bool) {
	st.cancel(func(r *chunkReader) bool { return r.c != nil && which(r.c) })
}

// cancel removes the readers that satisfy which.
func (st *Stream) cancel(which func(*chunkReader) bool) {
	rs := &st.readers
	for i, r := range rs.slots {
		if r != nil && which(r) {
			if r.progress != nil {
				st.storeProgress(clock.Millis(), r)
				st.quit(&r.progress.member)
			}
			rs.slots[i], r.waits, r.block = nil, forEver, nil
			rs.n--
		}
	}
	if rs.n == 0 {
		*rs = readers{gen: rs.gen}
		st.watching.Store(st.tailCache != nil)
		st.cache.clear()
		return
	}
	gone := func(r *chunkReader) bool { return r.waits == forEver }
	rs.starved, rs.atEnd = slices.DeleteFunc(rs.starved, gone), slices.DeleteFunc(rs.atEnd, gone)
}

// cancelAll cancels all readers, and notifies the sessions and the watchers.
func (st *Stream) cancelAll(out *queue.Effects) {
	st.cancel(func(r *chunkReader) bool {
		if r.c != nil {
			out.Cancel(r.c)
		}
		return true
	})
	for w := range st.watchers {
		w.Gone()
	}
}

// Requeue only returns the credit of a consumer, unless the consumer is in a group.
func (st engine) Requeue(now int64, sess queue.Session) {
	for _, r := range st.readers.slots {
		if r != nil && r.c != nil && r.c.Session == sess {
			st.readers.renew(r)
			if r.progress != nil {
				st.recoverProgress(now, r)
			}
		}
	}
}

// Settle returns the credit of n deliveries. Except in a group the verdict makes no difference.
func (st engine) Settle(now int64, h queue.Handle, v queue.Verdict, n uint64) {
	rs := &st.readers
	if v.IsAck() {
		st.counters.Acked += n
	}
	if int(h.Slot()) >= len(rs.slots) {
		return
	}
	if r := rs.slots[h.Slot()]; r != nil && (r.handle == h || r.progress != nil && st.settleProgress(now, r, h, v)) {
		r.credit = int(min(uint64(r.credit)+n, creditLimit))
		if r.waits == forCredit {
			rs.wake(r)
		}
	}
}

func (st engine) Resume() { st.readers.resume() }

// Position implements queue.Reader.
func (r *chunkReader) Position() (offset, lag uint64) {
	offset = r.shown.Load()
	next := r.stream.next.Load()
	return offset, next - min(next, offset)
}
