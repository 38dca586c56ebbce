package queue

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// An archive keeps acknowledged messages for Settings.KeepAcked, so that the queue can be rewound. They simply stay in
// the log: an acknowledgement hides a message instead of settling it, and a changelog in the same log stores which are
// hidden. Messages that leave the queue in any other way are settled as usual.
type archive struct {
	s *state

	periods []period      // ascending
	recent  seqset.Bitmap // acknowledged since the last record; in no period yet
	fresh   bool          // recent has messages, not only retired records
	kept    share         // all these messages
	levels  levels        // of the same; nil if the queue has no priorities

	// The messages up to this number are not kept. Some of them were in memory only when the archive began, and a cold
	// part can only be put behind those.
	floor uint64
	// Writes have failed within this range. Without mirrors these messages may be delivered all the same.
	failedFrom, failedTo uint64

	times  []arrivalTime // ascending
	stored int           // of times that have not changed since the last record
}

// A period is the messages that were acknowledged within a sixteenth of KeepAcked. They are settled together.
type period struct {
	begun, ended int64 // Unix milliseconds
	messages     seqset.Bitmap
}

// An arrivalTime stands for the messages from seq up to the next arrivalTime.
type arrivalTime struct {
	seq   uint64
	until int64 // arrival of the last of them, Unix milliseconds
}

const (
	periodsMax     = 16
	timeResolution = 100  // milliseconds that an arrivalTime covers at first
	timeShare      = 1024 // later it covers this fraction of its age
)

// archives reports whether acknowledged messages stay in the log.
func (s *state) archives() bool { return s.set.KeepAcked > 0 && s.depot.open != nil }

// openArchive returns the archive, and creates it if necessary.
func (s *state) openArchive(now int64) *archive {
	sh := s.openShelf()
	if sh.archive != nil {
		return sh.archive
	}
	a := &archive{s: s, times: []arrivalTime{{0, now}}}
	if sh.levels != nil {
		a.levels = make(levels)
	}
	unlogged := func(it *item) {
		if it.msg != nil && !it.logged {
			a.floor = max(a.floor, it.seq)
		}
	}
	for l := range s.ready.levels {
		s.ready.levels[l].each(unlogged)
	}
	for i := range s.unacked.slots {
		unlogged(&s.unacked.slots[i].item)
	}
	if s.retries != nil {
		for _, it := range s.retries.kept {
			unlogged(&it)
		}
	}
	sh.archive, sh.hidden, sh.progress = a, new(seqset.Bitmap), &progressLog{s: s, records: sh.log, subject: a}
	return a
}

// acked settles a message that a client has acknowledged, or that needed no acknowledgement.
func (s *state) acked(it *item, size int) {
	if !s.archives() || !it.logged {
		s.done(it)
		return
	}
	sh := s.shelf
	a := sh.archive
	if a == nil || it.seq <= a.floor || a.lacks(it.seq) {
		s.done(it)
		return
	}
	if it.deliveries > 0 || s.set.DeliveryLimit >= 0 || sh.levels != nil || s.selecting() { // see try and wentOut
		s.setDeliveries(it, 0)
	}
	s.dedup.dequeue(it.seq)
	s.ready.levels[it.level].cold.settled(it.seq)
	if a.levels != nil {
		sh.levels.clear(it.seq, it.seq)
		a.levels.put(it.seq, it.level)
	}
	a.recent.Add(it.seq, it.seq)
	a.fresh = true
	sh.hidden.Add(it.seq, it.seq)
	a.kept.n, a.kept.bytes, sh.changed = a.kept.n+1, a.kept.bytes+int64(size), true
}

// lacks reports whether a message is not in the log, because it could not be written.
func (a *archive) lacks(seq uint64) bool {
	if seq < a.failedFrom || seq > a.failedTo {
		return false
	}
	n, _ := a.s.shelf.log.Count(seq, seq)
	return n == 0
}

// failed handles the failure of the writes up to a number. Some of these messages may be acknowledged already.
func (a *archive) failed(upTo uint64) {
	sh := a.s.shelf
	a.failedFrom, a.failedTo = cmp.Or(a.failedFrom, sh.pending.safe+1), upTo
	if sh.hidden.Count(sh.pending.safe+1, upTo) > 0 {
		a.kept = a.amountFrom(0)
	}
}

