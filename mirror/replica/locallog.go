package replica

import (
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A logStorage is the log of one queue on this node: a *store.Queue or a *ram.Log.
type logStorage interface {
	queue.ListedLog
	First(from uint64) (seq uint64, ok bool)
	Timed() []store.Timed
}

// A localLog has the entries of a queue in this node's message log. The replica's runner owns the localLog. While the
// queue uses the directLog, the queue's runner owns storage, and the flags that notice sets.
type localLog struct {
	storage  logStorage
	disk     *store.Queue // the storage, if it is on disk
	indexMap mirror.IndexMap

	top        uint64 // highest number that the storage was given
	safe       uint64 // last number with a known outcome
	failedUpTo uint64 // last number that has failed, or will
	emptyAfter uint64 // the entries in (emptyAfter, emptyUpTo] are empty, and earlier settlements are stored
	emptyUpTo  uint64

	dirty         bool // the storage has something to submit
	emptyTail     bool // the last entries have no messages, so the storage reports nothing for them
	mayLackMark   bool // no record was stored since a failed write
	volatile      bool
	stickyFailure bool
	expires       bool // some messages may expire
	timed         bool // some belong in store.Found.Timed
	loses         bool // some may be loss records
	wasAlone      bool // the queue was not replicated when the log was opened
	deduplicates  bool // the queue has stored ids, see mirror.Group.SetDeduplicated
	found         *store.Found
	arena         amqp.Arena // for nodes that keep the entries in memory
}

// open opens the log, and makes the replica's group from it.
func (p *replica) open(w *work) {
	lo, r, alone := &p.local, p.r, false
	var committed, recent mirror.Index
	damage, inexact := mirror.NoDamage, false
	if r.opt.Store == nil {
		lo.storage, lo.indexMap = r.opt.RAM.Log(uint64(p.id)), *mirror.OpenIndexMap(nil, 0, 0)
	} else {
		q := r.opt.Store.Queue(uint64(p.id))
		lo.storage, lo.disk = q, q
		r.mu.RLock()
		d := r.decisions[p.id]
		r.mu.RUnlock()
		alone = d != nil && !d.Replicated
		stored, spans := q.Marks()
		marks, missing := marksOf(stored), lo.missing()
		if len(missing) > 0 && !alone { // else the queue settles them: see log.Losses
			damage, marks, inexact = p.judgeDamage(marks, spans)
		}
		whole := q.IntactUpTo()
		first, _ := q.First(1)
		first = min(first, whole+1) // records that are torn or missing are not settled
		if len(missing) > 0 {
			first = min(first, missing[0].From)
		}
		last := q.Last()
		lo.indexMap, lo.top, lo.safe = *mirror.OpenIndexMap(marks, first, last), last, last
		if whole < last && !alone { // without mirrors there is no better copy
			// The mark is written at once, because the store's cleaner may soon remove the segment that shows the torn
			// write.
			lo.indexMap.Truncate(lo.indexMap.Index(whole))
			runs := lo.indexMap.LogInfo(lo.indexMap.Last()).Runs
			lo.begin(runs[len(runs)-1].Epoch)
		}
		found := q.Recovered()
		committed = lo.indexMap.Index(found.Delivered) // see replica.append
		if found.Recent != 0 {
			recent = lo.indexMap.Index(found.Recent-1) + 1
		}
		if found.Messages > 0 {
			lo.expires, lo.timed = found.Expires, len(found.Timed) > 0
			isRecord := func(t store.Timed) bool { return t.Kind == store.KindDedup }
			lo.deduplicates = slices.ContainsFunc(found.Timed, isRecord)
			lo.loses = slices.ContainsFunc(found.Timed, func(t store.Timed) bool { return t.Kind == store.KindLoss })
			if d == nil || !d.Replicated { // a mirror has no use for it, and it may be large
				lo.found = &found
			}
		}
	}
	lo.handle(p)
	p.group, p.opened = *mirror.NewGroup(r.self, &r.opt.Mirror, lo.indexMap.Runs(), lo.indexMap.Last()), true
	if alone && lo.found != nil {
		p.group.Undelivered(mirror.Index(lo.found.Delivered))
	}
	p.local.wasAlone = alone
	p.group.Damaged(damage, inexact)
	p.group.Inherit(lo.oldest(), committed, recent)
	if damage == mirror.Missing {
		go p.repairMissing()
	}
}

// handle makes the storage report to h.
func (lo *localLog) handle(h store.Handler) {
	f := store.FlushSync
	if lo.volatile {
		f = store.FlushInterval
	}
	lo.storage.Handle(h, f)
}

// setStickyFailure makes the disk store nothing after a gap. Only then does the log know up to where it is complete.
func (lo *localLog) setStickyFailure() {
	if !lo.stickyFailure && lo.disk != nil {
		lo.stickyFailure = true
		lo.disk.SetStickyFailure()
	}
}

// begin begins a run of epoch e, unless the log is already in such a run.
func (lo *localLog) begin(e mirror.Epoch) {
	lo.setStickyFailure()
	if mark, needed := lo.indexMap.Begin(e); needed {
		lo.mark(mark)
	}
}

// caughtUp records that the log has all entries of the leader of epoch e.
func (lo *localLog) caughtUp(e mirror.Epoch) {
	lo.setStickyFailure()
	if mark, needed := lo.indexMap.CaughtUp(e, lo.top); needed {
		lo.mark(mark)
	}
}

func (lo *localLog) mark(m mirror.Mark) {
	if lo.disk == nil {
		return // marks are for a restart
	}
	rec := markRecord(m)
	lo.disk.Message(&rec)
	lo.top, lo.dirty = m.Number, true
}

func markRecord(m mirror.Mark) store.Message {
	return store.Message{Seq: m.Number, Kind: store.KindMark, ID: entryID(m.Epoch, m.First)}
}

func entryID(e mirror.Epoch, i mirror.Index) store.EntryID {
	return store.EntryID{Epoch: uint32(e), Index: uint64(i)}
}

// hold takes a reference for each of entries, which lie in a link's buffer. A RAM node copies the entries instead, so
// that they do not pin the whole buffer.
func (lo *localLog) hold(entries []store.Message) {
	for i := range entries {
		m := &entries[i]
		if lo.disk != nil {
			m.Memory.(*amqp.Buffer).Retain(1)
			continue
		}
		b, room := lo.arena.Take(len(m.Address)+len(m.Props)+len(m.Body), nil)
		m.Memory = b
		for _, part := range []*[]byte{&m.Address, &m.Props, &m.Body} {
			n := copy(room, *part)
			*part, room = room[:n:n], room[n:]
		}
	}
}

// append appends the entries up to last, made in epoch e. Their Seq is an index. append takes over one reference of
// each entry.
//
// The same write records the commit index, for mirror.Group.Inherit. A replicated log keeps the commit index in the
// store's delivery position. That position is free, because the watermark tracks the deliveries.
func (p *replica) append(e mirror.Epoch, last mirror.Index, entries []store.Message) {
	lo := &p.local
	if p.group.Torn() {
		store.ReleaseAll(entries)
		return
	}
	lo.setStickyFailure()
	if lo.disk != nil {
		lo.disk.Delivered(lo.indexMap.Number(min(p.group.Committed(), p.group.LastStored())))
	}
	if mark, needed := lo.indexMap.Extend(e, last); needed {
		lo.mark(mark)
	}
	shift := lo.indexMap.Number(last) - uint64(last)
	e = lo.indexMap.Epoch()
	for i := range entries {
		m := &entries[i]
		m.ID = entryID(e, mirror.Index(m.Seq))
		m.Seq += shift
		m.Origin = store.Origin{}       // the origin is in another node's log, which may restart alone
		m.Flags &^= store.FlagTransient // a mirror keeps what its leader keeps
		lo.notice(m)
		lo.storage.Message(m)
		lo.top = m.Seq
	}
	lo.dirty = true
	lo.emptyTail = len(entries) == 0 || entries[len(entries)-1].Seq < lo.indexMap.Number(last)
}

// notice records the kind of a message that is appended.
func (lo *localLog) notice(m *store.Message) {
	lo.expires, lo.loses = lo.expires || m.Expires != 0, lo.loses || m.Kind == store.KindLoss
	if queue.CommitsFirst(m) { // the queue of transactions stores no ids, but acts on all records that it finds
		lo.deduplicates = true
	}
	if _, listed := m.Timed(); listed {
		lo.timed = true
		if m.Kind == store.KindDedup {
			lo.deduplicates = true
		}
	}
}

// settle settles the entries in r.
func (lo *localLog) settle(r mirror.Range) {
	lo.indexMap.Numbers(r, lo.storage.Settle)
	lo.dirty = true
}

// setCounts sets the delivery counts of entries.
func (lo *localLog) setCounts(list []mirror.DeliveryCount) {
	for _, t := range list {
		lo.indexMap.Numbers(mirror.Range{From: t.Entry, To: t.Entry}, func(number, _ uint64) {
			lo.storage.SetDeliveries(number, t.Count)
			lo.dirty = true
		})
	}
}

// replaceCounts replaces the delivery counts of all entries up to last. Entries that are not in list get 0.
func (lo *localLog) replaceCounts(last mirror.Index, list []mirror.DeliveryCount) {
	had := map[mirror.Index]uint32{}
	for _, t := range lo.counts(last) {
		had[t.Entry] = t.Count
	}
	var news []mirror.DeliveryCount
	for _, t := range list {
		if had[t.Entry] != t.Count {
			news = append(news, t)
		}
		delete(had, t.Entry)
	}
	for i := range had {
		news = append(news, mirror.DeliveryCount{Entry: i})
	}
	lo.setCounts(news)
}

// counts returns the delivery counts of the entries up to last.
func (lo *localLog) counts(last mirror.Index) (out []mirror.DeliveryCount) {
	lo.storage.Deliveries(func(number uint64, n uint32) {
		if i, ok := lo.indexMap.Entry(number); ok && i <= last && n > 0 {
			out = append(out, mirror.DeliveryCount{Entry: i, Count: n})
		}
	})
	return out
}

// keepOnly settles all entries up to last except ranges, which are in order.
func (lo *localLog) keepOnly(last mirror.Index, ranges []mirror.Range) {
	next := mirror.Index(1)
	for _, r := range ranges {
		if next < r.From {
			lo.settle(mirror.Range{From: next, To: r.From - 1})
		}
		next = r.To + 1
	}
	if next <= last {
		lo.settle(mirror.Range{From: next, To: last})
	}
}

// live returns the live entries up to last.
func (lo *localLog) live(last mirror.Index) (out []mirror.Range) {
	for _, r := range lo.storage.Live() {
		for from := r.From; from <= r.To; {
			i, n := lo.indexMap.Span(from, r.To)
			if n > 0 && i <= last {
				out = mirror.Range{From: i, To: min(i+mirror.Index(n)-1, last)}.AppendTo(out)
			}
			from += max(n, 1)
		}
	}
	return out
}

// forget forgets all entries. A mark records the reset for a restart, because the messages are settled only when the
// mark is stored.
func (lo *localLog) forget() {
	if lo.indexMap.Last() == 0 && len(lo.missing()) == 0 {
		return
	}
	if lo.disk == nil {
		lo.storage.Settle(1, lo.top)
	}
	lo.setStickyFailure()
	lo.mark(lo.indexMap.Reset())
	lo.dirty, lo.emptyTail = true, true
}

// adopt takes over the entries of a directLog, and returns the last one.
func (lo *localLog) adopt() mirror.Index {
	lo.top = lo.storage.Last()
	if last := mirror.Index(lo.top); last > lo.indexMap.Last() {
		lo.indexMap.Extend(lo.indexMap.Epoch(), last)
	}
	lo.expires = true // perhaps
	return lo.indexMap.Last()
}

// oldest returns the first entry that is not settled, or else the last entry.
func (lo *localLog) oldest() mirror.Index { return min(lo.nextLive(1), lo.indexMap.Last()) }

// nextLive returns the first live entry from i on; the highest Index if there is none.
func (lo *localLog) nextLive(i mirror.Index) mirror.Index {
	from := uint64(1)
	if i > 1 {
		from = lo.indexMap.Number(i)
	}
	for ; i <= lo.indexMap.Last(); from++ {
		n, ok := lo.storage.First(from)
		if !ok {
			break
		}
		if next, ok := lo.indexMap.Entry(n); ok && next >= i {
			return next
		}
		from = n
	}
	return math.MaxUint64
}

func (lo *localLog) submit() {
	if lo.dirty {
		lo.dirty = false
		lo.storage.Submit()
		if !lo.arena.Empty() {
			if _, some := lo.storage.First(1); !some {
				lo.arena.Shrink()
			}
		}
	}
}

// stored is called when this node's log has stored all records up to number. On a mirror the group then sends the Ack.
func (p *replica) stored(number uint64, w *work) {
	lo := &p.local
	lo.safe = max(lo.safe, number)
	if number > lo.failedUpTo { // the records after a failure begin with a mark, which replaces the failed marks
		lo.mayLackMark = false
	}
	if lo.safe >= lo.emptyAfter {
		lo.safe = max(lo.safe, lo.emptyUpTo)
	}
	number = lo.safe
	last, oldest := lo.indexMap.Index(number), mirror.Index(0)
	// In a damaged log the oldest entry may be a missing one, and a lost mark makes entries look truncated.
	// The entries that a failed mark discards must stay too. If they were settled, a restart would take them for the
	// acknowledged messages of an intact log.
	if p.group.Damage() == mirror.NoDamage && !lo.mayLackMark && !lo.indexMap.Plain() {
		oldest = lo.oldest()
		for _, v := range lo.indexMap.Stored(number, oldest) {
			lo.storage.Settle(v.From, v.To)
			lo.dirty = true
		}
	}
	p.group.Stored(p.r.now(), last, oldest, &w.out)
	p.applyEffects(w)
	p.readStored(w)
}

// awaitSettled handles last entries that have no messages. The storage reports nothing for such entries, so a sync
// brings the event. They count as stored when the settlements before them are stored.
func (p *replica) awaitSettled() {
	lo := &p.local
	if !lo.emptyTail {
		return
	}
	lo.emptyTail = false
	top, last := lo.top, lo.indexMap.Number(lo.indexMap.Last())
	lo.storage.Sync(func(err error) {
		kind := settled
		if err != nil {
			kind = unsettled
		}
		p.post(event{kind: kind, top: top, number: last})
	})
}

func (p *replica) settled(top, last uint64, w *work) {
	p.local.emptyAfter, p.local.emptyUpTo = top, last
	p.stored(0, w) // no further record is stored
}

// sync calls done when all settlements of a leader's queue are as safe as a committed message. sync appends an entry
// without a message: a node that acknowledges this entry has stored all earlier settlements.
func (p *replica) sync(ev *event, w *work) {
	switch l := p.log; {
	case ev.log != l:
		ev.done(queue.ErrNotLeader)
	case l.phase.Load() == phaseEnded:
		ev.done(errClosed)
	case !p.decision.CanConfirm:
		p.local.storage.Sync(ev.done) // see log.syncLocally
	default:
		last := mirror.Index(ev.number)
		l.waiters = append(l.waiters, syncWaiter{last, ev.done})
		p.appendEmpty(last, w)
		p.syncIfRefusing()
	}
}

// appendEmpty appends and ships entries without messages, up to last.
func (p *replica) appendEmpty(last mirror.Index, w *work) {
	p.group.Appended(p.r.now(), mirror.Batch{Last: last, Of: p.local.indexMap.Epoch()}, &w.out)
	p.applyEffects(w)
	p.append(p.local.indexMap.Epoch(), last, nil)
}

// failed is called when the storage has forgotten all up to number that was not stored. Later entries fail too.
func (p *replica) failed(number uint64, w *work) {
	if number > p.local.failedUpTo {
		p.writeFailed(w)
	}
}

func (p *replica) writeFailed(w *work) {
	lo := &p.local
	lo.failedUpTo, lo.safe = lo.top, max(lo.safe, lo.top)
	lo.indexMap.WriteFailed()
	if lo.disk != nil {
		lo.mayLackMark = true
		lo.disk.ClearFailure()
	}
	if lo.deduplicates {
		p.group.SetDeduplicated()
	}
	p.group.WriteFailed(p.r.now(), lo.indexMap.Last(), &w.out)
	p.applyEffects(w)
	p.readStored(w)
	p.r.watchdog.awaitWritable(p)
}

// Durable implements store.Handler.
func (p *replica) Durable(upTo uint64) { p.post(event{kind: stored, number: upTo}) }

// Failed implements store.Handler.
func (p *replica) Failed(upTo uint64, err error) {
	p.r.opt.Log.Debug("mirrored queue: messages not stored", "queue", p.id, "error", err)
	p.post(event{kind: failed, number: upTo})
}

// recovered returns the state with which a queue begins, if messages up to delivered may have been at clients.
func (lo *localLog) recovered(from logReader, delivered mirror.Index) (found store.Found) {
	found.Delivered = uint64(delivered)
	found.Messages, found.Bytes = lo.count(1, uint64(lo.indexMap.Last()))
	if found.Messages > 0 {
		found.Expires = lo.expires
		if lo.timed {
			found.Timed = lo.entries(from.Timed())
		}
	}
	return found
}

// count returns the number of live entries from from to to, and the bytes of their content.
func (lo *localLog) count(from, to uint64) (n int, bytes int64) {
	lo.indexMap.Numbers(mirror.Range{From: mirror.Index(max(from, 1)), To: mirror.Index(to)}, func(from, to uint64) {
		k, b := lo.storage.Count(from, to)
		n, bytes = n+k, bytes+b
	})
	return n, bytes
}

// entries returns the times that belong to entries, with indexes in place of numbers.
func (lo *localLog) entries(times []store.Timed) []store.Timed {
	out := times[:0]
	for _, t := range times {
		if i, ok := lo.indexMap.Entry(t.Seq); ok {
			t.Seq = uint64(i)
			out = append(out, t)
		}
	}
	return out
}

// A logReader is the part of a logStorage that reads messages.
type logReader interface {
	stream.Source
	ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error))
	Times() []store.Timed
	Timed() []store.Timed
	Priorities(yield func(seq uint64, priority uint8, bytes int64))
}

