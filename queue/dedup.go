package queue

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/dedup"
)

// Deduplication defines how long the id in a message's x-deduplication-header is remembered. With the zero value the
// id is ignored. The fields are:
//
//	Queued  the id is remembered while the message is in the queue; the other fields are 0
//	Size    the id is remembered for as many later ids, at most WindowMax
//	TTL     and for at most that many milliseconds; 0: no limit
//	Keeps   a full window takes no new ids, rather than forget old ids; it needs a TTL
type Deduplication = dedup.Rule

// WindowMax is the most ids that a queue or an exchange remembers.
const WindowMax = dedup.WindowMax

// A deduplicator is the part of the classic engine that leaves out repeated messages. Package dedup has the ids and
// their changelog. The deduplicator ties the ids to the outcomes of the log, and holds a duplicate back until its first
// copy is safe. The records of the changelog have numbers like messages. Within a cold part the records count as
// detached.
type deduplicator struct {
	*dedup.Store
	s *state

	uncommitted *identifiedList // messages whose outcome the log has not reported, in order; nil if there are none
	committed   uint64          // highest number that the log has reported as durable

	duplicates container.Deque[duplicate] // in order of arrival
	held       int                        // bytes of the messages in duplicates

}

// An identified is a message with ids.
type identified struct {
	seq uint64
	ids dedup.IDs
}

type identifiedList = container.Deque[identified]

// identifiedLists has empty lists. A queue that kept its list would keep the memory of its largest batch, and no budget
// is charged for that memory.
var identifiedLists = sync.Pool{New: func() any { return new(identifiedList) }}

// A duplicate is a repeated publish whose confirm waits, because its first copy is not committed yet.
type duplicate struct {
	Event         // msg is nil if there was no room for the message
	after  uint64 // the first copy is this message, or an earlier message
	behind uint64 // the highest number in use when the duplicate arrived
}

// duplicatesMax is the size of the duplicates that are kept in case their first copies fail, in bytes.
const duplicatesMax = 16 << 20

// keepsChangelog reports whether the queue's messages can outlive this node's process.
func (s *state) keepsChangelog() bool {
	return s.disk.committed || s.cfg.Durable && s.storage.open != nil
}

// openDedup returns the deduplicator, and creates it if necessary.
func (s *state) openDedup() *deduplicator {
	if s.dedup == nil {
		s.dedup = &deduplicator{Store: newDedupStore(s), s: s}
		s.dedup.Attachment = func() []byte { return s.encodeAttachment(true) }
	}
	return s.dedup
}

// parser returns the Parser for the queue's messages. d may be nil.
func (d *deduplicator) parser() *dedup.Parser {
	if d == nil {
		return nil
	}
	return &d.Parser
}

// filterDuplicate identifies a new message, and reports whether the message was handled as a duplicate. Otherwise ids
// is set for publish. Moved messages always pass.
func (s *state) filterDuplicate(now int64, ev *Event, ids *dedup.IDs, out *Effects) (isDuplicate bool) {
	if ev.role == roleMoved {
		return false
	}
	s.dedup.parser().Identify(now, ev.msg, &s.set.Dedup, s.expiry(now, ev.msg), ids)
	if d := s.dedup; d != nil && d.Seen(now, ids) {
		d.holdBack(ev, out)
		return true
	}
	if ids.Limited() {
		s.openDedup().Admit(now, ids, &s.set.Dedup)
	}
	return false
}

// holdBack makes a duplicate wait for the uncommitted messages with ids, because any of them may be its first copy.
func (d *deduplicator) holdBack(ev *Event, out *Effects) {
	if d.uncommitted == nil {
		d.leaveOut(ev, out)
		return
	}
	waiting := duplicate{Event: *ev, after: d.uncommitted.Back().seq, behind: d.s.seq}
	waiting.msg = nil
	if d.held < duplicatesMax {
		waiting.msg = d.s.adopt(ev.msg)
		d.held += waiting.msg.Footprint() + MessageOverhead
	}
	if waiting.msg != nil || waiting.from != nil {
		d.duplicates.PushBack(waiting)
	} else {
		d.leaveOut(ev, out)
	}
}

// leaveOut confirms and counts a duplicate. Its message may be nil.
func (d *deduplicator) leaveOut(ev *Event, out *Effects) {
	out.answer(ev)
	if ev.msg != nil {
		out.Trace(ev.msg, trace.Duplicate)
		if dedup.KeyOf(ev.msg).Kind == dedup.Check {
			return
		}
	}
	d.s.count().Duplicates++
}

// accept remembers the ids of a new message m. The message gets the next number afterwards.
func (d *deduplicator) accept(now int64, m *amqp.Message, a *arrival) {
	s := d.s
	durable := s.keepsChangelog()
	a.commitFirst = durable && a.ids.Persistent()
	if a.commitFirst {
		s.setStickyFailure()
		d.Prepare(now)
	}
	seq := s.seq + 1
	d.Add(now, &a.ids, &s.set.Dedup, seq, durable)
	if s.waitsForCommit(a) || s.keeps(m, a) {
		if d.uncommitted == nil {
			d.uncommitted = identifiedLists.Get().(*identifiedList)
		}
		d.uncommitted.PushBack(identified{seq, a.ids})
	}
}