// sets returns the parts of the archive. They have the numbers of some records too, which the log no longer has.
func (a *archive) sets() []*seqset.Bitmap {
	sets := []*seqset.Bitmap{&a.recent}
	for i := range a.periods {
		sets = append(sets, &a.periods[i].messages)
	}
	return sets
}

// amountFrom returns the kept messages from a number on.
func (a *archive) amountFrom(seq uint64) share {
	sh := a.s.shelf
	sh.flushSettled()
	sh.log.Submit() // or Count would include the records that were just retired
	var all seqset.Bitmap
	for _, set := range a.sets() {
		all.Include(set, seq)
	}
	return sh.amountOf(&all)
}

// arrived records the arrival of the newest message.
func (a *archive) arrived(now int64, seq uint64) {
	last := len(a.times) - 1
	if t := &a.times[last]; t.seq != 0 && now/timeResolution <= t.until/timeResolution {
		t.until, a.stored = max(t.until, now), min(a.stored, last)
	} else {
		a.times = append(a.times, arrivalTime{seq, max(t.until, now)})
	}
	a.s.shelf.changed = true
}

// firstSince returns a number that no message which arrived at a time or later is below.
func (a *archive) firstSince(at int64) uint64 {
	if i := sort.Search(len(a.times), func(i int) bool { return a.times[i].until >= at }); i < len(a.times) {
		return a.times[i].seq
	}
	return seqset.None
}

// thinTimes merges the arrival times that are close for their age.
func (a *archive) thinTimes(now int64) {
	out, begun := a.times[:1], int64(math.MinInt64)
	for _, t := range a.times[1:] {
		if last := &out[len(out)-1]; begun >= t.until-(now-t.until)/timeShare {
			last.until = t.until
		} else {
			out, begun = append(out, t), t.until
		}
	}
	a.times = out
}

// file moves the recent messages to the period of a time. Retired records alone neither begin nor prolong a period: its
// end causes another record, so an idle queue would write for ever.
func (a *archive) file(now int64) {
	n, length := len(a.periods), a.s.set.KeepAcked.Milliseconds()/periodsMax
	if a.fresh && (n == 0 || now-a.periods[n-1].begun > length) {
		a.periods, n = append(a.periods, period{begun: now}), n+1
	}
	if n == 0 {
		for from, to := range a.recent.All() {
			a.s.shelf.hidden.Remove(from, to)
		}
	} else {
		p := &a.periods[n-1]
		p.messages.Include(&a.recent, 0)
		if a.fresh {
			p.ended = max(p.ended, now)
		}
	}
	a.recent, a.fresh = seqset.Bitmap{}, false
}

// deadline returns when the oldest period has to be settled; 0: never.
func (a *archive) deadline() int64 {
	if len(a.periods) == 0 {
		return 0
	}
	return a.periods[0].ended + a.s.set.KeepAcked.Milliseconds()
}

// tend settles the messages that were kept long enough, and ends the archive if the queue keeps none any more.
// It is called after each batch.
func (a *archive) tend(now int64) {
	s, sh := a.s, a.s.shelf
	if !s.archives() {
		a.file(now)
	}
	for len(a.periods) > 0 && (!s.archives() || a.deadline() <= now) {
		gone := a.take(&a.periods[0].messages, 0)
		for from, to := range gone.All() {
			sh.log.Settle(from, to)
			a.levels.clear(from, to)
		}
		a.periods = slices.Delete(a.periods, 0, 1)
		sh.progress.invalidate()
		sh.appended = true
	}
	if !s.archives() {
		sh.progress.SettleAll(sh.progress) // after the messages: without the records they would be ready again
		sh.progress.end(nil)
		sh.archive, sh.hidden, sh.progress, sh.letters, sh.appended = nil, nil, nil, nil, true
	}
}

