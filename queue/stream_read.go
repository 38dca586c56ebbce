package queue

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/term"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/selector"
)

// Headers of messages in streams, and arguments of their consumers.
const (
	OffsetHeader       = "x-stream-offset" // also the argument for the Start
	filterHeader       = "x-stream-filter-value"
	filterArgument     = "x-stream-filter"
	unfilteredArgument = "x-stream-match-unfiltered"
)

// A reader is a consumer or a subscription of a stream.
type reader struct {
	c          *Consumer
	sub        *ChunkSubscription // in place of c
	filter     *filter            // nil: all messages
	asksOffset bool               // the selector of c may name x-stream-offset
	progress   *progress          // nil unless c is in a group
	shown      atomic.Uint64      // cursor.offset, for other goroutines

	cursor
	at      int    // bytes of chunk seq that it has passed
	passed  uint32 // messages before them
	part    uint32 // cached.partFirst of the entries in which at counts
	block   *block // last one used; it may have left the cache
	damaged bool   // it has passed unreadable chunks since its last message

	handle  Handle // of all its deliveries; an acknowledgement only returns credit
	credit  int    // messages that it may get; chunks for a subscription
	checked uint64 // bytes that a subscription has got, see checkFirst
	waits   readerWait
	starved bool // its last turn ended for lack of room
	room    int  // bytes that its session granted while it had no block
}

// of reports whether r is a consumer of sess.
func (r *reader) of(sess Session) bool { return r.c != nil && r.c.Session == sess }

// askRoom returns the room of r's client, see Session.Room.
func (r *reader) askRoom() int {
	if r.sub != nil {
		return r.sub.Subscriber.Room()
	}
	return r.c.Session.Room(r.c)
}

// A readerWait is the reason for which a reader gets no messages.
type readerWait uint8

const (
	forTurn     readerWait = iota // it is in readers.ready
	forCredit                     // it has none
	forRoom                       // it is in readers.starved
	forChunk                      // it is in readers.atEnd
	forBlock                      // it is in a blockRead
	forElection                   // it is in a group, and not reading
	forEver                       // it is cancelled
)

// readers holds the consumers of a stream on this node.
type readers struct {
	slots []*reader // by Handle.slot; nil if unused
	n     int
	gen   uint32

	ready, starved, atEnd []*reader
	reported              uint64 // end of the last unreadable offsets that the owner was told of
}

// wake gives r a turn at the end of the batch.
func (rs *readers) wake(r *reader) {
	if r.waits != forEver {
		r.waits, rs.ready = forTurn, append(rs.ready, r)
	}
}

// wakeAll wakes the readers in a list, and returns it emptied.
func (rs *readers) wakeAll(list []*reader) []*reader {
	for _, r := range list {
		rs.wake(r)
	}
	clear(list)
	return list[:0]
}

func (rs *readers) resume() { rs.starved = rs.wakeAll(rs.starved) }
func (rs *readers) grown()  { rs.atEnd = rs.wakeAll(rs.atEnd) }

// renew returns all of a consumer's credit. Its earlier deliveries can still be settled, without effect.
func (rs *readers) renew(r *reader) {
	rs.gen++
	r.handle.gen, r.credit = rs.gen, r.c.Prefetch
	if r.waits == forCredit {
		rs.wake(r)
	}
}

// errArgument returns the error for an ill-formed argument of basic.consume. reason is an Erlang term.
func (q *Queue) errArgument(name, reason string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", name, &q.cfg, reason)
}

// checkArguments returns an error if args has an argument of basic.consume that the queue's type does not support.
func (q *Queue) checkArguments(args amqp.Table) error {
	for _, name := range types[q.cfg.Type].foreign {
		if _, ok := args.Lookup(name); ok {
			return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s of queue type %s",
				name, &q.cfg, q.cfg.Type.Module())
		}
	}
	return nil
}

// newReader validates a consumer of a stream, in RabbitMQ's order.
func (q *Queue) newReader(c *Consumer) (r *reader, start Start, err error) {
	if v, given := c.Args.Lookup(OffsetHeader); given {
		var ok bool
		start, ok = ParseStart(v, clock.Now())
		if !ok {
			reason := fmt.Sprintf("{invalid_stream_offset_arg,{%s,%s}}", amqp.TypeName(v), term.Erlang(v))
			return nil, start, q.errArgument(OffsetHeader, reason)
		}
	}
	r = &reader{c: c, credit: c.Prefetch, asksOffset: strings.Contains(c.selector.String(), OffsetHeader)}
	r.filter, err = q.parseFilter(c.Args)
	if err == nil {
		err = q.checkArguments(c.Args)
	}
	switch {
	case err != nil:
	case c.Prefetch == 0:
		err = amqp.Errorf(amqp.PreconditionFailed, "consumer prefetch count is not set for '%s'", &q.cfg)
	case c.NoAck:
		err = q.errUnsupported("automatic acknowledgement")
	}
	return r, start, err
}

