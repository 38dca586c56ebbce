package queue

import (
	"cmp"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/record"
)

// Limits of the messages in memory. These are variables only so that tests can make them small.
var (
	hotMin    int64 = 64 << 10  // bytes at the head of a queue in use that stay in memory even if the cache is full
	hotMax    int64 = 4 << 20   // bytes at a queue's head beyond which persistent messages are on disk only
	evictMin  int64 = 64 << 10  // bytes of unacknowledged messages that a queue keeps even if the cache is full
	loadBytes       = 512 << 10 // bytes per read, unless the cache is full
)

// Limits of the heads of very many queues: see state.headSize.
const (
	fullHeads    = 512 // queues that can all have a head of hotMin bytes
	headMessages = 16  // messages in memory from which a queue counts in Cache.Holders
)

// headSize returns the bytes that the queue may keep while the cache is full. Thousands of queues with a backlog share
// the memory of fullHeads heads, down to a sixteenth each. Otherwise a burst to a wide fanout would take many times the
// cache.
func (s *state) headSize() int64 {
	if s.storage.cache == nil {
		return hotMin
	}
	return max(hotMin*fullHeads/max(s.storage.cache.Holders.Load(), fullHeads), hotMin/16)
}

// countItems charges the cache with the overhead of n messages in memory, instead of the earlier number. The messages'
// own memory is charged elsewhere.
func (s *state) countItems(n int) {
	const head = headMessages * MessageOverhead
	cache, was, is := s.storage.cache, s.disk.counted, int64(n)*MessageOverhead
	if is == was {
		return
	}
	s.disk.counted = is
	cache.Add(is - was)
	switch {
	case cache == nil:
	case was < head && is >= head:
		cache.Holders.Add(1)
	case was >= head && is < head:
		cache.Holders.Add(-1)
	}
}

// MessageOverhead is the approximate memory that a waiting message needs besides its data, in bytes.
const MessageOverhead = 192

// A storage is the part of a Storage that a queue keeps.
type storage struct {
	open           func() Log // nil if there is nothing to open
	cache          *Cache
	account        *Account
	mode           func() Mode               // may be nil
	interrupted    func() bool               // likewise
	raiseWatermark func(upTo uint64) uint64  // likewise
	sync           func(uint64, func(error)) // likewise

	memory Memory // of account
	onDisk bool   // see Storage.OnDisk
}

// noStorage is the storage of queues without a Storage. A storage is replaced, never changed.
var noStorage storage

// disk is the state of the messages that are on disk only.
type disk struct {
	counted int64 // bytes of item overhead charged to the cache
	amount        // of all cold parts together

	messagesCharged int64 // bytes charged to Memory.Messages
	timersCharged   int64 // bytes charged to Memory.Timers
	pressure        pressure
	spill           amqp.Arena // for the records that one batch writes under pressure

	committed          bool          // the current mode is Committed
	gets               bool          // clients use basic.get
	awaitsWatermark    bool          // a message waits for a higher committedWatermark
	watermark          uint64        // delivery watermark, see watermark.go
	committedWatermark uint64        // highest number that may be delivered
	overdue            bool          // expired messages are being read; no tick is needed for times until then
	loaded             chan struct{} // made by a get that waits for the head; closed when the get may try again
}

// total and totalBytes count all ready messages, in memory and on disk.
func (s *state) total() int { return s.ready.n + s.ready.returned.n + s.disk.n }

func (s *state) totalBytes() int64 { return s.ready.bytes + s.ready.returned.bytes + s.disk.bytes }

// mayNeedRead reports whether any ready message may have to be read before its delivery.
func (s *state) mayNeedRead() bool { return s.disk.n > 0 || s.ready.returned.n > 0 }

// hot returns the approximate memory of the ready messages, in bytes.
func (s *state) hot() int64 { return s.ready.memory + int64(s.ready.n)*MessageOverhead }

// adopt returns the borrowed message m, or a copy of it, with a reference that the queue may keep.
func (s *state) adopt(m *amqp.Message) *amqp.Message { return s.arena.Adopt(m, s.storage.cache) }

// persists reports whether m counts as persistent. As in RabbitMQ, a replicated type ignores the delivery mode.
func (s *state) persists(m *amqp.Message) bool { return m.Persistent || s.cfg.Type.Replicated() }

// keeps reports whether m must be in the log before its publish is confirmed.
func (s *state) keeps(m *amqp.Message, a *arrival) bool {
	return (s.cfg.Durable && (s.persists(m) || a.commitFirst || s.conversion != nil) || s.set.KeepAcked > 0) &&
		s.storage.open != nil
}

