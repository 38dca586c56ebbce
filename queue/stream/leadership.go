package stream

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Recover reads the first chunk and the last chunks, and waits for the reads: nothing can be appended without them.
func (st engine) Recover() {
	w := &st.writer
	log := st.openLog()
	w.seq = log.Last()
	sk := seeker{source: st.records(), log: log}
	oldest, newest, tail, _ := sk.ends(w.seq) // fails only if the log is gone
	if newest.seq < w.seq && st.mayHideBase(log, newest.chunkHeader) {
		// Readers find the base through this chunk if it becomes readable, and else through the carriers.
		newest.Manifest, newest.Extended = w.seq, true
	}
	w.oldest, w.newest, st.tail = oldest.chunkHeader, newest.chunkHeader, tail
	// An unreadable chunk at the end may have been confirmed, so all offsets that it can have used stay unused.
	w.end = newest.Next()
	w.end.Offset += (w.seq - newest.seq) * chunk.MaxCount
	if newest.seq == 0 { // else the stream would seem to have no messages, and subscriptions would pass them
		w.newest.Offset = w.end.Offset
	}
	if oldest.lost > 0 {
		w.awaitOldest(firstLive(log, 1, w.seq), oldest)
	}
	if newest.seq < w.seq {
		if !newest.awaited { // else a reader reports the chunk if no node turns out to have it
			st.skipped(newest.End(), w.end.Offset)
		}
		w.anyChunk() // an empty chunk records the offset: the log may forget the damaged chunk
	}
	st.noteManifest()
	if newest.Manifest != 0 { // until the base is adopted
		w.oldest = chunkHeader{1, chunk.Header{Time: oldest.Time, Position: oldest.Position}}
	}
	if w.recoverIDs(sk, oldest, newest) {
		st.host.PropagateLoss()
	}
	st.advance(w.seq, w.end.Offset)
}

// mayHideBase reports whether the unreadable chunks after newest may be all that refers to a base which the stream
// needs. newest is zero if no chunk is readable.
func (st *Stream) mayHideBase(log queue.Log, newest chunkHeader) bool {
	first := firstLive(log, 1, log.Last())
	if newest.seq == 0 {
		return first > 1 && first < log.Last() && st.account.AllowsCompaction()
	}
	return newest.Manifest < newest.Cut && newest.Cut < first // the chunks up to a cut go only after its manifest
}

// awaitOldest makes the stream begin with the chunk seq, which cannot be read now. A node with a copy may return, and
// an error of the disk may pass. So readers try that chunk, and subscriptions do not take it for truncated. next is the
// first readable chunk, if there is one. Until the awaited chunk is read, its header has the lowest offset that the
// chunk can have.
func (w *writer) awaitOldest(seq uint64, next foundChunk) {
	end := next.Header
	if next.seq == 0 {
		end = chunk.Header{Offset: w.end.Offset, Time: clock.Millis()}
	}
	count := min(end.Offset, next.lost*chunk.MaxCount, math.MaxUint32)
	header := chunk.Header{Offset: end.Offset - count, Count: uint32(count), Time: end.Time, Position: end.Position}
	w.oldest = chunkHeader{seq, header}
	if next.seq == 0 {
		w.oldest.Gap = header.Offset // the end is only an upper bound, so the stream may begin at any offset
		w.newest = w.oldest
		w.newest.Manifest = w.end.Manifest
	}
}

// Lead continues a stream that another node has led. The unanswered publishes of px keep their numbers, so add
// recognises those that the log has already.
func (st engine) Lead(now int64, px *queue.Proxy, out *queue.Effects) {
	w := &st.writer
	if w.seq < st.last {
		st.rewind(w.seq, w.end.Offset, out)
	}
	st.leaderInfo = leaderInfo{}
	if st.copies != nil && (w.seq > 0 || px.HadLeader()) { // else the stream is new
		st.electAt = now + electAfter
	}
	st.rejoin()
	answered, last := px.Numbers()
	w.producers.forget(st.producerID, answered)
	w.numbered = last
	px.TakeUnanswered(func(number uint64, m *amqp.Message, reply queue.Reply) {
		st.add(now, m, &publishRun{reply: reply, producer: st.producerID, number: number, n: 1}, out)
	})
}

// StepDown leaves the unanswered publishes of this node's clients to px, with their numbers. Other nodes repeat their
// own publishes.
func (st engine) StepDown(_ int64, px *queue.Proxy, out *queue.Effects) {
	w := &st.writer
	w.each(func(pc *pendingChunk) { st.resend(pc, px, out) })
	px.SkipTo(w.numbered)
	w.reset()
	known := *st.base.Load()
	known.settled = 0
	st.base.Store(&known)
	st.groups.forgetMembers()
}

// resend leaves this node's publishes in pc to px. Their messages are rebuilt from the chunk's entries.
func (st *Stream) resend(pc *pendingChunk, px *queue.Proxy, out *queue.Effects) {
	rest := pc.data
	for _, r := range pc.runs {
		switch {
		case r.producer != st.producerID:
		case r.message != nil:
			r.message.Retain(1)
			px.Resend(r.number, r.message, r.reply)
		case r.repeat: // from Lead, so its message is committed or will never be
			st.answer(&r, false, out)
		}
		for i := uint64(0); i < uint64(r.n) && !r.repeat && !r.reply.IsCommand(); i++ {
			var e chunk.Entry
			rest, _ = e.Parse(rest)
			if r.producer != st.producerID {
				continue
			}
			var m amqp.Message
			m.View(pc.buf, e.Address, e.Header, e.Body)
			px.Resend(r.number+i, m.Clone(), r.reply.Plus(i))
		}
	}
}