// consume implements Queue.Consume.
func (st *stream) consume(c *Consumer, started func()) error {
	r, start, err := st.q.newReader(c)
	if err != nil {
		return err
	}
	r.progress, err = st.parseGroup(r, start)
	if err != nil {
		return err
	}
	return st.start(r, start, func() {
		c.reader = r
		if r.progress != nil {
			st.join(&r.progress.member)
		}
		started()
	})
}

// start finds the place of r and adds it. It calls started before the first delivery.
func (st *stream) start(r *reader, start Start, started func()) (err error) {
	q := st.q
	// The serving node hears of the consumer before it answers for the place, so that a deletion with if-unused after
	// basic.consume-ok finds the stream in use.
	q.do(inTurn, func(int64) { st.joining++ })
	var e Extent
	r.cursor, e, _, err = q.place(start, start.needsEnd())
	if err != nil {
		q.do(inTurn, func(int64) { st.joining-- })
		return err
	}
	if r.sub != nil {
		r.offset = min(r.offset, e.Next)
	}
	r.shown.Store(r.offset)
	if !q.do(inTurn, func(int64) {
		st.advance(e.LastChunk, e.Next)
		st.joining--
		st.enlist(r)
		started()
	}) {
		return q.errGone()
	}
	return nil
}

func (st *stream) enlist(r *reader) {
	rs := &st.readers
	slot := slices.Index(rs.slots, nil)
	if slot < 0 {
		slot, rs.slots = len(rs.slots), append(rs.slots, nil)
	}
	rs.gen++
	rs.slots[slot], r.handle = r, Handle{uint32(slot), rs.gen}
	rs.n++
	st.watching.Store(true)
	rs.wake(r)
}

// cancel removes the readers that satisfy which.
func (st *stream) cancel(which func(*reader) bool) {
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
		*rs = readers{gen: rs.gen, reported: rs.reported}
		st.watching.Store(st.feed != nil)
		st.cache.clear()
		return
	}
	gone := func(r *reader) bool { return r.waits == forEver }
	rs.starved, rs.atEnd = slices.DeleteFunc(rs.starved, gone), slices.DeleteFunc(rs.atEnd, gone)
}

// cancelAll cancels all readers, and notifies the sessions and the watchers.
func (st *stream) cancelAll(out *Effects) {
	st.cancel(func(r *reader) bool {
		if r.c != nil {
			out.gone = append(out.gone, r.c)
		}
		return true
	})
	for w := range st.watchers {
		w.Gone()
	}
}

// recoverAll implements Queue.Recover.
func (st *stream) recoverAll(now int64, sess Session) {
	for _, r := range st.readers.slots {
		if r != nil && r.of(sess) {
			st.readers.renew(r)
			if r.progress != nil {
				st.recoverProgress(now, r)
			}
		}
	}
}

// settle returns the credit of n deliveries. Except in a group the verdict makes no difference.
func (st *stream) settle(now int64, h Handle, v Verdict, n uint64) {
	rs := &st.readers
	if v == acked {
		st.tally.Acked += n
	}
	if int(h.slot) >= len(rs.slots) {
		return
	}
	if r := rs.slots[h.slot]; r != nil && (r.handle == h || r.progress != nil && st.settleProgress(now, r, h, v)) {
		r.credit = int(min(uint64(r.credit)+n, creditLimit))
		if r.waits == forCredit {
			rs.wake(r)
		}
	}
}

// Position returns the offset of the next message that a consumer of a stream will get, unless its filter excludes it,
// and the number of committed messages from there on. ok is false for a consumer of another queue. It may be called by
// any goroutine, once the consumer has started.
func (c *Consumer) Position() (offset, lag uint64, ok bool) {
	if c.reader == nil {
		return 0, 0, false
	}
	offset, lag = c.reader.position(c.queue)
	return offset, lag, true
}

func (r *reader) position(q *Queue) (offset, lag uint64) {
	offset = r.shown.Load()
	next := q.stream().next.Load()
	return offset, next - min(next, offset)
}