// pagesOut reports whether a new message of the given level goes to the cold part.
func (s *state) pagesOut(m *amqp.Message, a *arrival, level uint8) bool {
	l := &s.ready.levels[level]
	if l.cold != nil {
		return true
	}
	if s.storage.open == nil {
		return false
	}
	// Paging a message out is free if the message is in the log anyway. Other messages would have to be written.
	keeps, full := s.keeps(m, a) || s.disk.committed, s.storage.cache.Full()
	if s.disk.pressure.spills {
		return true
	}
	head := hotMin
	if full {
		head = s.headSize()
	}
	if full && (keeps && s.consumers.n == 0 || int64(m.Footprint()) > hotMin) {
		return true
	}
	hot := s.hot()
	return l.hot() >= head/int64(len(s.ready.levels)) && (hot >= hotMax && keeps || hot >= head && full)
}

// openLog returns the logState, and creates it on first use.
func (s *state) openLog() *logState {
	if s.logState == nil {
		s.logState = &logState{log: s.snapshots.attach(s.storage.open())}
		if s.cfg.MaxPriority > 0 {
			s.logState.levels = make(seqset.Levels)
		}
	}
	return s.logState
}

// record appends m to the log, which takes over one of the caller's references.
func (s *state) record(m *amqp.Message, a *arrival, it *item, flags uint8) {
	ls := s.openLog()
	rec := &s.rec
	*rec = record.Of(m, it.seq, it.expires)
	rec.Flags |= flags
	rec.NoLinger = s.waitsForCommit(a)
	rec.MayWait = a.mayWait && (s.disk.committed || !rec.NoLinger) // only with mirrors may the consumers wait too
	rec.Unawaited = a.unawaited && (!rec.NoLinger || s.consumers.n == 0 && !s.polled)
	rec.NoLinger = rec.NoLinger || ls.retained != nil
	if it.redeliver {
		rec.Flags |= record.FlagDelivered // another node may have delivered it
	}
	if a.commitFirst {
		rec.Flags |= record.FlagCommitFirst
	} else if !s.persists(m) && ls.retained == nil || !s.cfg.Durable {
		rec.Flags |= store.FlagTransient // it is on disk only to save memory
	}
	if it.expires != 0 && s.set.ExpireAnywhere {
		rec.Flags |= store.FlagTimed
	}
	if a.from != nil {
		rec.Origin = *a.from
	}
	if p := s.sorting; p != nil {
		p.appended = append(p.appended, appendedMessage{it.seq, it.expires, m.Size, m.Priority})
	}
	ls.log.Message(rec)
	*rec = store.Message{}
	ls.appended = true
	s.count().DiskWrites++
	it.logged = true
}

// markDelivered records the delivery of a message that had to wait. After a restart the message is then marked as
// redelivered, unless it is settled.
//
// Usually one position in the log covers all such messages. But the position would also cover older messages that still
// wait, for their lower priority or because no consumer selects them. So a message that may overtake others gets a
// delivery count instead. Queues with mirrors or a delivery limit always use the position, because the delivery
// watermark and recoveredOverLimit depend on the position.
func (s *state) markDelivered(it *item) {
	switch {
	case !it.logged:
	case (s.selecting() || s.logState.levels != nil && s.ready.below(int(it.level)) >= 0) &&
		!s.disk.committed && s.set.DeliveryLimit < 0:
		if it.deliveries == 0 {
			s.setDeliveries(it, s.countAfter(it, returned)) // the delivery may yet be released
		}
	default:
		s.logState.delivered = max(s.logState.delivered, it.seq)
	}
}

// done settles a message. The log is told only if it has the message.
func (s *state) done(it *item) {
	s.dedup.dequeue(it.seq)
	s.annotations.forget(it.seq)
	if it.logged {
		if s.dedup != nil {
			s.dedup.ForgetRemaining(it.seq)
		}
		s.ready.levels[it.level].cold.settled(it.seq)
		s.logState.done(it.seq)
	}
}

// doneWith settles a message in the log of which only the number is known.
func (s *state) doneWith(seq uint64) {
	level, _ := s.coldLevel(seq) // it may be detached from a cold part
	s.done(&item{seq: seq, level: level, logged: true})
	delete(s.logState.letters, seq)
}

