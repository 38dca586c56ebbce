package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/deadletter"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// undelivered holds the dead letters that have not reached all their destinations, and wait to be sent again. Their
// messages are in the log, and are masked so that the cold parts skip them. Only their numbers are in memory, at about
// two bits each.
//
// The changelog of ids, or that of a subscription, stores the numbers from the first failure of a letter on
// (undelivered_store.go). A crash before that makes the message ready again, but see firstAttempts.
type undelivered struct {
	s *state

	all    seqset.Bitmap
	stats  DeadLetterStats
	groups []*undeliveredGroup // in order of creation; empty groups are removed between two rounds
	byKey  map[undeliveredKey]*undeliveredGroup

	writing  []undeliveredWrite       // ascending
	inMemory map[uint64]*amqp.Message // messages that the log could not store, with a reference each
	changed  []*undeliveredGroup      // groups with unstored numbers

	round round
	at    int64 // start of the next round, Unix milliseconds; 0: not scheduled until this round is over
	pause int64 // milliseconds before the next round
}

// An undeliveredGroup is the undelivered dead letters whose last attempts have failed in the same way. These letters
// will probably fail or succeed together, so a round need not try all of them.
type undeliveredGroup struct {
	undeliveredKey
	seqs     seqset.Bitmap
	unstored seqset.Bitmap // numbers that have joined since the last record
	sweep    uint64        // number at which the next round continues its sweep, see round
}

// An undeliveredKey is the reason of a death, and the outcome of the dead letter's last attempt.
type undeliveredKey struct {
	reason    uint8 // as Reason.Index
	cause     Cause
	failed    string // Attempt.Failed
	remaining string // Attempt.Remaining
}

// An undeliveredWrite is a message that was in memory only when its dead letter failed, and that the log is writing
// now.
type undeliveredWrite struct {
	seq   uint64
	msg   *amqp.Message // with a reference
	group *undeliveredGroup
	done  func(ok bool) // deadLetter.arrived; may be nil
}

// DeadLetterStats describe the dead letters that a queue keeps because an attempt to pass them on has failed.
type DeadLetterStats struct {
	Waiting int
	Bytes   int64       // of bodies
	ByCause [Causes]int // parts of Waiting, by the outcome of the last attempt
}

// openUndelivered returns the undelivered dead letters, and creates them if necessary.
func (s *state) openUndelivered() *undelivered {
	if s.undelivered == nil {
		s.undelivered = &undelivered{s: s, byKey: map[undeliveredKey]*undeliveredGroup{}, pause: resendPauseMin}
		if s.storage.open != nil {
			s.openLog().undelivered = &s.undelivered.all
		}
	}
	return s.undelivered
}

// drop forgets the undelivered dead letters, and releases their messages in memory. The messages in the log stay there.
// x may be nil.
func (x *undelivered) drop() {
	if x == nil {
		return
	}
	for _, w := range x.writing {
		w.msg.Release(1)
		if w.done != nil {
			w.done(false)
		}
	}
	for _, m := range x.inMemory {
		m.Release(1)
	}
	x.s.undelivered = nil
	if ls := x.s.logState; ls != nil {
		ls.undelivered = nil
	}
}

// group returns the group for a key, and creates the group if necessary.
func (x *undelivered) group(key undeliveredKey) *undeliveredGroup {
	g := x.byKey[key]
	if g == nil {
		g = &undeliveredGroup{undeliveredKey: key}
		x.byKey[key] = g
		x.groups = append(x.groups, g)
	}
	return g
}

// add adds message seq, whose body has size bytes, to the group for a key.
func (x *undelivered) add(key undeliveredKey, seq uint64, size int) *undeliveredGroup {
	g := x.group(key)
	if g.unstored.Empty() {
		x.changed = append(x.changed, g)
	}
	g.seqs.Add(seq, seq)
	g.unstored.Add(seq, seq)
	x.all.Add(seq, seq)
	x.count(g, 1, int64(size))
	return g
}

// remove is the reverse of add. A message in inMemory stays there.
func (x *undelivered) remove(g *undeliveredGroup, seq uint64, size int) {
	g.seqs.Remove(seq, seq)
	x.all.Remove(seq, seq)
	x.count(g, -1, -int64(size))
}

func (x *undelivered) count(g *undeliveredGroup, n int, bytes int64) {
	x.stats.Waiting += n
	x.stats.ByCause[g.cause] += n
	x.stats.Bytes = max(x.stats.Bytes+bytes, 0) // some sizes are estimates
}

// dropped returns the dead letter d for the owner of q.
func (d *deadLetter) dropped(q *Queue) *Dropped {
	s := &q.state
	out := &Dropped{Message: d.msg, Reason: d.reason, Settings: &d.settings, From: d.from, Arrived: d.arrived}
	out.queue, out.letter = q, d
	if d.logged {
		out.From = s.logState.origin(d.seq)
	}
	switch {
	case d.group != nil:
		d.keep(q, out, &Attempt{Again: true, Remaining: d.group.remaining})
	case d.logged:
		d.keep(q, out, s.attempt(d.seq))
	case d.settings.AtLeastOnce:
		d.keep(q, out, new(Attempt))
	}
	return out
}