// deliver gives the ready readers their turns. It is called after each batch.
func (st *stream) deliver(now int64, out *Effects) {
	rs, c := &st.readers, &st.cache
	if st.q.state.halted {
		c.clear()
		return
	}
	if len(rs.ready) > 0 {
		v, moved := allViews.Get().(*views), false
		v.converted = 0
		for _, r := range rs.ready {
			if before := r.block; r.waits == forTurn {
				r.waits = st.serve(now, r, v, out)
				r.starved = r.waits == forRoom
				r.shown.Store(r.offset)
				moved = moved || r.block != before || !before.covers(r.seq)
			}
		}
		st.resumeLater(v.yielded)
		v.yielded = false
		allViews.Put(v)
		rs.ready = slices.DeleteFunc(rs.ready, func(r *reader) bool { return r.waits != forTurn })
		if len(rs.ready) > 0 { // they have left conversions for the next batch, in which another goes first
			first := rs.ready[0]
			rs.ready = append(slices.Delete(rs.ready, 0, 1), first)
			st.q.Post(Event{kind: kindTick})
		}
		if moved {
			slowest := rs.slowest()
			c.drop(func(b *block) bool { return b.to < slowest })
		}
	}
	c.trim(now, rs.n)
	st.startReads(now)
}

// resumeLater ends the batch for selectors. It gives readers that have yielded a turn in the next batch.
func (st *stream) resumeLater(yielded bool) {
	st.q.state.steps.renew(st.q)
	if yielded {
		st.q.post(inTurn, func(int64) { st.readers.resume() }, nil)
	}
}

// slowest returns the lowest chunk that a reader needs; math.MaxUint64 if there is no reader.
func (rs *readers) slowest() uint64 {
	seq := uint64(math.MaxUint64)
	for _, r := range rs.slots {
		if r != nil && r.waits != forElection {
			seq = min(seq, r.seq)
		}
	}
	return seq
}

// views is the scratch memory of a batch of deliveries. Their messages are views of chunks, with rewritten headers.
type views struct {
	batch    []Delivery
	messages [256]amqp.Message
	headers  []byte
	chunk    Chunk // for a subscription
	room     int   // bytes that may be delivered without asking the session
	missed   int   // messages that the reader's selector has rejected in this turn
	yielded  bool  // a reader has ended its turn for the sake of others. It is in readers.starved

	converted int // weight of the chunks that this batch has converted
}

var allViews = sync.Pool{New: func() any { return new(views) }}

// flush hands the batch to r's session.
func (st *stream) flush(r *reader, v *views, out *Effects) {
	if len(v.batch) == 0 {
		return
	}
	out.flusher.hold(r.c.Session)
	r.c.Session.Deliver(r.c, v.batch)
	st.tally.Delivered += uint64(len(v.batch))
	clear(v.messages[:len(v.batch)])
	clear(v.batch)
	v.batch, v.headers = v.batch[:0], v.headers[:0]
}

// serve delivers to r until it has to wait, and returns the reason.
func (st *stream) serve(now int64, r *reader, v *views, out *Effects) readerWait {
	rs := &st.readers
	v.room, r.room, v.missed = r.room, 0, 0
	if p := r.progress; p != nil && !p.reading {
		return forElection
	} else if p != nil && (r.filter != nil || r.c.selector != nil) {
		st.progressed(now) // it may pass messages without a delivery
	}
	defer st.flush(r, v, out)
	for r.credit > 0 {
		if r.seq > st.last {
			if r.damaged && st.last >= st.contact.told { // else st.next counts later chunks too
				st.jump(r, st.next.Load())
			}
			rs.atEnd = append(rs.atEnd, r)
			return forChunk
		}
		if !r.block.covers(r.seq) {
			r.block = st.cache.find(r)
			if r.block == nil {
				r.keepRoom(v)
				st.cache.request(r)
				return forBlock
			}
		}
		r.block.used = now
		c, feed := st.enter(r), st.feedChunk
		if c == nil {
			continue
		}
		if r.sub == nil {
			feed = st.feedMessages
		}
		if r.sub == nil && c.Format == chunk.Stream {
			switch {
			case c.End() <= r.offset || !r.filter.matchesChunk(c):
				r.seq, r.at, r.passed, r.offset = r.seq+1, 0, 0, max(r.offset, c.End())
				continue
			case c.converted(r.offset):
			case c.large():
				r.block = st.cache.findPart(r)
				if r.block != nil {
					continue
				}
				r.keepRoom(v)
				st.cache.requestPart(r)
				return forBlock
			case v.converted >= partBytes:
				r.keepRoom(v)
				return forTurn
			default:
				v.converted += c.weight()
			}
		}
		if !feed(c, r, v, out) {
			rs.starved = append(rs.starved, r)
			return forRoom
		}
	}
	return forCredit
}

// keepRoom is called before r waits for a read. The room of a starved session may be gone by the end of each one.
func (r *reader) keepRoom(v *views) {
	if r.starved && len(v.batch) == 0 {
		r.room = r.askRoom()
	}
}

