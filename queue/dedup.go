package queue

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/trace"
)

// dedup holds the ids by which a queue recognises repeated messages. An id counts from the moment at which the queue
// accepts its message, and is taken back if that message cannot be stored. The ledger keeps the ids in the queue's log.
type dedup struct {
	windows   []*window // one for each scope
	producers map[digest]*producer
	latest    *producer // the one that was heard last; it spares most messages the map
	weight    int       // of producers
	named     producerName
	queued    window // ids that count while their messages are in the queue; they expire with these
	clock     uint64 // counts additions
	sweepAt   int64  // when to forget expired ids, Unix milliseconds; 0: none will expire

	owed   map[uint64]string // Attempt.Owed, by the number of the message; nil if there is none
	strays []storedStrays    // from loadLedger until the queue restores them

	unsafe  []identified // messages whose outcome the log has not reported, in order
	repeats []repeat     // in order of after
	held    int          // bytes of the messages in repeats
	ledger  ledger
	preview preview

	account *Account
	charged int64 // bytes
}

const (
	ownScope = 0 // of the ids in x-deduplication-header
	txScope  = 1 // of the stamps of transactions

	windowsMax = 64       // beyond it the exchange that was heard longest ago is forgotten
	repeatsMax = 16 << 20 // bytes of repeated messages that are kept in case the first copy fails
	sweepDelay = 10_000   // milliseconds for which an expired id may still take memory
)

// An identity is the ids of one message. It is a duplicate if the queue knows any of them.
type identity struct {
	has      identifiers
	header   knownID
	producer digest // see producerName
	unowned  digest // of x-producer-id alone: earlier versions have stored the producers of all users under it
	sequence uint64
	stamp    stamp
}

type identifiers uint8

const (
	byWindow   identifiers = 1 << iota // header is in the window of ownScope
	byQueued                           // header is in queued
	bySequence                         // producer and sequence
	byStamp                            // stamp.id is in the window of stamp.scope

	lasting = byWindow | bySequence | byStamp // ids that outlive their messages
)

// An identified is a message with ids.
type identified struct {
	seq uint64
	identity
}

// A repeat is a duplicate whose confirm waits, because its first copy may not be safe yet.
type repeat struct {
	Event        // msg is nil if there was no room for it
	after uint64 // the first copy is this message, or an earlier one
}

// mayHaveIDs reports whether identify could find any. It is false for nearly all messages.
func mayHaveIDs(m *amqp.Message) bool { return m.Features != 0 || m.Annotated() }

// identify fills id for m. It is zero, except for the result of preview.
func (s *state) identify(now int64, m *amqp.Message, id *identity) {
	headers := amqp.Headers(m.Header)
	id.stamp = stampOf(m)
	switch id.stamp.kind {
	case relayed, committed:
		id.has |= byStamp
	case check:
		id.has, id.header.id = byQueued, id.stamp.id
		return
	}
	if m.Features&amqp.Sequenced != 0 {
		s.readSequence(m, headers, id)
	}
	if rule := &s.set.Dedup; m.Features&amqp.Deduplicated != 0 && *rule != (Deduplication{}) {
		switch ok := id.readHeader(headers); {
		case ok && rule.Queued:
			id.has, id.header.expires = id.has|byQueued, s.expiry(now, m)
		case ok:
			id.has, id.header.expires = id.has|byWindow, rule.expiry(now, headers)
		}
	}
	// A dead letter has the ids of its original, and may well return to the queue that knows them: by an exchange, a
	// shovel or a client. It is no publisher's repeat.
	if m.Features&amqp.DeadLettered != 0 {
		id.has &^= byWindow | bySequence
	}
}

// readSequence adds the sequence number of m to id. A message without a user has none, because its numbers could use up
// those of any user.
func (s *state) readSequence(m *amqp.Message, headers amqp.RawTable, id *identity) {
	n, numbered := headers.Count(amqp.SequenceHeader)
	name, named := headerDigest(headers, amqp.ProducerHeader)
	user, known := m.User()
	if numbered && named && known {
		id.has, id.sequence = id.has|bySequence, uint64(n)
		id.producer, id.unowned = s.openDedup().named.key(user, name), name
	}
}

// readHeader sets id.header.id unless preview has done so, and reports whether the message has such an id.
func (id *identity) readHeader(headers amqp.RawTable) (ok bool) {
	if id.header.id == (digest{}) {
		id.header.id, _ = headerDigest(headers, amqp.DeduplicationHeader)
	}
	return id.header.id != digest{}
}

