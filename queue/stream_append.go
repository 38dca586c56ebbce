package queue

import (
	"cmp"
	"hash/crc32"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/trace"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A writer is the state of a stream that this node serves. Publishes are packed into drafts, which are appended to the
// log only when all earlier ones have an outcome. So chunks grow with the load as commits do, and the offsets of a
// refused chunk are still free for the next one.
type writer struct {
	waiting []*draft      // not appended yet; the last one takes further messages
	flying  []*draft      // appended, without an outcome
	bytes   int           // of both
	room    chan struct{} // made when bytes exceeds incomingMax, closed when it has fallen to half
	size    int           // of the entries that were appended last: a guess at the next ones

	oldest, newest label        // first and last committed chunk; zero if there is none
	end            chunk.Header // empty chunk at the end of the log: the next Offset and Position, and the last Time
	begun          bool         // this node has appended since it began to serve the stream
	failed         bool         // a chunk was refused, and end still counts it

	hold      hold
	marks     marks
	allowance allowance
	producers producers
	numbered  uint64 // highest number of a publish by this node's clients

	refuseAt int64 // when a node that stops refuses its waiting dead letters; 0: never

	cutting   bool   // a goroutine looks for the first chunk to keep
	cutBefore uint64 // chunks before this one wait to be settled; 0: none
	settled   uint64 // chunks before this one are settled
	retryAt   int64  // earliest time for the next empty chunk, in case the last one was refused
	cutAt     int64  // when to check retention again; 0: after the next change
}

// A label is a chunk without its entries and its trailer.
type label struct {
	seq uint64 // number of its record
	chunk.Header
}

// A draft is a chunk that is not committed yet.
type draft struct {
	label              // only Format, Count and Entries are set until it is appended
	buf   *amqp.Buffer // holds data, with a reference
	data  []byte       // entries
	load  Load
	bytes int   // its share of writer.bytes
	runs  []run // publishes, in order

	published bool // some run is of messages, even if all are duplicates. Other drafts only have readers' marks

	hashes  []uint32               // of the entries' filter values, in Format Stream
	marks   []chunk.TrackingRecord // changes
	trailer chunk.Trailer          // once it is appended
}

// addRun adds a publish.
func (d *draft) addRun(r *run) {
	if n := len(d.runs); n > 0 && d.runs[n-1].continues(r) {
		d.runs[n-1].n++
	} else {
		d.runs = append(d.runs, *r)
	}
}

// release releases the envelopes and, unless the cache takes them over, the entries.
func (d *draft) release(cached bool) {
	for i := range d.runs {
		if m := d.runs[i].envelope; m != nil {
			m.Release(1)
		}
	}
	if !cached {
		d.buf.Release(1)
	}
}

// A run is a series of consecutive publishes from one source.
type run struct {
	from     Publisher // nil if no confirms are wanted
	pub      uint64    // from's number of the first
	producer uint64    // 0 on a single node
	number   uint64    // the producer's number of the first
	n        uint32
	role     role
	repeat   bool // the publish came before and has no entry here; it is answered after those ahead of it

	envelope *amqp.Message // with a reference; only in a cluster, for a publish of this node
}

// answer confirms or refuses the publishes.
func (r *run) answer(ok bool, out *Effects) {
	if r.from == nil {
		return
	}
	for i := range uint64(r.n) {
		out.confirms = append(out.confirms, confirm{r.from, r.pub + i, ok})
	}
}

// continues reports whether next directly follows r.
func (r *run) continues(next *run) bool {
	n := uint64(r.n)
	return r.from == next.from && (r.from == nil || r.pub+n == next.pub) && r.producer == next.producer &&
		(r.producer == 0 || r.number+n == next.number) && r.role == next.role && !r.repeat && !next.repeat &&
		next.envelope == nil
}

// A chained log fails all records after a failed one until it is mended, like store.Queue.
type chained interface {
	Chain()
	Mend()
}

const (
	// chunkBytes is the most bytes of entries in a chunk with several messages. Its record fits a buffer of 128 KiB.
	chunkBytes = 120 << 10
	// chunkOverhead is the approximate size of a record without the chunk's entries, in bytes.
	chunkOverhead = 64
	// draftOverhead is the approximate memory of a draft without its entries, in bytes.
	draftOverhead = 512
	// nearEnd is the number of chunks that a consumer may be behind and still count as keeping up.
	nearEnd = 512
)

func (w *writer) idle() bool { return len(w.waiting)+len(w.flying) == 0 }

// each calls f for all drafts, in order.
func (w *writer) each(f func(*draft)) {
	for _, list := range [...][]*draft{w.flying, w.waiting} {
		for _, d := range list {
			f(d)
		}
	}
}

// lastDraft returns the newest draft. w must not be idle.
func (w *writer) lastDraft() *draft {
	if n := len(w.waiting); n > 0 {
		return w.waiting[n-1]
	}
	return w.flying[len(w.flying)-1]
}

// charge counts n more bytes of d.
func (w *writer) charge(d *draft, n int) {
	d.bytes += n
	w.bytes += n
}

// reset releases everything, without answering the publishers.
func (w *writer) reset() {
	w.each(func(d *draft) { d.release(false) })
	if w.room != nil {
		close(w.room)
	}
	account := w.marks.usage.account
	account.Track(-w.marks.usage.memory)
	*w = writer{}
	w.marks.usage.account = account
}

func (st *stream) take(now int64, ev *Event, out *Effects) {
	s, w := &st.q.state, &st.writer
	r := run{from: ev.from, pub: ev.seq, n: 1, role: ev.role}
	// Dead letters cannot be slowed down, but their source sends them again.
	if s.halted || s.depot.open == nil || ev.role.isLetter() && w.bytes > 2*incomingMax {
		r.answer(false, out)
		return
	}
	if peer, ok := ev.from.(*memory); ok {
		r.producer, r.number = peer.producerID, ev.seq
	} else if s.depot.mode != nil {
		w.numbered++
		r.producer, r.number = st.producerID, w.numbered
	}
	st.add(now, ev.msg, &r, out)
}

// add adds a borrowed message to the last draft, unless its number has been seen before.
func (st *stream) add(now int64, m *amqp.Message, r *run, out *Effects) {
	w := &st.writer
	if r.producer != 0 && !w.producers.admit(now, r.producer, r.number) {
		r.repeat = true
		if w.idle() {
			st.answer(r, false, out)
		} else {
			w.lastDraft().addRun(r)
		}
		return
	}
	if r.role == command {
		st.addEnvelope(m, r, out)
		return
	}
	st.q.state.count().Published++
	out.traceStep(m, trace.Queued)
	size := chunk.EntrySize(m)
	d := w.draftFor(chunk.AMQP091, size, Load{1, size}, st.q.state.set.chunkLimit())
	had := len(d.data)
	d.data = chunk.AppendEntry(d.data, m)
	d.Count++
	d.load.bytes, d.published = len(d.data), true
	w.charge(d, len(d.data)-had)
	d.addRun(r)
}

// draftFor returns the last draft, with room for size more bytes of entries in a format, and for a change of a mark. It
// begins a new draft if its load would exceed limit bytes.
func (w *writer) draftFor(format chunk.Format, size int, more Load, limit int) *draft {
	if n := len(w.waiting); n > 0 && len(w.waiting[n-1].marks) < changesMax {
		d := w.waiting[n-1]
		if more.count == 0 {
			return d
		}
		if (d.Count == 0 || d.Format == format) && d.load.add(more, limit) {
			if need := len(d.data) + size; need > cap(d.data) {
				d.moveTo(amqp.NewBuffer(need))
			}
			d.Format = format
			return d
		}
	}
	if n := len(w.waiting); n > 0 {
		w.waiting[n-1].shrink()
	}
	d := &draft{buf: amqp.NewBuffer(max(size, min(max(w.size, w.bytes), limit))), load: more}
	d.Format, d.data = format, d.buf.Bytes()[:0]
	w.waiting = append(w.waiting, d)
	w.charge(d, draftOverhead)
	return d
}

// anyDraft returns a waiting draft with room for a change of a mark. If nothing else is added, it is an empty chunk.
func (w *writer) anyDraft() *draft { return w.draftFor(chunk.AMQP091, 0, Load{}, 0) }

// shrink moves the entries to a smaller buffer, if they fill less than half of theirs.
func (d *draft) shrink() {
	if 2*len(d.data) < cap(d.data) && cap(d.data) > 1 {
		d.moveTo(amqp.TightBuffer(len(d.data)))
	}
}

// moveTo moves the entries to b, and takes over the caller's reference to it.
func (d *draft) moveTo(b *amqp.Buffer) {
	d.data = append(b.Bytes()[:0], d.data...)
	d.buf.Release(1)
	d.buf = b
}

// mode returns the present Storage.Mode.
func (st *stream) mode() Mode {
	if mode := st.q.state.depot.mode; mode != nil {
		return mode()
	}
	return Direct
}

// write is called after each batch, and makes all changes to the log.
func (st *stream) write(now int64) {
	s, w := &st.q.state, &st.writer
	mode := st.mode()
	w.cutAt = 0
	if mode != Paused {
		if w.failed && len(w.flying) == 0 {
			st.mend(mode)
		}
		st.retain(now)
		st.saveEdits(now)
		// The first cut goes first: on a full disk an append ends the leadership. A node that stops cannot wait.
		if len(w.flying) == 0 && (w.begun || !w.cutting) || s.halted {
			st.append(now)
		}
		if sh := s.shelf; sh != nil && sh.appended {
			sh.appended = false
			st.q.slowBy(sh.log.Submit())
		}
	}
	if w.idle() {
		s.arena.Shrink() // it has only envelopes
	}
	if w.bytes > incomingMax && !s.halted {
		if w.room == nil {
			w.room = make(chan struct{})
		}
		st.q.slowBy(w.room)
	} else if w.room != nil && (w.bytes <= incomingMax/2 || s.halted) {
		close(w.room)
		w.room = nil
	}
}

// hurry refuses this node's dead letters if they are not committed soon after Halt. The node waits for their answers
// before it stops, and a stream may wait for a lease or for mirrors without a limit.
func (st *stream) hurry(now int64, out *Effects) {
	switch w := &st.writer; {
	case !st.q.state.halted || w.idle() || st.mode() == Direct:
		w.refuseAt = 0
	case w.refuseAt == 0:
		w.refuseAt = now + HaltTimeout
	case now >= w.refuseAt:
		w.refuseAt = 0
		w.each(func(d *draft) {
			for i := range d.runs {
				if r := &d.runs[i]; r.role.isLetter() && r.producer == st.producerID {
					r.answer(false, out)
					r.from = nil
				}
			}
		})
	}
}

// mend continues after refused chunks, which only a log without mirrors has. Their offsets are used again, unless the
// stream has got mirrors meanwhile, which may have them.
func (st *stream) mend(mode Mode) {
	w := &st.writer
	w.failed = false
	if mode == Direct {
		w.end.Offset, w.end.Position = st.next.Load(), w.newest.Position+w.newest.Size
	}
	if log, ok := st.q.state.shelf.log.(chained); ok {
		log.Mend()
	}
}

// openLog returns the shelf, and opens the log on first use.
func (st *stream) openLog() *shelf {
	s := &st.q.state
	if s.shelf == nil {
		if log, ok := s.openShelf().log.(chained); ok {
			log.Chain() // a chunk that survived the one before it would leave a gap in the offsets
		}
	}
	return s.shelf
}

// append appends the waiting drafts to the log.
func (st *stream) append(now int64) {
	s, w := &st.q.state, &st.writer
	if len(w.waiting) == 0 {
		return
	}
	sh := st.openLog()
	w.size = w.bytes
	w.producers.prune(now)
	var flags uint8
	if st.consumers() > st.followers() && st.readers.slowest() > s.seq-min(s.seq, nearEnd) {
		flags = store.FlagNoCache // consumers here are about to read them; those elsewhere are assumed to
	}
	for i, d := range w.waiting {
		d.shrink() // the cache, or a log in memory, may keep it
		s.seq++
		d.seq, d.Before = s.seq, uint32(len(w.flying)+i)
		d.Offset, d.Position, d.Time = w.end.Offset, w.end.Position, cmp.Or(w.end.Time, now)
		if d.Count > 0 { // so the last chunk has the time of the last message
			d.Time = max(now, d.Time)
		}
		if d.published { // also without messages, or duplicates could fill the disk; for offsets see allowance
			d.Size = uint64(len(d.data) + chunkOverhead)
		}
		if d.Format == chunk.Stream {
			d.CRC = crc32.ChecksumIEEE(d.data)
		}
		w.end = chunk.Header{Offset: d.End(), Position: d.Position + d.Size, Time: d.Time}
		for k := range d.runs {
			w.producers.store(now, &d.runs[k])
		}
		head := chunk.AppendHeader(make([]byte, 0, chunkOverhead), &d.Header, w.producers.list)
		d.trailer = w.marks.trailer(d)
		tail := chunk.AppendTrailer(head[len(head):], head, &d.trailer)
		w.allowance.spend(now, chunkOverhead+len(tail), d.Size)
		d.buf.Retain(1)
		sh.log.Message(&store.Message{
			Seq: d.seq, Flags: flags, Address: slices.Clip(head), Props: tail, Body: d.data, Memory: d.buf,
		})
		s.count().DiskWrites += uint64(d.Count)
	}
	sh.appended, w.begun = true, true
	w.flying = append(w.flying, w.waiting...)
	clear(w.waiting)
	w.waiting = w.waiting[:0]
}

// stored answers the publishes in the chunks up to upTo, which are committed if ok, and otherwise refused.
func (st *stream) stored(now int64, upTo uint64, ok bool, out *Effects) {
	w, n := &st.writer, 0
	var fresh, fed []cached
	near, room := ok && st.feed.near(), 4*partBytes // the subscriptions read the rest from the log
	if !ok && len(w.marks.pending) > 0 && len(w.flying) > 0 && w.flying[0].seq <= upTo {
		defer st.refuseWaiting(out)
	}
	for ; n < len(w.flying) && w.flying[n].seq <= upTo; n++ {
		d, keep := w.flying[n], ok && st.readers.n > 0
		c := cached{label: d.label, buf: d.buf, data: d.data}
		if near {
			room -= c.weight()
			near = room >= 0 && !c.large()
		}
		if near {
			d.buf.Retain(1)
			fed = append(fed, c)
		}
		st.resolve(d, ok, keep, out)
		if keep {
			fresh = append(fresh, cached{label: d.label, trailer: d.trailer, buf: d.buf, data: d.data})
		}
		if !ok {
			w.failed = true
			continue
		}
		w.newest = d.label
		if w.oldest.seq == 0 {
			w.oldest = d.label
		}
		if d.Count > 0 {
			st.tail = d.Offset
		}
		st.advance(d.seq, d.End())
	}
	w.flying = slices.Delete(w.flying, 0, n)
	if fed != nil {
		b := &block{from: fed[0].seq, to: fed[len(fed)-1].seq, chunks: fed}
		p, _ := st.feed.take(b, 0, math.MaxInt, st.feed.extent().Epoch)
		p.release()
	}
	if fresh != nil {
		b := &block{from: fresh[0].seq, to: fresh[len(fresh)-1].seq, chunks: fresh}
		st.cache.add(now, b, st.budget())
	}
}

// resolve ends a draft, which is committed if ok. With cached the caller takes over its buffer.
func (st *stream) resolve(d *draft, ok, cached bool, out *Effects) {
	w := &st.writer
	w.bytes -= d.bytes
	w.marks.resolve(d, ok)
	for i := range d.runs {
		st.answer(&d.runs[i], ok, out)
	}
	d.release(cached)
}

// refuseWaiting refuses the drafts behind a refused chunk. They were checked for duplicates as if it had been stored.
func (st *stream) refuseWaiting(out *Effects) {
	w := &st.writer
	for _, d := range w.waiting {
		st.resolve(d, false, false, out)
	}
	w.waiting = nil
}

// answer answers a run whose chunk is committed if ok. A repeat is confirmed only if the stream has its message.
func (st *stream) answer(r *run, ok bool, out *Effects) {
	p := &st.writer.producers
	if r.repeat {
		ok = p.has(r.producer, r.number)
	} else if !ok {
		p.unstore(r)
	}
	r.answer(ok, out)
	if r.producer == st.producerID {
		p.forget(r.producer, r.number+uint64(r.n)-1)
	}
}

// recover reads the first and the last chunk, and waits for that: nothing can be appended without the latter.
func (st *stream) recover() {
	s, w := &st.q.state, &st.writer
	log := st.openLog().log
	s.seq = log.Last()
	f := finder{source: st.source(), log: log}
	oldest, newest, tail, _ := f.ends(s.seq) // fails only if the log is gone
	w.oldest, w.newest, st.tail = oldest.label, newest.label, tail
	// An unreadable chunk at the end may have been confirmed, so all offsets that it can have used stay unused.
	w.end = chunk.Header{
		Offset:   newest.End() + (s.seq-newest.seq)*chunk.MaxCount,
		Position: newest.Position + newest.Size,
		Time:     newest.Time,
	}
	if oldest.awaited != 0 {
		w.awaitOldest(oldest)
	} else if oldest.lost > 0 && oldest.seq != 0 {
		st.skipped(oldest.Offset-min(oldest.Offset, oldest.lost*chunk.MaxCount), oldest.Offset)
	}
	if newest.seq < s.seq {
		if newest.awaited == 0 { // else a reader reports the chunk if no node turns out to have it
			st.skipped(newest.End(), w.end.Offset)
		}
		w.anyDraft() // an empty chunk records the offset: the log may forget the damaged one
	}
	// A power cut can keep the end of a commit and lose its beginning. Mirrors repair that; without them the last chunk
	// may list messages and publishing ids that the stream lacks.
	from := newest.seq - uint64(newest.Before)
	if from > 1 { // there were earlier commits: if they are gone too, that was retention
		from = max(from, oldest.seq)
	}
	if together, _ := log.Count(from, newest.seq); uint64(together) > newest.seq-from || st.mode() == Committed {
		w.producers.load(clock.Millis(), newest.producers)
	} else {
		newest, _ = f.last(oldest.seq, max(from, 1)-1)
	}
	w.marks.load(f, oldest.seq, newest)
	st.advance(s.seq, w.end.Offset)
}

// awaitOldest makes the stream begin with a chunk that cannot be read yet, so that readers wait for it, and
// subscriptions do not take it for a cut one. next is the first readable chunk, if there is one. Until the awaited
// chunk is read, its label has the lowest offset that it can have.
func (w *writer) awaitOldest(next found) {
	end := next.Header
	if next.seq == 0 {
		end = chunk.Header{Offset: w.end.Offset, Time: clock.Millis()}
	}
	count := min(end.Offset, next.lost*chunk.MaxCount, math.MaxUint32)
	head := chunk.Header{Offset: end.Offset - count, Count: uint32(count), Time: end.Time, Position: end.Position}
	w.oldest = label{next.awaited, head}
	if next.seq == 0 {
		w.newest = w.oldest
	}
}

// takeOver continues a stream that another node has served. The unanswered publishes in a keep their numbers, by which
// those that the log has already are recognised.
func (st *stream) takeOver(now int64, a *Proxy, out *Effects) {
	s, w := &st.q.state, &st.writer
	if s.seq < st.last {
		st.rewind(s.seq, w.end.Offset, out)
	}
	st.contact = (contact{})
	if st.copies != nil && (s.seq > 0 || a.memory != 0) { // else the stream is new
		st.electAt = now + electAfter
	}
	st.reseat()
	w.producers.forget(st.producerID, a.sent.first)
	w.numbered = a.sent.last()
	for k := a.sent.first + 1; k <= a.sent.last(); k++ {
		if p := a.sent.at(k); p.msg != nil {
			r := run{from: p.from, pub: p.seq, producer: st.producerID, number: k, n: 1, role: p.role}
			st.add(now, p.msg, &r, out)
			a.resolve(k, false, nil)
		}
	}
	a.sent.trim()
}

// cease leaves the unanswered publishes of this node's clients to a, with their numbers. Other nodes repeat their own.
func (st *stream) cease(_ int64, a *Proxy) {
	w := &st.writer
	w.each(func(d *draft) {
		rest := d.data
		for _, r := range d.runs {
			if r.repeat && r.producer == st.producerID { // from takeOver, so its message is committed or will never be
				st.answer(&r, false, &st.q.work.out)
			}
			if m := r.envelope; m != nil {
				m.Retain(1)
				a.sent.skipTo(r.number - 1)
				a.sent.add(publish{msg: m, from: r.from, seq: r.pub, memory: servedHere, role: r.role})
			}
			for i := uint64(0); i < uint64(r.n) && !r.repeat && r.role != command; i++ {
				var e chunk.Entry
				rest, _ = e.Parse(rest)
				if r.producer != st.producerID {
					continue
				}
				var m amqp.Message
				m.View(d.buf, e.Address, e.Header, e.Body)
				a.sent.skipTo(r.number + i - 1)
				a.sent.add(publish{msg: m.Clone(), from: r.from, seq: r.pub + i, memory: servedHere, role: r.role})
			}
		}
	})
	a.sent.skipTo(w.numbered)
	w.reset()
}
