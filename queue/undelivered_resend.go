package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// A round sends undelivered dead letters again, one group after the other, in batches that begin with the group's
// oldest message. The round stays with a group for as long as batches make progress. After the first batch without
// progress the round sweeps: the round continues where the last round has given up. The next batch without progress
// ends the group's turn. So letters that cannot be delivered cost two batches a round, however many they are, and the
// letters behind them get their turn.
type round struct {
	groups []*undeliveredGroup // that have not had their turn; the first has it now
	last   uint64              // later messages wait for the next round
	soon   bool                // the next round follows after the shortest pause

	next     uint64 // lowest number for the next batch
	size     int    // of the next batch
	sweeping bool

	sent     bool // a batch has begun, and its result is not evaluated yet
	reading  bool
	inFlight int // dead letters of the batch without an outcome
	progress int // dead letters of the batch that have arrived, or have failed for another cause than before
}

const (
	resendPauseMin = 1_000 // milliseconds before the first round; each later pause doubles, up to resendPauseMax
	resendPauseMax = 32_000

	resendBatchMin = 16 // dead letters
	resendBatchMax = 1024
)

// resend starts sending the next batch of undelivered dead letters, if one is due and none is in flight. The second
// condition limits how many are in memory at once.
func (x *undelivered) resend(now int64, q *Queue) {
	s := x.s
	if s.subscriptionLog() != nil && !s.subscriptionLog().attached {
		return
	}
	for r := &x.round; !r.reading && r.inFlight == 0; {
		if x.stats.Waiting == 0 {
			x.drop()
			return
		}
		if r.sent {
			r.evaluate()
		}
		if !s.set.DeadLetter { // another policy may have displaced the queue's by mistake, so the dead letters stay
			x.at = 0
			return
		}
		if len(r.groups) == 0 && !x.beginRound(now, s.seq) {
			return
		}
		if seqs := r.batch(); len(seqs) > 0 {
			x.read(seqs, q)
		} else {
			r.endTurn(0)
		}
	}
}

// beginRound begins the next round and returns true if that round is due. Otherwise beginRound makes sure that the
// round is scheduled. newest is the highest number in use.
func (x *undelivered) beginRound(now int64, newest uint64) bool {
	if x.at == 0 {
		if x.round.soon {
			x.pause = resendPauseMin
		}
		x.at = now + x.pause
		x.pause = min(2*x.pause, resendPauseMax)
	}
	if now < x.at {
		return false
	}
	x.groups = slices.DeleteFunc(x.groups, func(g *undeliveredGroup) bool {
		if g.seqs.Empty() {
			delete(x.byKey, g.undeliveredKey)
		}
		return g.seqs.Empty()
	})
	if len(x.writing) > 0 {
		newest = x.writing[0].seq - 1
	}
	x.round, x.at = round{groups: slices.Clone(x.groups), last: newest, size: resendBatchMin}, 0
	return true
}

// batch returns the numbers for the next batch.
func (r *round) batch() (seqs []uint64) {
	for from, to := range r.groups[0].seqs.Runs(r.next, r.last, true) {
		for seq := from; seq <= to; seq++ {
			seqs = append(seqs, seq)
			if len(seqs) == r.size {
				return seqs
			}
		}
	}
	return seqs
}

// evaluate decides how the round continues after a batch.
func (r *round) evaluate() {
	g := r.groups[0]
	switch {
	case r.progress > 0:
		r.size = min(max(2*r.progress, resendBatchMin), resendBatchMax)
	case !r.sweeping:
		r.sweeping, r.next, r.size = true, max(r.next, g.sweep), resendBatchMax
	case g.seqs.Next(r.next, true) > r.last:
		r.endTurn(0)
	default:
		// Routes depend on the message, so the batches say nothing about the rest of the group.
		r.soon = r.soon || g.cause == NoRoute || g.cause == Cycle
		r.endTurn(r.next)
	}
	r.sent, r.progress = false, 0
}

// endTurn ends the turn of the first group. The group's next sweep begins at the number sweep.
func (r *round) endTurn(sweep uint64) {
	r.groups[0].sweep = sweep
	r.groups, r.next, r.size, r.sweeping = r.groups[1:], 0, resendBatchMin, false
}

// read begins a batch with the messages seqs.
func (x *undelivered) read(seqs []uint64, q *Queue) {
	s := x.s
	x.round.sent = true
	logged := slices.DeleteFunc(slices.Clone(seqs), func(seq uint64) bool { return x.inMemory[seq] != nil })
	if len(logged) == 0 {
		x.send(seqs, nil, q)
		return
	}
	x.round.reading = true
	s.readBack(logged, loadBytes, q, func(_ int64, list []store.Message) bool {
		if s.undelivered != x || s.halted {
			return false
		}
		x.round.reading = false
		x.send(seqs, list, q)
		return true
	})
}

// readBack starts reading messages that are in the log but not ready, up to maxBytes. seqs is sorted in place. The
// runner calls use, which takes over the messages' references, or returns false if they are no longer needed.
func (s *state) readBack(seqs []uint64, maxBytes int, q *Queue, use func(now int64, list []store.Message) bool) {
	slices.Sort(seqs)
	s.logState.flushSettled() // or settled messages would be read
	s.logState.log.ReadEach(seqs, maxBytes, func(list []store.Message, err error) {
		if err != nil {
			return // the node stops
		}
		q.postRead(list, func(now int64) {
			if !use(now, list) {
				store.ReleaseAll(list)
			}
			store.Recycle(list)
		})
	})
}

// send sends the dead letters of the messages seqs, as far as they have fitted in the read that returned list. A
// number that is missing before the end of list belongs to a message that could not be written.
func (x *undelivered) send(seqs []uint64, list []store.Message, q *Queue) {
	s, out := x.s, &q.work.out
	r, g := &x.round, x.round.groups[0]
	for _, seq := range seqs {
		d := deadLetter{msg: x.inMemory[seq], reason: reasons[g.reason], settings: *s.set, seq: seq, group: g}
		i, found := record.Find(list, seq)
		if d.msg == nil && i == len(list) && i > 0 {
			break
		}
		r.next = seq + 1
		var it item
		switch {
		case d.msg != nil:
			d.msg.Retain(1)
		case found && s.itemOf(&list[i], &it):
			d.msg, d.logged = s.withAnnotations(seq, it.msg), true
		default:
			x.remove(g, seq, int(x.stats.Bytes)/x.stats.Waiting) // its size is unknown
			s.doneWith(seq)
			r.progress++
			if found {
				s.unreported++
			}
			continue
		}
		r.inFlight++
		out.dead = append(out.dead, d)
	}
}

// resolve handles the outcome of resending an undelivered dead letter.
func (x *undelivered) resolve(l *letterInFlight, ok bool) {
	r := &x.round
	r.inFlight--
	if !ok {
		if key := l.key(); key != l.group.undeliveredKey {
			x.remove(l.group, l.seq, l.size)
			x.add(key, l.seq, l.size)
		}
		if l.attempt.Cause != l.group.cause {
			r.progress++
		}
		return
	}
	r.progress++
	r.soon = true
	x.remove(l.group, l.seq, l.size)
	if m := x.inMemory[l.seq]; m != nil {
		m.Release(1)
		delete(x.inMemory, l.seq)
	} else {
		x.s.doneWith(l.seq)
	}
}