// A preview holds the ids in x-deduplication-header of some events of a batch.
type preview struct {
	ids        [32]digest // zero for an event without one
	first, end int        // indexes of the events
	loaded     chain      // keeps the compiler from dropping the loads
}

// preview sets s.id.header.id for publish i of a batch, if the queue has a window for such ids. It hashes the ids of
// the next events too, and loads their chains: so the cache misses overlap, which otherwise cost more than all the
// rest of deduplication.
func (s *state) preview(events []Event, i int) {
	w, p := s.dedup.window(ownScope), &s.dedup.preview
	if w == nil {
		return
	}
	if i >= p.end {
		p.first, p.end = i, min(i+len(p.ids), len(events))
		ids := p.ids[:p.end-i]
		for k := range ids {
			ids[k] = (digest{})
			if events[i+k].kind == kindPublish {
				if m := events[i+k].msg; m.Features&amqp.Deduplicated != 0 {
					ids[k], _ = headerDigest(amqp.Headers(m.Header), amqp.DeduplicationHeader)
				}
			}
		}
		for _, id := range ids {
			c, _ := w.chain(id)
			p.loaded |= *c
		}
	}
	s.id.header.id = p.ids[i-p.first]
}

// TTLHeader is the header, and the argument, with the milliseconds for which an id counts.
const TTLHeader = "x-cache-ttl"

// expiry returns until when the id of a message with these headers counts; 0: no limit.
func (rule *Deduplication) expiry(now int64, headers amqp.RawTable) int64 {
	ttl, ok := headers.Count(TTLHeader)
	if !ok {
		ttl = rule.TTL
		if ttl == 0 {
			return 0
		}
	}
	if rule.Keeps { // ids leave in order, so a longer time would keep the window full
		ttl = min(ttl, rule.TTL)
	}
	return now + min(ttl, amqp.MaxExpiration)
}

// screen identifies a new message, and reports whether it has dealt with it because it is a duplicate. Otherwise s.id
// is set for publish. Moved messages always pass.
func (s *state) screen(now int64, ev *Event, out *Effects) (duplicate bool) {
	if ev.role == carried {
		return false
	}
	s.identify(now, ev.msg, &s.id)
	d := s.dedup
	if d == nil || !d.knows(now, &s.id) {
		s.admitIDs(now)
		return false
	}
	if len(d.unsafe) == 0 {
		s.leaveOut(ev, out)
		return true
	}
	r := repeat{*ev, d.unsafe[len(d.unsafe)-1].seq}
	r.msg = nil
	if d.held < repeatsMax {
		r.msg = s.adopt(ev.msg)
		d.held += r.msg.Footprint() + itemOverhead
	}
	if r.msg != nil || r.from != nil {
		d.repeats = append(d.repeats, r)
	} else {
		s.leaveOut(ev, out)
	}
	return true
}

// leaveOut confirms and counts a duplicate. Its message may be nil.
func (s *state) leaveOut(ev *Event, out *Effects) {
	out.answer(ev)
	if ev.msg != nil {
		out.Trace(ev.msg, trace.Duplicate)
		if stampOf(ev.msg).kind == check {
			return
		}
	}
	s.count().Duplicates++
}

func (d *dedup) knows(now int64, id *identity) bool {
	return id.has&bySequence != 0 && d.knowsSequence(id) ||
		id.has&byWindow != 0 && d.window(ownScope).has(now, id.header.id) ||
		id.has&byQueued != 0 && d.queued.has(now, id.header.id) ||
		id.has&byStamp != 0 && d.window(id.stamp.scope).has(now, id.stamp.id)
}

// knowsSequence reports whether the queue has the sequence number from the same user, or from before producers had
// users. No publish adds to the numbers of the second kind.
func (d *dedup) knowsSequence(id *identity) bool {
	return d.producer(id.producer).has(id.sequence) || d.producers[id.unowned].has(id.sequence)
}

// producer returns the producer with the given id; nil if there is none.
func (d *dedup) producer(id digest) *producer {
	if d.latest != nil && d.latest.id == id {
		return d.latest
	}
	return d.producers[id]
}

// window returns the window of a scope; nil if there is none.
func (d *dedup) window(scope uint64) *window {
	for _, w := range d.windows {
		if w.scope == scope {
			return w
		}
	}
	return nil
}

