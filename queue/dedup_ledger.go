package queue

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A ledger keeps the ids that outlive their messages in the queue's own log, so that they are stored and mirrored with
// them. Each batch of messages is followed by a record with their ids, and is confirmed only together with it. If a
// crash separates the two, the messages are the last ones in the log, and the next start takes the ids from them. It
// does the same behind a torn write, where a record may lack its messages. Now and then a record is a snapshot with all
// ids, and replaces the earlier ones.
//
// The records have numbers like messages. Within a cold part they count as detached.
type ledger struct {
	draft  []byte // entries of the next record
	first  uint64 // lowest number of a message whose ids are in draft; 0: there is none
	scope  uint64 // of the last entry for a window in draft, if scoped
	scoped bool
	run    sequences // not in draft yet, if running
	runs   bool

	records []liveRecord // ascending
	bytes   int64        // of records
	flying  []covering
	stored  uint64 // highest number that the log has reported as durable

	whole int  // bytes of the last snapshot
	since int  // bytes of the records after it, with their overhead
	due   bool // the log lacks some ids, so the next record has to be a snapshot
	wrong bool // records may have ids that were taken back, so a snapshot is needed at once

	unsure func(*windowEntry) bool // reports the ids that must not be stored yet; may be nil
}

type liveRecord struct {
	seq  uint64
	size int
}

// find returns the index of the first live record with a number of at least seq.
func (l *ledger) find(seq uint64) int {
	return sort.Search(len(l.records), func(i int) bool { return l.records[i].seq >= seq })
}

func (l *ledger) add(seq uint64, size int) {
	l.records, l.bytes = append(l.records, liveRecord{seq, size}), l.bytes+int64(size)
}

// remove removes the records from index i to before end.
func (l *ledger) remove(i, end int) {
	for _, r := range l.records[i:end] {
		l.bytes -= int64(r.size)
	}
	l.records = slices.Delete(l.records, i, end)
}

type sequences struct {
	producer digest
	span
}

// A covering is a record whose outcome the log has not reported.
type covering struct {
	seq      uint64
	first    uint64 // see ledger
	snapshot bool
}

// Kinds of entries. The values are stored.
const (
	entrySnapshot = iota + 1 // first in a record: forget everything
	entryScope               // scope and size of the window for the following ids
	entryID                  // a digest and its expiry
	entrySeen                // a producer's digest, a sequence number, and the count of further ones
	entryRefused             // the same
	entryOwed                // the number of a message, and its Attempt.Owed with the length in front
	entryStrays              // the result of state.draftStrays with the length in front
)

const (
	ledgerReach    = 4096 // most numbers from a message to the record with its ids
	recordOverhead = 256  // approximate cost of a live record besides its entries, in bytes
	snapshotMin    = 256 << 10
	ledgerRetry    = 1000 // milliseconds from a record that has failed to the next attempt
)

// keepsLedger reports whether the queue's messages can outlive this node's process.
func (s *state) keepsLedger() bool { return s.disk.committed || s.cfg.Durable && s.depot.open != nil }

func (l *ledger) addID(scope uint64, size int, e knownID) {
	if !l.scoped || l.scope != scope {
		l.scope, l.scoped = scope, true
		l.draft = binary.AppendUvarint(binary.AppendUvarint(append(l.draft, entryScope), scope), uint64(size))
	}
	l.draft = binary.AppendUvarint(e.id.append(append(l.draft, entryID)), uint64(e.expires))
}

func (l *ledger) addSequence(producer digest, n uint64) {
	if l.runs && l.run.producer == producer && l.run.to+1 == n {
		l.run.to = n
		return
	}
	l.endRun()
	l.run, l.runs = sequences{producer, span{n, n}}, true
}

func (l *ledger) endRun() {
	if l.runs {
		l.addSpan(entrySeen, l.run.producer, l.run.span)
		l.runs = false
	}
}

func (l *ledger) addSpan(kind byte, producer digest, s span) {
	l.draft = binary.AppendUvarint(binary.AppendUvarint(producer.append(append(l.draft, kind)), s.from), s.to-s.from)
}

// openLedger is called before a message whose ids go into the ledger gets its number.
func (s *state) openLedger() {
	l := &s.dedup.ledger
	if len(l.records) == 0 { // a start looks for ids only in a log that has a record
		s.appendLedger()
	}
	if l.first == 0 {
		l.first = s.seq + 1
	}
}

// retryLedger appends a snapshot some time after a record has failed, in case no further message causes one.
func (s *state) retryLedger(now int64) {
	switch d := s.dedup; {
	case !d.ledger.due || !s.keepsLedger() || s.closed():
	case d.sweepAt == 0 || d.sweepAt > now+ledgerRetry:
		d.sweepAt = now + ledgerRetry
	case d.sweepAt <= now:
		s.appendLedger()
	}
}