// coldLevel returns the level whose cold part covers message seq; ok is false if none does. coldLevel does not check
// that the message is still ready.
func (s *state) coldLevel(seq uint64) (level uint8, ok bool) {
	switch {
	case s.disk.n == 0:
		return 0, false
	case s.logState.levels != nil:
		level, ok = s.logState.levels.Find(seq)
		if !ok {
			return 0, false
		}
	}
	return level, s.ready.levels[level].cold.holds(seq)
}

// isCold reports whether message seq is ready in a cold part. The log must have got all settlements.
func (s *state) isCold(seq uint64) bool {
	level, covered := s.coldLevel(seq)
	if !covered || s.logState.isMasked(seq) {
		return false
	}
	_, detached := s.ready.levels[level].cold.detached[seq]
	n, _ := s.logState.log.Count(seq, seq)
	return n > 0 && !detached
}

// pageOut writes a borrowed message to the log and appends the message to the cold part of its level. A log on disk
// needs the message only until the next commit. So the message is not copied while the cache has room for the message's
// read buffer.
func (s *state) pageOut(now int64, m *amqp.Message, a *arrival, it item) {
	if d := s.storage; d.onDisk && !d.cache.Full() {
		m.Retain(1)
		m.Charge(d.cache)
		s.record(m, a, &it, 0)
	} else {
		s.record(s.arenaForLog().Adopt(m, d.cache), a, &it, 0)
	}
	s.appendCold(now, &it)
}

// arenaForLog returns the arena for data that leaves memory when the log has it. In the queue's own arena, a waiting
// message would keep that data in memory.
func (s *state) arenaForLog() *amqp.Arena {
	if s.disk.pressure.spills {
		return &s.disk.spill
	}
	return &s.arena
}

// appendCold appends a borrowed message that is already in the log to the cold part of its level.
func (s *state) appendCold(now int64, it *item) {
	selected := s.selecting() && s.order == nil && s.scanCold(*it)
	c := s.coldFrom(it.level, it.seq)
	c.last = it.seq
	if selected && (c.readAhead.bytes < hotMin || c.readAhead.bytes < hotMax && !s.storage.cache.Full()) {
		ahead := *it
		ahead.msg = s.adopt(it.msg)
		c.readAhead.put(ahead)
	}
	c.count(it, 1)
	if v := s.logState.levels; v != nil {
		v.Put(it.seq, it.level)
	}
	s.updateTotals(it.level)
	s.willExpire(now, it)
}

// coldFrom returns the cold part of a level. A missing cold part is created, and starts at message first. The caller
// must then add a message to the cold part.
func (s *state) coldFrom(level uint8, first uint64) *cold {
	l := &s.ready.levels[level]
	if l.cold == nil {
		l.cold = &cold{extent: extent{first: first}}
		s.dedup.detachRecords(l.cold, first) // with mirrors, records are appended before their messages are ready
	}
	return l.cold
}

// updateTotals updates the queue's totals after a change to the cold part of a level, and removes that part if it is
// empty.
func (s *state) updateTotals(level uint8) {
	l := &s.ready.levels[level]
	c := l.cold
	if c.n <= 0 {
		c.amount, l.cold = amount{}, nil
		c.readAhead.clear()
	}
	s.disk.change(c.counted, c.amount)
	c.counted = c.amount
	s.ready.mark(int(level))
}

// submit submits the batch's changes to the log. If the disk is behind, the result is a channel for publishers to wait
// for.
func (s *state) submit(now int64, out *Effects) (slow <-chan struct{}) {
	s.raiseWatermark()
	d := &s.disk
	s.countItems(s.ready.n + s.unacked.inMemory())
	d.spill.Shrink()
	s.chargeMessages()
	s.chargeTimers(s.timers())
	ls := s.logState
	if ls == nil {
		return nil
	}
	ls.flushSettled()
	ls.pending.flush(out)
	if ls.delivered > ls.deliveredLogged {
		ls.log.Delivered(ls.delivered)
		ls.deliveredLogged, ls.appended = ls.delivered, true
	}
	if ls.retained != nil && !s.halted {
		ls.retained.trim(now)
	}
	if ls.progress != nil {
		ls.progress.flush(now, s.halted)
	}
	return ls.submit()
}

// durable applies the log's outcome for the messages up to upTo. If ok is true the messages are committed, and their
// publishes are confirmed. Otherwise the publishes are refused.
func (s *state) durable(now int64, upTo uint64, ok bool, q *Queue, out *Effects) {
	if s.logState.progress != nil {
		s.logState.progress.resolve(now, upTo, ok)
		if s.cfg.Subscribed != nil { // the numbers are those of records alone
			s.refreshWatermark()
			return
		}
	}
	if !ok {
		s.clearFailure(upTo)
	}
	if s.dedup != nil {
		s.dedup.durable(now, upTo, ok, q, out)
	} else {
		s.resolve(now, upTo, ok, out)
	}
}