func (s *state) openDedup() *dedup {
	if s.dedup == nil {
		s.dedup = &dedup{producers: map[digest]*producer{}, queued: window{size: WindowMax}, account: s.depot.account}
	}
	return s.dedup
}

// accept makes the ids of m count, which gets the next number afterwards.
func (s *state) accept(now int64, m *amqp.Message) {
	d, id := s.openDedup(), &s.id
	s.firm = id.has&lasting != 0 && s.keepsLedger()
	if s.firm {
		s.openLedger()
	}
	seq := s.seq + 1
	s.learn(now, id, seq)
	if s.entersLater() || s.keeps(m) {
		d.unsafe = append(d.unsafe, identified{seq, *id})
	}
}

// learn adds the ids of message seq, to the ledger too.
func (s *state) learn(now int64, id *identity, seq uint64) {
	d, stored := s.openDedup(), s.keepsLedger()
	if !stored && id.has&lasting != 0 {
		d.ledger.due = true // the queue may gain mirrors
	}
	if id.has&byQueued != 0 {
		d.queued.add(now, id.header, seq)
	}
	if id.has&byWindow != 0 {
		d.remember(now, ownScope, s.affordable(ownScope, s.set.Dedup.Size), id.header, 0, stored)
	}
	if st := &id.stamp; id.has&byStamp != 0 {
		d.remember(now, st.scope, s.affordable(st.scope, st.size), knownID{st.id, st.expires}, 0, stored)
	}
	if id.has&bySequence != 0 {
		d.hear(id.producer, span{id.sequence, id.sequence}, true)
		if stored {
			d.ledger.addSequence(id.producer, id.sequence)
		}
	}
}

// remember adds an id to the window of a scope, and to the ledger if stored is true. seq is for windowEntry.
func (d *dedup) remember(now int64, scope uint64, size int, e knownID, seq uint64, stored bool) {
	w := d.window(scope)
	if w == nil {
		if len(d.windows) == windowsMax {
			gates := slices.DeleteFunc(slices.Clone(d.windows), func(w *window) bool { return w.scope <= txScope })
			oldest := slices.MinFunc(gates, func(a, b *window) int { return cmp.Compare(a.used, b.used) })
			d.windows = slices.DeleteFunc(d.windows, func(w *window) bool { return w == oldest })
		}
		w = &window{scope: scope}
		d.windows = append(d.windows, w)
	}
	d.clock++
	w.size, w.used = size, d.clock
	w.add(now, e, seq)
	w.shrink() // a policy may have lowered the size
	if d.sweepAt == 0 && e.expires != 0 {
		d.sweepAt = e.expires + sweepDelay
	}
	if stored {
		d.ledger.addID(scope, size, e)
	}
}

// hear records that the queue has the messages of a producer with the given numbers, or that it has refused them.
func (d *dedup) hear(id digest, numbers span, has bool) {
	p := d.producer(id)
	if p == nil {
		p = &producer{id: id}
		d.producers[id] = p
	} else {
		d.weight -= p.weight()
	}
	if has {
		p.seen, p.refused = p.seen.with(numbers), p.refused.without(numbers)
	} else {
		p.refused = p.refused.with(numbers)
	}
	d.clock++
	p.used, d.latest = d.clock, p
	d.weight += p.weight()
}

// producersByAge returns the producers' ids, in the order in which they were last heard.
func (d *dedup) producersByAge() []digest {
	return slices.SortedFunc(maps.Keys(d.producers), func(a, b digest) int {
		return cmp.Compare(d.producers[a].used, d.producers[b].used)
	})
}

// turnDown records the sequence number of the current message, which the queue refuses. So the number does not count
// even when its gap closes.
func (s *state) turnDown() {
	if s.id.has&bySequence == 0 {
		return
	}
	d, n := s.openDedup(), span{s.id.sequence, s.id.sequence}
	if p := d.producer(s.id.producer); p != nil && p.refused.has(n.from) {
		return
	}
	d.hear(s.id.producer, n, false)
	if s.keepsLedger() {
		d.ledger.endRun()
		d.ledger.addSpan(entryRefused, s.id.producer, n)
	}
}

// disown takes back the ids of message seq, which the log has failed to store.
func (d *dedup) disown(id *identity, seq uint64) {
	if id.has&bySequence != 0 {
		d.hear(id.producer, span{id.sequence, id.sequence}, false)
	}
	d.queued.strikeMessage(seq)
	if w := d.window(ownScope); id.has&byWindow != 0 {
		w.strike(w.find(id.header.id))
	}
	if w := d.window(id.stamp.scope); id.has&byStamp != 0 {
		w.strike(w.find(id.stamp.id))
	}
}