// flushLedger appends a record if there is anything to store.
func (s *state) flushLedger() {
	if l := &s.dedup.ledger; len(l.draft) > 0 || l.runs || l.wrong {
		s.appendLedger()
	}
}

// appendLedger appends the next record to the log.
func (s *state) appendLedger() {
	d, sh := s.dedup, s.openShelf()
	l := &d.ledger
	l.endRun()
	snapshot := len(l.records) == 0 || l.due || l.wrong || l.since > max(snapshotMin, 2*l.whole)
	l.since += len(l.draft) + recordOverhead
	if snapshot {
		d.draftSnapshot()
		l.addStrays(s.draftStrays(true))
		l.whole, l.since, l.due, l.wrong = len(l.draft), 0, false, false
	}
	buf, body := s.arena.Take(len(l.draft), s.depot.cache)
	copy(body, l.draft)
	s.seq++
	s.rec = store.Message{Seq: s.seq, Kind: store.KindDedup, NoLinger: true, Body: body, Memory: buf}
	sh.log.Message(&s.rec)
	s.rec, sh.appended = store.Message{}, true
	l.add(s.seq, len(body))
	s.detachRecords(s.seq)
	l.flying = append(l.flying, covering{s.seq, l.first, snapshot})
	l.draft, l.first, l.scoped = l.draft[:0], 0, false
	if cap(l.draft) > snapshotMin {
		l.draft = nil
	}
}

// detachRecords keeps the records from a number on out of the cold part. With priorities that is not needed, because a
// record has no level.
func (s *state) detachRecords(from uint64) {
	if c := s.ready.levels[0].cold; c != nil && s.dedup != nil && s.shelf.levels == nil {
		l := &s.dedup.ledger
		for _, r := range l.records[l.find(from):] {
			c.detach(r.seq, r.size)
		}
	}
}