// take removes the members of set from a number on from it and from the archive, and returns them. They are no longer
// hidden.
func (a *archive) take(set *seqset.Bitmap, from uint64) (taken seqset.Bitmap) {
	sh := a.s.shelf
	taken.Include(set, from)
	set.Remove(from, seqset.Max)
	less := sh.amountOf(&taken)
	a.kept.n, a.kept.bytes = max(a.kept.n-less.n, 0), max(a.kept.bytes-less.bytes, 0)
	for from, to := range taken.All() {
		sh.hidden.Remove(from, to)
	}
	return taken
}

// amountOf returns the messages in the log whose numbers are in set.
func (sh *shelf) amountOf(set *seqset.Bitmap) (sum share) {
	for from, to := range set.All() {
		n, bytes := sh.log.Count(from, to)
		sum.n, sum.bytes = sum.n+n, sum.bytes+bytes
	}
	return sum
}

// draft implements progress, like the next three. A record has periods, and then arrival times.
func (a *archive) draft(b []byte, now int64, snapshot bool) []byte {
	recent := a.recent
	a.file(now)
	periods := a.periods
	switch {
	case snapshot:
		a.thinTimes(now)
		a.stored = 0
	case recent.Empty() || len(periods) == 0:
		periods = nil
	default:
		last := periods[len(periods)-1]
		periods = []period{{last.begun, last.ended, recent}}
	}
	b = binary.AppendUvarint(b, uint64(len(periods)))
	for i := range periods {
		p := &periods[i]
		b = p.messages.Append(binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.begun)), uint64(p.ended)))
	}
	var before arrivalTime
	for _, t := range a.times[a.stored:] {
		b = binary.AppendUvarint(binary.AppendUvarint(b, t.seq-before.seq), uint64(t.until-before.until))
		before = t
	}
	a.stored = len(a.times)
	return b
}

func (a *archive) replay(r *amqp.Cursor, snapshot bool) {
	if snapshot {
		a.periods, a.times = nil, nil
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		begun, ended := int64(r.Uvarint()), int64(r.Uvarint())
		if last := len(a.periods) - 1; last < 0 || a.periods[last].begun != begun {
			a.periods = append(a.periods, period{begun: begun})
		}
		p := &a.periods[len(a.periods)-1]
		p.ended = ended
		p.messages.Read(r)
	}
	for t := (arrivalTime{}); len(r.Rest) > 0 && !r.Bad; {
		t.seq, t.until = t.seq+r.Uvarint(), t.until+int64(r.Uvarint())
		if last := len(a.times) - 1; last >= 0 && a.times[last].seq == t.seq {
			a.times = a.times[:last]
		}
		a.times = append(a.times, t)
	}
}

func (a *archive) number() uint64 {
	a.s.seq++
	a.s.shelf.hidden.Add(a.s.seq, a.s.seq)
	return a.s.seq
}

// A record that is gone counts as acknowledged, so that it leaves no hole in the bitmaps.
func (a *archive) retire(seq uint64) {
	a.s.shelf.log.Settle(seq, seq)
	a.recent.Add(seq, seq)
}

// load restores the archive from the records that found lists, and removes these and the kept messages from its
// counts. It waits for the disk.
func (a *archive) load(now int64, found *store.Found) {
	s, sh, unrecorded := a.s, a.s.shelf, uint64(0)
	a.times = nil
	sh.progress.load(found)
	for i := range a.periods {
		for _, r := range sh.progress.Records() { // it was retired, but this copy of the log has missed that
			a.periods[i].messages.Remove(r.Seq, r.Seq)
		}
		sh.hidden.Include(&a.periods[i].messages, 0)
	}
	a.kept = sh.amountOf(sh.hidden)
	if a.levels != nil {
		sh.log.Priorities(func(seq uint64, priority uint8, _ int64) {
			if sh.hidden.Has(seq) {
				a.levels.put(seq, s.ready.level(priority))
			}
		})
	}
	for _, r := range sh.progress.Records() {
		sh.hidden.Add(r.Seq, r.Seq)
		unrecorded = r.Seq + 1
	}
	if len(a.times) == 0 {
		a.times = []arrivalTime{{0, now}}
	} else if unrecorded <= s.seq { // their time is unknown, so any rewind by time includes them
		a.times = append(a.times, arrivalTime{unrecorded, max(now, a.times[len(a.times)-1].until)})
	}
	found.Messages -= a.kept.n
	found.Bytes -= a.kept.bytes
}