// resolve implements durable, apart from deduplication.
func (s *state) resolve(now int64, upTo uint64, ok bool, out *Effects) {
	s.applyCommit(now, upTo, ok, out)
	s.undelivered.written(upTo, ok)
	ls := s.logState
	if !ok {
		ls.failedFrom, ls.failedTo = cmp.Or(ls.failedFrom, ls.pending.safe+1), upTo
		if ls.retained != nil {
			ls.retained.failed(upTo)
		}
		for l := range s.ready.levels {
			if c := s.ready.levels[l].cold; c != nil && c.last > ls.pending.safe {
				ls.recount(uint8(l), c)
				s.updateTotals(uint8(l))
			}
		}
		s.order.reconsider()
		s.wake()
	}
	ls.pending.answer(upTo, ok, out)
}

// confirmOnDelete confirms all publishes that wait for the disk. The queue is being deleted, so their messages count as
// consumed.
func (s *state) confirmOnDelete(out *Effects) {
	if ls := s.logState; ls != nil {
		ls.pending.flush(out)
		ls.pending.answer(math.MaxUint64, true, out)
	}
	s.uncommitted.each(func(c *uncommittedMessage) { out.tell(c.from, c.pub, true) })
	s.dedup.takeDuplicates(math.MaxInt, out.answer)
}

// wake retries the consumers and gets that were waiting for messages from the disk.
func (s *state) wake() {
	if s.disk.loaded != nil {
		close(s.disk.loaded)
		s.disk.loaded = nil
	}
	s.disk.overdue = false
	s.dirty = true
}

// refill starts reading the beginning of a cold part that may be needed soon. refill chooses the highest level with a
// cold part, unless enough messages in memory come first. While the cache is full the read is smaller, and only
// consumers that can take a message now count. A read for a length limit alone is small too.
func (s *state) refill(q *Queue) {
	before, load, wanted := int64(0), loadBytes, s.consumers.n > 0
	full := s.storage.cache.Full()
	if full {
		load, wanted = min(load, int(s.headSize())), s.consumers.open(s.cfg.SingleActive)
	}
	if p := &s.disk.pressure; p.exhausted || p.spills && !wanted {
		load = min(load, exhaustedLoad)
	}
	for l := s.ready.top(); l >= 0; l = s.ready.below(l) {
		level := &s.ready.levels[l]
		before += level.hot()
		if before > int64(load) {
			return
		}
		c := level.cold
		if c == nil {
			continue
		}
		needed := wanted || s.disk.loaded != nil || before == 0 && (c.expires || s.over())
		if !wanted && s.disk.loaded == nil && s.over() { // messages beyond the excess would stay in memory
			load = int(min(int64(load), max(s.excess(c), c.loadFor(exhaustedLoad))))
		}
		if c.reading == nil && needed && s.mayRead(c, wanted) {
			s.read(uint8(l), &read{}, load, q)
		}
		return
	}
}

// excess returns the approximate size of the records of c that a length limit has to drop, in bytes.
func (s *state) excess(c *cold) (bytes int64) {
	if s.set.MaxLength >= 0 {
		bytes = (int64(s.total()) - s.set.MaxLength) * (c.averageSize() + headerOverhead)
	}
	if s.set.MaxBytes >= 0 {
		bytes = max(bytes, s.totalBytes()-s.set.MaxBytes)
	}
	return bytes
}

// read starts an asynchronous read from the cold part of a level.
func (s *state) read(level uint8, r *read, maxBytes int, q *Queue) {
	c, ls := s.ready.levels[level].cold, s.logState
	c.reading, r.memory = r, c.memoryOfRead(r, maxBytes)
	ls.flushSettled() // or settled messages would be read
	done := func(list []store.Message, next uint64, err error) {
		if err != nil {
			return // the node stops
		}
		q.postRead(list, func(now int64) { s.haveRead(now, level, r, list, next, q) })
	}
	if r.seqs == nil {
		ls.read(level, c, max(c.first, r.from), c.last, maxBytes, done)
	} else {
		ls.log.ReadEach(ls.unmasked(r.seqs), maxBytes, func(list []store.Message, err error) { done(list, 0, err) })
	}
}