// enter moves r to the next chunk that exists in its block, and returns it; nil if there is none.
func (st *stream) enter(r *reader) *cached {
	b := r.block
	if first := b.first(); r.seq < first {
		r.seq, r.at, r.passed, r.damaged = first, 0, 0, b.lost > 0 // else retention has removed them
		return nil
	}
	c := &b.chunks[r.seq-b.first()]
	st.jump(r, c.Offset)
	r.damaged = false
	return c
}

// jump moves r forward to an offset, if the messages before it are gone.
func (st *stream) jump(r *reader, offset uint64) {
	switch {
	case offset <= r.offset:
		return
	case !r.damaged:
		st.tally.Overtaken += offset - r.offset
	default:
		st.tally.Skipped += offset - r.offset
		st.skipped(r.offset, offset)
	}
	r.offset = offset
}

// skipped reports unreadable offsets to the owner, but not again for each reader that comes by.
func (st *stream) skipped(from, to uint64) {
	if st.readers.reported != to {
		st.readers.reported = to
		st.owner.Skipped(st.q, from, to)
	}
}

// feedMessages delivers the messages of c, or of its part, while r has credit. It returns false if r's session has no
// room, or if r yields.
func (st *stream) feedMessages(c *cached, r *reader, v *views, out *Effects) bool {
	rs, filter := &st.readers, r.filter
	if c.Format == chunk.Stream {
		filter = nil // serve has applied it to the whole chunk
		if c.otherBuf == nil && r.block.bytes > int64(partBytes) {
			st.flush(r, v, out)
			st.cache.forgetOthers(r.block)
		}
	}
	buf, data := st.entries(r.block, c, chunk.AMQP091)
	if r.at == 0 || r.part != c.partFirst {
		r.at, r.passed, r.part = 0, c.partFirst, c.partFirst
	}
	var e chunk.Entry
	for r.credit > 0 {
		rest, ok := e.Parse(data[r.at:])
		if !ok {
			r.leaveEntries(c)
			return true
		}
		offset, selected := c.Offset+uint64(r.passed), false
		if offset >= r.offset && e.Absent() {
			st.tally.Skipped++
		} else if offset >= r.offset && filter.matches(e.Header) {
			var yields bool
			selected, yields = st.selects(r.c, &e, offset, v)
			if yields {
				v.yielded = true
				return false
			}
		}
		if selected {
			if v.room <= 0 || len(v.batch) == len(v.messages) {
				st.flush(r, v, out)
				v.room = r.c.Session.Room(r.c)
				if v.room <= 0 {
					return false
				}
			}
			m, from := &v.messages[len(v.batch)], len(v.headers)
			v.headers = amqp.AppendHeaderWith(v.headers, e.Header, OffsetHeader, int64(offset))
			m.View(buf, e.Address, v.headers[from:], e.Body)
			v.batch = append(v.batch, Delivery{Message: m, Handle: rs.handleFor(r, offset), Queue: st.q})
			v.room -= m.Footprint() + DeliveryOverhead
			r.credit--
		}
		r.at, r.passed, r.offset = len(data)-len(rest), r.passed+1, max(r.offset, offset+1)
	}
	if r.at == len(data) {
		r.leaveEntries(c)
	}
	return true
}

// leaveEntries moves r to the next part of c, or to the next chunk.
func (r *reader) leaveEntries(c *cached) {
	r.at, r.passed = 0, 0
	if c.partEnd == 0 || c.partEnd >= c.Count {
		r.seq++
	} else {
		r.offset = max(r.offset, c.Offset+uint64(c.partEnd))
	}
}

// selects reports whether the selector of c, if any, selects the message at an offset. It sees the message as the
// consumer would, with the header x-stream-offset. If yields is set, the answer has to wait for the next batch.
func (st *stream) selects(c *Consumer, e *chunk.Entry, offset uint64, v *views) (selected, yields bool) {
	if c.selector == nil {
		return true, false
	}
	m, from := selector.Message{Address: e.Address, Header: e.Header}, len(v.headers)
	if c.reader.asksOffset {
		v.headers = amqp.AppendHeaderWith(v.headers, e.Header, OffsetHeader, int64(offset))
		m.Header, v.headers = v.headers[from:], v.headers[:from]
	}
	steps := &st.q.state.steps
	if v.missed >= examineMax || steps.defers(c.selector, &m) {
		return false, true
	}
	st.tally.Examined++
	selected = steps.evaluate(c.selector, &m, true)
	if !selected {
		v.missed++
	}
	return selected, false
}
