package queue

import (
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// retainedMessages, the retained set, keeps acknowledged messages for Settings.KeepAcked, so that the queue can be
// rewound. The messages stay in the log. An acknowledgement adds a message to logState.acked instead of settling the
// message. A changelog in the same log stores that set. Messages that leave the queue in any other way are settled as
// usual.
type retainedMessages struct {
	s *state

	periods []period      // ascending
	recent  seqset.Bitmap // acknowledged since the last record; in no period yet
	fresh   bool          // recent has messages, not only retired records
	kept    share         // all these messages
	levels  seqset.Levels // of the same; nil if the queue has no priorities

	// The messages up to this number are not retained. Some of these messages were in memory only when the retained set
	// began, and a cold part can only follow such messages.
	floor uint64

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

// retainsAcked reports whether acknowledged messages stay in the log.
func (s *state) retainsAcked() bool { return s.set.KeepAcked > 0 && s.storage.open != nil }

// openRetained returns the retained set, and creates it if necessary.
func (s *state) openRetained(now int64) *retainedMessages {
	ls := s.openLog()
	if ls.retained != nil {
		return ls.retained
	}
	a := &retainedMessages{s: s, times: []arrivalTime{{0, now}}}
	if ls.levels != nil {
		a.levels = make(seqset.Levels)
	}
	unlogged := func(it *item) {
		if it.msg != nil && !it.logged {
			a.floor = max(a.floor, it.seq)
		}
	}
	for l := range s.ready.levels {
		s.ready.levels[l].each(unlogged)
	}
	for _, d := range s.unacked.all() {
		unlogged(&d.item)
	}
	if s.retries != nil {
		for _, it := range s.retries.kept {
			unlogged(&it)
		}
	}
	ls.retained, ls.acked, ls.progress = a, new(seqset.Bitmap), &progressLog{s: s, records: ls.log, subject: a}
	return a
}

// acked settles a message that a client has acknowledged, or that needed no acknowledgement.
func (s *state) acked(it *item, size int) {
	if !s.retainsAcked() || !it.logged {
		s.done(it)
		return
	}
	ls := s.logState
	a := ls.retained
	if a == nil || it.seq <= a.floor || ls.lacks(it.seq) {
		s.done(it)
		return
	}
	// See countAttempt and markDelivered for the cases in which the log has a count.
	if it.deliveries > 0 || s.set.DeliveryLimit >= 0 || ls.levels != nil || s.selecting() {
		s.setDeliveries(it, 0)
	}
	s.dedup.dequeue(it.seq)
	s.annotations.forget(it.seq)
	s.ready.levels[it.level].cold.settled(it.seq)
	if a.levels != nil {
		ls.levels.Clear(it.seq, it.seq)
		a.levels.Put(it.seq, it.level)
	}
	a.recent.Add(it.seq, it.seq)
	a.fresh = true
	ls.acked.Add(it.seq, it.seq)
	a.kept.n, a.kept.bytes, ls.changed = a.kept.n+1, a.kept.bytes+int64(size), true
}

// failed handles the failure of the writes up to a number. Some of these messages may be acknowledged already.
func (a *retainedMessages) failed(upTo uint64) {
	ls := a.s.logState
	if ls.acked.Count(ls.pending.safe+1, upTo) > 0 {
		a.kept = a.amountFrom(0)
	}
}

// sets returns the parts of the retained set. The parts have the numbers of some records too, which the log no longer
// has.
func (a *retainedMessages) sets() []*seqset.Bitmap {
	sets := []*seqset.Bitmap{&a.recent}
	for i := range a.periods {
		sets = append(sets, &a.periods[i].messages)
	}
	return sets
}

// amountFrom returns the kept messages from a number on.
func (a *retainedMessages) amountFrom(seq uint64) share {
	ls := a.s.logState
	ls.flushSettled()
	ls.log.Submit() // or Count would include the records that were just retired
	var all seqset.Bitmap
	for _, set := range a.sets() {
		all.Include(set, seq)
	}
	return ls.amountOf(&all)
}

// arrived records the arrival of the newest message.
func (a *retainedMessages) arrived(now int64, seq uint64) {
	last := len(a.times) - 1
	if t := &a.times[last]; t.seq != 0 && now/timeResolution <= t.until/timeResolution {
		t.until, a.stored = max(t.until, now), min(a.stored, last)
	} else {
		a.times = append(a.times, arrivalTime{seq, max(t.until, now)})
	}
	a.s.logState.changed = true
}

// firstSince returns a number that no message which arrived at a time or later is below.
func (a *retainedMessages) firstSince(at int64) uint64 {
	if i := sort.Search(len(a.times), func(i int) bool { return a.times[i].until >= at }); i < len(a.times) {
		return a.times[i].seq
	}
	return seqset.None
}

// thinTimes merges the arrival times that are close for their age.
func (a *retainedMessages) thinTimes(now int64) {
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

// addToPeriod moves the recent messages to the period of a time. Retired records alone neither begin nor prolong a
// period: its end causes another record, so an idle queue would write for ever.
func (a *retainedMessages) addToPeriod(now int64) {
	n, length := len(a.periods), a.s.set.KeepAcked.Milliseconds()/periodsMax
	if a.fresh && (n == 0 || now-a.periods[n-1].begun > length) {
		a.periods, n = append(a.periods, period{begun: now}), n+1
	}
	if n == 0 {
		for from, to := range a.recent.All() {
			a.s.logState.acked.Remove(from, to)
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
func (a *retainedMessages) deadline() int64 {
	if len(a.periods) == 0 {
		return 0
	}
	return a.periods[0].ended + a.s.set.KeepAcked.Milliseconds()
}

// trim settles the messages that were retained long enough, and ends the retained set if the queue keeps none any more.
// trim is called after each batch.
func (a *retainedMessages) trim(now int64) {
	s, ls := a.s, a.s.logState
	if !s.retainsAcked() {
		a.addToPeriod(now)
	}
	for len(a.periods) > 0 && (!s.retainsAcked() || a.deadline() <= now) {
		gone := a.take(&a.periods[0].messages, 0)
		for from, to := range gone.All() {
			ls.log.Settle(from, to)
			a.levels.Clear(from, to)
		}
		a.periods = slices.Delete(a.periods, 0, 1)
		ls.progress.invalidate()
		ls.appended = true
	}
	if !s.retainsAcked() {
		ls.progress.SettleAll(ls.progress) // after the messages: without the records they would be ready again
		ls.progress.end(nil)
		ls.retained, ls.acked, ls.progress, ls.letters, ls.appended = nil, nil, nil, nil, true
	}
}

// take removes the numbers of set that are at least from, and returns these numbers. The numbers also leave the
// retained set and logState.acked.
func (a *retainedMessages) take(set *seqset.Bitmap, from uint64) (taken seqset.Bitmap) {
	ls := a.s.logState
	taken.Include(set, from)
	set.Remove(from, seqset.Max)
	less := ls.amountOf(&taken)
	a.kept.n, a.kept.bytes = max(a.kept.n-less.n, 0), max(a.kept.bytes-less.bytes, 0)
	for from, to := range taken.All() {
		ls.acked.Remove(from, to)
	}
	return taken
}

// amountOf returns the messages in the log whose numbers are in set.
func (ls *logState) amountOf(set *seqset.Bitmap) (sum share) {
	for from, to := range set.All() {
		n, bytes := ls.log.Count(from, to)
		sum.n, sum.bytes = sum.n+n, sum.bytes+bytes
	}
	return sum
}

// encode implements progress, like the next three. A record has periods, and then arrival times.
func (a *retainedMessages) encode(b []byte, now int64, snapshot bool) []byte {
	recent := a.recent
	a.addToPeriod(now)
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

func (a *retainedMessages) replay(r *amqp.Cursor, snapshot bool) {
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

func (a *retainedMessages) number() uint64 {
	a.s.seq++
	a.s.logState.acked.Add(a.s.seq, a.s.seq)
	return a.s.seq
}

// A record that is gone counts as acknowledged, so that it leaves no hole in the bitmaps.
func (a *retainedMessages) retire(seq uint64) {
	a.s.logState.log.Settle(seq, seq)
	a.recent.Add(seq, seq)
}

// load restores the retained set from the records that found lists, and removes these records and the retained messages
// from the counts in found. load waits for the disk.
func (a *retainedMessages) load(now int64, found *store.Found) {
	s, ls, unrecorded := a.s, a.s.logState, uint64(0)
	a.times = nil
	ls.progress.load(found)
	for i := range a.periods {
		for _, r := range ls.progress.Records() { // retired, but this copy of the log has missed that
			a.periods[i].messages.Remove(r.Seq, r.Seq)
		}
		ls.acked.Include(&a.periods[i].messages, 0)
	}
	a.kept = ls.amountOf(ls.acked)
	if a.levels != nil {
		ls.log.Priorities(func(seq uint64, priority uint8, _ int64) {
			if ls.acked.Has(seq) {
				a.levels.Put(seq, s.ready.level(priority))
			}
		})
	}
	for _, r := range ls.progress.Records() {
		ls.acked.Add(r.Seq, r.Seq)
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