// resolveIDs applies the outcome of the messages up to upTo to their ids and their repeats. If the messages have
// failed, all waiting repeats are published again, because any of them may now be the first copy.
func (s *state) resolveIDs(now int64, upTo uint64, ok bool, q *Queue, out *Effects) {
	d := s.dedup
	n := 0
	for ; n < len(d.unsafe) && d.unsafe[n].seq <= upTo; n++ {
		if a := &d.unsafe[n]; !ok {
			d.disown(&a.identity, a.seq)
			d.ledger.wrong = d.ledger.wrong || a.has&lasting != 0
			if it, ready := s.ready.remove(a.seq); ready { // its repeat will take its place
				it.msg.Release(1)
			}
		}
	}
	d.unsafe = d.unsafe[:copy(d.unsafe, d.unsafe[n:])]
	if len(d.unsafe) == 0 {
		d.unsafe = trimmed(d.unsafe)
	}
	n = 0
	for n < len(d.repeats) && (!ok || d.repeats[n].after <= upTo) {
		n++
	}
	d.takeRepeats(n, func(ev *Event) {
		switch {
		case ok:
			s.leaveOut(ev, out)
		case ev.msg != nil && !s.halted:
			q.engine.Publish(now, (*Publication)(ev), out)
			out.flushDeliveries() // a message that was delivered at once is still borrowed
		default:
			out.refuse(ev)
		}
	})
}

// takeRepeats removes the first n repeats, and calls f for each. Their messages are borrowed. d may be nil.
func (d *dedup) takeRepeats(n int, f func(*Event)) {
	if d == nil {
		return
	}
	n = min(n, len(d.repeats))
	list := d.repeats[:n:n]
	d.repeats = d.repeats[n:]
	if len(d.repeats) == 0 {
		d.repeats = nil
	}
	for i := range list {
		ev := &list[i].Event
		if ev.msg == nil {
			f(ev)
		} else {
			d.held -= ev.msg.Footprint() + itemOverhead
			f(ev)
			ev.msg.Release(1)
		}
		*ev = Event{}
	}
}

// unqueue ends the id of a message that leaves the queue, if it counts only until then.
func (s *state) unqueue(seq uint64) {
	if s.dedup != nil {
		s.dedup.queued.strikeMessage(seq)
	}
}

// unqueuePurged is unqueue for all messages that a purge has dropped.
func (s *state) unqueuePurged() {
	if s.dedup == nil {
		return
	}
	stays := make(map[uint64]bool)
	for i := range s.unacked.slots {
		if d := &s.unacked.slots[i]; d.msg != nil {
			stays[d.seq] = true
		}
	}
	s.incoming.each(func(c *arriving) { stays[c.seq] = true })
	for e := range s.dedup.queued.all() {
		if !stays[e.seq] {
			s.dedup.queued.strike(e)
		}
	}
}

// sweep ends a batch. It forgets expired ids when that is due, and frees the memory of those that are gone.
func (s *state) sweep(now int64) {
	d := s.dedup
	d.preview.end = 0
	s.retryLedger(now)
	if d.sweepAt != 0 && d.sweepAt <= now {
		d.sweepAt = 0
		d.windows = slices.DeleteFunc(d.windows, func(w *window) bool {
			w.trim(now)
			if w.ids == 0 {
				return true
			}
			w.shrink()
			if at := w.at(0).expires + sweepDelay; at != sweepDelay && (d.sweepAt == 0 || at < d.sweepAt) {
				d.sweepAt = at
			}
			return false
		})
	}
	d.queued.shrink()
	d.charge(d.footprint())
	known := len(d.windows) + len(d.producers) + d.queued.ids + len(d.owed)
	letters := s.strays != nil || s.firstAttempts != nil
	if known+len(d.unsafe)+len(d.ledger.flying)+len(s.members) == 0 && !letters {
		s.settleLedger(len(d.ledger.records))
		d.charge(0)
		s.dedup = nil
	}
}

// ids returns how many ids count, apart from sequence numbers and stamps.
func (d *dedup) ids() int {
	if w := d.window(ownScope); w != nil {
		return w.ids
	}
	return d.queued.ids
}
