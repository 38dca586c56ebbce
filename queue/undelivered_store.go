package queue

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// Records list the numbers that have joined each group of undelivered dead letters. Records do not list the numbers
// that have left: a later entry for a number overrides an earlier entry, and a settled message is no undelivered
// letter. If a record is lost, its messages are ready again.

// storedUndelivered is the entry of a record for one group.
type storedUndelivered struct {
	key  undeliveredKey
	seqs seqset.Bitmap
}

// firstAttempts are the dead letters with Settings.AtLeastOnce that are in flight and have not failed yet. A
// destination without a leader takes many seconds to fail, so the records list slow letters as undelivered letters too.
// Most letters arrive sooner, and cost no record.
type firstAttempts struct {
	n              int
	seqs, unstored [Reasons]seqset.Bitmap // of the messages that are in the log, by Reason.Index
	storeAt        int64                  // when the next record is due, Unix milliseconds; 0: none is needed
}

// slowLetter is the time after which a record lists a first attempt, at the latest, in milliseconds.
const slowLetter = 100

func (l *letterInFlight) beginFirstAttempt() {
	s := &l.q.state
	if s.firstAttempts == nil {
		s.firstAttempts = new(firstAttempts)
	}
	f := s.firstAttempts
	f.n++
	if l.msg != nil {
		return
	}
	f.seqs[l.reason].Add(l.seq, l.seq)
	f.unstored[l.reason].Add(l.seq, l.seq)
	if f.storeAt == 0 {
		f.storeAt = clock.Millis() + slowLetter
	}
}

func (l *letterInFlight) endFirstAttempt() {
	s := &l.q.state
	f := s.firstAttempts
	f.n--
	if f.n == 0 {
		s.firstAttempts = nil
		return
	}
	f.seqs[l.reason].Remove(l.seq, l.seq)
	f.unstored[l.reason].Remove(l.seq, l.seq)
}

// undeliveredDue reports whether the undelivered dead letters need a record now. If so, the caller must cause that
// record.
func (s *state) undeliveredDue(now int64) bool {
	x, f := s.undelivered, s.firstAttempts
	slow := f != nil && f.storeAt != 0 && f.storeAt <= now
	if slow {
		f.storeAt = 0
	}
	return slow || x != nil && len(x.changed) > 0
}

// encodeUndelivered returns the entries for the changes since the last call, or with snapshot for all undelivered
// dead letters.
func (s *state) encodeUndelivered(snapshot bool) (b []byte) {
	if f := s.firstAttempts; f != nil {
		seqs := &f.unstored
		if snapshot {
			seqs = &f.seqs
		}
		for reason := range seqs {
			b = appendUndelivered(b, undeliveredKey{reason: uint8(reason), cause: Unavailable}, &seqs[reason])
		}
		f.unstored = [Reasons]seqset.Bitmap{}
	}
	x := s.undelivered
	if x == nil {
		return b
	}
	for _, g := range x.changed {
		if !snapshot {
			b = appendUndelivered(b, g.undeliveredKey, &g.unstored)
		}
		g.unstored = seqset.Bitmap{}
	}
	x.changed = nil
	if snapshot {
		for _, g := range x.groups {
			b = appendUndelivered(b, g.undeliveredKey, &g.seqs)
		}
	}
	return b
}

// appendUndelivered appends an entry, unless seqs is empty.
func appendUndelivered(b []byte, key undeliveredKey, seqs *seqset.Bitmap) []byte {
	if seqs.Empty() {
		return b
	}
	b = append(b, key.reason, byte(key.cause))
	b = append(binary.AppendUvarint(b, uint64(len(key.failed))), key.failed...)
	b = append(binary.AppendUvarint(b, uint64(len(key.remaining))), key.remaining...)
	return seqs.Append(b)
}

// parseUndelivered appends the entries in a result of encodeUndelivered to list. rest has the annotations that follow
// the entries in an attachment.
func parseUndelivered(list []storedUndelivered, data []byte) (_ []storedUndelivered, rest []byte) {
	r := amqp.Cursor{Rest: data}
	for len(r.Rest) > 0 && r.Rest[0] != annotationsMark {
		var e storedUndelivered
		e.key.reason, e.key.cause = r.Octet(), Cause(r.Octet())
		e.key.failed = string(r.Take(r.Uvarint()))
		e.key.remaining = string(r.Take(r.Uvarint()))
		e.seqs.Read(&r)
		if r.Bad || e.key.reason >= Reasons || e.key.cause >= Causes {
			return list, nil
		}
		list = append(list, e)
	}
	return list, r.Rest
}

// restoreUndelivered creates the undelivered dead letters from the entries of records, which are in the order of the
// log. Settled messages and messages after the number last are left out. No cold part may exist yet.
func (s *state) restoreUndelivered(list []storedUndelivered, last uint64) {
	if len(list) == 0 {
		return
	}
	x, ls := s.openUndelivered(), s.logState
	for _, e := range slices.Backward(list) {
		for from, to := range e.seqs.Runs(1, last, true) {
			ls.eachUnmasked(from, to, func(from, to uint64) { // the numbers of later entries are masked by now
				ls.stored(from, to, func(from, to uint64) {
					g := x.group(e.key)
					g.seqs.Add(from, to)
					x.all.Add(from, to)
					x.count(g, int(to-from+1), 0)
				})
			})
		}
	}
	slices.Reverse(x.groups)
	x.recount()
	if x.stats.Waiting == 0 {
		s.undelivered.drop()
	}
}

// recount computes the bytes of undelivered dead letters that were restored. x may be nil.
func (x *undelivered) recount() {
	if x != nil {
		x.stats.Bytes = x.s.logState.amountOf(&x.all).bytes
	}
}

// stored calls yield for ranges that together have the numbers within [from, to] whose messages are in the log.
func (ls *logState) stored(from, to uint64, yield func(from, to uint64)) {
	switch n, _ := ls.log.Count(from, to); {
	case uint64(n) > to-from:
		yield(from, to)
	case n > 0:
		middle := from + (to-from)/2
		ls.stored(from, middle, yield)
		ls.stored(middle+1, to, yield)
	}
}

// truncateUndelivered forgets the undelivered dead letters of a subscription after the number last, because the stream
// has lost these messages. The round ends too, so no outcome of an earlier attempt may be applied afterwards.
func (sub *subscription) truncateUndelivered(last uint64) {
	s := &sub.q.state
	list, _ := parseUndelivered(nil, s.encodeUndelivered(true))
	s.undelivered.drop()
	s.restoreUndelivered(list, last)
}
