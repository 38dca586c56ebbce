package stream

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Recover reads the first chunk and the last chunks, and waits for the reads: nothing can be appended without them.
func (st engine) Recover() {
	w := &st.writer
	log := st.openLog()
	w.seq = log.Last()
	sk := seeker{source: log, once: true}
	oldest, newest, tail, _ := sk.ends(w.seq) // see queue.Storage.Interrupted
	if st.host.Interrupted() {
		return
	}
	if newest.seq < w.seq && newest.Manifest < newest.Cut && newest.Cut < oldest.seq {
		// The chunks up to a cut go only after its manifest, so that is lost. Readers find the compacted prefix by its
		// prefix chunks.
		newest.Manifest, newest.Extended = w.seq, true
	}
	w.oldest, w.newest, st.tail = oldest.chunkHeader, newest.chunkHeader, tail
	// An unreadable chunk at the end may have been confirmed, so all offsets that it can have used stay unused. A torn
	// write has confirmed nothing.
	intact := w.seq
	if torn := log.Recovered().TornFrom; torn != 0 {
		intact = max(torn-1, newest.seq)
	}
	w.end = newest.Next()
	w.end.Offset += (intact - newest.seq) * chunk.MaxCount
	if newest.seq == 0 { // else the stream would seem to have no messages, and subscriptions would pass them
		w.newest.Offset = w.end.Offset
	}
	if newest.seq < w.seq {
		w.anyChunk() // an empty chunk records the offset: the log may forget the damaged chunk
	}
	st.noteManifest()
	if newest.Manifest != 0 { // until the compacted prefix is adopted
		w.oldest = chunkHeader{1, chunk.Header{Time: oldest.Time, Position: oldest.Position}}
	}
	w.recoverIDs(sk, log, oldest, newest)
	st.advance(w.seq, w.end.Offset)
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
	known := *st.prefix.Load()
	known.settled = 0
	st.prefix.Store(&known)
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
