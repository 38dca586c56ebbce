package stream

import (
	"math"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/selector"
)

// deliver gives the ready readers their turns. It is called after each batch.
func (st *Stream) deliver(now int64, out *queue.Effects) {
	rs, c := &st.readers, &st.cache
	if st.host.Halted() {
		c.clear()
		return
	}
	if len(rs.ready) > 0 {
		sc, moved := scratchPool.Get().(*scratch), false
		sc.converted = 0
		for _, r := range rs.ready {
			if before := r.block; r.waits == forTurn {
				r.waits = st.deliverTo(now, r, sc, out)
				r.starved = r.waits == forRoom
				r.shown.Store(r.offset)
				moved = moved || r.block != before || !before.covers(r.seq)
			}
		}
		st.resumeLater(sc.yielded)
		sc.yielded = false
		scratchPool.Put(sc)
		rs.ready = slices.DeleteFunc(rs.ready, func(r *chunkReader) bool { return r.waits != forTurn })
		if len(rs.ready) > 0 { // these readers have left conversions for the next batch; another one goes first
			first := rs.ready[0]
			rs.ready = append(slices.Delete(rs.ready, 0, 1), first)
			st.tick()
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
func (st *Stream) resumeLater(yielded bool) {
	st.host.RenewSteps()
	if yielded {
		st.host.Post(func(int64) { st.readers.resume() }, nil)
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

// scratch is the temporary memory of a batch of deliveries. Their messages are views of chunks, with rewritten headers.
type scratch struct {
	batch    []queue.Delivery
	messages [256]amqp.Message
	headers  []byte
	chunk    Chunk // for a ChunkSubscription
	room     int   // bytes that may be delivered without asking the session
	missed   int   // messages that the reader's selector has rejected in this turn
	yielded  bool  // a reader has ended its turn for the sake of others. It is in readers.starved

	converted int // weight of the chunks that this batch has converted
}

var scratchPool = sync.Pool{New: func() any { return new(scratch) }}

// flush hands the batch to r's session.
func (st *Stream) flush(r *chunkReader, sc *scratch, out *queue.Effects) {
	if len(sc.batch) == 0 {
		return
	}
	out.Hold(r.c.Session)
	r.c.Session.Deliver(r.c, sc.batch)
	st.counters.Delivered += uint64(len(sc.batch))
	clear(sc.messages[:len(sc.batch)])
	clear(sc.batch)
	sc.batch, sc.headers = sc.batch[:0], sc.headers[:0]
}

// deliverTo delivers to r until r has to wait, and returns the reason.
func (st *Stream) deliverTo(now int64, r *chunkReader, sc *scratch, out *queue.Effects) readerWait {
	rs := &st.readers
	sc.room, r.room, sc.missed = r.room, 0, 0
	if p := r.progress; p != nil && !p.reading {
		return forElection
	} else if p != nil && (r.filter != nil || r.c.Selector() != nil) {
		st.progressed(now) // the reader may pass messages without a delivery
	}
	defer st.flush(r, sc, out)
	for r.credit > 0 {
		if wait, ok := st.findBlock(r, sc); !ok {
			return wait
		}
		r.block.used = now
		c := st.enter(r)
		if c == nil {
			continue
		}
		deliver, converts := st.deliverChunk, false
		if r.sub == nil {
			deliver, converts = st.deliverMessages, c.Format != chunk.AMQP091
		} else if c.Format >= chunk.Kafka {
			deliver, converts = st.deliverConverted, true
		}
		if converts {
			if c.End() <= r.offset || c.visibility == hidden || !r.filter.matchesChunk(c) {
				r.seq, r.at, r.passed, r.offset = r.seq+1, 0, 0, max(r.offset, c.End())
				continue
			}
			if c.visibility == undecided && c.End() > st.horizon().stable {
				rs.atEnd = append(rs.atEnd, r)
				return forChunk
			}
			if c.visibility == undecided {
				st.flush(r, sc, out)
				st.cache.drop(func(b *block) bool { return b == r.block })
				continue
			}
			if !c.converted(r.offset) && c.large() {
				r.block = st.cache.findPart(r)
				if r.block != nil {
					continue
				}
				r.keepRoom(sc)
				st.cache.requestPart(r)
				return forBlock
			}
			if !sc.mayConvert(c, r.offset) {
				r.keepRoom(sc)
				return forTurn
			}
		}
		if !deliver(c, r, sc, out) {
			rs.starved = append(rs.starved, r)
			return forRoom
		}
	}
	return forCredit
}

// findBlock sets r.block to a block with the chunk at which r stands. If there is none, ok is false and r has to wait.
func (st *Stream) findBlock(r *chunkReader, sc *scratch) (wait readerWait, ok bool) {
	if r.seq > st.last {
		if r.damaged && st.last >= st.leaderInfo.announced { // else st.next counts later chunks too
			st.jump(r, st.next.Load())
		}
		st.readers.atEnd = append(st.readers.atEnd, r)
		return forChunk, false
	}
	if !r.block.covers(r.seq) {
		r.block = st.cache.find(r)
		if r.block == nil {
			r.keepRoom(sc)
			st.cache.request(r)
			return forBlock, false
		}
	}
	return forTurn, true
}

// mayConvert reports whether c is converted already, or the batch may still convert it. It counts the conversion.
func (sc *scratch) mayConvert(c *cachedChunk, offset uint64) bool {
	if c.converted(offset) {
		return true
	}
	if sc.converted >= partBytes {
		return false
	}
	sc.converted += c.weight()
	return true
}

// keepRoom is called before r waits for a read. The room of a starved session may be gone by the end of each read.
func (r *chunkReader) keepRoom(sc *scratch) {
	if r.starved && len(sc.batch) == 0 {
		r.room = r.askRoom()
	}
}

// enter moves r to the next chunk that exists in its block, and returns that chunk; nil if there is none.
func (st *Stream) enter(r *chunkReader) *cachedChunk {
	b := r.block
	if first := b.first(); r.seq < first {
		r.seq, r.at, r.passed, r.damaged = first, 0, 0, b.lost > 0 // else retention has removed them
		return nil
	}
	c := &b.chunks[r.seq-b.first()]
	st.jump(r, c.Offset-c.Gap)
	r.offset = max(r.offset, c.Offset)
	r.damaged = false
	return c
}

// jump moves r forward to an offset, if the messages before it are gone.
func (st *Stream) jump(r *chunkReader, offset uint64) {
	switch {
	case offset <= r.offset:
		return
	case !r.damaged:
		st.counters.Overtaken += offset - r.offset
	default:
		st.counters.Skipped += offset - r.offset
		st.owner.Skipped(st.host.Queue(), r.offset, offset)
	}
	r.offset = offset
}

// deliverMessages delivers the messages of c, or of its part, while r has credit. It returns false if r's session has
// no room, or if r yields.
func (st *Stream) deliverMessages(c *cachedChunk, r *chunkReader, sc *scratch, out *queue.Effects) bool {
	filter := r.filter
	if c.Format == chunk.Stream {
		filter = nil // deliverTo has applied the filter to the whole chunk
	}
	buf, data := st.messagesOf(c, r, sc, out)
	var e chunk.Entry
	for r.credit > 0 {
		rest, ok := e.Parse(data[r.at:])
		if !ok {
			r.leaveEntries(c)
			return true
		}
		offset, selected := c.Offset+uint64(r.passed), false
		if e.Absent() {
			if offset >= r.offset && c.Format == chunk.Stream { // the other formats have gaps
				st.counters.Skipped++
			}
		} else if offset >= r.offset && filter.matches(e.Header) {
			var yields bool
			selected, yields = st.selects(r, &e, offset, sc)
			if yields {
				sc.yielded = true
				return false
			}
		}
		if selected {
			if sc.room <= 0 || len(sc.batch) == len(sc.messages) {
				st.flush(r, sc, out)
				sc.room = r.c.Session.Room(r.c)
				if sc.room <= 0 {
					return false
				}
			}
			if r.c.Credited && !r.c.Session.Acquire(r.c) {
				return false
			}
			m, from := &sc.messages[len(sc.batch)], len(sc.headers)
			sc.headers = amqp.AppendHeaderWith(sc.headers, e.Header, queue.OffsetHeader, int64(offset))
			m.View(buf, e.Address, sc.headers[from:], e.Body)
			h := st.readers.handleFor(r, offset)
			sc.batch = append(sc.batch, queue.Delivery{Message: m, Handle: h, Queue: st.host.Queue()})
			sc.room -= m.Footprint() + queue.DeliveryOverhead
			if !r.c.NoAck {
				r.credit--
			}
		}
		r.at, r.passed, r.offset = len(data)-len(rest), r.passed+1, max(r.offset, offset+1)
	}
	if r.at == len(data) {
		r.leaveEntries(c)
	}
	return true
}

// messagesOf returns the entries of c or of its part in Format AMQP091, and makes r.at count in these entries.
func (st *Stream) messagesOf(c *cachedChunk, r *chunkReader, sc *scratch, out *queue.Effects) (*amqp.Buffer, []byte) {
	if c.Format != chunk.AMQP091 && c.otherBuf == nil && r.block.bytes > int64(partBytes) {
		st.flush(r, sc, out)
		st.cache.forgetOthers(r.block)
	}
	buf, data := st.entries(r.block, c, chunk.AMQP091)
	if r.at == 0 || r.part != c.partFirst || r.cut != c.Cut {
		r.at, r.passed, r.part, r.cut = 0, c.partFirst, c.partFirst, c.Cut
	}
	return buf, data
}

// leaveEntries moves r to the next part of c, or to the next chunk.
func (r *chunkReader) leaveEntries(c *cachedChunk) {
	r.at, r.passed = 0, 0
	if c.partEnd == 0 || c.partEnd >= c.Count {
		r.seq++
	} else {
		r.offset = max(r.offset, c.Offset+uint64(c.partEnd))
	}
}

// missedMax is how many messages a selector may reject in one turn of its reader, so that other clients get their
// turns.
const missedMax = 8192

// selects reports whether the selector of r's consumer, if any, selects the message at an offset. The selector sees the
// message as the consumer would, with the header x-stream-offset. If yields is set, the answer has to wait for the next
// batch.
func (st *Stream) selects(r *chunkReader, e *chunk.Entry, offset uint64, sc *scratch) (selected, yields bool) {
	sel := r.c.Selector()
	if sel == nil {
		return true, false
	}
	if sc.missed >= missedMax {
		return false, true
	}
	m, from := selector.Message{Address: e.Address, Header: e.Header}, len(sc.headers)
	if r.asksOffset {
		sc.headers = amqp.AppendHeaderWith(sc.headers, e.Header, queue.OffsetHeader, int64(offset))
		m.Header, sc.headers = sc.headers[from:], sc.headers[:from]
	}
	selected, yields = st.host.Select(sel, &m)
	if yields {
		return false, true
	}
	st.counters.Examined++
	if !selected {
		sc.missed++
	}
	return selected, false
}