// reader returns the reader of a replicated log, which does not wait for a disk that fails. An entry with store.ErrIO
// may be fetched from another node, but must never count as absent from this copy.
func (lo *localLog) reader() logReader {
	if lo.disk == nil {
		return lo.storage
	}
	return store.FailFast{Queue: lo.disk}
}

// read reads the live entries in r, lowest first, and at least one if there is any. The Seq of each is its index.
func (lo *localLog) read(r mirror.Range, maxBytes int, done func([]store.Message, error)) {
	lo.readFrom(lo.reader(), r, maxBytes, done)
}

// readFrom is read through a source that stands for the storage.
func (lo *localLog) readFrom(source stream.Source, r mirror.Range, maxBytes int, done func([]store.Message, error)) {
	type stretch struct {
		from, to uint64
		first    mirror.Index
	}
	var all []stretch
	lo.indexMap.Numbers(r, func(from, to uint64) {
		if _, some := lo.storage.First(from); some {
			i, _ := lo.indexMap.Entry(from)
			all = append(all, stretch{from, to, i})
		}
	})
	var next func()
	next = func() {
		if len(all) == 0 {
			done(nil, nil)
			return
		}
		s := all[0]
		all = all[1:]
		source.Read(s.from, s.to, maxBytes, func(list []store.Message, err error) {
			if err == nil && len(list) == 0 {
				next()
				return
			}
			for i := range list {
				list[i].Seq = uint64(s.first) + list[i].Seq - s.from
			}
			done(list, err)
		})
	}
	next()
}

// readEach is like read, for the entries with the given indexes, which are ascending.
func (lo *localLog) readEach(indexes []uint64, maxBytes int, done func([]store.Message, error)) {
	var numbers, there []uint64
	for _, i := range indexes {
		lo.indexMap.Numbers(mirror.Range{From: mirror.Index(i), To: mirror.Index(i)}, func(number, _ uint64) {
			numbers, there = append(numbers, number), append(there, i)
		})
	}
	lo.reader().ReadEach(numbers, maxBytes, func(list []store.Message, err error) {
		k := 0
		for i := range list {
			for numbers[k] != list[i].Seq {
				k++
			}
			list[i].Seq = there[k]
		}
		done(list, err)
	})
}