// keep makes q keep the message of d until the attempt a has ended.
func (d *deadLetter) keep(q *Queue, out *Dropped, a *Attempt) {
	s := &q.state
	l := &letterInFlight{q: q, term: s.term, seq: d.seq, size: d.msg.Size, reason: uint8(d.reason.Index()),
		attempt: a, group: d.group, counted: d.group == nil && d.settings.AtLeastOnce}
	if !d.logged && d.group == nil {
		d.msg.Retain(1)
		l.msg, l.done = d.msg, d.arrived
	}
	if d.logged {
		l.inFlight = s.logState.beginDeadLetter()
	}
	if l.counted {
		l.beginFirstAttempt()
	}
	out.Attempt, out.Arrived = a, l.report
}

// A letterInFlight is a dead letter whose message the queue keeps until the attempt has ended. A letterInFlight is
// immutable.
type letterInFlight struct {
	q       *Queue
	term    uint32
	seq     uint64
	size    int
	reason  uint8 // as Reason.Index
	attempt *Attempt
	group   *undeliveredGroup // nil for the first attempt
	counted bool              // in live.firstAttempts

	inFlight *lettersInFlight // nil if the message is not in the log

	// These are set for the first attempt of a message that is not in the log.
	msg  *amqp.Message // with a reference
	done func(ok bool) // deadLetter.arrived; may be nil
}

// report implements Dropped.Arrived.
func (l *letterInFlight) report(ok bool) {
	q := l.q
	if l.msg == nil {
		q.Post(Event{kind: kindArrived, term: l.term, call: &call{f: func(int64) { l.resolve(ok) }}})
		l.inFlight.end()
		return
	}
	end := func() {
		l.msg.Release(1)
		if l.done != nil {
			l.done(ok)
		}
	}
	q.post(inTurn, func(int64) {
		s := &q.state
		if q.proxy != nil || s.term != l.term {
			end()
			return
		}
		if l.counted {
			l.endFirstAttempt()
		}
		if ok {
			end()
		} else {
			s.openUndelivered().write(l)
		}
	}, end)
}

// key returns the group for a dead letter whose attempt has failed.
func (l *letterInFlight) key() undeliveredKey {
	return undeliveredKey{l.reason, l.attempt.Cause, l.attempt.Failed, l.attempt.Remaining}
}

// resolve handles the outcome of a dead letter whose message has a number in the log.
func (l *letterInFlight) resolve(ok bool) {
	s := &l.q.state
	if l.counted {
		l.endFirstAttempt()
	}
	switch {
	case l.group != nil:
		s.undelivered.resolve(l, ok)
	case ok:
		s.doneWith(l.seq)
	default:
		s.openUndelivered().add(l.key(), l.seq, l.size)
		level, _ := s.coldLevel(l.seq) // the message is masked now, and so no longer detached
		s.ready.levels[level].cold.settled(l.seq)
		s.logState.levels.Clear(l.seq, l.seq)
		delete(s.logState.letters, l.seq)
	}
}

// write appends the message of a failed dead letter to the log under a new number, so that the message leaves memory.
func (x *undelivered) write(l *letterInFlight) {
	s := x.s
	s.seq++
	w := undeliveredWrite{s.seq, l.msg, x.add(l.key(), s.seq, l.size), l.done}
	if s.storage.open == nil {
		x.keepInMemory(w)
		return
	}
	w.msg.Retain(1)
	s.record(w.msg, &arrival{}, &item{seq: w.seq}, 0)
	x.writing = append(x.writing, w)
}

// keepInMemory handles an undelivered dead letter that the log cannot store. If another queue still has the message,
// that queue keeps it.
func (x *undelivered) keepInMemory(w undeliveredWrite) {
	if w.done != nil {
		x.remove(w.group, w.seq, w.msg.Size)
		w.msg.Release(1)
		w.done(false)
		return
	}
	container.Put(&x.inMemory, w.seq, w.msg)
}

// written applies the outcome of the log's records up to upTo. x may be nil.
func (x *undelivered) written(upTo uint64, ok bool) {
	if x == nil {
		return
	}
	n := 0
	for ; n < len(x.writing) && x.writing[n].seq <= upTo; n++ {
		w := x.writing[n]
		if !ok {
			x.keepInMemory(w)
			continue
		}
		w.msg.Release(1)
		if w.done != nil {
			w.done(true)
		}
	}
	x.writing = slices.Delete(x.writing, 0, n)
	if len(x.writing) == 0 {
		x.writing = nil
	}
}

// overflows reports whether m exceeds a length limit together with the waiting dead letters. These count only
// with RejectPublish: the other modes make room by further dead letters.
//
// A message that has died in this queue before is exempt. Otherwise two queues that dead-letter to each other could
// both be full of letters for the other queue, for ever.
func (x *undelivered) overflows(m *amqp.Message) bool {
	s := x.s
	return s.set.AtLeastOnce && s.set.Overflow == RejectPublish &&
		s.exceeds(x.stats.Waiting+1, x.stats.Bytes+int64(m.Size)) && !deadletter.DiedIn(m, s.cfg.Name)
}