// setStickyFailure makes the log fail all records from a failed message until clearFailure. A record in between may
// have the message's id. If that record survived a crash, the retry of the message would count as a duplicate.
func (s *state) setStickyFailure() {
	ls := s.openLog()
	if ls.sticky {
		return
	}
	if log, ok := ls.log.(StickyFailureLog); ok {
		log.SetStickyFailure()
		ls.sticky = true
	}
}

// clearFailure ends a sticky failure, which the log has reported for the messages up to upTo. The later messages are
// going to fail too. Their ids are taken back at once, because the next record may succeed.
func (s *state) clearFailure(upTo uint64) {
	ls := s.logState
	log, ok := ls.log.(StickyFailureLog)
	if !ok || upTo <= ls.clearedAt {
		return
	}
	log.ClearFailure() // even without ls.sticky: an earlier leadership may have made the log sticky
	ls.clearedAt = s.seq
	if d := s.dedup; ls.sticky && d != nil && d.uncommitted != nil {
		list := d.uncommitted.Items()
		for i := len(list) - 1; i >= 0 && list[i].seq > upTo; i-- {
			d.Undo(&list[i].ids, list[i].seq)
			list[i].ids = dedup.IDs{} // a retry may have these ids by the time of the outcome
		}
	}
}

// durable is state.durable for a queue with ids. A message counts as committed only when its ids are committed too.
func (d *deduplicator) durable(now int64, upTo uint64, ok bool, q *Queue, out *Effects) {
	d.Committed(upTo, ok)
	if ok {
		d.committed = upTo
		upTo = d.Covered(upTo)
	} else if d.committed > d.s.logState.pending.safe { // these messages have waited for their ids only
		d.resolve(now, d.committed, true, q, out)
	}
	d.resolve(now, upTo, ok, q, out)
}

// resolve applies the outcome of the messages up to upTo to the messages, their ids and their duplicates. If the
// messages have failed, all waiting duplicates are published again, because any of them may now be the first copy.
func (d *deduplicator) resolve(now int64, upTo uint64, ok bool, q *Queue, out *Effects) {
	s := d.s
	s.resolve(now, upTo, ok, out)
	d.resolveIDs(upTo, ok)
	if ok {
		d.confirmDuplicates(out)
	} else {
		d.republishDuplicates(now, q, out)
	}
}

// confirmDuplicates confirms the first duplicates, as far as they have nothing to wait for.
func (d *deduplicator) confirmDuplicates(out *Effects) {
	n := 0
	for ; n < d.duplicates.Len(); n++ {
		if d.uncommitted != nil && d.uncommitted.Front().seq <= d.duplicates.At(n).after {
			break
		}
	}
	d.takeDuplicates(n, func(ev *Event) { d.leaveOut(ev, out) })
}

// republishDuplicates handles all waiting duplicates as new publishes, after the queue has forgotten ids.
func (d *deduplicator) republishDuplicates(now int64, q *Queue, out *Effects) {
	d.takeDuplicates(d.duplicates.Len(), func(ev *Event) {
		if ev.msg == nil || d.s.halted {
			out.refuse(ev)
			return
		}
		q.engine.Publish(now, (*Publication)(ev), out)
		out.flushDeliveries() // a message that was delivered at once is still borrowed
	})
}

// resolveIDs removes the messages up to upTo from uncommitted. Their ids are taken back unless ok is true.
func (d *deduplicator) resolveIDs(upTo uint64, ok bool) {
	if d.uncommitted == nil {
		return
	}
	n := 0
	for list := d.uncommitted.Items(); n < len(list) && list[n].seq <= upTo; n++ {
		if a := &list[n]; !ok {
			d.Undo(&a.ids, a.seq)
			if it, ready := d.s.ready.remove(a.seq); ready { // its duplicate will take its place
				it.msg.Release(1)
			}
		}
	}
	d.uncommitted.DropFront(n)
	if d.uncommitted.Len() == 0 {
		identifiedLists.Put(d.uncommitted)
		d.uncommitted = nil
	}
}

// takeDuplicates removes the first n duplicates, and calls f for each. Their messages are borrowed. f may add further
// duplicates. d may be nil.
func (d *deduplicator) takeDuplicates(n int, f func(*Event)) {
	if d == nil || min(n, d.duplicates.Len()) == 0 {
		return
	}
	var ev Event // escapes, so there is one for all
	for range min(n, d.duplicates.Len()) {
		ev = d.duplicates.PopFront().Event
		if ev.msg == nil {
			f(&ev)
			continue
		}
		d.held -= ev.msg.Footprint() + MessageOverhead
		f(&ev)
		ev.msg.Release(1)
	}
	if d.duplicates.Len() == 0 {
		d.duplicates = container.Deque[duplicate]{} // duplicates are rare
	}
}