// draftSnapshot replaces the ledger's draft by all ids.
func (d *dedup) draftSnapshot() {
	l := &d.ledger
	l.draft, l.scoped = append(l.draft[:0], entrySnapshot), false
	for _, w := range d.windows {
		for e := range w.all() {
			if l.unsure == nil || !l.unsure(e) {
				l.addID(w.scope, w.size, e.knownID)
			}
		}
	}
	for _, id := range d.producersByAge() {
		for _, s := range d.producers[id].seen {
			l.addSpan(entrySeen, id, s)
		}
		for _, s := range d.producers[id].refused {
			l.addSpan(entryRefused, id, s)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(d.owed)) {
		l.addOwed(seq, d.owed[seq])
	}
}

// covered returns the highest number up to upTo, which is durable, whose ids are durable too.
func (l *ledger) covered(upTo uint64) uint64 {
	l.stored = upTo
	for _, c := range l.flying {
		if c.seq > upTo && c.first != 0 {
			return min(upTo, c.first-1)
		}
	}
	return upTo
}

// resolveLedger applies the outcome of the records up to upTo.
func (s *state) resolveLedger(upTo uint64, ok bool) {
	l := &s.dedup.ledger
	n := 0
	for ; n < len(l.flying) && l.flying[n].seq <= upTo; n++ {
		c := l.flying[n]
		switch i := l.find(c.seq); {
		case !ok:
			l.remove(i, i+1)
			l.due = true
			s.ready.levels[0].cold.settled(c.seq)
		case c.snapshot:
			s.settleLedger(i)
		}
	}
	l.flying = slices.Delete(l.flying, 0, n)
}

// settleLedger settles the first n records.
func (s *state) settleLedger(n int) {
	l := &s.dedup.ledger
	for _, r := range l.records[:n] {
		s.done(&item{seq: r.seq, logged: true})
	}
	l.remove(0, n)
}

// loadLedger reads the ids from the records that found lists, and removes these from its counts. The ids in a damaged
// record are lost.
func (s *state) loadLedger(now int64, found *store.Found) {
	var records []uint64
	found.Timed = slices.DeleteFunc(found.Timed, func(t store.Timed) bool {
		if t.Kind == store.KindDedup {
			records = append(records, t.Seq)
		}
		return t.Kind == store.KindDedup
	})
	if records == nil {
		return
	}
	slices.Sort(records)
	records = slices.Compact(records)
	d, log := s.openDedup(), s.shelf.log
	l := &d.ledger
	for _, seq := range records {
		_, size := log.Count(seq, seq)
		l.add(seq, int(size))
	}
	found.Messages -= len(records)
	found.Bytes -= l.bytes
	l.since = int(l.bytes) + len(records)*recordOverhead

	// The first record always counts: it is empty, or it has replaced the earlier ones, and so was durable.
	first, end := records[0], s.seq
	records = slices.DeleteFunc(records, func(seq uint64) bool {
		_, torn := slices.BinarySearch(found.Torn, seq)
		return torn && seq != first
	})
	last := records[len(records)-1]
	if i := l.find(last + 1); i < len(l.records) {
		l.wrong, end = true, l.records[i].seq
	}
	readRecords(log, records, func(body []byte) { d.replay(now, body) })
	for seq := range d.owed {
		if live, _ := log.Count(seq, seq); live == 0 {
			d.forgetOwed(seq)
		}
	}
	s.scan(max(last, end-min(end, ledgerReach))+1, func(rec *store.Message, m *amqp.Message) {
		if rec.Flags&flagFirm != 0 {
			var id identity
			s.identify(now, m, &id)
			id.has &= lasting
			s.learn(now, &id, rec.Seq)
			l.wrong = true
		}
	})
}

// readRecords calls f with the body of each readable record with one of the given numbers. It waits for the disk.
func readRecords(log Log, rest []uint64, f func(body []byte)) {
	for len(rest) > 0 {
		last := readNow(func(done func([]store.Message, error)) {
			log.ReadEach(rest[:min(len(rest), fetchMax)], loadBytes, done)
		}, func(rec *store.Message) {
			if rec.Err == nil {
				f(rec.Body)
			}
		})
		if last == 0 {
			break
		}
		i, _ := slices.BinarySearch(rest, last+1)
		rest = rest[i:]
	}
}

// isRecord reports whether a number in the log belongs to the ledger. d may be nil.
func (d *dedup) isRecord(seq uint64) bool {
	if d == nil {
		return false
	}
	i := d.ledger.find(seq)
	return i < len(d.ledger.records) && d.ledger.records[i].seq == seq
}

// replay applies the entries of a record.
func (d *dedup) replay(now int64, body []byte) {
	var scope, size uint64
	for r := (amqp.Cursor{Rest: body}); len(r.Rest) > 0; {
		switch kind := r.Octet(); kind {
		case entrySnapshot:
			d.windows, d.owed, d.strays = nil, nil, nil
			clear(d.producers)
			d.weight, d.latest = 0, nil
		case entryScope:
			scope, size = r.Uvarint(), min(r.Uvarint(), WindowMax)
		case entryID:
			if e := (knownID{readDigest(&r), int64(r.Uvarint())}); !r.Bad && !e.expired(now) {
				d.remember(now, scope, int(size), e, 0, false)
			}
		case entrySeen, entryRefused:
			id, from, more := readDigest(&r), r.Uvarint(), r.Uvarint()
			if !r.Bad && from <= math.MaxInt64 && more <= math.MaxInt64-from {
				d.hear(id, span{from, from + more}, kind == entrySeen)
			}
		case entryOwed:
			if seq, queues := r.Uvarint(), r.Take(r.Uvarint()); !r.Bad {
				d.setOwed(seq, string(queues))
			}
		case entryStrays:
			d.strays = parseStrays(d.strays, r.Take(r.Uvarint()))
		default:
			return
		}
		if r.Bad {
			return
		}
	}
}

// loadQueued reads all messages, for the ids that count while these are in the queue.
func (s *state) loadQueued(now int64) {
	s.scan(1, func(rec *store.Message, m *amqp.Message) {
		var id identity
		s.identify(now, m, &id)
		if id.has&byQueued != 0 && !s.shelf.hides(rec.Seq) {
			s.openDedup().queued.add(now, knownID{id.header.id, rec.Expires}, rec.Seq)
		}
	})
}

// scan calls f for each readable message in the log, from a number on, and returns the numbers of the damaged ones. It
// waits for the disk, so it is only for the start of a queue.
func (s *state) scan(from uint64, f func(*store.Message, *amqp.Message)) (damaged []uint64) {
	for from <= s.seq {
		last := readNow(func(done func([]store.Message, error)) {
			s.shelf.log.Read(from, s.seq, loadBytes, done)
		}, func(rec *store.Message) {
			if rec.Kind != store.KindMessage {
				return
			}
			if m, err := restored(rec); err == nil {
				f(rec, m)
			} else {
				damaged = append(damaged, rec.Seq)
			}
		})
		if last == 0 {
			break
		}
		from = last + 1
	}
	return damaged
}

// readNow starts a read, waits for it, and lends each record to f. It returns the number of the last one; 0 if there
// is none, or if the node stops.
func readNow(read func(done func([]store.Message, error)), f func(*store.Message)) (last uint64) {
	result := make(chan []store.Message, 1)
	read(func(list []store.Message, _ error) { result <- list })
	list := <-result
	for i := range list {
		last = list[i].Seq
		f(&list[i])
	}
	release(list)
	store.Recycle(list)
	return last
}