// haveRead applies the result of a read from a cold part. The result is discarded if the cold part has changed
// meanwhile.
func (s *state) haveRead(now int64, level uint8, r *read, list []store.Message, next uint64, q *Queue) {
	var c *cold
	if int(level) < len(s.ready.levels) { // the queue may have fewer priorities by now
		c = s.ready.levels[level].cold
	}
	fresh := c != nil && c.reading == r
	switch {
	case !fresh:
		store.ReleaseAll(list)
		if r.purpose == toExpire {
			s.stillDue(now, r.seqs)
		}
	case r.purpose == toPageIn:
		s.pageIn(now, c, list, next)
	case r.purpose == toExpire:
		s.expired(now, c, r.seqs, list, q)
	case r.purpose == toScan:
		s.order.scanned(level, c, r, list, next, q)
	case r.purpose == toSelect:
		s.scanned(level, c, r, list, next, q)
	default:
		s.applyReadAhead(c, r, list, q, func(*item) bool { return true })
	}
	store.Recycle(list)
	if fresh {
		c.unread()
		// Messages that came back during the read were copied. startReadAhead limits the copies before its own reads.
		if !s.overtaking() || r.purpose == toPageIn && c.readAhead.bytes > hotMax {
			c.readAhead.clear()
		}
		s.updateTotals(level)
	}
	s.wake()
}

// pageIn moves messages from the beginning of a cold part to the hot part. The rest begins at next.
func (s *state) pageIn(now int64, c *cold, list []store.Message, next uint64) {
	c.first = next
	for i := range list {
		rec := &list[i]
		var it item
		if _, detached := c.detached[rec.Seq]; detached {
			rec.Release()
		} else if s.takeCold(c, rec, &it) {
			s.enqueue(now, &it)
		}
	}
	if next > c.last {
		s.unreported += c.n // the log has no more of them
		c.n = 0
	}
}

// takeCold removes a message that was read from the cold part, and fills the item from the record. ok is false if the
// record is damaged.
func (s *state) takeCold(c *cold, rec *store.Message, it *item) (ok bool) {
	if !s.itemOf(rec, it) {
		s.loseCold(c, rec)
		return false
	}
	if ahead := c.readAhead.take(rec.Seq); ahead.msg != nil { // it may have been requeued during the read
		it.deliveries, it.redeliver, it.accounted = ahead.deliveries, ahead.redeliver, ahead.accounted
		ahead.msg.Release(1)
	}
	c.count(it, -1)
	return true
}

// loseCold removes a record without a message from the cold part. That is a loss, unless the record is a mark.
func (s *state) loseCold(c *cold, rec *store.Message) {
	_, size := s.logState.log.Count(rec.Seq, rec.Seq)
	c.n--
	c.bytes -= size
	c.persistent.atMost(c.n, c.bytes)
	c.readAhead.drop(rec.Seq)
	s.doneWith(rec.Seq)
	if rec.Kind != store.KindMark {
		s.unreported++
	}
}

// itemOf fills an item from a record that was read. If the record is damaged, ok is false, and the caller must settle
// the message.
func (s *state) itemOf(rec *store.Message, it *item) (ok bool) {
	it.seq, it.expires, it.deliveries, it.logged = rec.Seq, rec.Expires, deliveryCount(rec.Deliveries), true
	it.level = s.ready.level(rec.Priority)
	if v := s.logState.levels; v != nil { // a damaged file may have hidden the priority from rebuildLevels
		if level, ok := v.Find(rec.Seq); ok {
			it.level = level
		}
	}
	it.redeliver = s.logState.wasDelivered(rec)
	it.accounted = rec.Deliveries > 0 && rec.Seq > s.logState.maybeDelivered
	s.count().DiskReads++
	var err error
	it.msg, err = record.Restore(rec)
	if err != nil {
		rec.Release()
		return false
	}
	it.msg.Charge(s.storage.cache)
	return true
}

// wasDelivered reports whether a message that was read may have been delivered before.
func (ls *logState) wasDelivered(rec *store.Message) bool {
	return rec.Deliveries > 0 || rec.Seq <= ls.maybeDelivered || rec.Flags&record.FlagDelivered != 0
}

// lost reports n messages that could not be read, if there are any.
func (q *Queue) lost(n int) {
	switch sub := q.subscription(); {
	case n <= 0:
	case sub != nil:
		sub.skipped(n)
	default:
		q.state.order.reconsider()
		q.owner.Lost(q, n, true)
	}
}