// duplicatesBefore returns the number of waiting duplicates that arrived before message seq. d may be nil.
func (d *deduplicator) duplicatesBefore(seq uint64) (n int) {
	for d != nil && n < d.duplicates.Len() && d.duplicates.At(n).behind < seq {
		n++
	}
	return n
}

// dequeue forgets the id of a message that leaves the queue, if the id is remembered only until then. d may be nil.
func (d *deduplicator) dequeue(seq uint64) {
	if d != nil {
		d.Dequeue(seq)
	}
}

// dequeuePurged is dequeue for all messages that a purge has dropped. d may be nil.
func (d *deduplicator) dequeuePurged() {
	if d == nil {
		return
	}
	stays := make(map[uint64]bool)
	for _, delivery := range d.s.unacked.all() {
		if !delivery.bare() {
			stays[delivery.seq] = true
		}
	}
	d.s.uncommitted.each(func(c *uncommittedMessage) { stays[c.seq] = true })
	d.DequeueExcept(stays)
}

// endBatch stores the ids of a batch, and removes the deduplicator from a queue that no longer needs ids.
func (d *deduplicator) endBatch(now int64) {
	s := d.s
	d.EndBatch(now, s.keepsChangelog() && !s.closed())
	attaches := s.undelivered != nil || s.firstAttempts != nil || s.annotations != nil
	waits := d.uncommitted != nil || d.duplicates.Len() > 0
	if !waits && s.members.len() == 0 && !attaches && d.CloseIfEmpty() {
		s.dedup = nil
	}
}

// detachRecords keeps the changelog's records from a number on out of the new cold part c. With priorities that is not
// needed, because a record has no level. d may be nil.
func (d *deduplicator) detachRecords(c *cold, from uint64) {
	if d != nil && d.s.logState.levels == nil {
		for _, r := range d.Changelog.RecordsFrom(from) {
			c.detach(r.Seq, r.Size)
		}
	}
}

// load reads the ids from the records that found lists, and removes these records from found. load waits for the disk.
func (d *deduplicator) load(now int64, found *store.Found) {
	s := d.s
	s.scan(d.Load(now, s.logState.log, found, s.seq), func(rec *store.Message, m *amqp.Message) {
		if CommitsFirst(rec) {
			var ids dedup.IDs
			d.Parser.Identify(now, m, &s.set.Dedup, rec.Expires, &ids)
			d.AddRescanned(now, &ids, &s.set.Dedup, rec.Seq, s.keepsChangelog())
		}
	})
	if s.set.Dedup.Queued { // earlier versions made a window of x-cache-size
		d.DropOwnWindow()
	}
}

// loadQueued reads all messages, for the ids that are remembered while these messages are in the queue.
func (s *state) loadQueued(now int64) {
	s.scan(1, func(rec *store.Message, m *amqp.Message) {
		var ids dedup.IDs
		s.dedup.parser().Identify(now, m, &s.set.Dedup, rec.Expires, &ids)
		if ids.Queued() && !s.logState.isMasked(rec.Seq) {
			s.openDedup().AddQueued(now, &ids, rec.Seq)
		}
	})
}

// ForgetProducers deletes the sequence numbers of all producers but the keep that have published last, and returns how
// many producers it has deleted. This node must lead the queue, which must not be a stream. ForgetProducers does not
// wait for the log, so a crash may undo it. The error is for the client.
func (q *Queue) ForgetProducers(keep int) (n int, err error) {
	err = q.doAsLeader(func(int64) {
		if s := &q.state; s.dedup != nil {
			n = s.dedup.ForgetProducers(keep, s.keepsChangelog())
		}
	})
	return n, err
}

// dedupBackend implements dedup.Backend. Only the runner may call its methods.
type dedupBackend struct {
	*Account
	s *state
}

func newDedupStore(s *state) *dedup.Store {
	st := dedup.NewStore(dedupBackend{s.storage.account, s})
	st.Sparse = s.cfg.Partitions > 0
	return st
}

func (b dedupBackend) Write(body []byte) uint64 {
	s, ls := b.s, b.s.openLog()
	buf, kept := s.arenaForLog().Take(len(body), s.storage.cache)
	copy(kept, body)
	s.seq++
	s.rec = store.Message{Seq: s.seq, Kind: store.KindDedup, NoLinger: true, Body: kept, Memory: buf}
	ls.log.Message(&s.rec)
	s.rec, ls.appended = store.Message{}, true
	if c := s.ready.levels[0].cold; c != nil && ls.levels == nil {
		c.detach(s.seq, len(body))
	}
	return s.seq
}

func (b dedupBackend) Settle(seq uint64) { b.s.done(&item{seq: seq, logged: true}) }
func (b dedupBackend) Failed(seq uint64) { b.s.ready.levels[0].cold.settled(seq) }

func (b dedupBackend) Report(effect string, reached dedup.Limit) {
	limit := LimitOfQueue
	if reached == dedup.NodeLimit {
		limit = LimitOfNode
	}
	b.Account.Report(b.s.cfg, Shortage{Effect: effect, Limit: limit})
}
