package stream

import (
	"cmp"
	"hash/crc32"
	"math"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

func (st engine) Publish(now int64, p *queue.Publication, out *queue.Effects) {
	w := &st.writer
	r := publishRun{reply: p.Reply(), n: 1}
	// Dead letters cannot be throttled, but their source sends them again.
	if st.host.Halted() || !st.host.HasStorage() || r.reply.IsDeadLetter() && w.bytes > 2*pendingBytesMax {
		r.answer(false, out)
		return
	}
	if id, number, fromPeer := p.Producer(); fromPeer {
		r.producer, r.number = id, number
	} else if st.host.MayFailOver() {
		w.numbered++
		r.producer, r.number = st.producerID, w.numbered
	}
	st.add(now, p.Message(), &r, out)
}

// add adds a borrowed message to the last pending chunk, unless the producer's number has been seen before.
func (st *Stream) add(now int64, m *amqp.Message, r *publishRun, out *queue.Effects) {
	w := &st.writer
	if r.producer != 0 && !w.producers.admit(now, r.producer, r.number) && !isIdempotent(m, r) {
		st.addRepeat(r, out)
		return
	}
	if r.reply.IsCommand() {
		st.addCommand(m, r, out)
		return
	}
	out.Trace(m, trace.Queued)
	st.addEntry(m).addRun(r)
}

// addRepeat handles a publish that a node has repeated. Its answer follows the answers to the publishes ahead of it.
func (st *Stream) addRepeat(r *publishRun, out *queue.Effects) {
	r.repeat = true
	if w := &st.writer; w.idle() {
		st.answer(r, false, out)
	} else {
		w.lastChunk().addRun(r)
	}
}

// addEntry adds a message to a waiting chunk, and returns that chunk.
func (st *Stream) addEntry(m *amqp.Message) *pendingChunk {
	w := &st.writer
	st.host.Counters().Published++
	size := chunk.EntrySize(m)
	pc := w.chunkFor(nil, chunk.AMQP091, size, Load{1, size}, chunkLimit(st.host.Settings()))
	had := len(pc.data)
	pc.data = chunk.AppendEntry(pc.data, m)
	pc.Count++
	pc.load.bytes, pc.published = len(pc.data), true
	w.charge(pc, len(pc.data)-had)
	return pc
}

// write is called after each batch, and makes all changes to the log.
func (st *Stream) write(now int64) {
	w := &st.writer
	mode := st.host.Mode()
	w.checkAt = 0
	if mode != queue.Paused {
		if w.failed && len(w.inFlight) == 0 {
			st.resumeAfterFailure(mode)
		}
		st.retain(now)
		st.compact(now)
		st.saveEdits(now)
		// The first truncation goes first, because on a full disk an append ends the leadership.
		// A node that stops cannot wait.
		if len(w.inFlight) == 0 && (w.begun || !w.truncating) || st.host.Halted() {
			st.append(now)
		}
		st.inquire(now)
		if w.unsubmitted {
			w.unsubmitted = false
			st.host.Throttle(st.host.Log().Submit())
		}
	}
	if w.idle() {
		st.host.Shrink() // the arena has only the messages of runs
	}
	switch {
	case st.host.Halted():
		w.full.Clear()
	case w.bytes > pendingBytesMax:
		st.host.Throttle(w.full.Check(int64(w.bytes), pendingBytesMax))
	default:
		w.full.Relieve(int64(w.bytes), pendingBytesMax)
	}
}

// refuseDeadLetters refuses this node's dead letters if they are not committed soon after queue.Queue.Halt. The node
// waits for their answers before it stops, and a stream may wait for a lease or for mirrors without a limit.
func (st *Stream) refuseDeadLetters(now int64, out *queue.Effects) {
	switch w := &st.writer; {
	case !st.host.Halted() || w.idle() || st.host.Mode() == queue.Direct:
		w.refuseAt = 0
	case w.refuseAt == 0:
		w.refuseAt = now + queue.HaltTimeout
	case now >= w.refuseAt:
		w.refuseAt = 0
		w.each(func(pc *pendingChunk) {
			for i := range pc.runs {
				if r := &pc.runs[i]; r.reply.IsDeadLetter() && r.producer == st.producerID {
					r.answer(false, out)
					r.reply = r.reply.Answered()
				}
			}
		})
	}
}

// resumeAfterFailure continues after refused chunks, which only a log without mirrors has. Their offsets are used
// again, unless the stream has got mirrors meanwhile: the mirrors may have the chunks.
func (st *Stream) resumeAfterFailure(mode queue.Mode) {
	w := &st.writer
	w.failed = false
	if mode == queue.Direct {
		w.end.Offset, w.end.Position, w.end.Start = st.next.Load(), w.newest.Position+w.newest.Size, w.newest.Start
		w.end.Cut, w.end.Manifest = w.newest.Cut, w.newest.Manifest
	}
	if log, ok := st.host.Log().(queue.StickyFailureLog); ok {
		log.ClearFailure()
	}
}

// openLog returns the log, and opens it on first use.
func (st *Stream) openLog() queue.Log {
	if st.host.Log() == nil {
		if log, ok := st.host.OpenLog().(queue.StickyFailureLog); ok {
			log.SetStickyFailure() // a chunk that survived the chunk before it would leave a gap in the offsets
		}
	}
	return st.host.Log()
}

// append appends the waiting chunks to the log.
func (st *Stream) append(now int64) {
	w := &st.writer
	if len(w.waiting) == 0 {
		return
	}
	log := st.openLog()
	w.size = w.bytes
	w.producers.prune(now)
	w.tracking.batches.forgetForwarded(&w.producers)
	var flags uint8
	if st.consumers() > st.subscriptions() && st.readers.slowest() > w.seq-min(w.seq, nearEnd) {
		flags = store.FlagNoCache // local consumers are about to read the chunks; remote consumers are assumed to
	}
	for i, pc := range w.waiting {
		pc.shrink() // the cache, or a log in memory, may keep the buffer
		w.seq++
		pc.seq, pc.Before = w.seq, uint32(len(w.inFlight)+i)
		pc.Offset, pc.Position, pc.Time = w.end.Offset, w.end.Position, cmp.Or(w.end.Time, now)
		if pc.Count > 0 { // so the last chunk has the time of the last message
			pc.Time = max(now, pc.Time)
		}
		if pc.published { // even without messages, or duplicates could fill the disk; see also tokenBucket
			pc.Size = uint64(len(pc.data) + chunkOverhead)
		}
		if pc.Format == chunk.Stream {
			pc.CRC = crc32.ChecksumIEEE(pc.data)
		}
		pc.extend(&w.end)
		pc.placeBatches()
		w.tracking.transactions.place(pc, &w.newest)
		w.end = pc.Next()
		for k := range pc.runs {
			w.producers.store(now, &pc.runs[k])
		}
		header := chunk.AppendHeader(make([]byte, 0, chunkOverhead), &pc.Header, w.producers.list)
		pc.trailer = w.tracking.trailer(pc)
		trailer := chunk.AppendTrailer(header[len(header):], header, &pc.trailer)
		w.bucket.spend(now, chunkOverhead+len(trailer), pc.Size)
		pc.buf.Retain(1)
		log.Message(&store.Message{
			Seq: pc.seq, Flags: flags, Address: slices.Clip(header), Props: trailer, Body: pc.data, Memory: pc.buf,
		})
		st.host.Counters().DiskWrites += uint64(pc.Count)
	}
	w.unsubmitted, w.begun = true, true
	w.inFlight = append(w.inFlight, w.waiting...)
	w.waiting = slices.Delete(w.waiting, 0, len(w.waiting))
}

// extend sets the fields of an extended header, if pc or an earlier chunk needs them. end is writer.end.
func (pc *pendingChunk) extend(end *chunk.Header) {
	pc.Extended = end.Extended || pc.Format >= chunk.Kafka || pc.Start > 0
	if !pc.Extended {
		return
	}
	if pc.Count > 0 && pc.Format != chunk.Kafka {
		pc.RecordTime = pc.Time
	}
	pc.RecordTime, pc.Start = max(pc.RecordTime, end.MaxRecordTime()), max(min(pc.Start, pc.End()), end.Start)
	pc.Cut, pc.Manifest = end.Cut, end.Manifest
	switch pc.Format {
	case chunk.Compacted:
		pc.Cut = pc.seq
	case chunk.Manifest:
		pc.Manifest = pc.seq
	}
}

// Committed answers the publishes in the chunks up to upTo, which are committed if ok, and otherwise refused.
func (st engine) Committed(now int64, upTo uint64, ok bool, out *queue.Effects) {
	w := &st.writer
	n := sort.Search(len(w.inFlight), func(i int) bool { return w.inFlight[i].seq > upTo })
	var forReaders, forTail []cachedChunk
	near, room := ok && st.tailCache.near(), 4*partBytes // the subscriptions read the rest from the log
	// The readers' caches take only chunks that have passed hideUncommitted.
	plain := !slices.ContainsFunc(w.inFlight[:n], func(pc *pendingChunk) bool { return pc.transaction != nil })
	near = near && plain
	if !ok && (!plain || w.tracking.hasPending()) && n > 0 {
		defer st.refuseWaiting(slices.Clone(w.inFlight[:n]), out)
	}
	if ok && st.tailCache.fetching() {
		st.tailCache.keepRecent(now, w.inFlight[:n])
	}
	for _, pc := range w.inFlight[:n] {
		keep := ok && plain && st.readers.n > 0
		c := cachedChunk{chunkHeader: pc.chunkHeader, buf: pc.buf, data: pc.data}
		if near {
			room -= c.weight()
			near = room >= 0 && !c.large()
		}
		if near {
			pc.buf.Retain(1)
			forTail = append(forTail, c)
		}
		st.resolve(pc, ok, keep, out)
		if keep {
			c.trailer = pc.trailer
			forReaders = append(forReaders, c)
		}
		if !ok {
			w.failed = true
			continue
		}
		w.newest = pc.chunkHeader
		st.noteManifest()
		if w.oldest.seq == 0 {
			w.oldest = pc.chunkHeader
		}
		if pc.Count > 0 && pc.Marker == chunk.Undecided {
			st.tail = pc.Offset
		}
		st.advance(pc.seq, pc.End())
	}
	w.inFlight = slices.Delete(w.inFlight, 0, n)
	if forTail != nil {
		p, _ := st.tailCache.take(wholeBlock(forTail), 0, math.MaxInt, st.tailCache.state().Epoch)
		p.Release()
	}
	if forReaders != nil {
		st.cache.add(now, wholeBlock(forReaders), st.budget())
	}
}

// resolve ends a pending chunk, which is committed if ok. With keep the caller takes over the buffer.
func (st *Stream) resolve(pc *pendingChunk, ok, keep bool, out *queue.Effects) {
	w := &st.writer
	w.bytes -= pc.bytes
	w.tracking.resolve(pc, ok)
	for i := range pc.runs {
		if r := &pc.runs[i]; r.batch != 0 {
			st.answerBatch(&pc.batches[r.batch-1], r, ok, out)
		} else {
			st.answer(r, ok, out)
		}
	}
	w.tracking.batches.resolve(pc, ok)
	if ok && pc.committed != nil {
		pc.committed <- pc.chunkHeader
	}
	pc.release(keep)
}

// refuseWaiting refuses the chunks behind some refused chunks. Their check for duplicates has assumed that those
// are stored.
func (st *Stream) refuseWaiting(refused []*pendingChunk, out *queue.Effects) {
	w := &st.writer
	for _, pc := range w.waiting {
		st.resolve(pc, false, false, out)
	}
	w.waiting = nil
	w.tracking.transactions.takeBack(refused, st.next.Load())
}

// answer answers a run whose chunk is committed if ok. A repeat is confirmed only if the stream has its message.
func (st *Stream) answer(r *publishRun, ok bool, out *queue.Effects) {
	p := &st.writer.producers
	if r.repeat {
		ok = p.has(r.producer, r.number)
		if offset, known := st.writer.tracking.batches.forwardedOffset(r.producer, r.number); ok && known {
			out.Result(r.reply, offset)
		}
	} else if !ok {
		p.unstore(r)
	}
	r.answer(ok, out)
	if r.producer == st.producerID {
		p.forget(r.producer, r.number+uint64(r.n)-1)
	}
}
